# In the guest: starts each of $PROGRAMS from the file system on its disk, and prints how many bytes were read from it.
set -e
echo @started
mount -o ro /dev/vda /mnt
mount -o bind /dev /mnt/dev
for program in $PROGRAMS; do chroot /mnt "/usr/bin/$program" --version >/dev/null; done
chroot /mnt /usr/bin/python3 -c 'import argparse, json, logging, subprocess'
read -r _ _ sectors _ </sys/block/vda/stat
echo "@read $((sectors * 512))"
