# For tests/e2e/upgrade/upgrade-test: a cluster whose daemons run different versions, and the data that does not change in it.

METAS=(meta-1 meta-2 meta-3)
NODES=(node-1 node-2 node-3)
LOADED=(load-1 load-2 load-3)
# The version that each daemon was last started with.
declare -A RUNS

# with VERSION ARGUMENT...: the `levee` of that version. Its `up` starts the daemons of the same version.
with() { "${PROGRAMS[$1]}/levee" --dir "$CLUSTER_DIR" --yes "${@:2}"; }

# The same without output, unless it fails.
must() { with "$@" >"$FILES/output" 2>&1 || die "levee ${*:2} of $1 failed: $(cat "$FILES/output")"; }

# start VERSION DAEMON...
start() {
    local daemon
    must "$1" up --detach "${@:2}"
    for daemon in "${@:2}"; do RUNS[$daemon]=$1; done
}

is_healthy() { with "$1" doctor >"$FILES/doctor" 2>&1; }

wait_until_healthy() {
    (wait_for 120 "levee doctor of $1 to exit with 0" is_healthy "$1") || die "$(cat "$FILES/doctor")"
}

# The meta servers, with the leader last.
metas_in_order() {
    with "$TODAY" meta list --json | jq -er '.leader as $leader | .items | sort_by(.id == $leader)[] | "meta-\(.id)"'
}

# checksum VERSION NAME: of a detached volume or a snapshot.
checksum() {
    must "$1" volume export "$2" "$FILES/export" --format raw --overwrite
    sha256sum <"$FILES/export" | cut -d ' ' -f 1
}

# Of the previous release, with volumes for the load, and with snapshots and clones whose checksums are recorded.
create_cluster() {
    local volume name daemon options
    local CLUSTER_UP_WITH=(must "$PREVIOUS")
    cluster_up --metas 3 --nodes 3 --disk-size 8G
    for daemon in "${METAS[@]}" "${NODES[@]}"; do RUNS[$daemon]=$PREVIOUS; done
    for volume in "${LOADED[@]}"; do
        options=()
        [ "$volume" != load-3 ] || options=(--encrypt)
        must "$PREVIOUS" volume create "$volume" --size "$LOAD_SIZE" "${options[@]}"
        must "$PREVIOUS" volume attach "$volume" --node "node-${volume#load-}"
    done
    run_loads --time 1 --fresh

    head -c 4M /dev/urandom >"$FILES/base"
    head -c 4M /dev/urandom | dd of="$FILES/base" bs=1M seek=62 status=none
    must "$PREVIOUS" volume create base --size 66M
    must "$PREVIOUS" volume import "$FILES/base" base
    must "$PREVIOUS" snapshot create base@before
    must "$PREVIOUS" snapshot create load-1@before
    must "$PREVIOUS" snapshot create load-3@before
    must "$PREVIOUS" volume create clone --from base@before
    must "$PREVIOUS" volume attach clone
    "$BIN/levee-torture" --socket "$CLUSTER_DIR/run/clone.sock" --time 0.05 --size-limit 4M >"$FILES/output" ||
        die "the load on clone failed: $(cat "$FILES/output")"
    must "$PREVIOUS" volume detach clone
    for name in base base@before; do say "$name $(sha256sum <"$FILES/base" | cut -d ' ' -f 1)"; done >"$FILES/checksums"
    for name in clone load-1@before load-3@before; do record_checksum "$PREVIOUS" "$name"; done
    wait_until_healthy "$PREVIOUS"
}

record_checksum() {
    local sum
    sum=$(checksum "$1" "$2")
    say "$2 $sum" >>"$FILES/checksums"
}

# Compares the snapshots and clones with their checksums, and the copies of all volumes with each other.
compare_data() {
    local name sum found
    wait_until_healthy "$TODAY"
    while read -r -u 3 name sum; do
        found=$(checksum "$TODAY" "$name")
        [ "$found" = "$sum" ] || die "the content of $name has changed"
    done 3<"$FILES/checksums"
    for name in base clone "${LOADED[@]}"; do must "$TODAY" volume verify "$name"; done
}

versions_are_shown() {
    local daemon
    with "$TODAY" version --json >"$FILES/versions" || return
    for daemon in "${METAS[@]}" "${NODES[@]}"; do
        jq -e --arg name "${daemon/meta-/meta server }" --arg version "${RUNS[$daemon]}" \
            'any(.name == $name and .version == $version)' "$FILES/versions" >/dev/null || return
    done
}

check_versions() {
    (wait_for 20 "levee version to show ${RUNS[*]@K}" versions_are_shown) || die "$(cat "$FILES/versions")"
}

is_mixed() { [ "$(printf '%s\n' "${RUNS[@]}" | sort -u | wc -l)" -gt 1 ]; }

doctor_describes_upgrade() {
    is_healthy "$TODAY" || return
    if grep -q 'upgrade is under way' "$FILES/doctor"; then is_mixed; else ! is_mixed; fi
}

check_doctor() {
    (wait_for 20 "doctor to report an upgrade only while the versions differ: ${RUNS[*]@K}" doctor_describes_upgrade) ||
        die "$(cat "$FILES/doctor")"
}
