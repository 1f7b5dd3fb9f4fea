//! The way back in when every admin token is lost: whoever can read a meta server's directory controls the cluster.

use crate::args::parse_url;
use crate::clock::now_ms;
use crate::limits::{CONNECT_WAIT, FORWARD_WAIT};
use anyhow::Context;
use clap::Parser;
use levee_client::DaemonHttp;
use levee_proto::api::{CreateToken, CreatedToken, Role};
use levee_trust::Keyring;
use std::path::PathBuf;

const LIFE_S: u64 = 86_400;

/// Print a token with the role admin that is valid for a day
///
/// Run it on the host of a meta server while the group has a leader. The audit log records it.
#[derive(Debug, Parser)]
#[command(name = "levee-metad admin-token", bin_name = "levee-metad admin-token", max_term_width = 100)]
#[command(after_help = "Example:\n  levee-metad admin-token --dir /var/lib/levee/meta --url https://10.0.0.1:7400")]
pub struct Args {
    /// Data directory of the member
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,

    /// URL of any member
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    pub url: String,
}

pub fn run(args: &Args) -> anyhow::Result<()> {
    let keyring = Keyring::open(&args.dir)?;
    let keys = keyring
        .keys()
        .with_context(|| format!("{} is not the directory of a secured meta server", args.dir.display()))?;
    let token =
        CreateToken { name: format!("recovery-{}", now_ms()), role: Role::Admin, project: None, seconds: Some(LIFE_S) };
    let request =
        DaemonHttp::new(keyring, CONNECT_WAIT).meta_with(Some(keys), reqwest::Method::POST, &args.url, "/v1/tokens");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer = runtime.block_on(levee_client::ask(request.timeout(FORWARD_WAIT).json(&token)));
    let answer = answer.with_context(|| format!("{} has not made a token", args.url))?;
    println!("{}", serde_json::from_slice::<CreatedToken>(&answer)?.token.0);
    Ok(())
}
