# The functions of the guests that share an OCFS2 file system. NUMBER is 1 or 2.

write_block() { dd if=/dev/zero of=$DISK bs=4k count=1 oflag=direct; }

join_cluster() {
    hostname "guest-$NUMBER"
    network "10.1.0.$NUMBER/24"
    mkdir -p /dlm /etc/ocfs2
    mount -t configfs configfs /sys/kernel/config
    mount -t ocfs2_dlmfs dlmfs /dlm
    o2cb add-cluster levee
    for number in 1 2; do o2cb add-node --ip 10.1.0.$number levee guest-$number; done
    o2cb register-cluster levee
}

# Both guests write to one directory, so that its lock moves between them. A checksum is recorded after its fsync.
write_files() {
    count=0
    while [ ! -e /tmp/stop ]; do
        file=/mnt/$NUMBER-$count
        dd if=/dev/urandom of=/tmp/content bs=64k count=1 status=none || return
        dd if=/tmp/content of="$file" bs=64k conv=fsync status=none || return
        sum=$(md5sum </tmp/content)
        echo "${sum%% *}  $file" >>/tmp/sums
        count=$((count + 1))
        sleep 0.1
    done
    cp /tmp/sums "/mnt/sums-$NUMBER"
}

start_writer() {
    touch /tmp/sums
    { if write_files; then touch /tmp/succeeded; fi; touch /tmp/ended; } >/tmp/writer.log 2>&1 &
}

# await_files COUNT: waits until this many more files are written. Fails if the writer ends.
await_files() {
    goal=$(($(wc -l </tmp/sums) + $1))
    while [ "$(wc -l </tmp/sums)" -lt $goal ]; do
        [ ! -e /tmp/ended ]
        sleep 0.2
    done
}

# Prints the number of files.
stop_writer() {
    touch /tmp/stop
    await test -e /tmp/ended
    [ -e /tmp/succeeded ]
    wc -l </tmp/sums
}
