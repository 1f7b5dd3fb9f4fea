//! Records what running gateways report, so that it outlives them and this leader.

use crate::health::View;
use levee_meta_state::{Command, RecordFindings};
use levee_proto::api::MAX_FINDINGS;

const COMMANDS_PER_TICK: usize = 8;

pub fn record(view: &View<'_>, commands: &mut Vec<Command>) {
    let all = view.state.attachments().filter_map(|(node, id)| Some((node, view.serving(id)?.findings.as_deref()?)));
    let news = all.filter(|(node, it)| it.is_within_limits() && view.state.are_findings_news(*node, it, view.now_ms));
    let news: Vec<_> = news.take(COMMANDS_PER_TICK * MAX_FINDINGS).map(|(node, it)| (node, it.clone())).collect();
    let parts = news.chunks(MAX_FINDINGS);
    commands.extend(parts.map(|part| RecordFindings { findings: part.to_vec(), is_final: false }.into()));
}
