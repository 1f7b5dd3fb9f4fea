# For tests/e2e/upgrade/upgrade-test: the verifying load, and the measurement of one step under it.
#
# Each step has its own run of levee-torture on each volume, which stays connected through the restart as QEMU does.
# The state files carry the expected content from one run to the next.

LOAD_SIZE=16M
# Load before and after each step.
MARGIN_S=0.5
declare -A LOADS=()
seed=0

start_loads() {
    local volume
    for volume in "${LOADED[@]}"; do
        seed=$((seed + 1))
        "$BIN/levee-torture" --socket "$CLUSTER_DIR/run/$volume.sock" --qd 8 --pause 0.01 --seed "$seed" \
            --state "$FILES/$volume.state" --while-file "$FILES/$volume.running" "$@" >"$FILES/$volume.json" &
        LOADS[$volume]=$!
    done
}

wait_for_loads() {
    local volume status
    for volume in "${LOADED[@]}"; do
        status=0
        wait "${LOADS[$volume]}" || status=$?
        unset "LOADS[$volume]"
        rm -f "$FILES/$volume.running"
        [ "$status" = 0 ] || die "the load on $volume failed: $(cat "$FILES/$volume.json")"
    done
}

run_loads() {
    start_loads "$@"
    wait_for_loads
}

abort_loads() { [ ${#LOADS[@]} = 0 ] || kill "${LOADS[@]}" 2>/dev/null; }

# report NAME [RESTART_MS]: prints the figures of the loads that have just ended.
report() {
    local operations errors wrong pause
    read -r operations errors wrong pause < <(jq -rs '[
        (map(.ops.total + .ops.read_back) | add), (map(.io_errors) | add), (map(.lost + .wrong) | add * 4096),
        (map(.slowest_request_ms) | max | ceil)] | @tsv' "$FILES"/load-*.json)
    print_step "$1" "$operations" "$errors" "$wrong" "$pause" "${2:--}"
}

# print_step NAME OPERATIONS ERRORS WRONG PAUSE_MS RESTART_MS: also remembers a step whose pause was too long.
print_step() {
    local operations=$2 errors=$3 wrong=$4 pause=$5 restart=$6 beyond=-
    if [ "$restart" = - ]; then
        pause=-
    else
        beyond=$((pause > restart ? pause - restart : 0))
        [ "$beyond" -le "$PAUSE_LIMIT_MS" ] || slow_steps+=("$scenario: $1")
    fi
    say "$operations $errors $wrong $pause $restart $beyond" >>"$FILES/steps"
    # shellcheck disable=SC2059 # The format is shared.
    printf "$ROW" "  $1" "$operations" "$errors" "$wrong" "$pause" "$restart" "$beyond"
}

begin_load() {
    local volume
    start_loads --time 3600
    for volume in "${LOADED[@]}"; do wait_for 60 "the load on $volume" test -e "$FILES/$volume.running"; done
    sleep "$MARGIN_S"
}

end_load() {
    sleep "$MARGIN_S"
    rm "$FILES"/*.running
    wait_for_loads
}

# restart_under_load VERSION DAEMON...: restarts the daemons together with that version, and waits as an operator would.
restart_under_load() {
    local version=$1 begun restart daemon name=$2
    shift
    [ $# = 1 ] || name='all daemons'
    name="$name from ${RUNS[$1]} to $version"
    begin_load
    begun=$(now_ms)
    must "${RUNS[$1]}" down "$@"
    start "$version" "$@"
    restart=$(($(now_ms) - begun))
    wait_until_healthy "$TODAY"
    end_load
    for daemon in "$@"; do
        [[ $daemon == meta-* ]] || jq -e '.reconnects > 0' "$FILES/load-${daemon#node-}.json" >/dev/null ||
            die "the load on $daemon did not notice its restart"
    done
    report "$name" "$restart"
}
