# Runs in the guest: gives tests/e2e/exports/map-test what a host has, and runs it with $ARGUMENTS.
set -e -o pipefail
# Encrypted links between nodes would take most of the time of emulated processors.
export NODES=1
# The guest has its ports to itself, and no Perl to reserve them.
export BASE_PORT=16600
export LEVEE_PROGRAMS=/bin
while read -r module; do insmod "/modules/$module.ko"; done </modules/map
ip link set lo up
mount -t tmpfs -o size=80% tmp /tmp
ln -s /bin /usr/bin
# Each backend gets a new cluster, because its disks are in memory and grow with what is written.
for argument in $ARGUMENTS; do
    case $argument in
    --*) option=$argument ;;
    *) CARGO_TARGET_DIR=/tmp /tests/e2e/exports/map-test $option "$argument" 2>&1 | cat ;; # No progress bars.
    esac
done
