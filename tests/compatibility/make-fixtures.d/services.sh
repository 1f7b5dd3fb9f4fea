# For tests/compatibility/make-fixtures: packs, the second site, iSCSI and the metadata backup.

# Offsets from the base port. The clusters store these addresses; upgrade/services.rs uses the same.
STANDBY_PORTS=50
REPLICATOR_PORT=90
STANDBY_REPLICATOR_PORT=91
TARGET_PORT=92
services=()

at_standby() { CLUSTER_DIR=$WORK/standby "$@"; }
address() { say "127.0.0.1:$((BASE_PORT + $1))"; }
is_listening() { (: <>"/dev/tcp/127.0.0.1/$((BASE_PORT + $1))") 2>/dev/null; }

# start_service NAME PORT_OFFSET OPTION...
start_service() {
    "${IN_THE_FUTURE[@]}" "$BIN/levee" --dir "$CLUSTER_DIR" "$1" --listen "$(address "$2")" --node node-1 "${@:3}" \
        >>"$CLUSTER_DIR/log/$1.log" 2>&1 &
    services+=($!)
    wait_for 60 "levee $1" is_listening "$2"
}

# stop_services SIGNAL
stop_services() {
    [ ${#services[@]} -gt 0 ] || return 0
    kill "-$1" "${services[@]}"
    wait "${services[@]}" 2>/dev/null || true
    services=()
}

# Only the first chunk has enough data for a pack. That is merged once, holds three versions, and its successor has
# later writes.
make_packs() {
    start --nodes 4
    create cold 17M
    write cold node-1 write:0:1M write:4M:1M write:8M:1M write:12M:1M write:16M:64K write:1M:8K
    snapshot cold@packed
    write cold node-2 write:16K:16K discard:64K:8K zero:4M:4K
    run volume cold cold --code 2+2 --after 30d
    run volume pack cold --wait
    write cold node-1 write:16K:8K write:128K:32K discard:$((8 * MIB + 65536)):64K
    snapshot cold@merged
    write cold node-2 write:144K:8K discard:4M:512K
    run volume pack cold --wait
    [ "$(cat "$CLUSTER_DIR"/log/*.log | grep -c 'packed; its successor')" = 2 ] || die 'the pack was not merged'
    write cold node-3 write:24K:16K discard:8M:8K write:$((12 * MIB + 512)):512
    record_data volume cold
    record_data snapshot cold@packed
    record_data snapshot cold@merged
    record_setting 'volume show cold' /cold/packs 1
    record_setting 'volume show cold' /cold/max_fragments 4
}

# The sites share their second recovery point, and the primary has 8 KiB of later writes.
make_replication() {
    local volume id
    at_standby start --base-port $((BASE_PORT + STANDBY_PORTS)) --nodes 1 --disk-size 512M
    run replication certificates pki cluster 127.0.0.1
    run replication certificates pki standby 127.0.0.1
    start_service replicator "$REPLICATOR_PORT" --tls-certificates pki/cluster
    at_standby start_service replicator "$STANDBY_REPLICATOR_PORT" --tls-certificates pki/standby
    for volume in table journal; do
        create "$volume" 1M
        write_attached "$volume" node-1 write:0:128K
    done
    run replication create pair table journal --peer "$(address "$STANDBY_REPLICATOR_PORT")" --interval 1d \
        --standby-copies 1
    run replication sync pair --timeout 2m
    write_attached table node-1 write:8K:8K discard:32K:4K
    run replication sync pair --timeout 2m
    for volume in table journal; do
        copy_model "$volume" "$volume-point"
        write_attached "$volume" node-1 write:512K:4K
        run volume detach "$volume"
        record_data volume "$volume"
        record_data replicated "$volume" "$(model "$volume-point")"
    done
    record group pair 8192
    id=$(at_standby levee replication show pair --json | jq .id)
    record_setting 'replication show pair' /id "$id"
    record_setting 'replication show pair' /role '"primary"'
    record_setting 'replication show pair' /term 1
}

scsi() { python3 "$ROOT/tests/compatibility/scsi.py" "$1" "$(address "$TARGET_PORT")" logins.json; }

make_iscsi() {
    local host=iqn.2026-01.com.example:host
    create shared 1M
    write shared node-2 write:0:16K write:$((MIB - 512)):512
    start_service target "$TARGET_PORT"
    run volume share shared
    {
        levee volume allow shared "$host-1" --json
        levee volume allow shared "$host-2" --by-name --json
        levee volume allow shared "$host-3" --json
    } | jq -s . >logins.json
    scsi reserve
    scsi describe >scsi.txt
    grep -qx "content: $(sha256sum <"$(model shared)" | cut -d ' ' -f 1)" scsi.txt || die 'iSCSI returned wrong data'
    grep -qx 'write statuses: 0 0 24' scsi.txt || die "the reservation has no effect: $(cat scsi.txt)"
    record iscsi shared logins.json scsi.txt
}

# One chunk is newer than the backup, so a recovery has to find its position on the disks.
make_meta_backup() {
    create late 2M
    write_attached late node-2 write:0:8K
    run meta backup --repository "$WORK/encrypted-backups" --key-file "$WORK/backup.key"
    write late node-2 write:1M:8K
    record_data volume late
    record meta-backup "$(levee status --json | jq -er .cluster)" encrypted-backups backup.key
}
