//! `levee security enable`: secures an open cluster while it runs.
//!
//! The admin token is made here, and only its hash crosses the open network. It is saved in a progress file before
//! the cluster hears of it, so an interruption never locks anybody out. That copy keeps naming the first authority,
//! whose key was replicated without encryption: the work is done when the cluster no longer trusts that one.

use super::steps::Steps;
use crate::cli::{Global, Pace};
use crate::cluster::Target;
use crate::local::credentials;
use crate::login::files::{PROGRESS_FILE, TOKEN_FILE, pinned, read_token, write_token};
use crate::login::profile::Profile;
use crate::output::Output;
use anyhow::{Context, bail, ensure};
use levee_api_client::Access;
use levee_client::with_tls;
use levee_proto::api::{Secret, SecurityInfo, SecurityStage, SecurityStep};
use levee_trust::Token;
use std::path::Path;

/// What the token names until the cluster has an authority.
const NO_AUTHORITY: &str = "00000000000000000000000000000000";

pub async fn enable(global: &Global, token_out: Option<&Path>, pace: &Pace, out: &Output) -> anyhow::Result<()> {
    let target = Target::find(global)?;
    let login = target.embedded.as_ref().map_or_else(Profile::path, |(layout, _)| Ok(layout.root.join(TOKEN_FILE)))?;
    let path = login.with_file_name(PROGRESS_FILE);
    let progress = match Profile::load(&path)? {
        Some(progress) if progress.is_for(&target.urls) => progress,
        Some(other) => bail!("{} is being secured: finish that, or delete {}", other.urls.join(","), path.display()),
        None => {
            let access = target.access(global)?;
            let info = target.client(access.as_ref()).security().await?;
            if info.stage == SecurityStage::Enforced {
                return out.result(&info, || "The cluster is secured already; nothing was changed.".into());
            }
            begin(&target, access, &info)?
        }
    };
    let token = Token::parse(&progress.access.token.0).context("this needs an admin token of the cluster itself")?;
    if let Some(file) = token_out {
        let is_own = |text: Secret| Token::parse(&text.0).is_some_and(|found| found.hash() == token.hash());
        let is_free = !file.exists() || file.is_file() && read_token(file).is_ok_and(is_own);
        ensure!(is_free, "{} exists, and is not overwritten: name a new file with --token-out", file.display());
        write_token(file, &token.text())?;
    }
    progress.store(&path)?;
    let steps = Steps { target: &target, access: progress.access, pace, out };
    let secured = Securing { steps, token, progress: &path, token_out }.finish().await;
    let info = secured.context("securing the cluster is not finished, and the same command resumes it")?;
    std::fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))?;
    out.result(&info, || {
        format!(
            "The cluster is secured, and you are logged in. Keep a copy of the admin token, which is in {}.\n\
             Other people and programs now need tokens: see `levee token create --help`.",
            token_out.unwrap_or(&login).display()
        )
    })
}

fn begin(target: &Target, access: Option<Access>, info: &SecurityInfo) -> anyhow::Result<Profile> {
    if target.embedded.is_none()
        && let Some(other) = Profile::current()?.filter(|login| !login.is_for(&target.urls))
    {
        bail!("this would replace your login to {}: run `levee logout` first", other.urls.join(","));
    }
    let token = match (info.authorities.first(), access) {
        (None, _) => Token::generate(NO_AUTHORITY).text(),
        (Some(first), Some(access)) => pinned(&access.token, &first.id),
        (Some(_), None) => bail!(
            "`levee security enable` was begun elsewhere: resume it there, or here with a token from \
             `levee-metad admin-token`"
        ),
    };
    Ok(Profile { urls: target.urls.clone(), access: Access::new(token, &info.authorities) })
}

struct Securing<'a> {
    steps: Steps<'a>,
    /// It names the first authority.
    token: Token,
    progress: &'a Path,
    token_out: Option<&'a Path>,
}

impl Securing<'_> {
    async fn finish(mut self) -> anyhow::Result<SecurityInfo> {
        if self.token.authority == NO_AUTHORITY {
            let open = self.steps.target.client(None);
            let mut info = open.security().await?;
            if info.stage == SecurityStage::Open {
                info = open.enable_security(self.token.hash()).await?;
            }
            self.token.authority = info.signer.clone().context("the cluster has not created a CA")?;
            self.save(&info)?;
        }
        // This also proves that the token works, before anything depends on it.
        let mut info = self.steps.settle().await?;
        self.log_in(&info).await?;
        loop {
            self.save(&info)?;
            let Some((step, what)) = next_step(&info, &self.token.authority) else { return Ok(info) };
            self.steps.out.note(what);
            info = self.steps.take(step).await?;
        }
    }

    fn save(&mut self, info: &SecurityInfo) -> anyhow::Result<()> {
        let access = Access::new(self.token.text(), &info.authorities);
        Profile { urls: self.steps.target.urls.clone(), access }.store(self.progress)?;
        self.steps.follow(info)?;
        self.token_out.map_or(Ok(()), |file| write_token(file, &self.steps.access.token))
    }

    async fn log_in(&self, info: &SecurityInfo) -> anyhow::Result<()> {
        let Steps { target, access, .. } = &self.steps;
        let Some((layout, _)) = &target.embedded else {
            let urls = target.urls.iter().map(|url| with_tls(url)).collect();
            return Profile { urls, access: access.clone() }.store(&Profile::path()?);
        };
        credentials::save(layout, &access.token, &info.authorities)?;
        credentials::mark_secured(layout).await
    }
}

/// The next step and its description; none when the authority `first` is retired.
fn next_step(info: &SecurityInfo, first: &str) -> Option<(SecurityStep, &'static str)> {
    Some(match info.stage {
        SecurityStage::Open | SecurityStage::Preparing => (SecurityStep::UseTls, "Switching the daemons to TLS."),
        SecurityStage::Switching => (SecurityStep::Enforce, "Refusing callers without a credential."),
        _ if info.authorities.iter().all(|authority| authority.id != first) => return None,
        _ if info.authorities.len() == 1 => (SecurityStep::AddAuthority, "Creating the permanent CA."),
        _ if info.signer.as_deref() == Some(first) => (SecurityStep::SwitchAuthority, "Replacing all certificates."),
        _ => (SecurityStep::RetireAuthority, "Retiring the temporary CA."),
    })
}
