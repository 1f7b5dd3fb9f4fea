# An S3 server on this machine, with a bucket `backups`; sourced after lib.sh, never run.
#
# Owns: the server's process, $store. It listens on $STORE_PORT, and has its files under $CLUSTER_DIR.

export AWS_ENDPOINT_URL=http://127.0.0.1:$STORE_PORT AWS_ACCESS_KEY_ID=demo AWS_SECRET_ACCESS_KEY=demo
store=

# start_store moto|s3s-fs: moto keeps objects in memory, s3s-fs in files. The first start of s3s-fs builds it.
start_store() {
    local server
    case $1 in
    moto)
        # Several tests may start at once.
        (
            flock 7
            python_tools "$TARGET/s3-venv" "$ROOT/tests/e2e/framework/s3/requirements.txt"
        ) 7>"$TARGET/s3-server.lock"
        server=("$TARGET/s3-venv/bin/moto_server" -H 127.0.0.1 -p "$STORE_PORT")
        ;;
    s3s-fs)
        server=("$TARGET/s3s-fs/bin/s3s-fs" --host 127.0.0.1 --port "$STORE_PORT"
            --access-key "$AWS_ACCESS_KEY_ID" --secret-key "$AWS_SECRET_ACCESS_KEY" "$CLUSTER_DIR/buckets")
        [ -x "${server[0]}" ] || nice cargo install -q --locked --root "$TARGET/s3s-fs" s3s-fs@0.14.1 --features binary
        mkdir -p "$CLUSTER_DIR/buckets/backups"
        ;;
    *) die "SERVER is moto or s3s-fs, not '$1'" ;;
    esac
    "${server[@]}" >>"$CLUSTER_DIR/store.log" 2>&1 &
    store=$!
    wait_for 300 "the object store on port $STORE_PORT" curl -s -o "$CLUSTER_DIR/answer" "$AWS_ENDPOINT_URL"
    [ "$1" = s3s-fs ] || curl -sf -o "$CLUSTER_DIR/answer" -X PUT "$AWS_ENDPOINT_URL/backups"
}

kill_store() {
    [ -z "$store" ] || { kill -KILL "$store" && wait "$store"; } 2>/dev/null || true
    store=
}
