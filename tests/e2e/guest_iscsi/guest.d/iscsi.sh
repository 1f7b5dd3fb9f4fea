# The functions of the guest that uses open-iscsi.

# start_initiator NAME SECRET
start_initiator() {
    # The addresses of QEMU's user-mode network.
    network 10.0.2.15/24
    ip route add default via 10.0.2.2
    mkdir -p /etc/iscsi
    echo "InitiatorName=$1" >/etc/iscsi/initiatorname.iscsi
    cat >/etc/iscsi/iscsid.conf <<EOF
node.session.auth.authmethod = CHAP
node.session.auth.username = $1
node.session.auth.password = $2
EOF
    iscsid --foreground >/tmp/iscsid.log 2>&1 &
    await grep -q ISCSIADM /proc/net/unix
}

# multipathd learns of disks from udev. The only setting that is about timeouts is the one that the manual advises.
start_multipath() {
    mkdir -p /etc/udev/rules.d /etc/multipath
    echo 'KERNEL=="sd[a-z]", IMPORT{program}="/sbin/scsi_id --export --whitelisted -d $devnode"' \
        >/etc/udev/rules.d/60-disks.rules
    cat >/etc/multipath.conf <<EOF
defaults {
    find_multipaths no
    no_path_retry queue
}
blacklist_exceptions {
    property ID_SERIAL
}
EOF
    ln -s udevadm /sbin/systemd-udevd
    systemd-udevd >/tmp/udevd.log 2>&1 &
    await test -e /run/udev/control
    DM_DISABLE_UDEV=1 multipathd -d >/tmp/multipathd.log 2>&1 &
}

has_paths() { [ "$(multipathd show paths raw format '%m %t %T' | grep -v orphan | grep -c ' active ready')" = "$1" ]; }

# log_in TARGET PORTAL HEADER_DIGEST
log_in() {
    node="iscsiadm --mode node --targetname $1 --portal $2"
    $node --op new
    $node --op update --name 'node.conn[0].iscsi.HeaderDigest' --value "$3"
    $node --login
    await_disk
}

log_out() {
    iscsiadm --mode session --logout
    await test ! -b $DISK
}

# Discards the second of three MiB. It must read as zeros, and its neighbours must stay.
check_discard() {
    dd if=/dev/urandom of=/tmp/expected bs=1M count=3
    dd if=/tmp/expected of=$DISK bs=1M oflag=direct
    blkdiscard -o 1048576 -l 1048576 $DISK
    dd if=/dev/zero of=/tmp/expected bs=1M seek=1 count=1 conv=notrunc
    dd if=$DISK bs=1M count=3 iflag=direct | cmp - /tmp/expected
}

# The target learns of a new size with a delay.
has_size() { iscsiadm --mode session --rescan >/dev/null && [ "$(blockdev --getsize64 $DISK)" = "$1" ]; }

# start_fio DEVICE
#
# Each job alternates between writing and verifying its area. With --time_based or mixed block sizes, fio would not
# compare sequence numbers, and would accept the data of the previous pass in place of a lost write.
start_fio() {
    ln -s "/sys/block/$1/stat" /tmp/stat
    {
        fio --output-format=json --output=/tmp/fio.json --filename="/dev/$1" --direct=1 --ioengine=libaio --thread \
            --rw=randwrite --verify=crc32c --verify_fatal=1 --verify_state_save=0 --loops=1000000 --exitall_on_error \
            --name=small --bs=4k --iodepth=16 --size=4M \
            --name=large --bs=512k --iodepth=2 --size=2M --offset=4M --rate=4M &
        echo $! >/tmp/fio.pid
        wait $! || true
        touch /tmp/fio.ended
    } >/tmp/fio.log 2>&1 &
}

completed_requests() {
    read -r reads _ _ _ writes _ </tmp/stat
    completed=$((reads + writes))
}

# await_requests COUNT: waits until the disk has completed this many more requests. Fails if fio ends.
await_requests() {
    completed_requests
    goal=$((completed + $1))
    while [ $completed -lt $goal ]; do
        [ ! -e /tmp/fio.ended ]
        sleep 0.1
        completed_requests
    done
}

stop_fio() {
    kill "$(cat /tmp/fio.pid)"
    await test -e /tmp/fio.ended
    cat /tmp/fio.json
}
