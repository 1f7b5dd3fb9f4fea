# Runs in the guest: makes an RDMA device in software, and has links use it.
# DO: links, few-links, cluster (with ROUNDS of faults), bench or count-links.
HOST=10.9.0.1
PORT=18400
CLUSTER=/tmp/faults/cluster

# The guest's files end with it, so this shows what tells a stuck daemon from a stuck kernel.
fail() {
    echo "$*"
    tail -n 8 /tmp/*.log
    tail -n 60 $CLUSTER/log/*.log
    dmesg | tail -n 20
    grep MemAvailable /proc/meminfo
    ps -o stat,pid,comm | grep '^D'
    exit 1
}

# until_so WHAT COMMAND...: waits until the command succeeds.
until_so() {
    what=$1 left=120
    shift
    until "$@" >/tmp/last.log 2>&1; do
        left=$((left - 1))
        [ $left -gt 0 ] || fail "waited in vain: $what"
        sleep 0.5
    done
}

add_device() { rdma link add rxe0 type rxe netdev dummy0 || fail 'no RDMA device can be made'; }

make_device() {
    while read -r module; do
        insmod "/modules/$module.ko" || fail "cannot load $module"
    done </modules/rdma
    ip link set lo up
    ip addr add $HOST/24 dev dummy0
    ip link set dummy0 up
    add_device
    # librdmacm closes a removed device only if another one is left.
    { ip link add spare type dummy && rdma link add rxe1 type rxe netdev spare; } || fail 'no second device'
    echo "$HOST localhost" >/etc/hosts
}

link_tests() {
    export LEVEE_TEST_HOST=$HOST RUST_TEST_THREADS=1
    links --skip hostile:: || exit # These speak TCP.
    LD_PRELOAD=/faulty-verbs.so SMALL_CARD=1 links calls:: || exit
    LD_PRELOAD=/faulty-verbs.so links --ignored --nocapture whichever_verb_fails || exit
    LD_PRELOAD=/faulty-verbs.so links --ignored failed_pool || exit
    LD_PRELOAD=/faulty-verbs.so links --ignored burst_of_small_messages || exit
    links --ignored --nocapture two_hundred_links || exit
    links --ignored device_is_away
}

few_link_tests() {
    export LEVEE_TEST_HOST=$HOST RUST_TEST_THREADS=1
    set -- calls::a_link_uses_rdma_if_there_is_a_device \
        calls::requests_arrive_in_order_and_late_answers_find_their_callers \
        failures::a_broken_link_fails_everything_outstanding_once_and_comes_back \
        secured::data_arrives_whole_with_and_without_encryption
    [ "$(links --list --exact "$@" | grep -c ': test$')" = $# ] || fail "one of these tests does not exist: $*"
    links --exact "$@" || exit 1
    # The tests also pass over TCP if they find no device.
    [ "$(cat /sys/class/infiniband/rxe0/ports/1/hw_counters/sent_pkts)" -gt 0 ] || fail 'no link has used RDMA'
}

links_use_rdma() {
    for n in 1 2 3; do
        levee --dir $CLUSTER node show "node-$n" | grep 'from 2 other nodes by RDMA, from 0 by TCP' || return 1
    done
}

# Then the links' TLS handshakes and sealed frames run over RDMA.
is_secured() { levee --dir $CLUSTER --json security status | grep '"enforced"'; }

# Faults to three daemons under verified load. What they do to links is real, but links are not cut.
cluster() {
    levee-faults --address $HOST --base-port $PORT --dir /tmp/faults --rounds "$ROUNDS" --kinds kill,stop,all-killed,meta \
        --metas 1 --volumes 2 --volume-size 64M --size-limit 16M --qd 4 --queues 1 >/tmp/report.log 2>/tmp/faults.log &
    faults=$!
    # On a slow machine a link may start over TCP, and it changes to RDMA only while idle. So the load waits.
    until_so 'the cluster starts' test -d $CLUSTER/log
    kill -STOP $faults
    until_so 'the cluster is secured' is_secured
    until_so 'all links use RDMA' links_use_rdma
    # A daemon that hangs in librdmacm ends, and its links do not return.
    for _ in 1 2 3; do
        rdma link delete rxe0 || fail 'the device cannot be removed'
        add_device
        until_so 'RDMA works again' levee --dir $CLUSTER node test-link node-2 node-3
    done
    until_so 'all links use RDMA again' links_use_rdma
    levee --dir $CLUSTER node test-link node-1 node-2 | tee /tmp/link.log
    grep -q '^RDMA  *round trip' /tmp/link.log || fail 'the link test measured nothing'
    kill -CONT $faults
    until_so 'the load begins' test -S $CLUSTER/run/vol-2.sock
    sleep 3
    rdma link delete rxe0 || fail 'the device cannot be removed'
    add_device
    wait $faults || fail 'something was lost, wrong or stuck'
    tail -n 4 /tmp/faults.log
}

# perftest PROGRAM OPTIONS...: its one line of figures.
perftest() {
    timeout 30 "$@" -d rxe0 -F >/dev/null 2>&1 &
    sleep 1
    echo "$*:"
    timeout 28 "$@" -d rxe0 -F $HOST | grep -A 1 '#bytes' || echo 'no figures'
    wait
}

# counted THREADS BYTES COMMAND...: runs a command that prints its requests, and prints what each of them took.
counted() {
    threads=$1 bytes=$2
    shift 2
    count-verbs "$threads" "$@" >/tmp/counts.log || fail "cannot count: $*"
    awk -v bytes="$bytes" '
        $1 == "count" { n[$2] = $3 }
        $1 == "\"ios\":" { requests = $2 + 0 }
        $1 == "\"iops\":" { printf "%.0f IOPS\n", $2 }
        /^RDMA/ { requests = $(NF - 1); print }
        END {
            verbs = n["post_send"] + n["post_recv"] + n["poll_cq"] + n["notify"] + n["events"]
            printf "    per request: %.2f verbs calls (", verbs / requests
            split("post_send post_recv poll_cq notify events", names)
            for (i = 1; i <= 5; i++) printf "%s %.2f%s", names[i], n[names[i]] / requests, i < 5 ? ", " : "),\n"
            printf "    %.2f system calls outside the provider, ", (n["system_calls"] - n["provider_calls"]) / requests
            printf "%.2f messages, %.2f completions, ", n["messages"] / requests, n["completions"] / requests
            printf "%.2f empty polls, %.2f copies\n", n["empty_polls"] / requests, n["copied_bytes"] / bytes / requests
        }' /tmp/counts.log
}

count_links() {
    mount -t tracefs tracing /sys/kernel/tracing
    for load in '4 1' '4 32' '128 8'; do
        counted 'unnamed*' $((${load% *} * 1024)) env LD_PRELOAD=/count-verbs.so link_bench 1 $HOST $load
    done
}

count_volume() {
    LD_PRELOAD=/count-verbs.so LEVEE_MEMORY_DISKS=1 levee --dir $CLUSTER up --detach --network $HOST --base-port $PORT \
        --disk-size 512M --timeout 5m >/tmp/up.log 2>&1 || fail 'the cluster does not start'
    until_so 'all links use RDMA' links_use_rdma
    levee --dir $CLUSTER volume create vol --size 16M >/dev/null
    levee --dir $CLUSTER volume attach vol --node node-1 >/tmp/attach.log 2>&1 || fail 'the volume is not served'
    set -- levee-bench --socket $CLUSTER/run/vol.sock --rw randwrite --qd 32 --json
    "$@" --time 3 >/dev/null
    printf 'A volume with three copies, writes of 4 KiB, depth 32, all daemons: '
    counted 'core-*' 4096 "$@" --time 10
    levee --dir $CLUSTER down >/dev/null 2>&1
}

bench() {
    mount -t tracefs tracing /sys/kernel/tracing
    link_bench 3 $HOST
    LEVEE_RDMA=off link_bench 3 $HOST
    perftest ib_send_lat -s 4096 -n 2000
    perftest ib_send_bw -s 4096 -t 32 -n 10000
    perftest ib_send_bw -s 131072 -t 8 -n 500
    count_volume
}

# Disks grow with what is written.
mount -t tmpfs -o size=80% tmp /tmp
make_device
case $DO in
links) link_tests ;;
few-links) few_link_tests ;;
cluster) cluster ;;
bench) bench ;;
count-links) count_links ;;
esac
