//! `levee qemu`: the QEMU command, or the XML for libvirt, that uses a volume attached on this machine.

mod iscsi;
pub mod libvirt;
mod probe;

use crate::cli::Qemu;
use crate::errors::{Found, Usage};
use crate::login::given::TOKEN_VARIABLE;
use crate::output::Output;
use anyhow::Context;
use iscsi::ScsiDisk;
use levee_api_client::MetaClient;
use levee_file::quoted;
use levee_host::{attachment, nodes};
use levee_proto::api::{ServeState, VolumeInfo};
use levee_services::libvirt_xml;
use serde_json::json;
use std::ffi::OsString;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// `reconnect-ms` came with this version of QEMU, `reconnect` (in seconds) is older and went.
const FIRST_WITH_RECONNECT_MS: (u32, u32) = (9, 2);
/// More queues than this only help guests that keep many processors busy with I/O.
const MOST_DEFAULT_QUEUES: u16 = 4;

pub async fn qemu(args: &Qemu, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    if args.libvirt_disk.as_ref().is_some_and(|device| device.starts_with("sd") != args.initiator.is_some()) {
        return Err(Usage("--libvirt-disk takes a name such as vdb, or such as sdb with --initiator".into()).into());
    }
    let volume = meta.volume(&args.volume).await?;
    let (mut report, disk) = match &args.initiator {
        Some(initiator) => {
            let disk = ScsiDisk::new(&volume, initiator, args.portal)?;
            (json!({ "volume": args.volume, "portal": disk.portal, "target": disk.target }), Disk::Scsi(disk))
        }
        None => {
            let (node, socket) = served_here(&volume)?;
            (json!({ "volume": args.volume, "node": node, "socket": socket }), Disk::Socket(socket))
        }
    };
    if let Some(xml) = libvirt_xml(args, &volume.name, &disk, out).await {
        report["xml"] = json!(xml);
        return out.result(&report, || xml.clone());
    }
    let options = match disk {
        Disk::Socket(socket) => socket_options(args, socket, probe::version(&args.qemu)),
        Disk::Scsi(disk) => disk.options(args)?,
    };
    let command = command_line(args, options, uses_kvm(args, out).await);
    let words: Vec<String> = command.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    report["command"] = json!(words);
    if !args.run || out.json {
        out.result(&report, || words.iter().map(quoted).collect::<Vec<_>>().join(" "))?;
    }
    if !args.run {
        return Ok(());
    }
    let failed = start(&command, out);
    if out.json { failed.map_err(Found::after_document) } else { failed }
}

