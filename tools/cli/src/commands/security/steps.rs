//! Takes a step of securing a cluster or of rotating its authority, without locking out the one who takes it.

use crate::cli::Pace;
use crate::cluster::Target;
use crate::local::credentials;
use crate::login::files::{in_directory, pinned};
use crate::login::profile::Profile;
use crate::output::Output;
use anyhow::{Context, ensure};
use levee_api_client::{Access, ClientError, wait_for};
use levee_proto::api::{CertificateState, ProblemKind, SecurityInfo, SecurityStep};

pub struct Steps<'a> {
    pub target: &'a Target,
    pub access: Access,
    pub pace: &'a Pace,
    pub out: &'a Output,
}

impl Steps<'_> {
    /// Returns when all daemons have followed.
    pub async fn take(&mut self, step: SecurityStep) -> anyhow::Result<SecurityInfo> {
        let info = self.target.client(Some(&self.access)).take_step(step, self.pace.force).await?;
        self.follow(&info)?;
        self.settle().await.context("the step was taken")
    }

    /// Trusts the cluster's present authorities: in this process, in the cluster's directory and in the login.
    pub fn follow(&mut self, info: &SecurityInfo) -> anyhow::Result<()> {
        let signer = info.signer.as_deref().context("the cluster has no CA")?;
        let updated = |old: &Access| Access::new(pinned(&old.token, signer), &info.authorities);
        self.access = updated(&self.access);
        if let Some((layout, _)) = &self.target.embedded
            && let Some(old) = in_directory(&layout.root)?.filter(|old| old.trusts_any(&info.authorities))
        {
            credentials::save(layout, &updated(&old).token, &info.authorities)?;
        }
        if let Some(old) = Profile::current()?.filter(|old| old.access.trusts_any(&info.authorities)) {
            Profile { access: updated(&old.access), ..old }.store(&Profile::path()?)?;
        }
        Ok(())
    }

    /// Waits until no daemon is behind.
    pub async fn settle(&self) -> anyhow::Result<SecurityInfo> {
        let meta = self.target.client(Some(&self.access));
        let bar = self.out.spinner("waiting for the daemons");
        let look = async || match meta.security().await {
            Ok(info) => Ok(behind(&info).is_empty().then_some(info)),
            Err(ClientError::Problem(problem)) if problem.kind != ProblemKind::Unavailable => {
                Err(ClientError::Problem(problem))
            }
            // The meta servers may not have their first certificates yet.
            Err(_) => Ok(None),
        };
        let settled = wait_for(self.pace.timeout, look).await;
        bar.finish_and_clear();
        let info = match settled? {
            Some(info) => info,
            None => meta.security().await?,
        };
        let (late, seconds) = (behind(&info).join(", "), self.pace.timeout.as_secs());
        if !late.is_empty() {
            ensure!(self.pace.force, "{late} did not follow within {seconds} s: start or upgrade these daemons");
            self.out.note(&format!("warning: {late} did not follow, and may have to join again with a token"));
        }
        Ok(info)
    }
}

fn behind(info: &SecurityInfo) -> Vec<String> {
    let behind = info.daemons.iter().filter(|daemon| daemon.state == CertificateState::Behind);
    behind.map(|daemon| daemon.principal.to_string()).collect()
}
