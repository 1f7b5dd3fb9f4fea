//! Going on when most members are lost for good: one member's log becomes a group of one.
//!
//! Works on the directory of a member that does not run. What other members have promised is ignored: changes that only
//! they hold are lost, and if they still run, or are started again with their old directories, there are two groups. So
//! nothing is done without a confirmation that names the cluster.
//!
//! The log gains two entries: a membership with this member alone, in a term above all that it has seen, and the
//! command by which a new generation begins, for daemons may have seen what is lost
//! (`state/src/cluster/generations.rs`). Everything before counts as committed from then on. Others are added again as
//! new ones.
//!
//! With `--from`, the log starts with the state of a metadata backup instead (`raft/backup.rs`).

use crate::args::parse_url;
use crate::clock::guard::{Guard, Reading};
use crate::clock::{self, now_ms};
use crate::raft::{Batch, Database, Machine, Membership, Replay, Snapshots, backup};
use anyhow::{Context, bail, ensure};
use clap::Parser;
use levee_meta_state::{Change, Command, CorrectClock, ExpectNodes, LEVEL, PinMember, Recover, ReleaseMember};
use levee_proto::api::{Principal, Secret, SecurityStage, Trust};
use levee_proto::units::utc;
use levee_trust::{Credentials, Keyring};
use std::path::{Path, PathBuf};
use uuid::Uuid;

/// Restore service from one surviving meta server, or from a metadata backup, after permanent loss of quorum
///
/// Use it only if no majority will ever come back. The other members must never be started again with their old
/// directories: they would form a second group. Afterwards start this member, and add others with `levee-metad --join`.
#[derive(Debug, Parser)]
#[command(name = "levee-metad recover", bin_name = "levee-metad recover", max_term_width = 100)]
pub struct Args {
    /// Data directory of the member, which must not be running
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,

    /// Restore this file of `levee meta backup` into --dir, which must be empty
    #[arg(long, value_name = "FILE")]
    pub from: Option<PathBuf>,

    /// Also wait for these nodes: all that have joined, or got disks, since the state was saved
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub added_nodes: Vec<String>,

    /// There are no such nodes; with --from and neither option, volumes wait for `levee meta confirm-nodes`
    #[arg(long, conflicts_with = "added_nodes")]
    pub no_added_nodes: bool,

    /// Number of the member
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub id: u64,

    /// Where other members and clients will reach it
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    pub url: String,

    /// The first eight digits of the cluster's id, to do it; without it, only show what would be done
    #[arg(long, value_name = "DIGITS")]
    pub confirm: Option<String>,
}

/// Says what would be done, or does it.
pub fn run(args: &Args) -> anyhow::Result<()> {
    if let Some(file) = &args.from {
        return from_backup(args, file);
    }
    let dir = args.dir.display();
    ensure!(
        args.dir.join("meta.redb").is_file(),
        "{dir} is not the data directory of a meta server: it has no meta.redb; --from restores a backup"
    );
    let database = Database::open(&args.dir, args.id, LEVEL)?;
    let machine = Machine::load(database.clone(), Snapshots::open(&args.dir)?, LEVEL)?;
    let replay = machine.replay()?.context("its log is empty")?;
    let Some(cluster) = replay.state.cluster() else {
        bail!("{dir} belongs to no cluster: there is nothing to recover")
    };
    describe(args, &replay, &short(cluster));
    if_confirmed(args, cluster, replay.state.confirmed_clock_ms(), |mut batch| {
        // With a new number, this directory and those of the old members refuse each other.
        let (id, folder) = (args.id, Uuid::new_v4());
        batch.commands.extend([ReleaseMember { id }.into(), PinMember { id, folder }.into()]);
        database.begin_alone(id, &args.url, folder, batch).context("the log could not be changed")
    })
}

fn from_backup(args: &Args, file: &Path) -> anyhow::Result<()> {
    backup::check_empty(&args.dir)?;
    let (origin, state) = backup::read(file)?;
    let ([nodes, disks, volumes], dir) = (state.counts(), args.dir.display());
    println!("Metadata backup {}, cluster {}...:", file.display(), short(origin.cluster));
    println!("  it was made at {}, at entry {} of the log", utc(origin.created_ms), origin.index);
    println!("  it has {nodes} nodes, {disks} disks and {volumes} volumes");
    let names: Vec<_> = state.node_ids().filter_map(|id| Some(state.node(id)?.name.as_str())).collect();
    println!("  its nodes are: {}", names.join(", "));
    println!("It would become meta server {} in {dir}, a group of its own at {}:", args.id, args.url);
    println!("  later changes are lost, unless the disks show them; volumes that may read wrong data are blocked;");
    println!("  volumes stay offline until every node reports its disks;");
    println!("  no other meta server may be started again with its present directory: there would be two groups.");
    if_confirmed(args, origin.cluster, state.confirmed_clock_ms(), |batch| {
        let signer = state.signer().ok().filter(|(trust, _)| trust.stage > SecurityStage::Preparing);
        let state = state.into_restored(origin.created_ms, batch.at_ms);
        backup::install(&args.dir, args.id, &args.url, &origin, &state, batch)
            .and_then(|()| signer.map_or(Ok(()), |signer| issue_credentials(args, signer)))
            .with_context(|| format!("cannot restore the backup into {dir}; empty it before you try again"))
    })
}

