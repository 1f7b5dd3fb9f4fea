package PVE::Storage::Custom::LeveePlugin;

# Levee volumes as disks of Proxmox VE's virtual machines. It has not been run on a real Proxmox VE yet.
#
# The plugin has no state, and changes the cluster by running `levee`. QEMU connects to levee-proxmox.service, which
# attaches a volume for as long as it is open. Nothing here detaches a volume by force.
#
# Proxmox VE passes $storeid and $scfg in an order that differs from method to method.

use v5.36;

use JSON::PP qw(decode_json);
use List::Util qw(any max min);
use Time::HiRes qw(sleep);

use PVE::Cluster;
use PVE::INotify;
use PVE::Tools;

use parent 'PVE::Storage::Plugin';

use constant {
    # Before version 12, a plugin cannot tell QEMU to reconnect.
    OLDEST_API => 12,
    NEWEST_API => 15,
    BLOCK_BYTES => 4096,
    DEFAULT_COPIES => 3,
    # Proxmox VE allows no dot in the names of its users' snapshots.
    TEMPLATE_SNAPSHOT => 'pve.template',
    # Proxmox VE aborts what holds a storage's lock for a minute.
    COMMAND_SECONDS => 50,
    # pvestatd asks all storages in turn, every ten seconds.
    STATUS_SECONDS => 5,
    DETACH_SECONDS => 10,
    RECONNECT_SECONDS => 86400,
};

# levee-proxmox.service names the same files.
our $SOCKET = '/run/levee-proxmox.sock';
our $TOKEN_FILE = '/etc/pve/priv/levee.token';

my $DISK_NAME = qr/\A((vm|base)-(\d+)-[\w.-]+)\z/a;
my %FEATURES = (
    current => [qw(copy rename snapshot sparseinit template)],
    base => [qw(clone copy sparseinit)],
    snapshot => [qw(copy snapshot)],
);

push @PVE::Storage::Plugin::SHARED_STORAGE, 'levee';

