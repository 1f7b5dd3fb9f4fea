//! `levee fleet move` under a guest that writes, and killed at each of its steps.

use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;

use super::history::{History, SIZE};
use super::proxy::Proxy;
use super::{DELAY, NODE, Site, wait_until};
use crate::command::{Process, built, levee};
use crate::service;

const VOLUME: &str = "moved";
/// The guest falls behind at times, and must still reach 1,000.
const WRITES_PER_SECOND: f64 = 1100.0;

/// How far a move has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Begun,
    Copying,
    Detached,
    Demoted,
    Promoted,
    Attached,
    SourceDeleted,
    Done,
}

impl Step {
    pub const UNFINISHED: [Step; 7] = [
        Step::Begun,
        Step::Copying,
        Step::Detached,
        Step::Demoted,
        Step::Promoted,
        Step::Attached,
        Step::SourceDeleted,
    ];
}

/// The volume is at the first site.
pub struct Fleet<'a> {
    sites: &'a mut [Site; 2],
    history: History,
    file: PathBuf,
    /// The command reaches the meta servers with a delay, so each step lasts long enough to be seen.
    _proxies: Vec<Proxy>,
}

#[derive(Clone, Copy, Debug)]
pub struct Moved {
    pub writes_per_second: f64,
    /// From the guest's stop until it runs at the other site.
    pub detached: Duration,
}

