//! The meta servers as the command line finds them: who answers, and what that means.

use super::version;
use levee_api_client::{MetaClient, Survey, Surveyed};
use levee_proto::api::{Condition, ConditionWord, EventKind, Health, Severity};
use levee_proto::units::show_time;

/// The health as the leader reports it. One that is too old is refused, because it overlooks missing copies.
pub async fn health(meta: &MetaClient, survey: &Survey) -> anyhow::Result<Health> {
    let mut answers = survey.members.iter().filter_map(|member| member.answer.as_ref().ok());
    if let Some(leader) = answers.find(|info| Some(info.member) == survey.leader()) {
        version::check_server(leader)?;
    }
    Ok(meta.health().await?)
}

/// Every condition, with what is done about it.
pub fn describe(health: &Health) -> String {
    let mut text = String::new();
    for Condition { severity, text: what, doing, .. } in &health.conditions {
        let head = if *severity == Severity::Info { "Note" } else { "Problem" };
        text.push_str(&format!("{head:<9}{what}\n"));
        text.extend(doing.iter().map(|line| format!("         {line}\n")));
    }
    if health.healthy {
        text.push_str("All is well: ");
    }
    text.push_str(&format!("{}.\n", health.summary));
    text
}

/// What is wrong while nobody leads: within a moment, whatever does not answer. An error if nobody answers at all.
pub fn without_leader(meta: &MetaClient, survey: &Survey) -> levee_api_client::Result<Health> {
    let Some(best) = survey.best() else { return Err(meta.nobody_answers(survey)) };
    let answer = survey.members.iter().filter(|member| member.answer.is_ok()).count();
    let all = survey.members.len();
    let since = best.leaderless_ms.map(|ms| format!(" for {}", show_time(ms / 1000))).unwrap_or_default();
    let mut first =
        condition("cluster".into(), ConditionWord::Leaderless, format!("the meta servers have had no leader{since}"));
    first.doing = vec!["attached volumes keep working; nothing can be created, attached, moved or repaired".into()];
    first.doing.push(match answer * 2 > all {
        // A member that is still catching up knows only a part of its group.
        true => "a majority answers: it elects a leader within seconds, if its members reach each other; if none is \
                 elected, start all other meta servers too"
            .into(),
        false => format!(
            "{answer} of {all} answer, and a majority is needed: start the others; if they are lost permanently, see \
             `levee-metad recover --help`"
        ),
    });
    let silent = survey.members.iter().filter_map(|member| silent(survey, member));
    let conditions: Vec<Condition> = [first].into_iter().chain(silent).collect();
    let summary =
        format!("{answer} of {all} meta servers answer, no leader: the state of nodes, disks and volumes is unknown");
    Ok(Health { healthy: false, summary, conditions, ..Health::default() })
}

/// A member that does not answer: since when, by the word of the others.
fn silent(survey: &Survey, member: &Surveyed) -> Option<Condition> {
    let why = member.answer.as_ref().err()?;
    let name = member.id.map_or_else(|| "?".into(), |id| id.to_string());
    let heard = |other: &Surveyed| {
        let told = other.answer.as_ref().ok()?.members.iter().find(|told| Some(told.id) == member.id)?;
        told.silent_ms
    };
    let since = survey.members.iter().filter_map(heard).min();
    let since = since.map(|ms| format!("; last heard by the others {} ago", show_time(ms / 1000))).unwrap_or_default();
    let what = format!("meta server {name} at {} does not answer ({why}){since}", member.url);
    let mut silent = condition(name, ConditionWord::Silent, what);
    silent.doing = vec!["start it again".into()];
    Some(silent)
}

fn condition(subject: String, word: ConditionWord, text: String) -> Condition {
    let (kind, severity) = (EventKind::Member, Severity::Error);
    Condition { kind, subject, word, severity, since_ms: None, text, doing: Vec::new() }
}
