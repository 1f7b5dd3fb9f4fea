# Calls the plugin as Proxmox VE 9 does, with a real cluster and real QEMUs. tests/e2e/integrations/proxmox-test runs it.
#
# The subtests follow one disk through its life, so each needs those before it.

use v5.36;
use sigtrap qw(die normal-signals ALRM);
use Stubs;
use Machine;
use IO::Socket::UNIX;
use JSON::PP;
use Test::More;
use Time::HiRes qw(sleep);

my $scfg = { type => 'levee', 'levee-project' => 'pve' };
my $disk = 'vm-200-disk-0';
my ($vm, %servers);

alarm 600;
END { kill KILL => values %servers }

sub on ($host) { Stubs::on($host) }
sub levee ($arguments) { decode_json(scalar `levee --json --yes $arguments`) }
sub volume () { levee("volume show pve:$disk") }
sub refused ($words, $call) { like(eval { $call->(); 'no error' } // $@, qr/\Q$words/, "refused: $words") }
sub listed (@filter) { [map { $_->{volid} } on('node-2')->list_images('s', $scfg, @filter)->@*] }

# The meta servers learn of a connection with its node's next heartbeat.
sub await_user ($name) {
    sleep 0.1 until levee("volume show pve:$name")->{attachment}{report}{front_end}{connected};
}

sub serve ($host) {
    waitpid $servers{$host}, 0 if $servers{$host} && kill KILL => $servers{$host};
    $servers{$host} = (fork // die "fork: $!") || exec 'serve', $host;
}

sub start ($host, @options) {
    on($host)->activate_volume('s', $scfg, $disk, undef, {}, {});
    return Machine->start(on($host)->qemu_blockdev_options($scfg, 's', $disk, '10.0', {}), @options);
}

sub holds ($byte, $volname, $snapname = undef) {
    on('node-2')->activate_volume('s', $scfg, $volname, $snapname, {});
    my $uri = on('node-2')->path($scfg, $volname, 's', $snapname);
    is(system(qw(qemu-io -r -f raw -c), "read -q -P $byte 1M 4k", $uri), 0, "$uri holds $byte");
}

refused('systemctl enable', sub { on('node-2')->activate_storage('s', $scfg, {}) });
for my $host (qw(node-2 node-3)) {
    serve($host);
    sleep 0.1 until IO::Socket::UNIX->new("$ENV{WORK}/$host.sock");
}
$Stubs::guests{200} = { node => 'node-2' };

subtest 'disks are created and listed' => sub {
    my $plugin = on('node-2');
    is($plugin->api, PVE::Storage::APIVER());
    my ($total, $free, $used, $active) = $plugin->status('s', $scfg, {});
    ok($active && $total > 3 << 30 && $total <= 4 << 30 && $free + $used == $total, 'space is that of one copy');
    levee("volume create $_ --size 1M") for qw(pve:foreign vm-200-disk-7);
    is($plugin->alloc_image('s', $scfg, 200, 'raw', undef, 8191), $disk);
    is(scalar $plugin->volume_size_info($scfg, 's', $disk, 10), 8 << 20, 'the size is rounded up');
    is_deeply(listed(), ['s:vm-100-disk-0', "s:$disk"]);
    is_deeply(listed(@$_), ["s:$disk"]) for [200], [100, ["s:$disk"]];
    refused('already', sub { $plugin->alloc_image('s', $scfg, 200, 'raw', $disk, 4) });
    refused('must begin', sub { $plugin->alloc_image('s', $scfg, 20, 'raw', 'vm-200-x', 4) });
    refused('use raw', sub { $plugin->alloc_image('s', $scfg, 200, 'qcow2', undef, 4) });
    refused('gold', sub { $plugin->alloc_image('s', { %$scfg, 'levee-type' => 'gold' }, 200, 'raw', undef, 4) });
    for my $name ('foreign', "other:$disk", "$disk\n", "$disk\@x", "$disk?socket=x", "$disk,file=x") {
        refused('not a name', sub { $plugin->path($scfg, $name, 's') });
    }
};

subtest 'a running machine' => sub {
    $vm = start('node-2');
    ok($vm->io(write => 1));
    on('node-2')->volume_snapshot($scfg, 's', $disk, 'First_one');
    ok($vm->io(write => 2));
    holds(1, $disk, 'First_one');
    refused('shut the virtual machine down', sub { on('node-2')->volume_resize($scfg, 's', $disk, 16 << 20, 1) });
    await_user($disk);
    refused('in use', sub { on('node-3')->free_image('s', $scfg, $disk, 0, 'raw') });
    refused('not on this host', sub { start('node-3') });
    on('node-3')->deactivate_volume('s', $scfg, $disk, undef, {});
    serve('node-2');
    ok($vm->io(read => 2), 'survives a restart of the NBD server');
    levee("--dir $ENV{WORK}/.. $_ node-2") for 'down --kill', 'up --detach';
    ok($vm->io(read => 2), 'and of the storage daemon');
};

subtest 'live migration' => sub {
    my $uri = "unix:$ENV{WORK}/migration.sock";
    $Stubs::guests{200}{lock} = 'migrate';
    start('node-3', '-incoming', $uri);
    on('node-3')->deactivate_volume('s', $scfg, $disk, undef, {});
    ok(!volume()->{migration} && $vm->io(write => 3), 'the source continues after a failed one');

    my $target = start('node-3', '-incoming', $uri);
    ok($vm->io(write => 4), 'the source writes while the target waits');
    $vm->ask('migrate', uri => $uri);
    sleep 0.1 until $target->ask('query-status')->{running};
    $Stubs::guests{200}{node} = 'node-3';
    ok($target->io(read => 4), 'the target reads the last write');
    $vm = $target;
    on('node-2')->deactivate_volume('s', $scfg, $disk, undef, {});
    delete $Stubs::guests{200}{lock};
    ok($vm->io(write => 5));
    is(volume()->{attachment}{node_name}, 'node-3');
};

subtest 'a machine is recovered after its host has died' => sub {
    $Stubs::guests{200}{node} = 'node-2';
    await_user($disk);
    refused('node-3', sub { start('node-2') });
    levee("--dir $ENV{WORK}/.. down --kill node-3");
    kill KILL => delete $servers{'node-3'};
    undef $vm;
    ok(start('node-2')->io(read => 5));
    levee("--dir $ENV{WORK}/.. up --detach node-3");
    on('node-2')->deactivate_volume('s', $scfg, $disk, undef, {});
    my $attachment = volume()->{attachment};
    ok(!$attachment || $attachment->{repair}, 'a stopped machine leaves nothing attached');
};

subtest 'a stopped machine' => sub {
    my $plugin = on('node-2');
    $plugin->rename_snapshot($scfg, 's', $disk, 'First_one', 'first');
    $plugin->volume_snapshot_rollback($scfg, 's', $disk, 'first');
    holds(1, $disk, $_) for undef, 'first';
    $plugin->volume_snapshot_delete($scfg, 's', $disk, 'first', 0);
    $plugin->volume_resize($scfg, 's', $disk, 16 << 20, 0, undef);
    is(start('node-2')->ask('query-block')->[0]{inserted}{image}{'virtual-size'}, 16 << 20);
};

subtest 'a rollback is refused before the machine is touched' => sub {
    my $plugin = on('node-2');
    my $name = $plugin->alloc_image('s', $scfg, 204, 'raw', undef, 4096);
    my $check = sub ($snapname) { sub { $plugin->volume_rollback_is_possible($scfg, 's', $name, $snapname, []) } };
    $plugin->volume_snapshot($scfg, 's', $name, 'small');
    $plugin->volume_resize($scfg, 's', $name, 1 << 30, 0);
    is(system(qw(qemu-io -f raw -c), 'write -q 900M 4k', (scalar $plugin->path($scfg, $name, 's')) =~ /(.*)/), 0);
    $plugin->volume_snapshot($scfg, 's', $name, 'large');
    levee("volume attach pve:$name --node node-2");
    ok($check->('large')->(), 'a machine may still run');
    refused($_->[0], $check->($_->[1])) for ['smaller than', 'small'], ['no snapshot', 'absent'];
    eval { $check->('small')->() };
    unlike($@, qr/`levee/, 'no command of Levee is advised');
    levee("volume protect pve:$name");
    refused('protected', $check->('large'));
    levee("volume unprotect pve:$name");
    $plugin->free_image('s', $scfg, $name, 0, 'raw');
};

subtest 'a disk keeps all snapshots if one is in use' => sub {
    my $plugin = on('node-2');
    my $name = $plugin->alloc_image('s', $scfg, 203, 'raw', undef, 4096);
    $plugin->volume_snapshot($scfg, 's', $name, $_) for qw(early late);
    my $blockdev = $plugin->qemu_blockdev_options($scfg, 's', $name, '10.0', { 'snapshot-name' => 'late' });
    my $reader = Machine->start(
        { driver => 'null-co' },
        '-blockdev', encode_json({ %$blockdev, 'node-name' => 'late', 'read-only' => JSON::PP::true }),
    );
    await_user("$name\@late");
    refused('in use', sub { $plugin->free_image('s', $scfg, $name, 0, 'raw') });
    is_deeply([map { $_->{state} } levee("snapshot list pve:$name")->@*], [qw(done done)]);
    undef $reader;
    $plugin->free_image('s', $scfg, $name, 0, 'raw');
};

subtest 'templates and clones' => sub {
    my $plugin = on('node-2');
    levee('project quota pve --snapshots 0');
    refused('quota', sub { $plugin->create_base('s', $scfg, $disk) });
    levee('project quota pve --snapshots none');
    my $base = $plugin->create_base('s', $scfg, $disk);
    is_deeply([map { $plugin->volume_has_feature($scfg, 'clone', 's', $_, undef, 0, {}) } $base, $disk], [1, undef]);
    levee("volume protect pve:$base");
    refused('protected', sub { $plugin->free_image('s', $scfg, $base, 1, 'raw') });
    levee("volume unprotect pve:$base");
    my $linked = $plugin->clone_image($scfg, 's', $base, 201, undef);
    my $full = $plugin->alloc_image('s', $scfg, 202, 'raw', undef, 16 << 10);
    is(system(qw(qemu-img convert -n -f raw -O raw), map { scalar $plugin->path($scfg, $_, 's') } $base, $full), 0);
    is($plugin->free_image('s', $scfg, $base, 1, 'raw'), undef);
    is($plugin->rename_volume($scfg, 's', $full, 201, undef), 's:vm-201-disk-1');
    for my $clone ($linked, 'vm-201-disk-1') {
        holds(1, $clone);
        $plugin->free_image('s', $scfg, $clone, 0, 'raw');
    }
    is_deeply(listed(), ['s:vm-100-disk-0']);
};

done_testing;
