# shellcheck shell=sh
# The instance's program. Each round checks the latest numbered blocks of each disk, and writes the next one.
#
# A disk also holds its count of blocks, so that the checks go on after a reboot, and on a clone.

# In units of 64 KiB, behind the boot file system: the count, then a ring of blocks.
START=768 RING=16 CHECKED=4

block() { yes "block $1" | head -c 65536; }
get() { dd if="/dev/$disk" bs=64k skip=$((START + $1)) count=1 iflag=direct; }
put() { dd of="/dev/$disk" bs=64k seek=$((START + $1)) iflag=fullblock oflag=direct conv=notrunc,sync,fsync; }

exercise() {
    get 0 >/tmp/count || return
    count=$(($(head -c 16 /tmp/count | tr -cd 0-9) + 0))
    for number in $(seq $((count > CHECKED ? count - CHECKED : 0)) $((count - 1))); do
        block "$number" >/tmp/expected
        get $((1 + number % RING)) | cmp -s - /tmp/expected || return
    done
    block $count | put $((1 + count % RING)) && echo $((count + 1)) | put 0
} 2>/dev/null

boot=$(cat /proc/sys/kernel/random/boot_id) failed=''
while true; do
    state=''
    for disk in vda vdb; do
        [ -b /dev/$disk ] || continue
        if exercise; then
            state="$state $disk=$count"
        else
            # A disk that is being removed may fail.
            sleep 5
            [ ! -b /dev/$disk ] || failed=" $disk has failed"
        fi
    done
    echo "@$boot${failed:-$state};"
    sleep 1
done
