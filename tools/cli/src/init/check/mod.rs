//! `levee init check`: what a host lacks for the configuration that it has. Looks, and changes nothing.

mod credentials;
mod daemon;
mod disk;
mod finding;
mod host;
mod network;
mod options;
#[allow(unsafe_code)]
mod uring;

use super::files::{META_FILE, META_USER, NODE_FILE, NODE_USER};
use crate::cli::{Global, InitCheck};
use crate::errors::Found;
use crate::login::given;
use crate::output::Output;
use anyhow::bail;
use finding::{Finding, Verdict};
use options::Options;
use serde::Serialize;
use std::path::Path;

#[derive(Serialize)]
struct Findings {
    ready: bool,
    findings: Vec<Finding>,
}

pub async fn check(args: &InitCheck, global: &Global, out: &Output) -> anyhow::Result<()> {
    let (meta, node) = (Options::read(&args.config, META_FILE), Options::read(&args.config, NODE_FILE));
    if meta.is_none() && node.is_none() {
        let folder = args.config.display();
        bail!(
            "{folder} has neither {META_FILE} nor {NODE_FILE}: put this host's files there, or name their directory \
             with --config"
        );
    }
    let mut findings = Vec::new();
    let meta = usable(meta, &mut findings);
    let node = usable(node, &mut findings);
    findings.extend(host::services());
    for (options, kind, key, user) in [(&meta, "meta", "id", META_USER), (&node, "node", "name", NODE_USER)] {
        let look = |options: &Options| Some(credentials::look(options, &format!("{kind}/{}", options.one(key)?), user));
        findings.extend(options.as_ref().and_then(look));
    }
    if let Some(node) = &node {
        findings.extend(host::kernel());
        let cores = node.all("data").len();
        findings.extend(node.all("disk").iter().map(|disk| disk::look(disk_path(disk), cores)));
    }
    let access = given::access(global, &network::told(meta.as_ref(), node.as_ref()), None)?;
    findings.extend(network::look(meta.as_ref(), node.as_ref(), access.as_ref(), args.timeout).await);

    let missing = findings.iter().filter(|finding| finding.verdict == Verdict::Missing).count();
    let findings = Findings { ready: missing == 0, findings };
    out.result(&findings, || describe(&findings))?;
    match missing {
        0 => Ok(()),
        1 => Err(Found("1 thing is missing".into()).into()),
        count => Err(Found(format!("{count} things are missing")).into()),
    }
}

/// URLs of the meta servers that the files in a directory name; none if there are no such files, or they cannot be
/// read.
pub fn meta_servers(folder: &Path) -> Vec<String> {
    let (meta, node) = (Options::read(folder, META_FILE), Options::read(folder, NODE_FILE));
    network::told(meta.as_ref(), node.as_ref())
}

fn describe(all: &Findings) -> String {
    let mut text = String::new();
    for finding in &all.findings {
        let word = match finding.verdict {
            Verdict::Ok => "ok",
            Verdict::Note => "note",
            Verdict::Missing => "MISSING",
        };
        text.push_str(&format!("{word:<8} {}: {}\n", finding.what, finding.detail));
        text.extend(finding.to_do.iter().map(|to_do| format!("         {to_do}\n")));
    }
    text + if all.ready { "This host is ready.\n" } else { "" }
}

/// A disk's path, without its class.
fn disk_path(option: &str) -> &Path {
    Path::new(option.rsplit_once(",class=").map_or(option, |(path, _)| path))
}

/// Options that can be read; else says why not.
fn usable(options: Option<Options>, findings: &mut Vec<Finding>) -> Option<Options> {
    let options = options?;
    let what = options.file.display().to_string();
    match &options.given {
        Ok(_) => {
            findings.extend(daemon::look(&options.file));
            Some(options)
        }
        Err(why) => {
            findings.push(Finding::missing(what, why.to_string(), "correct the file"));
            None
        }
    }
}
