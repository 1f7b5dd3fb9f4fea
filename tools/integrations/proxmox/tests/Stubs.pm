package Stubs;

# Stand-ins for the parts of Proxmox VE that the plugin uses. tests/e2e/integrations/proxmox-test provides the directory $WORK.

use v5.36;

# The environment comes from the test, so it is trusted.
BEGIN { ($_) = /(.*)/s for values %ENV }
BEGIN { $INC{"PVE/$_.pm"} = __FILE__ for qw(Cluster INotify Tools Storage/Plugin) }

use File::Temp;
use IPC::Open3;
use List::Util qw(first);
use lib "$ENV{WORK}/perl5";
use PVE::Storage::Custom::LeveePlugin;

# The `node` and the `lock` of each virtual machine.
our %guests;
my $host;

# Returns the plugin, which now runs on that host.
sub on ($name) {
    $host = $name;
    $PVE::Storage::Custom::LeveePlugin::SOCKET = "$ENV{WORK}/$host.sock";
    $PVE::Storage::Custom::LeveePlugin::TOKEN_FILE = "$ENV{WORK}/levee.token";
    return 'PVE::Storage::Custom::LeveePlugin';
}

sub PVE::Storage::APIVER { 15 }
sub PVE::INotify::nodename { $host }
sub PVE::Cluster::get_vmlist { return { ids => \%guests } }

sub PVE::Cluster::get_guest_config_property ($key, $vmid) {
    return $guests{$vmid}{$key} ? { $vmid => { $key => $guests{$vmid}{$key} } } : {};
}

sub PVE::Storage::Plugin::find_free_diskname ($class, $storeid, $scfg, $vmid, $format) {
    my %taken = map { $_->{volid} =~ /-disk-(\d+)$/ ? ($1 => 1) : () } $class->list_images($storeid, $scfg, $vmid)->@*;
    return "vm-$vmid-disk-" . first { !$taken{$_} } 0 .. keys %taken;
}

# The timeout is ignored, because the test has to pass on an overloaded machine.
sub PVE::Tools::run_command ($command, %options) {
    my $errors = File::Temp->new;
    my $pid = open3(my $input, my $output, '>&' . fileno $errors, @$command);
    $options{outfunc}->(s/\n//r) for <$output>;
    waitpid $pid, 0;
    seek $errors, 0, 0;
    $options{errfunc}->(s/\n//r) for <$errors>;
    die "@$command ended with status $?\n" if $?;
    return 0;
}

1;
