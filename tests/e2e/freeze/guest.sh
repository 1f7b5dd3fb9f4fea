# In the guest: has an unsynced file and an agent. After a line of input it writes again, which hangs if frozen.
set -e
mkfs.ext4 -q /dev/vda
mount /dev/vda /mnt
qemu-ga --path /dev/vport*p1 --statedir /tmp --pidfile /tmp/qemu-ga.pid --daemonize
echo written >/mnt/unsynced
echo @ready
read -r _
echo thawed >/mnt/after
umount /mnt
echo @written
