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

step 'a snapshot of a mounted file system shows its files, and one that is frozen needs no journal'
silently levee mount plain ./a
for n in 1 2 3; do say "$n" >"a/file-$n" && sync "a/file-$n"; done
silently levee snapshot create plain@live
for dir in ./b ./b ./c; do silently levee mount plain@live "$dir"; done
equal "$(cat b/file-* | xargs)" '1 2 3'
wait_for 60 'the clone to be hidden' eval '[ "$(levee volume list -q)" = plain ]'
refused Read-only touch b/file
silently levee schedule create all '*' --at @daily --keep-last 1
silently levee schedule run all
silently levee unmount ./b
equal "$(cat c/file-3)" 3
silently levee snapshot rename plain@live renamed
refused 'still mounted' levee unmap plain@renamed
silently levee unmount plain@renamed
silently levee snapshot rename plain@renamed live
silently levee mount plain@live ./b
umount b
silently levee unmap plain@live
equal "$(levee volume list -o wide | grep -c mount-)" 0
say unsynced >a/late
silently levee volume create idle --size 16M
refused 'not mounted on this host' levee snapshot create plain@frozen idle@frozen --freeze
silently levee snapshot create plain@frozen --freeze
refused already levee snapshot create plain@frozen --freeze
say thawed >a/late
silently levee map plain@frozen
equal "$(debugfs -R 'cat late' /dev/levee/plain@frozen 2>/dev/null)" unsynced
silently levee unmap plain@frozen
silently levee project quota default --volumes 2
equal "$(levee mount plain@live ./b 2>&1 | grep -c 'journal.*quota') $(cat b/file)" '1 kept'
silently levee unmount ./b
silently levee project quota default --volumes none

step 'read-only and writable mounts go together, and copies in other namespaces do not keep the volume'
mkdir shared slave
mount --bind --make-shared shared shared
mount --bind --make-slave shared slave
silently levee mount plain shared/b --read-only
for dir in shared slave; do refused Read-only touch $dir/b/file; done
touch a/file
silently levee unmount plain
umount slave shared
silently levee mount plain ./b --read-only
chmod 751 a
silently levee mount plain ./a
touch a/file
refused Read-only touch b/file
exec {container}> >(unshare --mount --propagation private sh -c 'touch started && exec cat')
wait_for 60 'the other namespace' test -e started
silently levee unmount plain
exec {container}>&-
equal "$(mapped name)$(stat -c %a a)" 751

step 'a file system that cannot grow is mounted at its old size'
silently levee volume create old --size 64M
silently levee map old
mkfs.ext4 -q -b 4096 -O ^64bit /dev/levee/old
silently levee unmap old
silently levee volume resize old --size 17T
equal "$(levee mount old ./a 2>&1 | grep -c 'keeps its old size') $(ls a)" '1 lost+found'
silently levee unmount old

step 'a mapping follows its token file'
levee token create old --role operator >token 2>/dev/null
silently levee mount old ./a --read-only --token-file token --node node-1
levee token create new --role operator >token 2>/dev/null
silently levee token revoke old
# Another project's token must not make the volume look deleted.
silently levee project create elsewhere
cp token good
levee token create elsewhere --role operator --project elsewhere >token 2>/dev/null
silently levee down --kill node-1
silently levee up --detach node-1
wait_for 60 'the token to be refused' grep -q 'another project' /run/levee-map/old.log
mv good token
dd if=/dev/levee/old of=/dev/null bs=4k count=1 iflag=direct status=none
silently levee unmount ./a
is_detached old
silently levee volume delete old --purge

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