enum Disk<'a> {
    Socket(&'a str),
    Scsi(ScsiDisk<'a>),
}

/// The volume's node and socket, if it is served on this machine.
fn served_here(volume: &VolumeInfo) -> anyhow::Result<(&str, &str)> {
    let name = &volume.name;
    let is_shared = volume.iscsi.as_ref().is_some_and(|iscsi| iscsi.shared) && attachment::user(volume).is_none();
    anyhow::ensure!(
        !is_shared && !volume.is_served_by_target(),
        "volume '{name}' is used over iSCSI: give --initiator"
    );
    let Some(attachment) = attachment::user(volume).filter(|user| user.temporary.is_none() || volume.read_only) else {
        anyhow::bail!("volume '{name}' is not attached: `levee volume attach {name}` serves it");
    };
    let node = attachment.node_name.as_str();
    let report = attachment.report.as_ref().filter(|report| report.state == ServeState::Serving);
    let Some(socket) = report.and_then(|report| report.socket.as_deref()) else {
        anyhow::bail!("volume '{name}' is not served yet by {node}: `levee volume show {name}` shows why");
    };
    if !nodes::has_socket(Path::new(socket))? {
        anyhow::bail!(
            "volume '{name}' is served by {node}, but its socket {socket} is not on this machine: run this on \
             {node}, or `levee volume detach {name}` and attach it to a node that runs here"
        );
    }
    Ok((node, socket))
}

async fn uses_kvm(args: &Qemu, out: &Output) -> bool {
    let probed = probe::kvm(&args.qemu).await;
    if let Err(why) = &probed {
        out.note(&format!("levee: note: the guest is emulated without KVM, which is slow: {why}"));
    }
    probed.is_ok()
}

fn queues(args: &Qemu) -> u16 {
    args.queues.unwrap_or(args.cpus.min(MOST_DEFAULT_QUEUES))
}

/// `None` if a command line is wanted.
async fn libvirt_xml(args: &Qemu, name: &str, disk: &Disk<'_>, out: &Output) -> Option<String> {
    let element = |device: &str| match disk {
        Disk::Socket(socket) => libvirt_xml::disk(socket, device, queues(args)),
        Disk::Scsi(disk) => disk.libvirt_disk(name, device),
    };
    if !args.libvirt {
        return args.libvirt_disk.as_deref().map(element);
    }
    let devices = match disk {
        Disk::Socket(_) => element("vda"),
        Disk::Scsi(_) => element("sda") + "\n<controller type='scsi' model='virtio-scsi'/>",
    };
    Some(libvirt::domain(name, args, uses_kvm(args, out).await, &devices))
}

fn socket_options(args: &Qemu, socket: &str, version: Option<(u32, u32)>) -> Vec<String> {
    let reconnect = match version {
        Some(version) if version < FIRST_WITH_RECONNECT_MS => "reconnect=1",
        _ => "reconnect-ms=100",
    };
    // QEMU takes neither '@' nor ':' in an id.
    let id = format!("levee-{}", args.volume.replace(['@', ':'], "."));
    // Commas inside of a value are doubled.
    let path = socket.replace(',', ",,");
    vec![
        "-chardev".into(),
        format!("socket,id={id},path={path},{reconnect}"),
        "-device".into(),
        format!("vhost-user-blk-pci,chardev={id},num-queues={}", queues(args)),
    ]
}

fn command_line(args: &Qemu, disk: Vec<String>, kvm: bool) -> Vec<OsString> {
    let (accelerator, cpu) = if kvm { ("kvm", "host") } else { ("tcg", "max") };
    let words = [
        "-machine".into(),
        format!("q35,accel={accelerator},memory-backend=mem"),
        "-cpu".into(),
        cpu.into(),
        "-smp".into(),
        args.cpus.to_string(),
        "-m".into(),
        format!("{}k", args.memory >> 10),
        "-object".into(),
        format!("memory-backend-memfd,id=mem,size={}k,share=on", args.memory >> 10),
    ];
    let mut command = vec![args.qemu.clone().into_os_string()];
    command.extend(words.into_iter().chain(disk).map(OsString::from));
    command.extend(args.args.iter().cloned());
    command
}

/// Becomes QEMU.
fn start(command: &[OsString], out: &Output) -> anyhow::Result<()> {
    let (program, args) = command.split_first().context("the command is empty")?;
    let mut qemu = Command::new(program);
    qemu.args(args).env_remove(TOKEN_VARIABLE);
    if out.json {
        // Standard output has its one document already.
        qemu.stdout(std::io::stderr().as_fd().try_clone_to_owned()?);
    }
    let program = Path::new(program).display();
    Err(qemu.exec()).with_context(|| format!("cannot start {program}: install QEMU, or name it with --qemu"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args() -> Qemu {
        Qemu {
            volume: "vm1".into(),
            run: false,
            libvirt: false,
            libvirt_disk: None,
            initiator: None,
            secret_file: None,
            portal: None,
            memory: 2 << 30,
            cpus: 8,
            queues: None,
            qemu: "qemu-system-x86_64".into(),
            args: vec!["-nographic".into()],
        }
    }

    #[test]
    fn a_snapshot_has_an_id_that_qemu_takes() {
        let args = Qemu { volume: "vm1@monday".into(), ..args() };
        let words = command_line(&args, socket_options(&args, "/run/vm1@monday.sock", None), true);
        let words: Vec<_> = words.iter().map(|w| w.to_string_lossy()).collect();
        assert!(words.contains(&"vhost-user-blk-pci,chardev=levee-vm1.monday,num-queues=4".into()), "{words:?}");
        assert!(words.iter().any(|w| w.contains("path=/run/vm1@monday.sock")), "{words:?}");
    }

    fn line(version: Option<(u32, u32)>) -> String {
        let words = command_line(&args(), socket_options(&args(), "/a,b/vm1.sock", version), false);
        words.iter().map(quoted).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_command_fits_the_device() {
        assert_eq!(
            line(None),
            "qemu-system-x86_64 -machine q35,accel=tcg,memory-backend=mem -cpu max -smp 8 -m 2097152k \
             -object memory-backend-memfd,id=mem,size=2097152k,share=on \
             -chardev socket,id=levee-vm1,path=/a,,b/vm1.sock,reconnect-ms=100 \
             -device vhost-user-blk-pci,chardev=levee-vm1,num-queues=4 -nographic"
        );
    }

    #[test]
    fn old_qemus_reconnect_in_seconds() {
        assert!(line(Some((7, 2))).contains(",reconnect=1 "));
        assert!(line(Some((9, 1))).contains(",reconnect=1 "));
        assert!(line(Some((9, 2))).contains(",reconnect-ms=100 "));
        assert!(line(Some((10, 0))).contains(",reconnect-ms=100 "));
    }
}
