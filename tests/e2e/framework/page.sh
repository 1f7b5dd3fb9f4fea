# Runs the commands of a page in docs/integrations; sourced after lib.sh and cluster.sh, never run.
#
# The caller sets PAGE and CLUSTER_DIR, and runs with `set -e`. tests/e2e/manual/guide.d/pages.py describes how a page is read.
# Commands run in the caller's shell, as they would in a reader's: variables and the directory last from one to the next.

# A check is repeated for this long.
VERIFY_S=60
# The meta servers, as the pages name them.
QUICK_START_CLUSTER=https://10.0.0.1:7400,https://10.0.0.2:7400,https://10.0.0.3:7400
# Text of the page → what this test needs in its place, such as a path or a port.
declare -A INSTEAD=()
declare -A followed=()

# Lets the page's commands, and the programs that they start, find `levee` and the cluster.
log_in() {
    LEVEE_CLUSTER=$(jq -r '[.metas[] | "https://127.0.0.1:\(.port)"] | join(",")' "$CLUSTER_DIR/cluster.json")
    export PATH=$BIN:$PATH LEVEE_CLUSTER LEVEE_TOKEN_FILE=$CLUSTER_DIR/admin.token LEVEE_CA_FILE=$CLUSTER_DIR/ca.pem
}

page_script() { python3 -B "$ROOT/tests/e2e/manual/guide.d/shell.py" "$PAGE" "$@"; }

# follow SECTION...: runs the steps under these headings.
follow() {
    local page_section page_steps page_text
    for page_section in "$@"; do
        say "==> ${PAGE#"$ROOT"/}: $page_section"
        page_steps=$(page_script "$page_section")
        for page_text in "${!INSTEAD[@]}"; do
            page_steps=${page_steps//"$page_text"/"${INSTEAD[$page_text]}"}
        done
        eval "$page_steps"
        followed[$page_section]=1
    done
}

# verify COMMAND WORDS...: waits until the command succeeds and prints all of the words.
verify() {
    local said deadline=$((SECONDS + VERIFY_S))
    until said=$(eval "$1" 2>&1) && contains_all "$said" "${@:2}"; do
        [ "$SECONDS" -lt "$deadline" ] || die "\`$1\` fails, or does not print '${*:2}'; it said: $said"
        sleep 0.5
    done
}

contains_all() {
    local word
    for word in "${@:2}"; do
        [[ $1 == *"$word"* ]] || return 1
    done
}

followed_all() {
    local section sections
    sections=$(page_script)
    while read -r section; do
        [ -n "${followed[$section]:-}" ] || die "the section '$section' of $PAGE was never run; add it to this test"
    done <<<"$sections"
}
