# Runs in the guest: functions for one file system of each kind. Each takes the kind.

declare -A DISK=([ext4]=/dev/vdc [xfs]=/dev/vdd [btrfs]=/dev/vde)
# The stressors of stress-ng that change the data or metadata of files, and check the result.
STRESSORS=aiol,chmod,copy-file,dentry,dir,dirmany,fallocate,fiemap,fpunch,hdd,io-uring,iomix,link,metamix,msync
STRESSORS+=,readahead,rename,revio,seek,symlink,sync-file,utime,xattr

# Runs a function for all kinds at once.
for_all() {
    local kind status=0
    local -A jobs
    for kind in "${!DISK[@]}"; do
        "$1" "$kind" >"/run/$kind.log" 2>&1 &
        jobs[$kind]=$!
    done
    for kind in "${!DISK[@]}"; do
        wait "${jobs[$kind]}" || { echo "$1 has failed on $kind:" && tail -n 40 "/run/$kind.log" && status=1; }
    done
    return $status
}

enter() {
    mount --mkdir "${DISK[$1]}" "/mnt/$1"
    cd "/mnt/$1" || return
}

leave() {
    cd /
    umount "/mnt/$1"
}

# A clone reads these files from its parent.
create() {
    "mkfs.$1" -q "${DISK[$1]}"
    enter "$1"
    mkdir old
    head -c 16M /dev/urandom | split --bytes 300k - old/
    sha256sum old/* >sums
    leave "$1"
}

stress() {
    local sizes=(--{fallocate,fiemap,fpunch,hdd,iomix,metamix,msync,readahead,revio,sync-file}-bytes=32M)
    enter "$1"
    fio --ioengine=libaio --iodepth=16 --rw=randwrite --size=16M --verify=crc32c --verify_fatal=1 --verify_state_save=0 \
        --loops=2 --name=direct --direct=1 --bsrange=4k-128k --name=buffered --bs_unaligned --bsrange=1k-64k --fsync=32
    sha256sum direct.* buffered.* | cat sums - >sums.new
    # No snapshot may have the new list without the data.
    sync --file-system .
    mv sums.new sums
    sync --file-system .
    stress-ng --sequential 1 --with $STRESSORS --timeout 3 --verify --temp-path . "${sizes[@]}" \
        --seek-size=32M --dir-dirs=256 --dentries=256 --metrics-brief 2>&1 | tee "/run/$1.stress"
    grep ' skipped: 0' "/run/$1.stress"
    leave "$1"
}

# Mounting replays the journal, which a snapshot needs, and leaves nothing in the page cache.
judge() {
    enter "$1"
    grep buffered sums
    sha256sum --check --quiet sums
    [ "$1" != btrfs ] || btrfs scrub start -B . | grep 'no errors found'
    leave "$1"
    case $1 in
    ext4) e2fsck -fn "${DISK[$1]}" ;;
    xfs) xfs_repair -n "${DISK[$1]}" ;;
    btrfs) btrfs check --check-data-csum "${DISK[$1]}" ;;
    esac
}
