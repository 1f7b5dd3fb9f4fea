//! `levee init`: configuration for a cluster of several hosts, and a look at whether a host is ready for it.
//!
//! Writing touches nothing but a directory that is new or empty, and checking changes nothing at all: what deletes data
//! is left to whoever follows the steps.

pub mod check;
mod files;
pub mod join;
mod plan;
mod specs;
mod steps;

pub use files::{CONFIG_DIR, META_FILE, NODE_FILE};
pub use plan::NodePlan;
pub use specs::{HostSpec, NodeSpec, PlaceSpec};

use crate::cli::InitPlan;
use crate::output::Output;
use anyhow::{Context, bail};
use files::File;
use plan::Plan;
use serde::Serialize;
use std::path::{Path, PathBuf};

/// What was written.
#[derive(Serialize)]
struct Written {
    out: PathBuf,
    files: Vec<PathBuf>,
    /// What may be meant, and may be a mistake.
    notes: Vec<String>,
}

pub fn write(args: &InitPlan, out: &Output) -> anyhow::Result<()> {
    let plan = Plan::new(args)?;
    let dir = args.out.as_deref().context("--out is missing")?;
    let mut files = plan.hosts().flat_map(|host| files::of(&plan, &host)).collect::<Vec<_>>();
    if !args.insecure {
        files.extend(files::credentials(&plan)?);
    }
    files.push(File::public("STEPS.md", steps::page(&plan)));
    save(dir, &files)?;
    let paths: Vec<_> = files.into_iter().map(|file| file.path).collect();
    let written = Written { out: dir.to_path_buf(), files: paths, notes: plan.notes() };
    out.result(&written, || describe(&written))
}

/// A directory that has something in it is left alone: it may be the configuration of a cluster that runs.
fn save(dir: &Path, files: &[File]) -> anyhow::Result<()> {
    let name = dir.display();
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create directory {name}"))?;
    let mut there = std::fs::read_dir(dir).with_context(|| format!("cannot look into {name}"))?;
    if there.next().is_some() {
        bail!("{name} is not empty, and nothing in it is overwritten: name a new directory with --out, or remove it");
    }
    for File { path, text, is_secret } in files {
        let path = dir.join(path);
        let folder = path.parent().unwrap_or(dir);
        std::fs::create_dir_all(folder).with_context(|| format!("cannot create directory {}", folder.display()))?;
        match is_secret {
            true => levee_trust::write_private(&path, text).context("cannot write credentials")?,
            false => std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?,
        }
    }
    Ok(())
}

fn describe(written: &Written) -> String {
    let mut text: String =
        written.files.iter().map(|f| format!("Wrote  {}\n", written.out.join(f).display())).collect();
    text.extend(written.notes.iter().map(|note| format!("Note   {note}\n")));
    text + &format!("Next   follow {}\n", written.out.join("STEPS.md").display())
}
