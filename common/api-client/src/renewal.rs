//! An HTTP client that follows the files of its token and its authorities, which may be replaced while a command runs.

use super::Access;
use super::http::{attempt, http_client};
use levee_proto::api::{Role, Session};
use reqwest::Method;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tracing::warn;

/// Reads the credentials again; `None` if they cannot be read now, as while a file is being written.
pub type Reload = Box<dyn Fn() -> Option<Access> + Send>;

#[derive(Clone)]
pub struct Http(Arc<Mutex<State>>);

struct State {
    client: reqwest::Client,
    access: Option<Access>,
    reload: Option<Reload>,
    /// The project that a new token must have, and the last credentials that did not.
    pinned: Option<Option<String>>,
    refused: Option<Access>,
}

impl Http {
    pub fn new(access: Option<&Access>) -> Http {
        Http(Arc::new(Mutex::new(State {
            client: http_client(access),
            access: access.cloned(),
            reload: None,
            pinned: None,
            refused: None,
        })))
    }

    /// A client without a token never gets one, because its URLs may lack TLS.
    pub fn follow(&self, reload: Reload) {
        let mut state = self.state();
        state.reload = state.access.is_some().then_some(reload);
    }

    pub fn current(&self) -> reqwest::Client {
        if self.state().pinned.is_none()
            && let Some(access) = self.replacement()
        {
            self.adopt(access);
        }
        self.state().client.clone()
    }

    fn replacement(&self) -> Option<Access> {
        let state = self.state();
        let is_new =
            |access: &Access| ![&state.access, &state.refused].iter().any(|known| known.as_ref() == Some(access));
        state.reload.as_ref()?().filter(is_new)
    }

    fn adopt(&self, access: Access) {
        let mut state = self.state();
        (state.client, state.access) = (http_client(Some(&access)), Some(access));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn pin(&self, project: Option<String>) {
        self.state().pinned = Some(project);
    }

    /// Asks the server at `url` about replaced credentials, and adopts them if they fit. A token of the whole cluster
    /// fits if requests name their project.
    pub async fn renew_pinned(&self, url: &str, names_project: bool) {
        let pinned = self.state().pinned.clone();
        let Some((pinned, access)) = pinned.and_then(|pinned| Some((pinned, self.replacement()?))) else { return };
        let answer = attempt(&http_client(Some(&access)), &Method::GET, &format!("{url}/v1/session"), None, None).await;
        let Some(session) = answer.ok().and_then(|body| serde_json::from_slice::<Session>(&body).ok()) else { return };
        let is_same = session.project == pinned || session.project.is_none() && names_project;
        if is_same && session.role != Role::Viewer {
            self.adopt(access);
        } else {
            warn!("the token was replaced by one of another project or of a viewer, so the old one stays in use");
            self.state().refused = Some(access);
        }
    }
}
