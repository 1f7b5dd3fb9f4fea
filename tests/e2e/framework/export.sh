# Shared by the tests of NBD exports and block devices; sourced after lib.sh and cluster.sh, never run.
#
# The caller sets CLUSTER_DIR and BASE_PORT, and may set DISK_SIZE and define `undo` for what else it has to clean up.

WORK=$CLUSTER_DIR/files
KILLS=${KILLS:-2}
NODES=${NODES:-3}
# Only Debian's own Python has libnbd.
PYTHON=/usr/bin/python3

step() { printf '==> %s\n' "$*"; }
undo() { :; }

cleanup() {
    local status=$?
    trap - EXIT
    set +e
    [ "$status" = 0 ] || cluster_state >&2
    touch "$WORK/stop"
    jobs -p | xargs -r kill 2>/dev/null
    undo
    wait
    cluster_down
    [ "$status" != 0 ] || rm -rf "$CLUSTER_DIR"
    exit "$status"
}

start_cluster() {
    need_binaries
    cluster_down
    rm -rf "$CLUSTER_DIR"
    trap cleanup EXIT
    trap 'exit 143' TERM INT HUP
    cluster_up --nodes "$NODES" --disk-size "${DISK_SIZE:-4G}" "$@" >/dev/null
    mkdir "$WORK"
}

# refused WORDS COMMAND...: the command must fail, and say so.
refused() {
    local words=$1 said
    shift
    ! said=$("$@" 2>&1) || die "this should have failed: $*"
    [[ $said == *"$words"* ]] || die "$* did not say '$words', but: $said"
}

is_detached() { levee --json volume show "$1" | jq -e '.name and (.attachment == null or .attachment.repair)' >/dev/null; }
is_unused() { levee --json volume show "$1" | jq -e '.attachment.report.front_end.connected == false' >/dev/null; }

# Each pass has another pattern, so that a lost write cannot hide behind the pass before.
verify_with_fio() {
    local pass=0
    while [ "$pass" = 0 ] || [ ! -e "$WORK/stop" ]; do
        pass=$((pass + 1))
        fio --name=verify --thread "$@" --rw=randwrite --bsrange=4k-64k --iodepth=16 --offset=16M --size=16M \
            --verify=pattern --verify_pattern="%o\"pass $pass\"" --verify_fatal=1 --verify_state_save=0 \
            >"$WORK/fio.log" 2>&1 || die "fio has failed: $(cat "$WORK/fio.log")"
    done
    say "    fio: $pass passes verified"
}

await_progress() {
    rm -f "$WORK/progress"
    wait_for 120 'requests to complete' test -e "$WORK/progress"
}

# survives_kills TARGET FIO_OPTION...: two verifying loads use a volume of node-1, which is killed KILLS times.
survives_kills() {
    local model fio round pid killed
    rm -f "$WORK/stop"
    : >"$WORK/restarts"
    "$PYTHON" "$ROOT/tests/e2e/exports/export.d/exercise.py" "$1" "$WORK" &
    model=$!
    verify_with_fio "${@:2}" &
    fio=$!
    for ((round = 0; round < KILLS; round++)); do
        await_progress
        sleep "0.$((RANDOM % 5))"
        pid=$(daemon_pid node-1) killed=$(now_ms)
        kill -KILL "$pid"
        levee down --kill node-1 >/dev/null
        levee up --detach node-1 >/dev/null
        say "$killed $(now_ms)" >>"$WORK/restarts"
    done
    await_progress
    touch "$WORK/stop"
    wait "$model"
    wait "$fio"
}

fill() { fio --name=fill --thread "$@" --rw=write --bs=1M --iodepth=4 --size=64M >/dev/null; }

# fio_reads FIO_OPTION...: random reads of READ_SIZE (4K) at READ_DEPTH (32). Prints fio's terse result.
fio_reads() {
    fio --name=read --thread "$@" --rw=randread --bs="${READ_SIZE:-4K}" --iodepth="${READ_DEPTH:-32}" --size=64M \
        --time_based --runtime=3 --minimal | awk -F ';' 'NF > 8'
}

read_iops() { fio_reads "$@" | cut -d ';' -f 8; }

# The same reads from the socket of a volume, which stays attached.
socket_iops() {
    "$BIN/levee-bench" --socket "$(levee --json volume attach "$1" --node node-1 | jq -r .socket)" \
        --bs "${READ_SIZE:-4K}" --qd "${READ_DEPTH:-32}" --size 64M --time 3 --json | jq '.iops | floor'
}

# ratio A B: the median and range of column A divided by column B, over the JSON arrays in $WORK/rounds.
ratio() {
    jq -rs --argjson a "$1" --argjson b "$2" 'map(.[$a] / .[$b] * 100 | round / 100) | sort |
        "\(.[length / 2 | floor]) (\(first) to \(last))"' "$WORK/rounds"
}
