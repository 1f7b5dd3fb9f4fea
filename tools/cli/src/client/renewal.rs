//! An HTTP client that follows the files of its token and its authorities, which may be replaced while a command runs.

use super::Access;
use super::http::http_client;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Reads the credentials again; `None` if they cannot be read now, as while a file is being written.
pub type Reload = Box<dyn Fn() -> Option<Access> + Send>;

#[derive(Clone)]
pub struct Http(Arc<Mutex<State>>);

struct State {
    client: reqwest::Client,
    access: Option<Access>,
    reload: Option<Reload>,
}

impl Http {
    pub fn new(access: Option<&Access>) -> Http {
        Http(Arc::new(Mutex::new(State { client: http_client(access), access: access.cloned(), reload: None })))
    }

    /// A client without a token never gets one, because its URLs may lack TLS.
    pub fn follow(&self, reload: Reload) {
        let mut state = self.state();
        state.reload = state.access.is_some().then_some(reload);
    }

    pub fn current(&self) -> reqwest::Client {
        let mut state = self.state();
        if let Some(access) = state.reload.as_ref().and_then(|reload| reload())
            && state.access.as_ref() != Some(&access)
        {
            (state.client, state.access) = (http_client(Some(&access)), Some(access));
        }
        state.client.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
