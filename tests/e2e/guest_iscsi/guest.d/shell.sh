# Runs in the guest: executes each line from the console, with the functions of /functions.sh, and prints its status.

DISK=/dev/sda
# Exit statuses of sg_persist.
UNIT_ATTENTION=6 BUSY=26

await() { until "$@"; do sleep 0.1; done; }

await_disk() { await test -b $DISK; }

# network ADDRESS/PREFIX
network() {
    ip link set lo up
    ip addr add "$1" dev eth0
    ip link set eth0 up
}

# Like any initiator, this repeats a command that the target did not execute.
persist() {
    for _ in $(seq 20); do
        status=0
        sg_persist --no-inquiry "$@" $DISK >/tmp/persist 2>&1 || status=$?
        [ $status = $UNIT_ATTENTION ] || [ $status = $BUSY ] || break
    done
    cat /tmp/persist
    return $status
}

reservations() {
    persist --read-keys
    persist --read-reservation
}

. /functions.sh
# The C library and the packages expect these.
mkdir -p /run/lock /var/lib
ln -s /run /var/run
echo 'root:x:0:0::/tmp:/bin/sh' >/etc/passwd
while read -r module; do
    [ -d "/sys/module/$module" ] || insmod "/modules/$module.ko" || exit
done </modules/scsi

echo '@status 0'
while read -r line; do
    (set -e && eval "$line") </dev/null
    printf '\n@status %s\n' $?
done
