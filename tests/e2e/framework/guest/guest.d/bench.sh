# Runs the fio jobs in /fio on both disks in turn, ROUNDS times, TIME seconds each. Tells of each run, in fio's terse
# format: @run DISK FIELDS
. /common.sh

mkdir -p /dev/shm
mount -t tmpfs shm /dev/shm

# job DISK FILE JOB
job() {
    # A write counts when it is durable, on either disk.
    sed "s/^runtime=.*/runtime=$TIME/; s/^ramp_time=.*/ramp_time=1/; s/^direct=1/direct=1\nsync=dsync/" \
        "/fio/$2.fio" >/tmp/jobs.fio
    DISK=/dev/$1 fio --minimal --terse-version=3 --section="$3" /tmp/jobs.fio 2>/tmp/errors
}

for disk in vda vdb; do
    echo "@filling $disk"
    DISK=/dev/$disk fio /fio/fill.fio >/tmp/fill.log 2>&1 || fail "filling $disk: $(tail -n 3 /tmp/fill.log)"
done
for round in $(seq "$ROUNDS"); do
    for file in random sequential; do
        for name in $(sed -n '/^\[global\]/d; s/^\[\(.*\)\]$/\1/p' "/fio/$file.fio"); do
            for disk in vda vdb; do
                fields=$(job "$disk" "$file" "$name") || fail "$name on $disk: $(tail -n 3 /tmp/errors)"
                echo "@run $disk $fields"
            done
        done
    done
done
kernel_errors
