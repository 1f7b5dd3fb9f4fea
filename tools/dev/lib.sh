# Shared by all shell scripts of the tree; sourced, never run.
#
# Owns: where the tree and its build products are, how the scripts speak, and how they wait.

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
TARGET=${CARGO_TARGET_DIR:-$ROOT/target}
BIN=${LEVEE_PROGRAMS:-$TARGET/release}
GUEST_DIR=$TARGET/guest
CARGO_DENY_VERSION=0.19.0
CARGO_DENY=$TARGET/cargo-deny-$CARGO_DENY_VERSION/bin/cargo-deny
HAKARI_VERSION=0.9.39
NEXTEST_VERSION=0.9.132
NEXTEST=$TARGET/cargo-nextest-$NEXTEST_VERSION/bin/cargo-nextest
UV_VERSION=0.14.1

# Python compiles each module once, and leaves nothing beside the sources. Without a cache, Cinder and pytest spend most
# of their start on compiling.
export PYTHONPYCACHEPREFIX=$TARGET/pycache
unset PYTHONDONTWRITEBYTECODE

# For guests: no console output before the script's, no search for hardware that is not there, and none of the
# start-up work that takes seconds when emulated and serves no disk test.
KERNEL_ARGS='console=ttyS0 quiet loglevel=3 panic=-1 mitigations=off nokaslr tsc=reliable no_timer_check
    random.trust_cpu=on audit=0 selinux=0 apparmor=0 rodata=off cryptomgr.notests
    initcall_blacklist=jent_mod_init,load_system_certificate_list,bpf_tcp_ca_kfunc_init,bpf_dummy_struct_ops_init,crypto_kdf108_init'

# The script that sourced this file, as messages name it.
SELF=$(basename "$0")

say() { printf '%s\n' "$*"; }
warn() { printf '%s: %s\n' "$SELF" "$*" >&2; }
die() {
    warn "$*"
    exit 1
}

have() { command -v "$1" >/dev/null 2>&1; }

has_libclang() {
    compgen -G '/usr/lib/llvm-*/lib/libclang[.-][s0-9]*' >/dev/null &&
        compgen -G '/usr/lib/llvm-*/lib/clang/*/include/stddef.h' >/dev/null
}

# The URI of the configured mirror that serves release $1.
main_mirror() {
    LC_ALL=C apt-get indextargets --format '$(RELEASE) $(REPO_URI)' 'Created-By: Packages' 2>/dev/null |
        sed -n "s,^$1 ,,p" | sed -n 1p
}

# install_debian SUITE DIRECTORY OPTION...: runs mmdebstrap with this machine's mirror, and the suite's backports.
install_debian() {
    local suite=$1 mirror log
    mirror=$(. /etc/os-release && main_mirror "$VERSION_CODENAME")
    [ -n "$mirror" ] || die "cannot tell which mirror serves Debian"
    say "$SELF: installing Debian $suite"
    log=$(mmdebstrap --dpkgopt=force-unsafe-io "${@:3}" "$suite" "$2" "deb $mirror $suite"{,-backports}' main' 2>&1) ||
        die "mmdebstrap failed: $(tail -n 20 <<<"$log")"
}

# QEMU knows reconnection in milliseconds since 9.2, in seconds before.
qemu_reconnect_option() {
    local version
    version=$("${QEMU:-qemu-system-x86_64}" --version | sed -n 's/.*version \([0-9]*\)\.\([0-9]*\).*/\1 \2/p')
    if [ "$(printf '%s\n' "9 2" "$version" | sort -V | head -n 1)" = "9 2" ]; then
        echo reconnect-ms=100
    else
        echo reconnect=1
    fi
}

# Debian keeps mkfs and its like where an ordinary user's PATH does not look.
PATH=$PATH:/usr/sbin:/sbin

# Milliseconds since some fixed moment, without starting a process.
now_ms() {
    local t=${EPOCHREALTIME/[.,]/}
    printf '%s' "$((t / 1000))"
}

# wait_for SECONDS WHAT COMMAND...: tries COMMAND until it succeeds; dies naming WHAT if it never does.
wait_for() {
    local limit_s=$1 what=$2 deadline
    shift 2
    deadline=$(($(now_ms) + limit_s * 1000))
    until "$@"; do
        [ "$(now_ms)" -lt "$deadline" ] || die "waited $limit_s s for $what, in vain"
        sleep 0.1
    done
}

# python_tools FOLDER REQUIREMENTS: programs from PyPI in an environment of their own; made once, and anew when other
# versions are wanted.
python_tools() {
    cmp -s "$2" "$1/made-of" && return
    have python3 || die "python3 is missing; run: make deps"
    rm -rf "$1"
    python3 -m venv "$1"
    install_with_uv "$1" "$2" || pip_install "$1" -r "$2" || die "pip could not install what $2 names"
    cp "$2" "$1/made-of"
}

pip_install() { "$1/bin/pip" install -q --no-compile --disable-pip-version-check "${@:2}"; }

# uv needs a tenth of pip's CPU time. It does not read pip's settings, so it is not used where these name an index.
install_with_uv() {
    local prefix=$TARGET/uv-$UV_VERSION
    [[ $("$1/bin/pip" config list) != *index* ]] || return
    (flock 8 && { [ -x "$prefix/bin/uv" ] || pip_install "$1" --target "$prefix" "uv==$UV_VERSION"; }) 8>"$prefix.lock" &&
        "$prefix/bin/uv" pip install -q --no-cache --python "$1/bin/python" ${PIP_NO_DEPS:+--no-deps} -r "$2"
}

# Ends a test that maps volumes where that is not possible.
skip_without_block_devices() {
    [ "$(id -u)" = 0 ] && [ -w /dev/fuse ] && [ -w /dev/loop-control ] && return
    warn 'SKIPPED: this needs root, FUSE and loop devices'
    exit 0
}

# keep_mounts_private ARGUMENT...: starts the script again in a mount namespace. Otherwise one that another process
# creates meanwhile would inherit our file systems, and keep them mounted.
keep_mounts_private() {
    [ -n "${OWN_MOUNTS:-}" ] || OWN_MOUNTS=1 exec unshare --mount "$0" "$@"
}
