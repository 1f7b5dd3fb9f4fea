# Profile-guided builds; sourced after lib.sh, never run.
#
# LLVM_PROFDATA names llvm-profdata. Its major version must be that of rustc's LLVM.

HOST=$(rustc -vV | sed -n 's/^host: //p')
LLVM=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
PROFDATA_ADVICE='run `rustup component add llvm-tools` or set LLVM_PROFDATA'

# Prints nothing if there is none.
find_profdata() {
    local candidates=("$(rustc --print sysroot)/lib/rustlib/$HOST/bin/llvm-profdata" "llvm-profdata-$LLVM" llvm-profdata)
    local program
    [ -z "${LLVM_PROFDATA:-}" ] || candidates=("$LLVM_PROFDATA")
    for program in "${candidates[@]}"; do
        [[ $("$program" --version 2>/dev/null) == *"version $LLVM."* ]] && say "$program" && return
    done
    [ -z "${LLVM_PROFDATA:-}" ] || die "$LLVM_PROFDATA is not the llvm-profdata of LLVM $LLVM"
}

# encoded_rustflags FLAG...: prints RUSTFLAGS and these flags, as a value of CARGO_ENCODED_RUSTFLAGS.
encoded_rustflags() {
    local flags
    read -ra flags <<<"${RUSTFLAGS:-}"
    flags+=("$@")
    local IFS=$'\x1f'
    printf '%s' "${flags[*]}"
}

# merge_profiles PROFDATA DIR: merges the raw profiles in DIR, and prints the path of the result.
merge_profiles() {
    local profile
    compgen -G "$2/*.profraw" >/dev/null || die 'the training left no profile'
    "$1" merge -o "$2/merged" "$2"/*.profraw || die 'cannot merge the profiles'
    # Cargo recompiles all crates only if the flag changes.
    profile=$2/$(sha256sum <"$2/merged" | cut -c -16).profdata
    mv "$2/merged" "$profile" && say "$profile"
}
