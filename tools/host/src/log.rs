//! The log of `levee`. Lines have no time, because the journal or the container runtime adds it.

use crate::limits::PROBLEM_INTERVAL;
use levee_api_client::without_request_id;
use std::time::Instant;
use tracing::{Event, Level, Subscriber, warn};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry::LookupSpan;

const PREFIXES: [(Level, &str); 3] =
    [(Level::ERROR, "levee: error: "), (Level::WARN, "levee: warning: "), (Level::INFO, "levee: ")];

/// `RUST_LOG` may name a level. Other crates stay silent, because `levee unmap` takes any line for a failure.
pub fn init() {
    let level = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty()).and_then(|text| text.parse().ok());
    let filter = Targets::new().with_target("levee", level.unwrap_or(LevelFilter::INFO));
    let lines = tracing_subscriber::fmt::layer().event_format(Line).with_writer(|| levee_log::Writer);
    tracing_subscriber::registry().with(filter).with(lines).init();
}

/// The message in a line of the log.
pub fn message_of(line: &str) -> &str {
    PREFIXES.iter().find_map(|(_, prefix)| line.strip_prefix(prefix)).unwrap_or(line)
}

struct Line;

impl<S: Subscriber + for<'a> LookupSpan<'a>, F: for<'a> FormatFields<'a> + 'static> FormatEvent<S, F> for Line {
    fn format_event(&self, context: &FmtContext<'_, S, F>, mut line: Writer<'_>, event: &Event) -> std::fmt::Result {
        let known = PREFIXES.iter().find(|(level, _)| level == event.metadata().level());
        line.write_str(known.map_or("levee: debug: ", |(_, prefix)| prefix))?;
        context.format_fields(line.by_ref(), event)?;
        writeln!(line)
    }
}

/// Keeps a retry loop from filling the log with the same warning.
#[derive(Default)]
pub struct ProblemLog(Option<(String, Instant)>);

impl ProblemLog {
    pub fn warn(&mut self, text: String) {
        let cause = without_request_id(&text);
        if self.0.as_ref().is_none_or(|(last, at)| last != cause || at.elapsed() >= PROBLEM_INTERVAL) {
            warn!("{text}");
            self.0 = Some((cause.into(), Instant::now()));
        }
    }
}
