# For tests/e2e/upgrade/upgrade-test: a Linux guest under QEMU writes files through an upgrade, and a second one checks them.

guest_pid=''

# boot_guest ARGUMENT...: on the volume `guest`. Its console goes to $FILES/console.
boot_guest() {
    "$ROOT/tests/e2e/framework/guest/guest" --socket "$CLUSTER_DIR/run/guest.sock" --limit 400 \
        --file "$ROOT/tests/e2e/framework/guest/guest.d/common.sh:/common.sh" "$@" >"$FILES/console" 2>&1 &
    guest_pid=$!
}

guest_has_failed() { die "the guest failed: $(tail -n 20 "$FILES/console")"; }

wait_for_poweroff() {
    local pid=$guest_pid
    guest_pid=''
    wait "$pid" || guest_has_failed
}

abort_guest() { [ -z "$guest_pid" ] || kill "$guest_pid" 2>/dev/null; }

guest_rounds() { grep -c '^@wrote' "$FILES/console" || true; }

has_written_round() {
    kill -0 "$guest_pid" 2>/dev/null || guest_has_failed
    [ "$(guest_rounds)" -ge "$1" ]
}

# The first round may have begun earlier.
wait_for_guest_writes() { wait_for 120 'the guest to write' has_written_round $(($(guest_rounds) + 3)); }

# guest_figure NAME: from the guest's last line.
guest_figure() { sed -n "s/^@done.* $1=\([0-9]*\).*/\1/p" "$FILES/console"; }

# Starts the first guest on node-1, which still runs the release.
start_writing_guest() {
    must "$PREVIOUS" volume create guest --size 1G
    must "$PREVIOUS" volume attach guest --node node-1
    mkfifo "$FILES/control"
    # Held open, so that the guest does not see its end.
    exec 8<>"$FILES/control"
    boot_guest --control "$FILES/control" --env MAX_WRITES=256 --env FILES=40 --env LIMIT_S=380 --env SLOW_MS=500 \
        "$ROOT/tests/e2e/framework/guest/guest.d/write.sh"
    wait_for_guest_writes
}

with_guest() {
    local daemon begun took restart=0 writes pause
    "$ROOT/tests/e2e/framework/guest/guest-image"
    create_cluster
    start_writing_guest
    for daemon in $(metas_in_order) "${NODES[@]}"; do
        begun=$(now_ms)
        must "$PREVIOUS" down "$daemon"
        start "$TODAY" "$daemon"
        took=$(($(now_ms) - begun))
        restart=$((took > restart ? took : restart))
        wait_until_healthy "$TODAY"
        wait_for_guest_writes
    done
    echo stop >&8
    wait_for_poweroff
    exec 8>&-
    writes=$(($(guest_figure file_writes) + $(guest_figure small_writes)))
    pause=$(printf '%s\n' "$(guest_figure longest_ms)" "$(guest_figure longest_small_ms)" | sort -n | tail -n 1)

    sed -n 's/^@sum //p' "$FILES/console" >"$FILES/sums"
    [ -s "$FILES/sums" ] || die 'the guest reported no file'
    boot_guest --file "$FILES/sums:/sums" "$ROOT/tests/e2e/framework/guest/guest.d/check.sh"
    wait_for_poweroff
    # Either guest exits with a failure at its first I/O error or wrong file.
    print_step "a guest, from $PREVIOUS to $TODAY" "$writes" 0 0 "$pause" "$restart"
    check_versions
    compare_data
    must "$TODAY" volume verify guest
}
