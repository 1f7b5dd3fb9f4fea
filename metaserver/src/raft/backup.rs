//! Metadata backups ([`levee_proto::meta_backup`]), and the member's directory that a recovery makes of one.
//!
//! Invariant: the directory gets its database last, by a rename, and that database already ends with the command that
//! begins a new generation. So an interrupted recovery never leaves a member that serves the old state as current.

use super::batch::Batch;
use super::database::{self, Database};
use super::snapshot_file::DIRECTORY;
use super::snapshot_folder::Snapshots;
use super::types::{Membership, Meta, log_id};
use super::validate::MAX_TERM;
use anyhow::{Context, ensure};
use levee_meta_state::{Frozen, LEVEL, State};
use levee_proto::meta_backup::{self, MAX_LEN, Origin};
use openraft::BasicNode;
use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::{self, BufReader, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Fast, since a backup competes with commits for the processor.
const COMPRESSION: i32 = 1;
/// Where the directory's content is built.
const STAGING: &str = "recovering";

pub fn encode(origin: &Origin, state: &Frozen) -> io::Result<Vec<u8>> {
    let mut encoder = zstd::stream::write::Encoder::new(meta_backup::begin(origin), COMPRESSION)?;
    state.save(&mut encoder)?;
    let file = meta_backup::finish(encoder.finish()?);
    if file.len() as u64 > MAX_LEN {
        return Err(io::Error::other(format!("it would have more than {MAX_LEN} bytes")));
    }
    Ok(file)
}

/// Reads a backup and verifies all of it.
pub fn read(path: &Path) -> anyhow::Result<(Origin, State)> {
    let (name, mut file) = (path.display(), Vec::new());
    File::open(path).and_then(|f| f.take(MAX_LEN).read_to_end(&mut file)).context(format!("cannot read {name}"))?;
    let (origin, compressed) = meta_backup::parse(&file).map_err(|why| anyhow::anyhow!("{name} {why}"))?;
    let lines = || zstd::stream::read::Decoder::new(compressed).map(BufReader::new);
    let unreadable = || format!("the state in {name} cannot be read");
    levee_format::check_level(&name, State::saved_level(lines()?).with_context(unreadable)?, LEVEL)?;
    let state = State::load(lines()?).with_context(unreadable)?;
    let is_consistent = state.cluster() == Some(origin.cluster) && origin.term.max(origin.index) < MAX_TERM - 1;
    ensure!(is_consistent, "{name} is damaged: its header does not match its state");
    Ok((origin, state))
}

/// Refuses a directory that has any content. It need not exist.
pub fn check_empty(dir: &Path) -> anyhow::Result<()> {
    let unreadable = || format!("cannot read the directory {}", dir.display());
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.with_context(unreadable)?,
    };
    for entry in entries {
        let name = entry.with_context(unreadable)?.file_name();
        ensure!(
            name == "lost+found",
            "{} is not empty (it contains {}): move its content away, or use another --dir",
            dir.display(),
            name.display()
        );
    }
    Ok(())
}

/// Makes the empty `dir` that of the only member of a group. Its log has `state`, followed by `batch`.
pub fn install(dir: &Path, id: u64, url: &str, origin: &Origin, state: &Frozen, batch: Batch) -> anyhow::Result<()> {
    let staging = dir.join(STAGING);
    DirBuilder::new().recursive(true).mode(0o700).create(&staging)?;
    let last = log_id(origin.term, id, origin.index);
    let alone = BTreeMap::from([(id, BasicNode::new(url))]).into();
    let meta = Meta {
        last_log_id: Some(last),
        last_membership: Membership::new(Some(last), alone),
        snapshot_id: format!("{}-{id}-{}", origin.term, origin.index),
    };
    let (database, snapshots) = (Database::open(&staging, id, LEVEL)?, Snapshots::open(&staging)?);
    let written = snapshots.write(&meta, state)?;
    tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
        snapshots.publish(&database, written, &meta).await?;
        database.write(move |tx| database::put(tx, database::PURGED, &last)).await
    })?;
    database.begin_alone(id, url, database.folder(), batch)?;
    drop(database);
    for name in [DIRECTORY, database::NAME] {
        std::fs::rename(staging.join(name), dir.join(name))?;
        File::open(dir)?.sync_all()?;
    }
    Ok(std::fs::remove_dir_all(staging)?)
}
