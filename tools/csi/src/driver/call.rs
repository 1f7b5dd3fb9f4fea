//! How a call runs, and how its error becomes a gRPC status.
//!
//! Each call has a thread, because mounting blocks. So it also runs to its end if the caller gives up, and holds its
//! volume until then: a late step can never overtake the call that is meant to undo it.

use crate::host::Host;
use crate::limits::MAX_CALLS;
use anyhow::{Result, ensure};
use levee_api_client::MetaClient;
use levee_host::errors;
use levee_host::service::ClusterConfig;
use levee_proto::api::without_commands;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Semaphore;
use tonic::{Code, Status};
use tracing::warn;

pub struct Driver {
    config: Box<dyn ClusterConfig>,
    pub host: Host,
    threads: Arc<Semaphore>,
    /// What running calls are changing.
    busy: Mutex<BTreeSet<String>>,
}

impl Driver {
    pub fn new(config: Box<dyn ClusterConfig>, host: Host) -> Driver {
        Driver { config, host, threads: Arc::new(Semaphore::new(MAX_CALLS as usize)), busy: Mutex::default() }
    }

    pub async fn run<Q: Send + 'static, A: Send + 'static>(
        self: Arc<Self>,
        call: &'static str,
        request: Q,
        answer: impl AsyncFnOnce(&Driver, Q) -> Result<A> + Send + 'static,
    ) -> tonic::Result<A> {
        let permit = self.threads.clone().acquire_owned().await.map_err(|_| Status::unavailable("the driver stops"))?;
        let thread = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            tokio::runtime::Handle::current().block_on(answer(&self, request)).map_err(|error| {
                let status = status(&error);
                warn!("{call}: {:?}: {:?}", status.code(), status.message());
                // The log is for Levee's operators, and the response for the users of Kubernetes.
                match error.is::<Status>() {
                    true => status,
                    false => Status::new(status.code(), without_commands(status.message())),
                }
            })
        });
        thread.await.map_err(|error| Status::internal(error.to_string()))?
    }

    /// Waits for the calls that have begun, and refuses later ones.
    pub async fn finish(&self) -> Result<()> {
        let _all = self.threads.acquire_many(MAX_CALLS).await?;
        self.threads.close();
        Ok(())
    }

    /// A client for one call. It reads the token's file again, which may have been replaced.
    pub fn connect(&self) -> Result<MetaClient> {
        Ok(self.config.connect()?.in_project(self.host.levee.project.clone()))
    }

    /// Refuses other calls about the same thing until the result is dropped.
    pub fn claim(&self, what: &str, name: &str) -> Result<Claim<'_>> {
        let subject = format!("{what} '{name}'");
        let is_free = self.busy().insert(subject.clone());
        ensure!(is_free, Status::aborted(format!("another call is changing {subject}: try again later")));
        Ok(Claim { driver: self, subject })
    }

    fn busy(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.busy.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub struct Claim<'a> {
    driver: &'a Driver,
    subject: String,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.driver.busy().remove(&self.subject);
    }
}

/// Turns "not found" into `None`.
pub fn found<T>(outcome: Result<T, impl Into<anyhow::Error>>) -> Result<Option<T>> {
    match outcome.map_err(Into::into) {
        Err(error) if status(&error).code() == Code::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Whether the meta servers refused a name as taken. If it was free a moment ago, the request of an interrupted call
/// may have been committed meanwhile.
pub fn is_taken(error: &anyhow::Error) -> bool {
    errors::kind(error) == "exists"
}

fn status(error: &anyhow::Error) -> Status {
    if let Some(status) = error.downcast_ref::<Status>() {
        return status.clone();
    }
    let code = match errors::kind(error) {
        "invalid" | "usage" => Code::InvalidArgument,
        "not-found" => Code::NotFound,
        "exists" => Code::AlreadyExists,
        "conflict" => Code::FailedPrecondition,
        "no-space" | "over-quota" => Code::ResourceExhausted,
        "unauthenticated" | "untrusted" => Code::Unauthenticated,
        "forbidden" => Code::PermissionDenied,
        // Kubernetes takes INTERNAL to mean that nothing has happened, and would not clean up.
        _ => Code::Unavailable,
    };
    Status::new(code, format!("{error:#}"))
}
