# The scenarios of tests/e2e/upgrade/upgrade-test.

all_at_once() {
    create_cluster "$1"
    restart_under_load "$TODAY" "${METAS[@]}" "${NODES[@]}"
    check_versions
    check_doctor
    compare_data
}

read_back() {
    local volume
    for volume in "${LOADED[@]}"; do
        must "$TODAY" volume attach "$volume" --node "node-${volume#load-}" --timeout 60s
    done
    run_loads --time 0
    report "$1"
}

reports_mismatch() { ! is_healthy "$TODAY" && grep -q 'version mismatch' "$FILES/doctor"; }

mismatch() {
    local deadline
    create_cluster 0.1.0
    must 0.1.0 down "${METAS[@]}" node-1
    start "$TODAY" "${METAS[@]}" node-1
    (wait_for 60 'doctor to report a version mismatch' reports_mismatch) || die "$(cat "$FILES/doctor")"
    # A link counts as cut only after it has been down for several seconds.
    deadline=$((SECONDS + 15))
    while [ "$SECONDS" -lt "$deadline" ]; do
        reports_mismatch || die "doctor no longer reports the mismatch: $(cat "$FILES/doctor")"
        ! grep -iwE 'cut|network|firewalls?|damaged?|dead' "$FILES/doctor" ||
            die "doctor names a wrong cause: $(cat "$FILES/doctor")"
        sleep 1
    done
    must 0.1.0 down node-2 node-3
    start "$TODAY" node-2 node-3
    read_back 'after the mismatch'
    compare_data
}

all_disks_are_dead() { with 0.2.0 disk list --json | jq -e 'all(.state == "dead")' >/dev/null; }

# 0.2.0 cannot read the disks of 0.1.0, declares them dead, and advises wiping them.
rescue() {
    local disk command
    create_cluster 0.1.0
    must 0.1.0 down
    with 0.2.0 up --detach --timeout 5s >/dev/null 2>&1 || true
    wait_for 120 '0.2.0 to declare the disks dead' all_disks_are_dead
    must 0.2.0 down
    start "$TODAY" "${METAS[@]}" "${NODES[@]}"
    for command in doctor events 'disk list'; do
        # shellcheck disable=SC2086 # A command may have two words.
        with "$TODAY" $command >"$FILES/output" 2>&1 || [ "$command" = doctor ]
        ! grep 'empty one' "$FILES/output" || die "levee $command advises wiping an intact disk"
    done
    for disk in 1 2 3; do must "$TODAY" disk undrain "$disk"; done
    read_back 'after the disks are back'
    compare_data
}

# Starts today's daemons with the arguments that those of 0.1.0 had, and kills them after so many milliseconds.
start_and_kill() {
    local daemon arguments pids=() pid status
    for daemon in "${METAS[@]}" "${NODES[@]}"; do
        mapfile -d '' arguments <"$FILES/$daemon.arguments"
        "${PROGRAMS[$TODAY]}/${arguments[0]##*/}" "${arguments[@]:1}" >>"$CLUSTER_DIR/log/$daemon.log" 2>&1 &
        pids+=($!)
    done
    sleep "$1e-3"
    kill -KILL "${pids[@]}" || true
    for pid in "${pids[@]}"; do
        status=0
        wait "$pid" || status=$?
        [ "$status" = 137 ] || return
    done
}

# The time until the kill grows in small random steps, so that the kills hit every phase of the conversion.
killed_first_start() {
    local daemon round delay_ms kills
    RANDOM=${SEED:-1}
    create_cluster 0.1.0
    # The disks get a checkpoint, and a log after it.
    must 0.1.0 down
    start 0.1.0 "${METAS[@]}" "${NODES[@]}"
    wait_until_healthy 0.1.0
    run_loads --time 1
    for daemon in "${METAS[@]}" "${NODES[@]}"; do
        cat "/proc/$(daemon_pid "$daemon")/cmdline" >"$FILES/$daemon.arguments"
    done
    must 0.1.0 down --kill
    cp -a --sparse=always "$CLUSTER_DIR" "$WORK/original"
    for round in $(seq "${ROUNDS:-3}"); do
        kills=0
        for ((delay_ms = 1 + RANDOM % 4; delay_ms < 1000; delay_ms += 1 + RANDOM % (4 + delay_ms / 3))); do
            start_and_kill "$delay_ms" 2>/dev/null || die "a daemon exited by itself within $delay_ms ms of its start"
            kills=$((kills + 1))
        done
        start "$TODAY" "${METAS[@]}" "${NODES[@]}"
        read_back "round $round: killed $kills times"
        compare_data
        must "$TODAY" down --kill
        rm -rf "$CLUSTER_DIR"
        cp -a --sparse=always "$WORK/original" "$CLUSTER_DIR"
    done
}

