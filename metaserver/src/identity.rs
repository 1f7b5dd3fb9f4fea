//! Keeps this member's credentials in step with the replicated trust settings.

use crate::app::App;
use crate::args::Args;
use crate::clock::now_ms;
use crate::limits::{CONNECT_WAIT, RENEWAL_LOOK, TRUST_LOOK};
use crate::raft::Machine;
use anyhow::Result;
use levee_client::DaemonHttp;
use levee_client::enrolment::Applicant;
use levee_meta_state::State;
use levee_proto::api::{Principal, Secret, SecurityStage, Trust};
use levee_trust::{Credentials, Keyring};
use std::sync::Arc;
use tokio::time::{sleep, timeout};

pub struct Identity {
    pub http: DaemonHttp,
    id: u64,
    hosts: Vec<String>,
    applicant: Applicant,
    /// Each start gets a new certificate, since the host's names may have changed.
    is_renewed: bool,
}

impl Identity {
    /// Loads or obtains the credentials, before anything is served.
    pub async fn start(args: &Args, hosts: Vec<String>, machine: &Machine) -> Result<Identity> {
        let http = DaemonHttp::new(Keyring::open(&args.dir)?, CONNECT_WAIT);
        let applicant = Applicant::new(http.clone(), Principal::Meta(args.id), hosts.clone())?;
        let mut identity = Identity { http, id: args.id, hosts, applicant, is_renewed: false };
        let others = args.peers.iter().filter(|(id, _)| *id != args.id).map(|(_, url)| url);
        let others: Vec<String> = args.join.iter().chain(others).cloned().collect();
        identity.applicant.start(args.credentials.as_deref(), &others).await?;
        // A member of a secured cluster must not be open for a moment because it has lost one file.
        if !identity.is_valid()
            && let Some(signer) = machine.replay().ok().flatten().and_then(|replay| replay.state.signer().ok())
            && signer.0.stage > SecurityStage::Preparing
        {
            identity.issue_own(signer)?;
        }
        Ok(identity)
    }

    fn is_valid(&self) -> bool {
        self.http.keyring.keys().is_some_and(|keys| keys.myself().is_ok())
    }

    fn issue_own(&self, (trust, key): (Trust, Secret)) -> Result<()> {
        let seed = self.http.keyring.keys().map(|keys| keys.credentials.seed.clone()).unwrap_or_default();
        let own = Credentials::issue(&key, trust, Principal::Meta(self.id), &self.hosts, now_ms())?;
        Ok(self.http.keyring.install(Credentials { seed, ..own })?)
    }

    pub async fn keep_current(mut self, app: Arc<App>) {
        let (mut moves, mut failures) = (app.replicated.moves(), 0_u32);
        loop {
            match self.catch_up(&app).await {
                Ok(()) => {
                    failures = 0;
                    let _ = timeout(RENEWAL_LOOK, moves.changed()).await;
                }
                Err(why) => {
                    failures += 1;
                    // The first attempts fail while the group starts.
                    if failures >= 8 && failures.is_power_of_two() {
                        tracing::warn!("{why}");
                    }
                }
            }
            sleep(TRUST_LOOK).await;
        }
    }

    async fn catch_up(&mut self, app: &App) -> Result<()> {
        let Ok(signer) = app.replicated.read(State::signer) else { return Ok(()) };
        self.http.keyring.follow(&signer.0)?;
        if self.is_renewed && self.http.keyring.keys().is_some_and(|keys| !keys.is_due()) {
            return Ok(());
        }
        // A state that is still being replayed has older settings.
        if !self.is_valid() && self.http.keyring.keys().is_none_or(|keys| keys.trust().version == signer.0.version) {
            self.issue_own(signer)?;
        }
        let urls: Vec<String> = [app.url.clone()].into_iter().chain(app.directory().others().into_values()).collect();
        self.applicant.renew(&urls).await?;
        self.is_renewed = true;
        Ok(())
    }
}
