//! `levee events`.

use crate::cli;
use crate::output::{Output, local, word};
use levee_api_client::MetaClient;
use levee_proto::api::{Event, EventPage, MAX_WAIT_MS, Severity};

/// How long one request waits for something to happen: well within the time that it may take.
const WAIT_MS: u64 = MAX_WAIT_MS / 3;

pub async fn events(meta: &MetaClient, args: &cli::Events, out: &Output) -> anyhow::Result<()> {
    let mut page = meta.events(args.after, args.limit, 0).await?;
    if !args.follow {
        page.events.retain(|event| is_wanted(event, args));
        return out.result(&page, || describe(&page));
    }
    loop {
        let wanted = EventPage { events: page.events.into_iter().filter(|e| is_wanted(e, args)).collect(), ..page };
        if out.json {
            wanted.events.iter().try_for_each(|event| out.document(event))?;
        } else if !wanted.events.is_empty() {
            out.result(&wanted, || describe(&wanted))?;
        }
        page = meta.events(Some(wanted.next), args.limit, WAIT_MS).await?;
    }
}

fn is_wanted(event: &Event, args: &cli::Events) -> bool {
    event.severity >= args.severity && (args.kind.is_empty() || args.kind.contains(&event.kind))
}

fn describe(page: &EventPage) -> String {
    page.events.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn line(event: &Event) -> String {
    let mark = match event.severity {
        Severity::Info => "",
        Severity::Warning => "WARNING ",
        Severity::Error => "ERROR ",
    };
    let kind = word(&event.kind);
    let subject = match (kind.as_str(), event.subject.as_str()) {
        ("cluster", "cluster") => kind,
        ("repair" | "capacity" | "rebalance" | "maintenance", "cluster") => format!("{kind}:"),
        ("member", id) => format!("meta server {id}"),
        (_, name) => format!("{kind} {name}"),
    };
    format!("{}  {mark}{subject} {}", local(event.at_ms), event.text)
}
