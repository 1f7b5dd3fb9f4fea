# Runs in the guest: a sync sends no flush to the volume, unless the guest has chosen a write-back cache.

flushes_of_a_sync() {
    before=$(awk '{ print $16 }' /sys/block/vda/stat)
    dd if=/dev/urandom of=/dev/vda bs=4096 count=1 conv=fsync 2>/dev/null || exit 3
    echo $(($(awk '{ print $16 }' /sys/block/vda/stat) - before))
}

as_announced=$(flushes_of_a_sync)
echo 'write back' >/sys/block/vda/cache_type
with_write_back=$(flushes_of_a_sync)
echo "flushes for a sync: $as_announced, and $with_write_back with a write-back cache"
[ "$as_announced" = 0 ] && [ "$with_write_back" = 1 ]
