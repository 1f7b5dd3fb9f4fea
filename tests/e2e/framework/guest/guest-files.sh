# Collects options for tests/e2e/framework/guest/guest in the array `files`, using the directory $work; sourced, never run.

# put FILE PATH: a file for the guest, once.
declare -A put
put() {
    [ -z "${put[$2]:-}" ] || return 0
    put[$2]=1
    files+=(--file "$1:$2")
}

# put_program FILE NAME: a program without its symbols, and the libraries that it is linked to.
put_program() {
    local library
    strip -o "$work/$2" "$1"
    put "$work/$2" "/bin/$2"
    for library in $(ldd "$1" | grep -o '/[^ ]*'); do put "$library" "$library"; done
}
