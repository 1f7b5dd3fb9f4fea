# For tests/compatibility/make-fixtures: a complete log of the release's meta server, and the state that it led to.

RANDOM_COMMANDS=400

# Many are refused, which a replay has to repeat too.
random_command() {
    local volume=r$((RANDOM % 5)) other=r$((RANDOM % 8)) snapshot=s$((RANDOM % 3)) number=$((1 + RANDOM % 4)) words
    local commands=(
        "volume create $volume --size ${number}M" "volume create $other --from $volume@$snapshot"
        "volume delete $other" "volume undelete $other" "volume purge $other" "volume rename $other $volume"
        "volume resize $volume --size $((4 * number))M" "volume set $volume --copies $number"
        "volume label $volume n=$number" "volume cold $volume --code 2+2" "volume cold $volume --off"
        "volume share $volume" "volume unshare $volume" "volume disallow $volume --all"
        "volume allow $volume iqn.2026-01.com.example:host-$number" "volume retype $volume gold"
        "snapshot create $volume@$snapshot" "snapshot delete $volume@$snapshot" "snapshot rollback $volume@$snapshot"
        "volume set $volume --serial serial-$number" "schedule create $other $volume --at @daily --keep-last 1 --freeze"
        "type set gold --copies $number" "replication add pair $volume" "replication remove pair $volume"
    )
    read -ra words <<<"${commands[RANDOM % ${#commands[@]}]}"
    levee "${words[@]}" >/dev/null 2>&1 || true
}

# make_log BASE_PORT
make_log() {
    local BASE_PORT=$1
    local -x SNAPSHOT_EVERY=1000000
    fill_cluster 1
    run replication demote pair --timeout 2m
    at_standby run replication promote pair
    at_standby run replication sync pair --timeout 2m
    stop_services TERM
    run replication promote pair --force
    RANDOM=1
    for _ in $(seq "$RANDOM_COMMANDS"); do random_command; done
    run meta backup last.backup
    stop_cleanly
    python3 "$ROOT/tests/compatibility/extract_log.py" "$CLUSTER_DIR/meta-1/meta.redb" last.backup "$LOG"
    zstd -q -19 --rm "$LOG.log"
    cd /
    rm -rf "$WORK"
}
