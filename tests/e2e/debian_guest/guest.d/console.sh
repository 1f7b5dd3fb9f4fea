# Runs in the guest: executes each line of its input, and prints the output and the status.

stty -onlcr -echo
echo '@status 0'
while read -r line; do
    # Into a file, so that programs print neither colours nor progress bars.
    bash -e -o pipefail -c "$line" </dev/null >/run/output 2>&1
    status=$?
    cat /run/output
    rm /run/output
    printf '\n@status %s\n' $status
done
