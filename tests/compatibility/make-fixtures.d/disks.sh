# For tests/compatibility/make-fixtures: the structures that only a large, old or enlarged disk has.

# A real disk has pages of its index in the log. A nearly empty file never has, so the disks are loop devices for a
# while. Zeroing a large volume displaces the open pages (20 MiB) of the others, and the next checkpoint stores them.
make_index_pages() {
    local disk group part requests=()
    run down
    for disk in "$CLUSTER_DIR"/*/*.img; do
        mv "$disk" "$disk.file"
        loop_devices+=("$(losetup --find --show "$disk.file")")
        ln -s "${loop_devices[-1]}" "$disk"
    done
    start
    # Each chunk keeps a sector of data, or it would be freed.
    for group in $(seq 0 256 4864); do
        for part in 0 1 2 3; do requests+=("write:$((group + part))M:512"); done
        for part in 0 1 2 3; do requests+=("zero:$((group + 4 + 63 * part))M:63M"); done
    done
    run volume create filler --size 5G
    ln -s /dev/null "$(model filler)"
    write filler node-1 "${requests[@]}"
    run volume delete filler --purge
    rm "$(model filler)"
    run down
    losetup --detach "${loop_devices[@]}"
    loop_devices=()
    for disk in "$CLUSTER_DIR"/*/*.img; do mv "$disk.file" "$disk"; done
    start
}

# every_other_block FIRST LAST: prints requests that write them one by one.
every_other_block() { seq -f 'write:%.0f:4K' $(($1 * 4096)) 8192 $(($2 * 4096)); }

# The first two pages are scattered, and hold a snapshot.
make_aged_volume() {
    local requests
    mapfile -t requests < <(every_other_block 0 64 && every_other_block 256 320)
    create aged 4M
    write aged node-1 write:0:256K write:1M:256K "${requests[@]}"
    snapshot aged@young
    record_data snapshot aged@young
    record_data volume aged
}

# A few writes are kept beside a page that is in the log.
make_page_changes() { write aged node-2 write:4K:8K write:1040K:4K zero:1048K:4K write:1500K:4K; }

# Each segment of a small disk keeps a live block, until compaction has to move these. The overwritten data is zeros,
# which take no room in the archive.
make_moved_blocks() {
    local round requests=()
    for round in $(seq 0 150); do requests+=("write:$((round * 4096)):4K" write-blank:{1..4}M:1M); done
    create moved 5M --copies 1
    write moved node-1 "${requests[@]}"
    record_data standby moved
}

make_grown_disk() {
    run down
    "$BIN/levee-stored" grow "$CLUSTER_DIR/node-2/disk-1.img" --size 17G >"$HOME_DIR/output"
    start
}

check_disks() {
    local found
    found=$(python3 -B "$ROOT/tests/compatibility/count_structures.py" "$WORK"/*/*/*.img)
    jq -e '.changes_beside_pages and .segments_of_moved_blocks and .relocations and .grown_disks' <<<"$found" >/dev/null ||
        die "the disks lack a structure that the fixture is to have: $found"
    say "$found"
}
