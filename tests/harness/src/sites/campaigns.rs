//! Interrupted transfers, planned switches and forced promotions, with a guest on a group of four kinds of volumes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::history::{History, SIZE};
use super::{GROUP, Site, TIMEOUT, set_link_down, wait_until};

const VOLUMES: [&str; 4] = ["plain", "encrypted", "packed", "clone"];
/// Of one round: 256 KiB.
const WRITES: u64 = 64;

/// The first site is the primary, and runs the guest.
pub struct Campaign<'a> {
    sites: &'a mut [Site; 2],
    history: History,
}

#[derive(Clone, Copy, Debug)]
pub struct Promotion {
    /// From the command until all volumes are served.
    pub time: Duration,
    pub lost_writes: usize,
}

impl<'a> Campaign<'a> {
    pub fn begin(sites: &'a mut [Site; 2], seed: u64) -> Result<Campaign<'a>> {
        let (site, size) = (&sites[0], SIZE.to_string());
        let mut history = History::new(&VOLUMES, seed);
        site.cluster.levee(&["volume", "create", "encrypted", "--size", &size, "--encrypt"])?;
        ["plain", "packed", "clone"].iter().try_for_each(|name| site.cluster.create_volume(name, SIZE))?;
        history.attach(site)?;
        history.write(16 * WRITES);
        history.detach(site)?;
        site.cluster.levee(&["volume", "rename", "clone", "parent"])?;
        site.cluster.snapshot("parent@base")?;
        site.cluster.levee(&["volume", "create", "clone", "--from", "parent@base"])?;
        history.attach(site)?;
        pack(site)?;
        site.replicate(&VOLUMES, &sites[1])?;
        pack(&sites[1])?;
        Ok(Campaign { sites, history })
    }

    /// Stops each transfer after a random number of bytes. Nobody gives a command until the last has been interrupted.
    pub fn interrupt(&mut self, rounds: u32) -> Result<()> {
        for round in 0..rounds {
            self.sites[1].proxy.hold_after(self.history.rng.between(8 << 10, 128 << 10));
            self.history.write(WRITES);
            let is_stopped = || {
                self.history.write(1);
                Ok(self.sites[1].proxy.is_holding())
            };
            wait_until(&format!("transfer {round}"), is_stopped)?;
            // The third fault is the lost connection alone.
            if let Some(site) = self.sites.get_mut(round as usize % 3) {
                site.restart_replicator()?;
            }
            self.sites[1].proxy.drop_connections();
        }
        let (api, path) = (self.sites[0].cluster.api()?, format!("/v1/replication-groups/{GROUP}"));
        let now = api.get(&path)?["time"].clone();
        wait_until("the standby to catch up", || Ok(api.get(&path)?["current_at"].as_str() > now.as_str()))?;
        self.switch()
    }

    /// A planned switch to the other site, which must have every write.
    pub fn switch(&mut self) -> Result<()> {
        self.history.write(WRITES);
        self.history.detach(&self.sites[0])?;
        self.sites[0].act("demote", &["--timeout", "2m"])?;
        self.sites.swap(0, 1);
        self.sites[0].act("promote", &[])?;
        self.history.attach(&self.sites[0])?;
        self.history.verify_all()
    }

    /// Cuts the link at a random moment of a cycle and promotes the standby. Then the old primary rejoins.
    pub fn force(&mut self) -> Result<Promotion> {
        self.history.write(WRITES);
        let synced = self.history.last();
        self.sites[0].sync()?;
        self.write_during_cycles()?;
        set_link_down(self.sites, true);
        self.sites.swap(0, 1);
        let ([new, old], unshipped, begun) = (&*self.sites, self.history.image(), Instant::now());
        new.act("promote", &["--force"])?;
        self.history.attach(new)?;
        let promotion = Promotion { time: begun.elapsed(), lost_writes: self.history.verify_prefix(synced)? };
        set_link_down(self.sites, false);
        // Ends the pause between attempts. The timeout is expected: the other site has not rejoined yet.
        _ = new.act("sync", &["--timeout", "1ms"]);
        old.wait_for_role("superseded")?;
        VOLUMES.iter().try_for_each(|volume| old.detach(volume))?;
        let rejoined = old.act("rejoin", &[])?;
        let snapshot = rejoined["unshipped"].as_str().context("the rejoin has kept no snapshot")?;
        new.sync()?;
        self.history.verify_snapshots(old, snapshot, &unshipped)?;
        VOLUMES.iter().try_for_each(|volume| old.cluster.delete_snapshot(&format!("{volume}@{snapshot}")))?;
        Ok(promotion)
    }

    /// Starts one cycle after the other, for a random time.
    fn write_during_cycles(&mut self) -> Result<()> {
        let (api, path) = (self.sites[0].cluster.api()?, format!("/v1/replication-groups/{GROUP}/sync"));
        let end = Instant::now() + Duration::from_millis(self.history.rng.below(1200));
        std::thread::scope(|scope| {
            let waker = scope.spawn(|| {
                wait_until("the end of the writes", || {
                    std::thread::sleep(Duration::from_millis(100));
                    api.ask("POST", &path, "", TIMEOUT).map(|_| Instant::now() >= end)
                })
            });
            while !waker.is_finished() {
                self.history.write(1);
            }
            waker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

fn pack(site: &Site) -> Result<()> {
    site.cluster.levee(&["volume", "cold", "packed", "--code", "2+1", "--single-parity"])?;
    site.cluster.levee(&["volume", "pack", "packed", "--wait"]).map(drop)
}
