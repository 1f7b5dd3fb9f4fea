//! `levee security`.

mod enable;
mod steps;

use crate::cli::{Ca, Global, Pace, Security};
use crate::cluster::{Target, connect};
use crate::login::files::pem;
use crate::output::{Output, local, word};
use anyhow::{bail, ensure};
use enable::enable;
use levee_api_client::MetaClient;
use levee_proto::api::{DaemonSecurity, Principal, SecurityInfo, SecurityStage, SecurityStep};
use steps::Steps;

/// What is said about an open cluster.
pub const OPEN: &str = "the cluster is open to everybody who reaches it: `levee security enable` secures it";

pub async fn run(command: &Security, global: &Global, out: &Output) -> anyhow::Result<()> {
    match command {
        Security::Status => {
            let info = connect(global)?.security().await?;
            out.result(&info, || describe(&info, out))
        }
        Security::Enable { token_out, pace } => enable(global, token_out.as_deref(), pace, out).await,
        Security::Revoke { daemon } => revoke(&connect(global)?, daemon, out).await,
        Security::Ca(Ca::Show) => {
            let authorities = connect(global)?.security().await?.authorities;
            ensure!(!authorities.is_empty(), "there is no CA; {OPEN}");
            out.result(&authorities, || pem(&authorities))
        }
        Security::Ca(Ca::Add(pace)) => rotate(global, SecurityStep::AddAuthority, pace, out).await,
        Security::Ca(Ca::Switch(pace)) => rotate(global, SecurityStep::SwitchAuthority, pace, out).await,
        Security::Ca(Ca::Retire(pace)) => rotate(global, SecurityStep::RetireAuthority, pace, out).await,
    }
}

async fn rotate(global: &Global, step: SecurityStep, pace: &Pace, out: &Output) -> anyhow::Result<()> {
    let target = Target::find(global)?;
    let access = target.access(global)?;
    let info = target.client(access.as_ref()).security().await?;
    let Some(access) = access else { bail!("there is no CA to rotate; {OPEN}") };
    let mut steps = Steps { target: &target, access, pace, out };
    steps.follow(&info)?;
    let info = steps.take(step).await?;
    let text = match step {
        SecurityStep::AddAuthority => {
            "Both CAs are trusted. Give other clients the output of `levee security ca show`, or have them log in \
             again.\nThen run `levee security ca switch`."
        }
        SecurityStep::SwitchAuthority => {
            "The new CA signs all certificates. Earlier tokens in files and variables now need --ca-file.\n\
             Next, run `levee security ca retire`."
        }
        _ => "The old CA is no longer trusted. The rotation is complete.",
    };
    out.result(&info, || text.into())
}

async fn revoke(meta: &MetaClient, daemon: &Principal, out: &Output) -> anyhow::Result<()> {
    let (loss, next) = match daemon {
        Principal::Node(name) => (
            ": its copies become unreachable, and the volumes that it serves stall",
            format!("It can join again with a token from `levee node token {name}`."),
        ),
        Principal::Meta(_) => ("", "It knows the key of the CA: rotate that with `levee security ca add`.".into()),
    };
    out.confirm(async { Ok(format!("This cuts {daemon} off from the cluster{loss}")) }).await?;
    let info = meta.revoke_certificates(daemon.clone()).await?;
    out.result(&info, || format!("The certificates of {daemon} are revoked. {next}"))
}

fn describe(info: &SecurityInfo, out: &Output) -> String {
    let mut text = match info.stage {
        SecurityStage::Open => return format!("Stage  open; {OPEN}"),
        SecurityStage::Enforced => "Stage  enforced; callers without a credential are refused\n".into(),
        stage => format!("Stage  {}; {OPEN}\n", word(&stage)),
    };
    for authority in &info.authorities {
        let task = if info.signer.as_ref() == Some(&authority.id) { "signs" } else { "is also trusted" };
        text.push_str(&format!("CA     {} {task}\n", authority.id));
    }
    let row = |daemon: &DaemonSecurity| {
        vec![daemon.principal.to_string(), word(&daemon.state), daemon.expires_ms.map_or("-".into(), local)]
    };
    format!("{text}\n{}", out.table(&["DAEMON", "CERTIFICATE", "EXPIRES"], info.daemons.iter().map(row)))
}
