//! The directory with which a host joins a cluster that runs: configuration, join token and installation script.
//!
//! The script is written first and the token last. The script names the cluster and all options, so an equal script
//! shows that a command is being repeated, and that the files may have been copied to the host already.

use super::files::{self, CONFIG_DIR, NODE_CREDENTIALS, NODE_FILE, NODE_USER};
use super::plan::NodePlan;
use super::steps::format_commands;
use anyhow::{Context, ensure};
use levee_file::{if_exists, quoted};
use levee_proto::api::Secret;
use std::path::{Path, PathBuf};
use std::time::Duration;

const SCRIPT: &str = "join.sh";
/// Long enough to install a host.
pub const TOKEN_LIFE: Duration = Duration::from_secs(24 * 3600);
/// An older token could expire before it is used.
const TOKEN_REUSE: Duration = Duration::from_secs(23 * 3600);

pub struct JoinFiles<'a> {
    pub plan: NodePlan<'a>,
    pub dir: PathBuf,
    /// Names the cluster, and the node that is replaced.
    pub purpose: String,
}

impl JoinFiles<'_> {
    /// Whether an earlier command has written the directory for this node.
    pub fn exist(&self) -> bool {
        self.saved_script().is_some_and(|script| script.starts_with(&self.header()))
    }

    /// Whether the files are those that would be written now, with a token that has not expired.
    pub fn are_current(&self) -> bool {
        let age = || self.dir.join(NODE_CREDENTIALS).metadata().ok()?.modified().ok()?.elapsed().ok();
        self.has_configuration() && (!self.plan.is_secured || age().is_some_and(|age| age < TOKEN_REUSE))
    }

    /// Creates the directory, and refuses one with other files.
    pub fn prepare(&self) -> anyhow::Result<()> {
        let name = self.dir.display();
        std::fs::create_dir_all(&self.dir).with_context(|| format!("cannot create directory {name}"))?;
        let mut entries = std::fs::read_dir(&self.dir).with_context(|| format!("cannot read {name}"))?;
        let is_unused = entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == *format!("{SCRIPT}.new")));
        ensure!(is_unused || self.exist(), "{name} has other files: name a new directory with --out");
        Ok(())
    }

    /// Keeps the operator's edits of the configuration, unless the options have changed.
    pub fn write(&self, token: Option<&Secret>) -> anyhow::Result<()> {
        let failed = || format!("cannot write into {}", self.dir.display());
        if !self.has_configuration() {
            self.remove(&[NODE_CREDENTIALS, NODE_FILE]).with_context(failed)?;
            for (name, text) in [(SCRIPT, self.script()), (NODE_FILE, files::node(&self.plan))] {
                levee_file::replace(&self.dir.join(name), text.as_bytes()).with_context(failed)?;
            }
        }
        let Some(token) = token else { return Ok(()) };
        levee_trust::write_private(&self.dir.join(NODE_CREDENTIALS), &format!("{}\n", token.0)).with_context(failed)
    }

    /// Deletes the files, and the directory unless it has others.
    pub fn delete(&self) -> anyhow::Result<()> {
        if self.exist() {
            let failed = || format!("cannot delete the files in {}", self.dir.display());
            self.remove(&[NODE_CREDENTIALS, NODE_FILE, SCRIPT]).with_context(failed)?;
            let _ = std::fs::remove_dir(&self.dir);
        }
        Ok(())
    }

    /// What to run on this host, once the new one has the package.
    pub fn commands(&self) -> [String; 2] {
        let spec = self.plan.spec;
        let host = spec.host_name.clone().unwrap_or_else(|| spec.address.to_string());
        let bracketed = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        // `.` has no name for the copy.
        let unnamed = self.dir.file_name().is_none().then(|| self.dir.canonicalize().ok()).flatten();
        let source = unnamed.as_ref().unwrap_or(&self.dir);
        // The remote shell removes one level of quotes.
        let script = quoted(quoted(Path::new(source.file_name().unwrap_or_default()).join(SCRIPT)));
        [
            format!("scp -r {} {}", quoted(source), quoted(format!("root@{bracketed}:"))),
            format!("ssh root@{host} sh {script}"),
        ]
    }

    fn remove(&self, names: &[&str]) -> std::io::Result<()> {
        names.iter().try_for_each(|name| if_exists(std::fs::remove_file(self.dir.join(name))).map(drop))
    }

    fn saved_script(&self) -> Option<String> {
        levee_file::read_text(self.dir.join(SCRIPT)).ok()
    }

    fn has_configuration(&self) -> bool {
        self.saved_script() == Some(self.script()) && self.dir.join(NODE_FILE).exists()
    }

    fn header(&self) -> String {
        format!("#!/bin/sh\n# Makes this host the Levee node {}. Run it as root.\n", self.plan.spec.name)
    }

    /// It never formats a disk that holds data, so it can be repeated, and a reinstalled host keeps its disks.
    fn script(&self) -> String {
        let NodePlan { spec, zone, rack, .. } = &self.plan;
        let disks: Vec<_> = spec.disks.iter().map(|disk| disk.option()).collect();
        let (header, purpose, name, admin) = (self.header(), &self.purpose, &spec.name, self.plan.admin());
        let (cores, zone, rack) = (self.plan.data().len(), zone.unwrap_or("-"), rack.unwrap_or("-"));
        let kept = |command: &String| format!("{command} || echo 'That disk stays as it is.'\n");
        let formats: String = format_commands(&self.plan).iter().map(kept).collect();
        let (protect, install) = match self.plan.is_secured {
            true => (
                format!("chmod 0600 {NODE_CREDENTIALS}\n"),
                format!("install -m 0600 -o {NODE_USER} -t {CONFIG_DIR} {NODE_CREDENTIALS}\n"),
            ),
            false => Default::default(),
        };
        format!(
            r#"{header}# {purpose}
# Address {admin}, cores {cores}, zone {zone}, rack {rack}, disks {disks:?}.
set -eu
cd "$(dirname "$0")"
fail() {{ echo "{SCRIPT}: $1" >&2; exit 1; }}

[ "$(id -u)" = 0 ] || fail "run this as root"
command -v levee-stored >/dev/null || fail "install the package levee first"
if [ -e {CONFIG_DIR}/{NODE_FILE} ] && ! grep -qxF 'name = "{name}"' {CONFIG_DIR}/{NODE_FILE}; then
    fail "{CONFIG_DIR}/{NODE_FILE} is that of another node: is this the right host?"
fi

# Only blank disks are formatted. The check refuses those that hold something else than Levee's data.
{formats}{protect}levee init check --config .

install -b -m 0644 -t {CONFIG_DIR} {NODE_FILE}
{install}systemctl enable levee-stored
systemctl restart levee-stored
echo "Node {name} has started. You can delete $PWD."
"#
        )
    }
}
