# The guest of tests/e2e/images/move-in-test: appends numbered records to its disk, and reports each acknowledged one.
#
# No record is overwritten, so a lost write leaves a gap. After a boot it reports how many records it finds in a row.

count=$(dd if=/dev/vda bs=1M count=16 2>/dev/null | tr -d '\0' | awk '$1 != NR { exit } { n = NR } END { print n + 0 }')
echo "@found $count"
while printf '%4095d\n' $((count + 1)) >/tmp/record &&
    dd if=/tmp/record of=/dev/vda bs=4k seek="$count" oflag=direct conv=notrunc,fsync 2>/dev/null; do
    count=$((count + 1))
    echo "@written $count"
    # Leaves room for the records of a slow test.
    [ "$count" -lt 1000 ] || sleep 0.2
done
echo '@failed'