# use_both_tools RELEASE: its `levee` and today's manage the cluster under load. Their data is compared at the end.
use_both_tools() {
    local version name
    begin_load
    for version in "$1" "$TODAY"; do
        name=mixed-$((++seed))
        must "$version" status
        must "$version" version
        must "$version" node list
        must "$version" volume list
        must "$version" volume create "$name" --size 66M
        must "$version" volume import "$FILES/base" "$name"
        must "$version" snapshot create "$name@mixed" "load-2@$name"
        say "$name@mixed $(sha256sum <"$FILES/base" | cut -d ' ' -f 1)" >>"$FILES/checksums"
        record_checksum "$version" "load-2@$name"
        wait_until_healthy "$version"
    done
    end_load
    report 'commands of both versions'
}

# switch VERSION DAEMON
switch() {
    restart_under_load "$@"
    check_versions
    check_doctor
}

# rolling RELEASE metas|nodes...
rolling() {
    local release=$1 group daemons daemon
    create_cluster "$release"
    for group in "${@:2}"; do
        daemons=${NODES[*]}
        [ "$group" = nodes ] || daemons=$(metas_in_order | xargs)
        for daemon in $daemons; do
            switch "$TODAY" "$daemon"
            [[ $daemons != "$daemon "* ]] || use_both_tools "$release"
        done
    done
    compare_data
}

# going_back RELEASE
going_back() {
    local release=$1 order first second last
    create_cluster "$release"
    order=$(metas_in_order | xargs)
    read -r first second last <<<"$order"
    switch "$TODAY" "$first"
    switch "$TODAY" "$second"
    # What a leader of today's version writes must be readable by the release.
    must "$TODAY" meta lead "${first#meta-}"
    switch "$TODAY" node-1
    use_both_tools "$release"
    switch "$release" node-1
    switch "$release" "$second"
    switch "$release" "$first"
    compare_data

    # Disks keep their format while any node runs the release.
    restart_under_load "$TODAY" "${METAS[@]}" node-1 node-2
    switch "$release" node-2

    # The level has risen, so the release refuses a meta server's directory, and leaves it usable.
    must "$TODAY" down meta-3
    ! with "$release" up --detach --timeout 10s meta-3 >"$FILES/output" 2>&1 || die "$release started at a later level"
    start "$TODAY" meta-3
    compare_data
}

has_marker() { grep -qaF 'a copy of this line' "$CLUSTER_DIR/node-3/disk-1.img"; }

records_findings() { with "$TODAY" meta list --json | jq -e '.features | index("findings")' >/dev/null; }

incomplete() {
    local CLUSTER_UP_WITH=(must 0.3.0)
    cluster_up --metas 3 --nodes 3 --disk-size 512M
    : >"$FILES/steps"
    say 'a copy of this line' >"$FILES/base"
    truncate -s 4M "$FILES/base"
    must 0.3.0 down node-3
    must 0.3.0 volume create base --size 4M
    must 0.3.0 volume import "$FILES/base" base
    start 0.3.0 node-3
    wait_until_healthy 0.3.0
    must 0.3.0 down
    ! has_marker || die '0.3.0 has made the third copy'
    start "$TODAY" "${METAS[@]}" "${NODES[@]}"
    wait_for 60 'the end of the upgrade' records_findings
    wait_until_healthy "$TODAY"
    has_marker || die 'all is well without the third copy'
}

shard_bytes() {
    local port
    for port in $(jq '.nodes[].admin_port' "$CLUSTER_DIR/cluster.json"); do
        curl --silent --noproxy '*' "http://127.0.0.1:$port/metrics" | awk '/^levee_shard_used_bytes/ { print $2 }'
    done
}

# Whether the emptiest of the 12 shards holds at least half as much as the fullest.
shards_are_even() { shard_bytes | sort -g | awk 'NR == 1 { least = $1 } END { exit !(NR == 12 && 2 * least >= $1) }'; }

# With two disks and two cores, 0.3.0 uses one shard of each disk.
skewed() {
    local CLUSTER_UP_WITH=(must 0.3.0) sum
    cluster_up --nodes 3 --disks-per-node 2 --cores 2 --disk-size 2G --insecure
    : >"$FILES/steps"
    head -c 1G /dev/urandom >"$FILES/base"
    sum=$(sha256sum <"$FILES/base" | cut -d ' ' -f 1)
    must 0.3.0 volume create base --size 1G
    must 0.3.0 volume import "$FILES/base" base
    ! shards_are_even || die '0.3.0 has used all shards'
    must 0.3.0 down
    must "$TODAY" up --detach
    wait_for 300 'the shards to even out' shards_are_even
    wait_until_healthy "$TODAY"
    [ "$(checksum "$TODAY" base)" = "$sum" ] || die 'the content of base has changed'
}
