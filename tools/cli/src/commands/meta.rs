//! `levee meta`: the meta servers as a group.

use super::lists::shown;
use crate::cli::{Listing, Meta};
use crate::output::{Output, measure};
use crate::table::{Columns, arranged};
use levee_api_client::{ClientError, MetaClient, wait_for};
use levee_proto::api::*;
use std::time::Duration;

pub async fn run(command: &Meta, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    match command {
        Meta::List(how) => shown(how, async || list(meta, how, out).await).await,
        Meta::Token { id, expires } => super::token::join(meta, Principal::Meta(*id), *expires, out).await,
        Meta::Add { url, waiting } => {
            let url = meta.addressed(url);
            let members = meta.add_member(&AddMember { id: None, url: url.clone() }).await?;
            let added = members.members.iter().find(|m| meta.addressed(&m.url) == url).map(|m| m.id);
            let id = added.ok_or_else(|| anyhow::anyhow!("the meta server at {url} is not in the group: try again"))?;
            wait_until_voter(meta, id, waiting.timeout, out).await
        }
        Meta::Remove { id, force } => {
            out.confirm(removal(meta, *id)).await?;
            let members = meta.remove_member(*id, *force).await?;
            out.result(&members, || format!("Meta server {id} was removed; its directory is no longer needed."))
        }
        Meta::Backup(args) => super::meta_backup::run(args, meta, out).await,
        Meta::FetchBackup(args) => super::meta_backup::fetch(args, out).await,
        Meta::ForgetBackup => {
            let status = meta.forget_metadata_backup().await?;
            out.result(&status, || "No metadata backups are expected until you make the next one.".into())
        }
        Meta::ConfirmNodes => super::meta_backup::confirm_nodes(meta, out).await,
        Meta::UnknownVolumes(how) => super::unknown_volumes::list(meta, how, out).await,
        Meta::AdoptVolume(args) => super::unknown_volumes::adopt(meta, args, out).await,
        Meta::FreeVolume { id } => super::unknown_volumes::free(meta, *id, out).await,
        Meta::Lead { id } => {
            let members = meta.lead(*id).await?;
            out.result(&members, || format!("Meta server {id} is the leader."))
        }
        Meta::Replace { id, url, force, waiting } => {
            meta.replace_member(*id, &ReplaceMember { url: url.clone() }, *force).await?;
            wait_until_voter(meta, *id, waiting.timeout, out).await
        }
    }
}

async fn removal(meta: &MetaClient, id: u64) -> anyhow::Result<String> {
    let members = meta.members().await?.members;
    let Some(member) = members.iter().find(|member| member.id == id) else {
        anyhow::bail!("there is no meta server {id}: `levee meta list` shows them");
    };
    Ok(format!("This removes meta server {id} at {} from the group of {}", member.url, members.len()))
}

const COLUMNS: Columns<'_> = Columns { always: &["ID", "URL", "ROLE", "ANSWERS", "BEHIND"], wide: &["LEVEL"] };

async fn list(meta: &MetaClient, how: &Listing, out: &Output) -> anyhow::Result<()> {
    let survey = meta.survey().await;
    if survey.leader().is_none() {
        return super::status::leaderless(meta, &survey, out);
    }
    let members = meta.members().await?;
    if out.json {
        let rows = members.members.iter().map(|member| (member.clone(), row(member, &members))).collect();
        let chosen = arranged(how, &COLUMNS, rows)?.into_iter().map(|(member, _)| member).collect();
        return out.document(&Members { members: chosen, ..members });
    }
    out.list(how, &members.members, &COLUMNS, |member| row(member, &members), "")?;
    notes(&members).iter().for_each(|line| out.note(line));
    Ok(())
}

/// Shows how far the new one is, until it counts.
async fn wait_until_voter(meta: &MetaClient, id: u64, timeout: Duration, out: &Output) -> anyhow::Result<()> {
    let bar = out.spinner(format!("Meta server {id} is catching up"));
    let look = async || {
        let members = match meta.members().await {
            Ok(members) => members,
            Err(ClientError::Problem(problem)) if problem.kind == ProblemKind::Unavailable => return Ok(None),
            Err(error) => return Err(error),
        };
        let Some(one) = members.members.iter().find(|m| m.id == id) else { return Ok(None) };
        if let Some(matched) = one.matched {
            measure(&bar, members.last);
            bar.set_position(matched);
        }
        Ok((one.role == MemberRole::Voter && !members.changing).then_some(members))
    };
    let done = wait_for(timeout, look).await?;
    bar.finish_and_clear();
    let Some(members) = done else {
        let seconds = timeout.as_secs();
        anyhow::bail!(
            "meta server {id} is not a voter after {seconds} s: `levee meta list` shows what is wrong with it"
        );
    };
    out.result(&members, || format!("Meta server {id} is a voter."))
}

fn row(member: &MemberStatus, members: &Members) -> Vec<String> {
    let role = match member.role {
        _ if member.id == members.leader => "leader",
        MemberRole::Voter => "voter",
        MemberRole::Learner => "learner",
    };
    vec![
        member.id.to_string(),
        member.url.clone(),
        role.into(),
        if member.alive { "yes" } else { "no" }.into(),
        member.matched.map_or("unknown".into(), |matched| members.last.saturating_sub(matched).to_string()),
        member.level.map_or("unknown".into(), |level| level.to_string()),
    ]
}

/// What the table does not say.
fn notes(members: &Members) -> Vec<String> {
    let mut notes: Vec<String> = members.members.iter().filter_map(|member| member.trouble.clone()).collect();
    if members.members.iter().any(|member| member.level.is_some_and(|level| level > members.level)) {
        let level = members.level;
        notes.push(format!("The group is at level {level}: newer features are off until all members are upgraded."));
    }
    notes
}
