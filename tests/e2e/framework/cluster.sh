# A cluster of real daemons for scripts; sourced after lib.sh, never run.
#
# Owns: the processes whose command line names a folder under $CLUSTER_DIR. It looks for them in /proc by
# that folder, so that it never signals a process of anything else, and finds them even where a pid file
# is missing or stale.

# The cluster's directory has its addresses and its token. The caller's settings are for another cluster.
unset LEVEE_CLUSTER LEVEE_TOKEN LEVEE_TOKEN_FILE LEVEE_CA_FILE

# Daemons must not inherit what a script keeps open (8: a guest's console).
levee() { "$BIN/levee" --dir "$CLUSTER_DIR" --yes "$@" 8>&-; }

# Sets BASE_PORT, unless the caller has. It is exported for scripts that start themselves again in a namespace.
reserve_ports() {
    BASE_PORT=${BASE_PORT:-$("$ROOT/tests/e2e/framework/reserve-ports" $$)}
    export BASE_PORT
}

# The upgrade test replaces it, because its clusters begin with the programs of a release.
CLUSTER_UP_WITH=(levee)

# cluster_up OPTION...: starts a new cluster at BASE_PORT, with options of `levee up`.
cluster_up() { "${CLUSTER_UP_WITH[@]}" up --detach --base-port "$BASE_PORT" "$@"; }

need_binaries() {
    local name
    for name in levee levee-metad levee-stored; do
        [ -x "$BIN/$name" ] || die "$name is not built; run: make build"
    done
}

# Prints "PID PROGRAM FOLDER" of every daemon of this cluster.
cluster_daemons() {
    local file pid program argument previous
    for file in /proc/[0-9]*/cmdline; do
        pid=${file#/proc/}
        pid=${pid%/cmdline}
        program='' previous=''
        while IFS= read -r -d '' argument; do
            [ -n "$program" ] || program=${argument##*/}
            if [[ $program == levee-@(metad|stored) && $previous == --dir && $argument == "$CLUSTER_DIR"/* ]]; then
                printf '%s %s %s\n' "$pid" "$program" "$argument"
            fi
            previous=$argument
        done 2>/dev/null <"$file" || true
    done
}

# awk reads to the end: a closed pipe would fail the caller.
daemon_pid() { cluster_daemons | awk -v folder="$CLUSTER_DIR/$1" '$3 == folder && !found++ { print $1 }'; }

kill_daemon() {
    local pid
    pid=$(daemon_pid "$1")
    [ -n "$pid" ] || die "$1 is not running; see $CLUSTER_DIR/log"
    kill -KILL "$pid"
}

first_node_except() {
    local node
    for node in node-1 node-2 node-3; do
        [ "$node" = "$1" ] || break
    done
    printf '%s' "$node"
}

# For whoever reads about a failure: what the cluster says of itself, and the last words of its daemons.
cluster_state() {
    local log
    [ -d "$CLUSTER_DIR" ] || return 0
    say "The cluster's state:"
    timeout 10 "$BIN/levee" --dir "$CLUSTER_DIR" status 2>&1 | head -n 40
    for log in "$CLUSTER_DIR"/log/*.log; do
        [ -s "$log" ] || continue
        say "The end of $log:"
        tail -n 8 "$log"
    done
}

# Ends the cluster, if there is one, the hard way if need be.
cluster_down() {
    local pid
    [ -d "$CLUSTER_DIR" ] || return 0
    levee down >/dev/null 2>&1 || true
    cluster_daemons | while read -r pid _; do
        kill -KILL "$pid" 2>/dev/null || true
    done
}
