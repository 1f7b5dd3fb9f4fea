# Starts CONTAINERS containers from a cached image, and compares with Docker; a part of tests/e2e/containers/containers-test.
#
# The image has this machine's essential Debian packages and Python. The registry is on the loopback interface and
# serves from the page cache, which is the best case for pulling. Levee's daemons are restarted to empty their caches.

CONTAINERS=${CONTAINERS:-200}
remote=127.0.0.1:$((BASE_PORT + 190))/python
# Installing it starts a service that is open to the network, so tools/dev/deps does not.
have docker-registry || die 'the registry is missing; run: apt-get install docker-registry'

# layer FILE PACKAGE...: the packages' files, and the libraries that their programs need.
layer() {
    dpkg -L "${@:2}" | grep -E '^/(usr|etc|bin|sbin|lib)/' >files
    { grep /bin/ files | xargs ldd 2>/dev/null || true; } | grep -oP '\s\K/\S+' | sort -u >libraries
    xargs realpath <libraries | cat - files libraries | sed -E 's,^/(bin|sbin|lib),/usr&,' | sort -u |
        tar -czf "$1" --no-recursion --ignore-failed-read /bin /lib /lib64 /dev /proc /sys -T - 2>/dev/null
}

ms() {
    local begun
    begun=$(now_ms)
    "$@" >/dev/null || die "$* has failed"
    say $(($(now_ms) - begun))
}

empty_caches() {
    silently levee down
    silently levee up --detach
    sync
}

disk_bytes() {
    local node
    for node in 1 2 3; do
        curl -sf --cacert "$LEVEE_CA_FILE" -H "Authorization: Bearer $(cat "$LEVEE_TOKEN_FILE")" \
            "${LEVEE_CLUSTER%%,*}/v1/nodes/$node/daemon/metrics"
    done | awk '/^levee_disk_bytes_total.*"read"/ { sum += $2 } END { printf "%.0f", sum }'
}

process() { jq '.root.readonly = false | .process += {terminal: false, args: $ARGS.positional}' spec --args -- "$@"; }
each() { seq "$1" | xargs -P 8 -I {} sh -ec "$2"; }
run='cp process c/{}/config.json; runc run --bundle c/{} c{}'
start_overlays() { each "$1" "levee image mount python c/{}/rootfs --layer c/{}/layer; $run"; }
# Writable clones would need larger disks, since each of their chunks is placed as if it were full.
start_clones() {
    each "$1" 'levee volume create c{} --from python; levee mount c{} c/{}/clone --read-only
        sed s,rootfs,clone/rootfs, process >c/{}/config.json; runc run --bundle c/{} c{}'
}
end_overlays() { silently each "$1" 'levee unmount c/{}/rootfs; rm -r c/{}'; }
end_clones() { silently each "$1" 'levee unmount c{}; levee --yes volume delete --purge c{}'; }
median() { cut -d ' ' -f "$1" rounds | sort -n | sed -n 3p; }

mapfile -t essential < <(dpkg-query -Wf '${Package} ${Essential}\n' | awk '$2 == "yes" { print $1 }')
python=$(readlink /usr/bin/python3)
layer base.tgz libc6 "${essential[@]}"
layer python.tgz "$python-minimal" "lib$python"-{minimal,stdlib}
say "{version: 0.1, storage: {filesystem: {rootdirectory: $WORK/registry}}, http: {addr: '${remote%/*}'}}" >registry.yml
docker-registry serve registry.yml >registry.log 2>&1 &
start_dockerd --storage-driver=overlay2
wait_for 60 'the registry' silently curl -sf "http://${remote%/*}/v2/"
skopeo copy -q --dest-tls-verify=false tarball:base.tgz:python.tgz "docker://$remote"
skopeo copy -q --src-tls-verify=false "docker://$remote" oci:python
say "import: $(ms levee image import-oci python python) ms"
levee image list
runc spec --bundle python
mv python/config.json spec

step 'until the first process has run, in ms: docker pull, docker run; Levee on a cold host, a further container'
process /bin/true >process
for _ in 1 2 3 4 5; do
    empty_caches
    cold=$(ms start_overlays 1)
    further=$(ms sh -ec "levee image mount python c/2/rootfs --layer c/2/layer; ${run//'{}'/2}")
    end_overlays 2
    pull=$(ms docker pull "$remote")
    start=$(ms docker run --rm --network none "$remote" /bin/true)
    silently docker rmi "$remote"
    say "$pull $start $cold $further" | tee -a rounds
done
say "medians: $(median 1) $(median 2) $(median 3) $(median 4); cold: $((100 * $(median 3) / $(median 1)))% of the pull"
[ $((10 * $(median 3))) -le $((3 * $(median 1))) ] || die 'a cold start takes more than 30% of a pull'

step 'bytes read from all disks while containers start Python, eight at a time, on a cold host'
process "$python" -B -c pass >process
for kind in overlays clones; do
    for count in 1 "$CONTAINERS"; do
        empty_caches
        before=$(disk_bytes)
        took=$(ms "start_$kind" "$count")
        bytes[count]=$(($(disk_bytes) - before))
        say "$count $kind: ${bytes[count]} bytes, $took ms"
        "end_$kind" "$count"
    done
    # Read-ahead varies with timing.
    [ "${bytes[CONTAINERS]}" -le $((bytes[1] * 5 / 4)) ] || die "$kind read the same blocks more than once"
done
