//! Logs this host in to the iSCSI target of a volume, with open-iscsi.
//!
//! The kernel and `iscsid` own the session, so it outlives the driver. All functions block, and can be repeated.
//! Every user can read the arguments of a process, so the secret goes straight into the node record of open-iscsi.

use crate::limits::{DEVICE_PAUSE, LOGIN_ATTEMPTS, WAIT_TIME};
use anyhow::{Context, Result, anyhow, ensure};
use levee_file::if_exists;
use levee_proto::api::{IscsiLogin, initiator_name};
use sha2::{Digest, Sha256};
use std::fs::{self, File, Permissions};
use std::io::{Seek, SeekFrom, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use tonic::Status;

const INITIATOR_PREFIX: &str = "iqn.2026-12.levee.csi:";
const SESSIONS: &str = "/sys/class/iscsi_session";
/// open-iscsi keeps its node records in one of these, depending on how it was built.
const DATABASES: [&str; 2] = ["/etc/iscsi/nodes", "/var/lib/iscsi/nodes"];
/// The portal group tag of every target.
const PORTAL_GROUP: u16 = 1;

/// Exit statuses of `iscsiadm`.
const SESSION_EXISTS: i32 = 15;
const NOTHING_FOUND: i32 = 21;

/// The initiator name of a node. iSCSI names ignore case and node names do not, so a colon marks a capital letter.
pub fn initiator_of(node: &str) -> String {
    let escape = |c: char| c.is_ascii_uppercase().then_some(':').into_iter().chain([c.to_ascii_lowercase()]);
    INITIATOR_PREFIX.chars().chain(node.chars().flat_map(escape)).collect()
}

/// The inverse of [`initiator_of`]. `None` for an initiator that is not the driver's.
pub fn node_of(initiator: &str) -> Option<String> {
    let mut parts = initiator.strip_prefix(INITIATOR_PREFIX)?.split(':');
    let start = parts.next()?.to_string();
    parts.try_fold(start, |node, part| Some(node + &part.get(..1)?.to_ascii_uppercase() + part.get(1..)?))
}

/// Identifies one publication to a node: the initiator gets a new secret each time that it is allowed anew.
pub fn tenure_of(login: &IscsiLogin) -> u64 {
    let digest = Sha256::new().chain_update(&login.target).chain_update(&login.secret.0).finalize();
    u64::from_le_bytes(std::array::from_fn(|at| digest[at]))
}

/// The target of a volume, as this host sees it.
pub(crate) struct Target<'a>(&'a str);

