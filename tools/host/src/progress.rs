//! Progress of long operations. The caller decides whether and how it is shown.

use std::sync::Arc;
use tracing::warn;

pub enum Update {
    Status(String),
    /// Bytes: of the whole transfer, done so far, and done since the last update.
    Total(u64),
    Position(u64),
    Advance(u64),
    Warning(String),
    Done,
}

/// The default has no observer, and only logs warnings.
#[derive(Clone, Default)]
pub struct Progress(Option<Arc<dyn Fn(Update) + Send + Sync>>);

impl Progress {
    pub fn new(observer: impl Fn(Update) + Send + Sync + 'static) -> Progress {
        Progress(Some(Arc::new(observer)))
    }

    pub fn report(&self, update: Update) {
        match (&self.0, update) {
            (Some(observer), update) => observer(update),
            (None, Update::Warning(text)) => warn!("{text}"),
            (None, _) => {}
        }
    }
}
