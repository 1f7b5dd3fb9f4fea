# The build that `make quick`, `make check`, `make test` and `make test-full` share; sourced after lib.sh, never run.

PATH=$PATH:${NEXTEST%/*}
export MIMALLOC_PURGE_DELAY=-1
# Selecting these crates gives another one the features that it has in the workspace.
SHARED_BUILD=(--package levee-features --package levee-probe)

# test_cargo ARGUMENT...: runs a cargo command on that build. The arguments must select the workspace, or include
# SHARED_BUILD.
#
# Clippy is the compiler, so linting needs no second pass. The commit is fixed, so committing recompiles nothing.
test_cargo() {
    local features
    read -ra features <<<"$("$ROOT/tools/dev/features")"
    RUSTC_WORKSPACE_WRAPPER=clippy-driver LEVEE_COMMIT=test-build \
        cargo "$@" --features levee-probe/mutants "${features[@]}"
}

# run_tests COMMAND...: runs a `nextest run`, then lists the tests that passed only because they cannot run here.
run_tests() (
    # Short rounds of the property tests, and of the simulations of backups and of the iSCSI target.
    [ "${NEXTEST_PROFILE:-}" != fast ] || export PROPTEST_CASES=${PROPTEST_CASES:-24} SEEDS=${SEEDS:-20}
    mkdir -p "$TARGET/tmp"
    # A run of a tier removes that directory, and replaces the programs.
    exec 9>>"$TARGET/test.lock"
    [ "${LEVEE_LOCKED_TARGET:-}" -ef "$TARGET" ] || flock --shared --nonblock 9 || die "tests are running in $TARGET"
    # Several runs go on at once, so each needs a report of its own.
    work=$(realpath "$(mktemp -dp "$TARGET/tmp")")
    trap 'rm -rf "$work"' EXIT
    printf '[profile.default.junit]\npath = "%s"\nstore-success-output = true\n' "$work/junit.xml" >"$work/config.toml"
    "$@" --tool-config-file "levee:$work/config.toml" 9>&-
    sed -nE 's/^(.*<system-err>)?skipped: /SKIPPED: /p' "$work/junit.xml" | sort -u
)
