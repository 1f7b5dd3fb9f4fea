# Runs in the guest of tests/e2e/exports/guest-fstab: mounts and unmounts /srv/data through systemd, with each backend.
set -e -o pipefail
while read -r module; do insmod "/modules/$module.ko"; done </modules/map
ip link set lo up
mkdir -p /run /etc/levee /lib/systemd
for dir in /tmp /run; do mount -t tmpfs tmp $dir; done
ln -s /bin /usr/bin
ln -s /usr/lib/systemd/system-generators /lib/systemd
for target in sysinit default; do echo '[Unit]' >/etc/systemd/system/$target.target; done

levee up --dir /tmp/cluster --insecure --detach --nodes 1 --disk-size 512M --timeout 5m 2>&1 | tail -n 1
levee volume create data --size 64M --copies 1
levee map data
mkfs.ext4 -q /dev/levee/data
levee unmap data

systemd-udevd --daemon
unshare -p -f -m --mount-proc /bin/systemd --log-target=console --log-level=err --show-status=no &
until [ -S /run/systemd/private ]; do sleep 1; done
inside() { nsenter -t "$(pidof systemd)" -p -m -- "$@"; }
for backend in ublk nbd loop; do
    echo "LEVEE_MAP_BACKEND=$backend" >/etc/levee/map.env
    inside systemctl --no-ask-password start srv-data.mount
    inside grep "^/dev/$backend.* /srv/data" /proc/mounts
    # Neither a crash nor an upgrade may make systemd stop the unit, and with it the mount.
    if [ $backend != loop ]; then
        inside kill -KILL "$(inside systemctl show --property=MainPID --value levee-map@data)"
        inside touch /srv/data/$backend
        inside sync -f /srv/data
        inside levee --dir /tmp/cluster map --restart data
        inside systemctl is-active levee-map@data srv-data.mount
    fi
    inside touch /srv/data/$backend
    inside ls /srv/data/ublk >/dev/null
    # As at shutdown, this has to unmount first.
    inside systemctl --no-ask-password stop levee-map@data
    if inside grep /srv/data /proc/mounts || [ -L /dev/levee/data ] || dmesg | grep -E 'EXT4-fs.*(error|recovery)'; then exit 1; fi
done
