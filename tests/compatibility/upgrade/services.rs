//! The checks that need a service beside the daemons: an iSCSI target, or the replicators of two sites.

use crate::checks::compare;
use crate::cluster::{Cluster, wait_for};
use crate::contents::{Contents, Disk};
use levee_harness::command::{Process, Ran};
use serde_json::Value;
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

/// Offsets from the base port, as in `make-fixtures`: the clusters have stored these addresses.
const REPLICATOR_PORT: u16 = 90;
const STANDBY_REPLICATOR_PORT: u16 = 91;
const TARGET_PORT: u16 = 92;
const FIXTURE_DATE: &str = "2100-01-01";

fn start(site: &Cluster, name: &str, port_offset: u16, options: &[&str]) -> Process {
    let (address, log) = (site.address(port_offset), site.dir().join(format!("log/{name}.log")));
    let mut command = site.command(&[name, "--listen", &address, "--node", "node-1"]);
    let mut service = Process(command.args(options).stderr(File::create(log).unwrap()).spawn().unwrap());
    wait_for(name, || {
        assert_eq!(service.0.try_wait().unwrap(), None, "levee {name} has exited");
        TcpStream::connect(&address).is_ok()
    });
    service
}

fn start_replicator(site: &Cluster, port_offset: u16) -> Process {
    let certificates = site.root.join("pki").join(site.name);
    start(site, "replicator", port_offset, &["--tls-certificates", certificates.to_str().unwrap()])
}

/// A cluster with initiators is healthy only while a target runs.
pub fn start_target(cluster: &Cluster, contents: &Contents) -> Option<Process> {
    contents.iscsi.is_some().then(|| start(cluster, "target", TARGET_PORT, &[]))
}

/// Initiators log in with their old target name and secrets, and get the responses that the release gave them.
pub fn iscsi(cluster: &Cluster, contents: &Contents) {
    let Some(iscsi) = &contents.iscsi else { return };
    let mut initiators = Command::new("python3");
    initiators.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("scsi.py"));
    initiators.args(["describe", &cluster.address(TARGET_PORT)]).arg(&iscsi.logins);
    assert_eq!(Ran::of(&mut initiators).expect(0).stdout, fs::read_to_string(&iscsi.responses).unwrap());
}

/// After a recovery, no initiator can log in without this.
pub fn confirm_initiators(cluster: &Cluster, contents: &Contents) {
    let Some(iscsi) = &contents.iscsi else { return };
    for login in serde_json::from_slice::<Vec<Value>>(&fs::read(&iscsi.logins).unwrap()).unwrap() {
        cluster.ok(&["volume", "allow", &iscsi.volume, login["initiator"].as_str().unwrap()]);
    }
}

/// The standby still has its recovery point, and the next transfer has only what was written after it.
///
/// Until then the cluster is not healthy: a point from the future counts as outdated.
pub fn replication(primary: &Cluster, contents: &Contents) {
    let Some((group, unsent_bytes)) = &contents.group else { return };
    let standby = primary.standby();
    standby.up();
    compare(&standby, &contents.standby);
    drill(&standby, group, "old", &contents.point);

    let show = || primary.ok(&["replication", "show", group]);
    wait_for("the clock to be set back", || !show()["time"].as_str().unwrap().starts_with(FIXTURE_DATE));
    let sent_bytes = || show()["sent_bytes"].as_u64().unwrap();
    let before = sent_bytes();
    let _receiver = start_replicator(&standby, STANDBY_REPLICATOR_PORT);
    let _sender = start_replicator(primary, REPLICATOR_PORT);
    primary.ok(&["replication", "sync", group, "--timeout", "2m"]);
    assert_eq!(sent_bytes() - before, *unsent_bytes, "the transfer must start from the release's recovery point");
    drill(&standby, group, "new", &contents.replicated);
    standby.assert_nothing_was_healed();
}

fn drill(standby: &Cluster, group: &str, suffix: &str, volumes: &[Disk]) {
    standby.ok(&["replication", "test", group, "--suffix", suffix]);
    let clone = |volume: &Disk| Disk { name: format!("{}-{suffix}", volume.name), ..volume.clone() };
    compare(standby, &volumes.iter().map(clone).collect::<Vec<_>>());
}