my sub project ($scfg) { $scfg->{'levee-project'} }
my sub copies ($scfg) { $scfg->{'levee-copies'} // DEFAULT_COPIES }
my sub whole_blocks ($bytes) { $bytes + -$bytes % BLOCK_BYTES }
my sub is_here ($node) { ($node // '') eq PVE::INotify::nodename() }

my sub levee_within ($seconds, @arguments) {
    my ($output, @complaints) = ('');
    eval {
        PVE::Tools::run_command(
            ['levee', '--json', '--yes', '--token-file', $TOKEN_FILE, @arguments],
            timeout => $seconds,
            outfunc => sub ($line) { $output .= $line },
            errfunc => sub ($line) { push @complaints, $line },
        );
        1;
    } and return decode_json($output);
    my $failure = @complaints ? "@complaints\n" : $@;
    # Unlike the complaint, the reason advises no command that would bypass Proxmox VE.
    my $reason = eval { decode_json($output)->{error}{reason} };
    die $reason ? "Levee: $reason\n" : $failure;
}

my sub levee ($scfg, @arguments) { levee_within(COMMAND_SECONDS, '--project', project($scfg), @arguments) }

# Returns Levee's name of a disk or snapshot. The checks also untaint it: Proxmox VE's daemons run with -T.
my sub name_of ($volname, $snapname = undef) {
    my $name = (__PACKAGE__->parse_volname($volname))[1];
    return $name if !length $snapname;
    $snapname =~ /\A([\w.-]+)\z/a or die "'$snapname' is not the name of a snapshot\n";
    return "$name\@$1";
}

my sub export_of ($scfg, $volname, $snapname) {
    return (project($scfg) eq 'default' ? '' : project($scfg) . ':') . name_of($volname, $snapname);
}

# An attachment that the cluster has made for a repair does not count.
my sub node_of ($volume) {
    my $attachment = $volume->{attachment};
    return $attachment && !$attachment->{repair} ? $attachment->{node_name} : undef;
}

# Fails if the volume stays in use. The NBD server keeps it open for a moment after its last client.
my sub detach ($scfg, $name) {
    my $deadline = time + DETACH_SECONDS;
    while (node_of(levee($scfg, qw(volume show), $name))) {
        return if eval { levee($scfg, qw(volume detach), $name) };
        die $@ if time > $deadline;
        sleep 0.3;
    }
    return;
}

my sub new_name ($class, $storeid, $scfg, $vmid, $wanted = undef) {
    my $name = name_of($wanted || $class->find_free_diskname($storeid, $scfg, $vmid, 'raw'));
    die "the name '$name' must begin with 'vm-$vmid-'\n" if $name !~ /\Avm-\Q$vmid\E-/;
    return $name;
}

my sub create ($scfg, $name, @options) {
    push @options, '--type', $scfg->{'levee-type'} if $scfg->{'levee-type'};
    levee($scfg, qw(volume create), $name, '--copies', copies($scfg), @options);
    return $name;
}

sub api { max(OLDEST_API, min(NEWEST_API, PVE::Storage::APIVER())) }
sub type { 'levee' }

sub plugindata {
    return {
        content => [{ images => 1 }, { images => 1 }],
        format => [{ raw => 1 }, 'raw'],
        'sensitive-properties' => {},
    };
}

# All plugins share one namespace of properties.
sub properties {
    return {
        'levee-project' => { description => 'Project of the volumes.', type => 'string', pattern => '[a-z][a-z0-9-]*' },
        'levee-copies' => { description => 'Copies of new volumes.', type => 'integer', minimum => 1, maximum => 5 },
        'levee-type' => { description => 'Volume type of new volumes.', type => 'string', pattern => '\w[\w.-]*' },
    };
}

sub options {
    return {
        'levee-project' => { fixed => 1 },
        map { $_ => { optional => 1 } } qw(levee-copies levee-type bwlimit content disable nodes),
    };
}

sub activate_storage (@) {
    -S $SOCKET or die "$SOCKET is missing: run `systemctl enable --now levee-proxmox`\n";
    return 1;
}

sub status ($class, $storeid, $scfg, @) {
    my $space = levee_within(STATUS_SECONDS, qw(cluster limits));
    my ($total, $used) = map { int($_ / copies($scfg)) } $space->@{qw(capacity used)};
    return ($total, max(0, $total - $used), $used, 1);
}

# A linked clone does not name its template, because it outlives it.
sub parse_volname ($class, $volname, @) {
    my ($name, $kind, $vmid) = $volname =~ $DISK_NAME or die "'$volname' is not a name such as vm-100-disk-0\n";
    return ('images', $name, $vmid, undef, undef, $kind eq 'base', 'raw');
}

sub path ($class, $scfg, $volname, $storeid = undef, $snapname = undef, @) {
    my ($content, undef, $vmid) = $class->parse_volname($volname);
    my $uri = 'nbd+unix:///' . export_of($scfg, $volname, $snapname) . "?socket=$SOCKET";
    return wantarray ? ($uri, $vmid, $content) : $uri;
}

sub qemu_blockdev_options ($class, $scfg, $storeid, $volname, $machine_version = undef, $options = undef, @) {
    return {
        driver => 'nbd',
        server => { type => 'unix', path => $SOCKET },
        export => export_of($scfg, $volname, $options->{'snapshot-name'}),
        'reconnect-delay' => RECONNECT_SECONDS,
    };
}

sub map_volume ($class, $storeid, $scfg, $volname, @) {
    die "$storeid:$volname cannot be used as a block device: move TPM state to another storage\n";
}

sub volume_has_feature ($class, $scfg, $feature, $storeid, $volname, $snapname = undef, @) {
    my $kind = $snapname ? 'snapshot' : ($class->parse_volname($volname))[5] ? 'base' : 'current';
    return (any { $_ eq $feature } $FEATURES{$kind}->@*) ? 1 : undef;
}

sub volume_qemu_snapshot_method { 'storage' }

sub list_images ($class, $storeid, $scfg, $vmid = undef, $vollist = undef, @) {
    my @images;
    for my $volume (levee($scfg, qw(volume list))->@*) {
        my ($name, undef, $owner) = $volume->{name} =~ $DISK_NAME or next;
        my $volid = "$storeid:$name";
        next if $vollist ? !any { $_ eq $volid } @$vollist : defined $vmid && $owner ne $vmid;
        push @images, { volid => $volid, vmid => $owner, size => $volume->{size}, format => 'raw' };
    }
    return \@images;
}

# The space in use is known only for attached volumes, so the size stands for it.
sub volume_size_info ($class, $scfg, $storeid, $volname, @) {
    my ($size) = levee($scfg, qw(volume show), name_of($volname))->{size} =~ /\A(\d+)\z/;
    return wantarray ? (int $size, 'raw', int $size, undef) : int $size;
}

sub alloc_image ($class, $storeid, $scfg, $vmid, $format, $name, $size_kib, @) {
    die "Levee does not store the format '$format': use raw\n" if $format ne 'raw';
    return create($scfg, new_name($class, $storeid, $scfg, $vmid, $name), '--size', whole_blocks($size_kib * 1024));
}

sub clone_image ($class, $scfg, $storeid, $volname, $vmid, $snapname = undef, @) {
    my $parent = name_of($volname, $snapname || TEMPLATE_SNAPSHOT);
    return create($scfg, new_name($class, $storeid, $scfg, $vmid), '--from', $parent);
}

sub create_base ($class, $storeid, $scfg, $volname, @) {
    my $name = name_of($volname);
    (my $base = $name) =~ s/\Avm-/base-/ or die "$name belongs to a template already\n";
    detach($scfg, $name);
    levee($scfg, qw(volume rename), $name, $base);
    return $base if eval { $class->volume_snapshot($scfg, $storeid, $base, TEMPLATE_SNAPSHOT); 1 };
    # The virtual machine's configuration keeps the old name.
    my $error = $@;
    levee($scfg, qw(volume rename), $base, $name);
    die $error;
}

sub rename_volume ($class, $scfg, $storeid, $volname, $target_vmid, $target_volname = undef, @) {
    my $target = name_of($target_volname || new_name($class, $storeid, $scfg, $target_vmid));
    detach($scfg, name_of($volname));
    levee($scfg, qw(volume rename), name_of($volname), $target);
    return "$storeid:$target";
}

# Snapshots do not go to the trash, so they are deleted only when nothing else is in the way.
sub free_image ($class, $storeid, $scfg, $volname, @) {
    my $name = name_of($volname);
    my @snapshots = grep { $_->{state} ne 'deleting' } levee($scfg, qw(snapshot list), $name)->@*;
    die "$name or a snapshot of it is protected against deletion in Levee: ask its administrator\n"
        if any { $_->{protected} } @snapshots, levee($scfg, qw(volume show), $name);
    my @names = map { name_of($name, $_->{name}) } @snapshots;
    detach($scfg, $_) for $name, @names;
    levee($scfg, qw(snapshot delete), $_) for @names;
    levee($scfg, qw(volume delete), $name);
    return undef;
}

sub volume_resize ($class, $scfg, $storeid, $volname, $size, $running = 0, $snapname = undef, @) {
    die "a snapshot cannot be resized\n" if $snapname;
    die "QEMU cannot grow $volname over NBD: shut the virtual machine down first\n" if $running;
    detach($scfg, name_of($volname));
    levee($scfg, qw(volume resize), name_of($volname), '--size', whole_blocks($size));
    return undef;
}

sub volume_snapshot ($class, $scfg, $storeid, $volname, $snapname, @) {
    levee($scfg, qw(snapshot create), name_of($volname, $snapname));
    return undef;
}

# Proxmox VE asks this for every disk before it stops and locks the virtual machine.
sub volume_rollback_is_possible ($class, $scfg, $storeid, $volname, $snapname, @) {
    levee($scfg, qw(snapshot rollback --check), name_of($volname, $snapname));
    return 1;
}

sub volume_snapshot_rollback ($class, $scfg, $storeid, $volname, $snapname, @) {
    detach($scfg, name_of($volname));
    levee($scfg, qw(snapshot rollback), name_of($volname, $snapname));
    return undef;
}

sub volume_snapshot_delete ($class, $scfg, $storeid, $volname, $snapname, @) {
    detach($scfg, name_of($volname, $snapname));
    levee($scfg, qw(snapshot delete), name_of($volname, $snapname));
    return undef;
}

sub rename_snapshot ($class, $scfg, $storeid, $volname, $snapname, $target, @) {
    detach($scfg, name_of($volname, $snapname));
    levee($scfg, qw(snapshot rename --), name_of($volname, $snapname), $target);
    return undef;
}

# Only a volume on another node needs work. Proxmox VE does not tell why it wants it, but its configuration does: the
# virtual machine is locked while it migrates, and belongs to this host after its old one was fenced.
sub activate_volume ($class, $storeid, $scfg, $volname, $snapname = undef, @) {
    my ($name, $vmid) = (name_of($volname, $snapname), ($class->parse_volname($volname))[2]);
    my $volume = levee($scfg, qw(volume show), $name);
    my ($node, $migration) = (node_of($volume), $volume->{migration});
    return 1 if !$migration && (!$node || is_here($node));

    my $is_ours = is_here((PVE::Cluster::get_vmlist()->{ids}{$vmid} // {})->{node});
    my $lock = PVE::Cluster::get_guest_config_property('lock', $vmid)->{$vmid}{lock} // '';
    if ($lock eq 'migrate') {
        levee($scfg, qw(volume migrate), $name, '--to', PVE::INotify::nodename()) if !$is_ours;
        return 1;
    }
    die "$name is attached to $node, and VM $vmid is not on this host: migrate the VM\n" if !$is_ours;
    if ($migration) {
        $volume = levee($scfg, qw(volume migrate), $name, is_here($migration->{target}) ? '--finish' : '--cancel');
        return 1 if is_here(node_of($volume));
    }
    # The first works if the volume is unused, and the second if its node is down.
    eval { levee($scfg, qw(volume detach), $name) }
        or levee($scfg, qw(volume attach), $name, '--node', PVE::INotify::nodename());
    return 1;
}

# After a live migration, this is called on the host that does not run the virtual machine.
sub deactivate_volume ($class, $storeid, $scfg, $volname, $snapname = undef, @) {
    my $name = name_of($volname, $snapname);
    my $volume = levee($scfg, qw(volume show), $name);
    if (my $migration = $volume->{migration}) {
        levee($scfg, qw(volume migrate --finish), $name) if is_here($migration->{source});
        levee($scfg, qw(volume migrate --cancel), $name) if is_here($migration->{target});
    } elsif (is_here(node_of($volume))) {
        detach($scfg, $name);
    }
    return 1;
}

1;
