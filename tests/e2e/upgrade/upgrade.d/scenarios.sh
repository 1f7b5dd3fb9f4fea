# The scenarios of tests/e2e/upgrade/upgrade-test.

all_at_once() {
    create_cluster
    restart_under_load "$TODAY" "${METAS[@]}" "${NODES[@]}"
    check_versions
    check_doctor
    compare_data
}

# The previous release's `levee` and today's manage the cluster under load. Their data is compared at the end.
use_both_tools() {
    local version name
    begin_load
    for version in "$PREVIOUS" "$TODAY"; do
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

# rolling metas|nodes...
rolling() {
    local group daemons daemon
    create_cluster
    for group in "$@"; do
        daemons=${NODES[*]}
        [ "$group" = nodes ] || daemons=$(metas_in_order | xargs)
        for daemon in $daemons; do
            switch "$TODAY" "$daemon"
            [[ $daemons != "$daemon "* ]] || use_both_tools
        done
    done
    compare_data
}

going_back() {
    local order first second last
    create_cluster
    order=$(metas_in_order | xargs)
    read -r first second last <<<"$order"
    switch "$TODAY" "$first"
    switch "$TODAY" "$second"
    # What a leader of today's version writes must be readable by the release.
    must "$TODAY" meta lead "${first#meta-}"
    switch "$TODAY" node-1
    use_both_tools
    switch "$PREVIOUS" node-1
    switch "$PREVIOUS" "$second"
    switch "$PREVIOUS" "$first"
    compare_data

    # A node can return although all meta servers are upgraded.
    restart_under_load "$TODAY" "${METAS[@]}" node-1 node-2
    switch "$PREVIOUS" node-2

    # The level has risen, so the release refuses a meta server's directory, and leaves it usable.
    must "$TODAY" down meta-3
    ! with "$PREVIOUS" up --detach --timeout 10s meta-3 >"$FILES/output" 2>&1 || die "$PREVIOUS started at a later level"
    start "$TODAY" meta-3
    compare_data
}