/// The member's credentials were lost with its directory, and no other member is left to issue new ones.
fn issue_credentials(args: &Args, (trust, key): (Trust, Secret)) -> anyhow::Result<()> {
    let url = reqwest::Url::parse(&args.url)?;
    let hosts = Vec::from_iter(url.host_str().map(|host| host.trim_matches(['[', ']']).to_string()));
    let credentials = Credentials::issue(&key, trust, Principal::Meta(args.id), &hosts, now_ms())?;
    Ok(Keyring::open(&args.dir)?.install(credentials)?)
}

fn short(cluster: Uuid) -> String {
    cluster.simple().to_string().chars().take(8).collect()
}

/// What the operator has said about nodes that the state lacks. A backup may be of any age, so it needs a statement.
fn expected_nodes(args: &Args) -> anyhow::Result<Option<ExpectNodes>> {
    let is_stated = args.no_added_nodes || !args.added_nodes.is_empty();
    let expected = ExpectNodes { names: args.added_nodes.iter().cloned().collect(), needs_confirmation: !is_stated };
    // The log would refuse the command unnoticed, and the recovery would not wait.
    expected.validate().context("--added-nodes is invalid")?;
    Ok((is_stated || args.from.is_some()).then_some(expected))
}

/// The batch that begins a new generation. A time that does not fit the state's stays unconfirmed, as at a start.
fn first_batch(now: Reading, recorded_ms: u64, expected: Option<ExpectNodes>) -> Batch {
    let (at_ms, mut commands) = (now.wall_ms, Vec::<Command>::new());
    if recorded_ms > 0 && !Guard::new(now, Some(recorded_ms)).is_confirmed(now) {
        let last_confirmed_ms = Some(recorded_ms);
        commands.push(CorrectClock { now_ms: at_ms, last_confirmed_ms, probation_left_ms: None }.into());
    }
    // It comes first, because a recovery that awaits no node ends at once.
    commands.extend(expected.map(Command::from));
    commands.push(Recover { at_ms }.into());
    Batch { level: LEVEL, at_ms, commands }
}

/// Calls `recover` with the batch that begins a new generation, if the operator has named the cluster.
fn if_confirmed(
    args: &Args,
    cluster: Uuid,
    recorded_ms: u64,
    recover: impl FnOnce(Batch) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let expected = expected_nodes(args)?;
    if expected.as_ref().is_some_and(|expected| expected.needs_confirmation) {
        println!("Nodes that have joined since may hold data. Name them with --added-nodes, or pass --no-added-nodes.");
        println!("Otherwise volumes stay offline until you start all nodes and run `levee meta confirm-nodes`.");
    }
    let (digits, batch) = (short(cluster), first_batch(clock::read(), recorded_ms, expected));
    println!("This host's clock shows {}; the state's last confirmed time is {}.", utc(batch.at_ms), utc(recorded_ms));
    println!("If the clock is wrong, correct it before you recover.");
    match &args.confirm {
        None => {
            println!("\nNothing was changed. To do it, run this again with --confirm {digits}");
            Ok(())
        }
        Some(given) if given.eq_ignore_ascii_case(&digits) => {
            recover(batch)?;
            println!(
                "\nDone. Start this member with --id {} and without --peers, then add others with --join.\n\
                 Volumes stay offline until every node reports its disks: `levee doctor` shows which are missing.",
                args.id
            );
            Ok(())
        }
        Some(given) => {
            bail!("--confirm {given} does not name this cluster, whose id begins with {digits}: nothing was changed")
        }
    }
}

fn describe(args: &Args, replay: &Replay, digits: &str) {
    let names = |membership: &Membership| {
        let names = membership.nodes().map(|(id, node)| format!("{id} ({})", node.addr)).collect::<Vec<_>>();
        names.join(", ")
    };
    let [nodes, disks, volumes] = replay.state.counts();
    println!("Meta server {} in {}, cluster {digits}...:", args.id, args.dir.display());
    println!("  its log ends with entry {} of term {}", replay.last.index, replay.last.leader_id.term);
    println!("  with all of it applied there are {nodes} nodes, {disks} disks and {volumes} volumes");
    println!("  the group is {}", names(&replay.membership));
    println!("It would become a group of its own at {}:", args.url);
    println!(
        "  changes that only the others hold are lost; volumes with new chunks from them are blocked until you decide;"
    );
    println!("  rollbacks and deletions of snapshots that have reached the disks are repeated;");
    println!("  volumes stay offline until every node reports its disks;");
    println!("  the others must never be started again with their present directories: there would be two groups.");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_implausible_time_stays_unconfirmed() {
        let (recorded_ms, day_ms) = (1_800_000_000_000, 86_400_000);
        let first = |wall_ms| first_batch(Reading { wall_ms, boot_ms: 0 }, recorded_ms, None).commands.remove(0);
        assert_eq!(first(recorded_ms + 1), Command::from(Recover { at_ms: recorded_ms + 1 }));
        for now_ms in [recorded_ms - day_ms, recorded_ms + day_ms] {
            let unconfirmed = CorrectClock { now_ms, last_confirmed_ms: Some(recorded_ms), probation_left_ms: None };
            assert_eq!(first(now_ms), Command::from(unconfirmed));
        }
    }
}
