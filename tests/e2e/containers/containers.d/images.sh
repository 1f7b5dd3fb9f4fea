# Container images and their page; a part of tests/e2e/containers/containers-test.

PAGE=$ROOT/docs/integrations/container-images.md
INSTEAD=([docker://busybox]=tarball:layer.tar)

tar -C busybox -cf layer.tar .
follow 'Import an image' 'Start a container'
if [ -n "${FAST:-}" ]; then
    follow 'Keep the changes in the cluster' 'Clean up'
    return
fi

step 'mounts share one device, and do not see the changes of others'
printf '%s\n' 1 1 2 3 | silently xargs -P 4 -I {} levee image mount busybox 'roots/{}'
equal "$(mapped name | wc -l) $(cd roots/1 && echo *)" '1 bin dev proc sys'
refused Read-only touch roots/1/file
refused 'must not be in use' levee image mount busybox roots/4 --layer bundle/layer
refused 'another mount' levee image mount busybox bundle/rootfs
silently levee image mount busybox /run/public
equal "$(findmnt -nt overlay -O +nosuid -o TARGET | grep -e public -e roots/)" /run/public
printf '%s\n' /run/public roots/{1,2,3} bundle/rootfs | silently xargs -P 4 -n 1 levee unmount
nothing_is_mapped
equal "$(levee volume list -q | grep -c oci-)" 0
mv bundle/layer 'odd, layer:\'
silently levee image mount busybox bundle/rootfs --layer 'odd, layer:\'
equal "$(cat bundle/rootfs/greeting)" hello

follow 'Keep the changes in the cluster' 'Clean up'
followed_all

step 'unusual and hostile images'
silently levee project create strangers
LEVEE_PROJECT=strangers python3 -B "$ROOT/tests/e2e/containers/containers.d/hostile.py"
