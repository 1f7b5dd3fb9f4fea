package Machine;

# A real QEMU with one disk. Its monitor reads and writes the disk, so it needs no operating system.

use v5.36;
use IPC::Open2;
use JSON::PP;

sub start ($class, $blockdev, @options) {
    my $disk = encode_json({ driver => 'raw', 'node-name' => 'disk', file => $blockdev });
    my $pid = open2(
        my $from, my $to, qw(qemu-system-x86_64 -nodefaults -display none -accel tcg -m 16 -qmp stdio),
        '-blockdev', $disk, '-device', 'virtio-blk-pci,drive=disk,share-rw=on', @options,
    );
    my $self = bless { pid => $pid, from => $from, to => $to }, $class;
    $self->ask('qmp_capabilities');
    return $self;
}

sub ask ($self, $command, %arguments) {
    $self->{to}->say(encode_json({ execute => $command, arguments => \%arguments }));
    $self->{printed} = '';
    while (my $line = readline $self->{from}) {
        return decode_json($line)->{return} if $line =~ /^\{"return"/;
        die "$command: $line" if $line =~ /^\{"error"/;
        $self->{printed} .= $line;
    }
    die "QEMU has ended\n";
}

# Reads or writes a block that is filled with one byte, and returns whether that worked.
sub io ($self, $operation, $byte) {
    my $said = $self->ask('human-monitor-command', 'command-line' => qq(qemu-io disk "$operation -P $byte 1M 4k"));
    $said .= $self->{printed};
    return $said =~ m{4096/4096 bytes} && $said !~ /failed/;
}

sub DESTROY ($self) {
    local $?;
    kill KILL => $self->{pid};
    waitpid $self->{pid}, 0;
}

1;
