# `levee mount` and `levee unmount`; a part of tests/e2e/containers/containers-test.

formats() { levee --json mount "$@" | jq .formatted; }
has_mib() { [ "$(df --output=size -m "$1" | tail -n 1)" -gt "$2" ] || die "$1 has not grown"; }
overwrite() { dd of="/dev/levee/$1" bs=4k seek="$2" count="$3" iflag=fullblock conv=fsync status=none; }

step 'a blank volume is formatted once, however many ask'
silently levee volume create plain --size 64M
refused 'read-only mount does not create' levee mount plain ./a --read-only
nothing_is_mapped
equal "$(for _ in 1 2 3; do formats plain './a b' & done | sort | xargs)" 'false false true'
say kept >'a b/file'
sync -f 'a b'
refused 'another mount' levee mount plain './a b' --read-only
refused 'another file system' levee mount plain ./a --fs xfs
refused 'another mount' levee unmount /etc/docker
refused 'another cluster' levee --cluster https://127.0.0.1:1 map --reuse plain
refused busy levee unmount plain <'a b/file'

step 'a dead device is replaced'
kill -KILL "$(mapped pid)"
verify 'mapped pid' null
wait_for 60 'its node to report that' is_unused plain
equal "$(formats plain './a b') $(cat 'a b/file')" 'false kept'
silently levee mount plain ./a
silently levee unmount './a b'
equal "$(cat a/file)" kept
for what in ./a ./a plain; do silently levee unmount "$what"; done
is_detached plain

step 'a host that has slept through a forced detach never writes again'
silently levee mount plain ./a
sleeper=$(mapped pid)
kill -STOP "$sleeper"
silently levee volume detach --force plain
silently levee volume attach plain --node node-1
kill -CONT "$sleeper"
refused a/stale dd if=/dev/zero of=a/stale bs=4k count=1 conv=fsync
verify 'mapped pid' null
equal "$(formats plain ./a) $(cat a/file)" 'false kept'
silently levee unmount ./a
silently levee volume migrate plain --to node-2
refused migrating levee mount plain ./a --node node-2
silently levee volume migrate plain --cancel
silently levee volume detach --force plain

step 'ext4 grows with the next mount, and snapshots are read-only'
silently levee snapshot create plain@then
silently levee volume resize plain --size 256M
silently levee mount plain ./a
has_mib a 200
silently levee mount plain@then ./b
equal "$(cat b/file)" kept
refused Read-only touch b/file
for what in plain plain@then; do silently levee unmount "$what"; done

step 'a file system without its first megabyte is not blank, but an interrupted format is'
silently levee map plain
overwrite plain 0 256 </dev/zero
refused 'holds data but no file system' levee mount plain ./a
overwrite plain 0 1 < <(yes 'Levee is formatting this volume')
equal "$(formats plain ./a) $(ls a)" 'true lost+found'
umount a
silently e2fsck -fn /dev/levee/plain
silently levee unmount plain

step 'XFS grows while it is mounted, and is mounted beside its clone'
silently levee volume create wide --size 300M
silently levee mount wide ./a --fs xfs
silently levee snapshot create wide@then
silently levee volume resize wide --size 500M
silently levee mount wide ./a --grow
silently levee volume create twin --from wide@then --size 500M
equal "$(formats twin ./b)" false
for dir in ./a ./b; do
    has_mib "$dir" 400
    silently levee unmount "$dir"
done
