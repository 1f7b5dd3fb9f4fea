//! A volume as a SCSI disk of a guest. QEMU is the iSCSI initiator, and passes the guest's commands through, so that
//! the guest can use reservations.

use crate::cli::Qemu;
use crate::commands::initiators::read_secret;
use crate::errors::Usage;
use anyhow::{Context, Result, ensure};
use levee_proto::api::{IscsiInfo, VolumeInfo};
use levee_services::libvirt_xml::escape;
use std::net::SocketAddr;

pub struct ScsiDisk<'a> {
    pub portal: SocketAddr,
    pub target: &'a str,
    initiator: &'a str,
}

impl<'a> ScsiDisk<'a> {
    pub fn new(volume: &'a VolumeInfo, initiator: &'a str, portal: Option<SocketAddr>) -> Result<ScsiDisk<'a>> {
        let name = &volume.name;
        let is_allowed = |iscsi: &&IscsiInfo| iscsi.initiators.iter().any(|one| one.name == initiator && one.by_name);
        let iscsi = volume.iscsi.as_deref().filter(is_allowed).with_context(|| {
            format!("QEMU needs access by name: run `levee volume allow {name} {initiator} --by-name`")
        })?;
        let portal = portal.or_else(|| iscsi.portals.first()?.parse().ok());
        let portal = portal.context("no target runs: start `levee target` on a node, or give --portal")?;
        Ok(ScsiDisk { portal, target: &iscsi.target, initiator })
    }

    pub fn options(&self, args: &Qemu) -> Result<Vec<String>> {
        let ScsiDisk { portal, target, initiator } = self;
        let file = args.secret_file.as_ref().ok_or_else(|| Usage("--initiator needs --secret-file".into()))?;
        ensure!(
            read_secret(file)?.0.len() as u64 == file.metadata()?.len(),
            "{} has a newline, a space or a byte order mark, which QEMU would take for a part of the secret",
            file.display()
        );
        // Commas inside of a value are doubled.
        let file = std::path::absolute(file)?.to_string_lossy().replace(',', ",,");
        let source = format!("portal={portal},target={target},lun=0,initiator-name={initiator},user={initiator}");
        Ok(vec![
            "-object".into(),
            format!("secret,id=levee-secret,file={file}"),
            "-blockdev".into(),
            format!("driver=iscsi,node-name=levee-lun,transport=tcp,{source},password-secret=levee-secret"),
            "-device".into(),
            "virtio-scsi-pci,id=levee-scsi".into(),
            "-device".into(),
            "scsi-block,bus=levee-scsi.0,drive=levee-lun".into(),
        ])
    }

    /// libvirt takes the secret from one of its own, whose usage is `VOLUME@INITIATOR`. Its schema allows no slash
    /// there, and no dot or colon in the user name, which the target ignores.
    pub fn libvirt_disk(&self, volume: &str, device: &str) -> String {
        let (ScsiDisk { portal, target, initiator }, volume) = (self, escape(volume));
        let (host, port) = (portal.ip(), portal.port());
        format!(
            "\
<disk type='network' device='lun'>
  <driver name='qemu' type='raw' cache='none'/>
  <source protocol='iscsi' name='{target}/0'>
    <host name='{host}' port='{port}'/>
    <initiator><iqn name='{initiator}'/></initiator>
    <auth username='levee'><secret type='iscsi' usage='{volume}@{initiator}'/></auth>
  </source>
  <target dev='{device}' bus='scsi'/>
  <shareable/>
</disk>"
        )
    }
}
