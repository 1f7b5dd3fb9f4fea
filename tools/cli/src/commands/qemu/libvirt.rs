//! XML for libvirt. A guest needs shared memory to use a volume, and `reconnect` to keep it when the daemon restarts.

use crate::cli::Qemu;
use levee_services::libvirt_xml::escape;

/// Each virtio device needs a PCIe port, and none can be added to a running guest. libvirt would leave only one free.
const PORTS: usize = 8;

/// A domain with one disk, a serial console, and a channel for the guest agent.
pub fn domain(name: &str, args: &Qemu, kvm: bool, disk: &str) -> String {
    let (kind, cpu) = if kvm { ("kvm", "\n  <cpu mode='host-model'/>") } else { ("qemu", "") };
    let (name, kib, cpus) = (escape(name), args.memory >> 10, args.cpus);
    let mut devices = String::new();
    // libvirt does not search PATH, and knows the system's QEMU.
    if args.qemu.is_absolute() {
        devices += &format!("<emulator>{}</emulator>\n", escape(&args.qemu.to_string_lossy()));
    }
    devices += disk;
    devices += "\n<controller type='pci' model='pcie-root'/>";
    devices += &"\n<controller type='pci' model='pcie-root-port'/>".repeat(PORTS);
    let devices = devices.replace('\n', "\n    ");
    format!(
        "\
<domain type='{kind}'>
  <name>{name}</name>
  <memory unit='KiB'>{kib}</memory>
  <vcpu>{cpus}</vcpu>{cpu}
  <memoryBacking>
    <source type='memfd'/>
    <access mode='shared'/>
  </memoryBacking>
  <os>
    <type arch='x86_64' machine='q35'>hvm</type>
    <boot dev='hd'/>
  </os>
  <features><acpi/></features>
  <devices>
    {devices}
    <serial type='pty'/>
    <channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>
  </devices>
</domain>"
    )
}