impl<'a> Fleet<'a> {
    pub fn begin(sites: &'a mut [Site; 2], seed: u64) -> Result<Fleet<'a>> {
        let (file, mut text, mut proxies) = (sites[1].cluster.dir().join("fleet.toml"), String::new(), Vec::new());
        for Site { name, cluster, proxy, .. } in sites.iter() {
            let meta = Proxy::start(cluster.meta_ports()?[0], DELAY)?;
            let (token, replicator) = (cluster.dir().join("admin.token"), proxy.address);
            text += &format!("[[cluster]]\nname = '{name}'\nmeta = ['https://{}']\n", meta.address);
            text += &format!("token-file = '{}'\nreplicators = ['{replicator}']\n", token.display());
            proxies.push(meta);
        }
        std::fs::write(&file, text)?;
        sites[0].cluster.create_volume(VOLUME, SIZE)?;
        let mut history = History::new(&[VOLUME], seed);
        history.attach(&sites[0])?;
        Ok(Fleet { sites, history, file, _proxies: proxies })
    }

    /// The guest stops before the command starts.
    fn move_detached(&mut self) -> Result<()> {
        self.history.write(256);
        self.history.detach(&self.sites[0])?;
        self.finish(self.start()?)?;
        self.history.verify_all()
    }

    /// The volume's type and schedule arrive with it. A type of that name with other limits stops the move.
    pub fn move_with_settings(&mut self) -> Result<()> {
        let [source, target] = self.sites.each_ref().map(|site| &site.cluster);
        source.levee(&["type", "create", "gold", "--iops", "20000"])?;
        source.levee(&["volume", "retype", VOLUME, "gold"])?;
        source.levee(&["schedule", "create", "yearly", VOLUME, "--at", "0 0 29 2 *", "--keep-last", "1"])?;
        target.levee(&["type", "create", "gold", "--iops", "100"])?;
        let has_moved = self.start()?.0.wait()?.success();
        let error = std::fs::read_to_string(self.file.with_extension("log"))?;
        ensure!(!has_moved && error.contains("has other limits") && self.step()?.is_none(), "not refused: {error}");
        target.levee(&["type", "delete", "gold"])?;
        self.move_detached()?;
        let [new, old] = self.sites.each_ref().map(|site| site.cluster.api()?.get("/v1/schedules"));
        let counts = [new?, old?].map(|page| page["items"].as_array().map(Vec::len));
        ensure!(counts == [Some(1), Some(0)], "the schedule has not moved");
        Ok(())
    }

    /// The guest writes until the command says that the copy has caught up.
    pub fn move_under_load(&mut self) -> Result<Moved> {
        let (command, begun, first) = (self.start()?, Instant::now(), self.history.last());
        let log = self.file.with_extension("log");
        wait_until("the copy to catch up", || {
            let due = first + (begun.elapsed().as_secs_f64() * WRITES_PER_SECOND) as u64;
            self.history.write(due.saturating_sub(self.history.last()).min(100));
            Ok(!std::fs::read_to_string(&log)?.is_empty())
        })?;
        let writes_per_second = (self.history.last() - first) as f64 / begun.elapsed().as_secs_f64();
        let stopped = Instant::now();
        self.history.detach(&self.sites[0])?;
        self.finish(command)?;
        let detached = stopped.elapsed();
        self.history.verify_all()?;
        Ok(Moved { writes_per_second, detached })
    }

    /// Kills the command and both replicators at a step, and runs it again. Returns the step at which it was killed.
    pub fn move_with_kill(&mut self, step: Step) -> Result<Step> {
        self.history.write(256);
        let command = self.start()?;
        let reach = |fleet: &Fleet, step| wait_until(&format!("step {step:?}"), || Ok(fleet.step()? >= Some(step)));
        reach(self, step.min(Step::Copying))?;
        if step >= Step::Detached {
            self.history.write(256);
            self.history.detach(&self.sites[0])?;
            reach(self, step)?;
        }
        drop(command);
        let reached = self.step()?.unwrap_or(Step::Begun);
        self.sites.iter_mut().try_for_each(Site::restart_replicator)?;
        if step < Step::Detached {
            self.history.write(256);
            self.history.detach(&self.sites[0])?;
        }
        self.finish(self.start()?)?;
        self.history.verify_all()?;
        Ok(reached)
    }

    fn start(&self) -> Result<Process> {
        let mut command = levee(built(), self.sites[0].cluster.dir());
        command.args(["fleet", "move", VOLUME, "--to", self.sites[1].name, "--attach", NODE, "--timeout", "2m"]);
        command.arg("--file").arg(&self.file).stdin(Stdio::null()).stdout(Stdio::null());
        service::spawn(command.stderr(File::create(self.file.with_extension("log"))?))
    }

    fn finish(&mut self, mut command: Process) -> Result<()> {
        let has_succeeded = command.0.wait()?.success();
        ensure!(has_succeeded, "the move failed: {}", std::fs::read_to_string(self.file.with_extension("log"))?);
        ensure!(self.step()? == Some(Step::Done), "the move has left its source or a group behind");
        self.sites.swap(0, 1);
        self.history.attach(&self.sites[0])
    }

    fn step(&self) -> Result<Option<Step>> {
        let look = |site: &Site| -> Result<(Option<Value>, Option<Value>)> {
            let api = site.cluster.api()?;
            let volume = api.list("/v1/volumes")?.into_iter().find(|volume| volume["name"] == VOLUME);
            let is_move = |group: &Value| group["name"].as_str().is_some_and(|name| name.starts_with("move-"));
            Ok((volume, api.list("/v1/replication-groups")?.into_iter().find(is_move)))
        };
        let ((source, sender), (target, receiver)) = (look(&self.sites[0])?, look(&self.sites[1])?);
        let is_primary = |group: &Value| group["role"] == "primary";
        // The volume is read before its group, so it may still show the replicator's attachment after the promotion.
        let is_used =
            |volume: &Value| volume["attachment"]["repair"] == false && volume["attachment"]["temporary"].is_null();
        Ok(Some(match (source, sender, receiver) {
            (None, None, None) => Step::Done,
            (None, ..) => Step::SourceDeleted,
            (_, _, Some(group)) if is_primary(&group) && target.as_ref().is_some_and(is_used) => Step::Attached,
            (_, _, Some(group)) if is_primary(&group) => Step::Promoted,
            (_, None, _) => return Ok(None),
            (_, Some(group), _) if !is_primary(&group) => Step::Demoted,
            (Some(volume), ..) if !is_used(&volume) => Step::Detached,
            (_, _, Some(_)) => Step::Copying,
            (_, _, None) => Step::Begun,
        }))
    }
}
