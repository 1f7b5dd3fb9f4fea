# For tests/compatibility/make-fixtures: a repository in a bucket with Object Lock, on moto.

STORE_PORT_OFFSET=93
DEFAULT_RETENTION='<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>
<Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>'

# bucket PATH OPTION...: moto checks no signature.
bucket() {
    curl --silent --show-error --fail --noproxy '*' "$AWS_ENDPOINT_URL/locked$1" "${@:2}" \
        --header 'Authorization: AWS4-HMAC-SHA256 Credential=test/21000101/us-east-1/s3/aws4_request'
}

# The current version of each object becomes a file, and its retention a line.
save_bucket() {
    local key
    for key in $(bucket '?list-type=2' | grep -oP '(?<=<Key>)[^<]+'); do
        bucket "/$key" --create-dirs --output "bucket/$key" \
            --write-out "$key %header{x-amz-object-lock-retain-until-date}\n"
    done >retentions
}

# The second backup has extended the retention of the data that it shares with the first.
make_locked_backups() {
    local -x AWS_ENDPOINT_URL AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_EC2_METADATA_DISABLED=true
    local name
    AWS_ENDPOINT_URL=http://$(address "$STORE_PORT_OFFSET")
    python_tools "$TARGET/s3-venv" "$ROOT/tests/e2e/framework/s3/requirements.txt"
    "${IN_THE_FUTURE[@]}" "$TARGET/s3-venv/bin/moto_server" -H 127.0.0.1 -p $((BASE_PORT + STORE_PORT_OFFSET)) \
        >/dev/null 2>&1 &
    services+=($!)
    wait_for 60 'the object store' is_listening "$STORE_PORT_OFFSET"
    bucket '' --request PUT --header 'x-amz-bucket-object-lock-enabled: true' >/dev/null
    bucket '?object-lock' --request PUT --header 'Content-Type: application/xml' --data "$DEFAULT_RETENTION" >/dev/null
    run backup init s3://locked/levee
    grep -q 'Object Lock protects' "$HOME_DIR/output" || die "the bucket has no Object Lock: $(cat "$HOME_DIR/output")"
    for name in good bad; do
        run backup create "back@$name" --repository s3://locked/levee
        record_data backup "back@$name" bucket/levee
    done
    save_bucket
    stop_services KILL
}