impl Target<'_> {
    /// The name becomes part of paths, so it is checked. The names of targets and initiators have the same syntax.
    pub fn named(name: &str) -> Result<Target<'_>> {
        initiator_name(name).map(|_| Target(name)).map_err(|_| anyhow!("{name:?} is not the name of an iSCSI target"))
    }

    /// The device of LUN 0, if a session is logged in and the kernel has found the disk.
    pub fn device(&self) -> Option<PathBuf> {
        let has = |session: &Path, attribute, value| {
            fs::read_to_string(session.join(attribute)).is_ok_and(|text| text.trim() == value)
        };
        // The path is sessionS/device/targetH:0:T/H:0:T:0/block/NAME.
        entries(SESSIONS.into())
            .filter(|session| has(session, "targetname", self.0) && has(session, "state", "LOGGED_IN"))
            .flat_map(|session| entries(session.join("device")))
            .filter(|target| target.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"target")))
            .flat_map(entries)
            .filter(|unit| unit.as_os_str().as_encoded_bytes().ends_with(b":0"))
            .flat_map(|unit| entries(unit.join("block")))
            .filter_map(|disk| Some(Path::new("/dev").join(disk.file_name()?)))
            .find(|device| device.exists())
    }

    /// Replaces any earlier session, which may have an old secret. Returns the device.
    pub fn log_in(&self, portal: SocketAddr, login: &IscsiLogin) -> Result<PathBuf> {
        // Such targets cannot redirect to each other, so they would take the volume from each other without end.
        let is_ambiguous = login.portals.iter().filter(|other| **other == portal.to_string()).count() > 1;
        let advice = format!("several iSCSI targets have the address {portal}: each must advertise its host's own");
        ensure!(!is_ambiguous, Status::failed_precondition(advice));
        self.log_out()?;
        self.iscsiadm(&["--portal", &format!("{portal},{PORTAL_GROUP}"), "--op", "new"], &[])?;
        self.configure(portal, login)?;
        // iscsid may still be working on the login of a driver that was killed.
        self.iscsiadm(&["--login"], &[SESSION_EXISTS]).with_context(|| format!("cannot log in at {portal}"))?;
        let deadline = Instant::now() + WAIT_TIME;
        loop {
            if let Some(device) = self.device() {
                return Ok(device);
            }
            ensure!(Instant::now() < deadline, "no disk has appeared after the login to {} at {portal}", self.0);
            std::thread::sleep(DEVICE_PAUSE);
        }
    }

    /// Also deletes the node record with its secret.
    pub fn log_out(&self) -> Result<()> {
        self.iscsiadm(&["--logout"], &[NOTHING_FOUND])?;
        self.iscsiadm(&["--op", "delete"], &[NOTHING_FOUND])?;
        // A killed iscsiadm can leave an empty record, which it can neither delete nor replace.
        self.directories().try_for_each(|path| {
            if_exists(fs::remove_dir_all(&path)).map(drop).with_context(|| format!("cannot remove {}", path.display()))
        })
    }

    pub fn grow(&self, size: u64) -> Result<()> {
        self.iscsiadm(&["--rescan"], &[])?;
        // iscsiadm does not report a failed rescan, and the target may not know the new size yet.
        let device = self.device().with_context(|| format!("the session with {} is not logged in", self.0))?;
        let found = File::open(&device).and_then(|mut file| file.seek(SeekFrom::End(0)));
        let found = found.with_context(|| format!("cannot read the size of {}", device.display()))?;
        ensure!(found >= size, "{} still has {found} of {size} bytes: try again", device.display());
        Ok(())
    }

    /// Later lines of a record override earlier ones. All other settings are those of the host's `iscsid.conf`.
    fn configure(&self, portal: SocketAddr, login: &IscsiLogin) -> Result<()> {
        let name = format!("{},{},{PORTAL_GROUP}/default", portal.ip(), portal.port());
        let path = self.directories().map(|directory| directory.join(&name)).find(|path| path.exists());
        let path = path.with_context(|| format!("iscsiadm has created no record in {}", DATABASES.join(" or ")))?;
        let (initiator, secret) = (&login.initiator, &login.secret.0);
        let settings = format!(
            "iface.initiatorname = {initiator}\n\
             node.startup = manual\n\
             node.conn[0].startup = manual\n\
             node.session.scan = auto\n\
             node.session.nr_sessions = 1\n\
             node.session.initial_login_retry_max = {LOGIN_ATTEMPTS}\n\
             node.session.auth.authmethod = CHAP\n\
             node.session.auth.username = csi\n\
             node.session.auth.password = {secret}\n"
        );
        let append = || {
            fs::set_permissions(&path, Permissions::from_mode(0o600))?;
            File::options().append(true).open(&path)?.write_all(settings.as_bytes())
        };
        append().with_context(|| format!("cannot write to {}", path.display()))
    }

    fn directories(&self) -> impl Iterator<Item = PathBuf> {
        DATABASES.into_iter().map(|database| Path::new(database).join(self.0))
    }

    fn iscsiadm(&self, args: &[&str], harmless: &[i32]) -> Result<()> {
        let done = Command::new("iscsiadm").args(["--mode", "node", "--targetname", self.0]).args(args).output();
        let done = done.context("cannot run iscsiadm: install open-iscsi on this host")?;
        let is_done = done.status.success() || done.status.code().is_some_and(|code| harmless.contains(&code));
        let reason = String::from_utf8_lossy(&done.stderr);
        ensure!(is_done, "iscsiadm has failed ({}): {}", done.status, reason.trim());
        Ok(())
    }
}

/// A directory of sysfs may vanish at any time, and then has no entries.
fn entries(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_initiator_name_is_valid_and_leads_back_to_its_node() {
        for node in ["node-1", "Node-1", "RACK_2.hostB"] {
            let name = initiator_of(node);
            assert_eq!((initiator_name(&name), node_of(&name)), (Ok(name.clone()), Some(node.into())));
        }
        assert_eq!(node_of("iqn.2026-01.com.example:node-1"), None);
        assert_eq!(node_of("iqn.2026-12.levee.csi:node:"), None);
    }
}
