# The guest of tests/e2e/integrations/libvirt-test: writes to all its disks, and compares them with models in memory.
#
# The host listens only now and then, so every round repeats the state: the size of each disk in MiB, or a failure.

# In units of 64 KiB: an area behind the boot file system.
START=768 LENGTH=8

exercise() {
    [ -e "/tmp/$1" ] || dd if="/dev/$1" of="/tmp/$1" bs=64k skip=$START count=$LENGTH
    at=$((RANDOM % LENGTH))
    dd if=/dev/urandom of="/tmp/$1" bs=64k seek=$at count=1 conv=notrunc &&
        dd if="/tmp/$1" of="/dev/$1" bs=64k skip=$at seek=$((START + at)) count=1 oflag=direct conv=notrunc &&
        dd if="/dev/$1" bs=64k skip=$START count=$LENGTH iflag=direct | cmp - "/tmp/$1"
} 2>/dev/null

failed=''
while true; do
    state=''
    for disk in vda vdb; do
        [ -b /dev/$disk ] || continue
        # A disk that is being removed may fail.
        exercise $disk || { sleep 2 && [ ! -b /dev/$disk ]; } || failed="$disk has failed"
        read -r sectors </sys/block/$disk/size && state="$state$disk=$((sectors / 2048)) "
    done
    echo "@${failed:-${state}verified}"
    sleep "$PAUSE"
done
