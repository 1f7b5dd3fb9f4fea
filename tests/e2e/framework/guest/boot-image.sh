# For tests whose guests boot from a volume; sourced after lib.sh, never run.

# make_boot_image SCRIPT [KERNEL_ARGUMENT...]: makes system.img, a disk of 48 MiB whose guest runs the script.
make_boot_image() {
    cp "$1" run.sh
    cpio -o -H newc --quiet <<<run.sh | cat "$GUEST_DIR/initramfs" - >initrd
    cp "$GUEST_DIR"/kernel/boot/vmlinuz-* linux
    say DEFAULT linux initrd=initrd "${KERNEL_ARGS//$'\n'/}" "${@:2}" >syslinux.cfg
    mkfs.vfat -C system.img $((48 << 10)) >/dev/null
    mcopy -i system.img linux initrd syslinux.cfg ::
    syslinux system.img
}
