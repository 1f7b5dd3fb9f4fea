//! The meta servers, each asked itself and all at once: one that does not answer costs no time.

use super::{ClientError, MetaClient};
use crate::limits::{SURVEY_PAUSE, SURVEY_TIME, SURVEY_TIMEOUT};
use levee_client::Failure;
use levee_proto::api::{ClusterInfo, ProblemKind};
use std::time::Instant;
use tokio::task::JoinSet;

/// What the meta servers say of themselves.
pub struct Survey {
    pub members: Vec<Surveyed>,
}

/// One that was asked.
pub struct Surveyed {
    /// Its number, if it or another one has told.
    pub id: Option<u64>,
    pub url: String,
    /// Or why there is none.
    pub answer: Result<ClusterInfo, Failure>,
}

impl Survey {
    /// What the member says that knows most.
    pub fn best(&self) -> Option<&ClusterInfo> {
        let answers = self.members.iter().filter_map(|member| member.answer.as_ref().ok());
        answers.max_by_key(|info| (info.leader.is_some(), info.applied))
    }

    /// Who leads; nobody if the one that others name says itself that most do not follow it.
    pub fn leader(&self) -> Option<u64> {
        let leader = self.best()?.leader?;
        let answers = self.members.iter().filter_map(|member| member.answer.as_ref().ok());
        let own = answers.into_iter().find(|info| info.member == leader);
        own.is_none_or(|info| info.leaderless_ms.is_none()).then_some(leader)
    }
}

impl MetaClient {
    /// Asks the servers that are known, and those that they name. While they are choosing a leader it is worth a
    /// moment.
    pub async fn survey(&self) -> Survey {
        let begun = Instant::now();
        loop {
            let survey = self.look_round().await;
            if survey.leader().is_some() || survey.best().is_none() || begun.elapsed() >= SURVEY_TIME {
                return survey;
            }
            tokio::time::sleep(SURVEY_PAUSE).await;
        }
    }

    /// That no server answered, or that they refuse this caller.
    pub fn nobody_answers(&self, survey: &Survey) -> ClientError {
        for member in &survey.members {
            if let Err(Failure::Refused(problem, _)) = &member.answer
                && matches!(problem.kind, ProblemKind::Unauthenticated | ProblemKind::Forbidden)
            {
                return ClientError::Problem(problem.clone());
            }
        }
        let silent = survey.members.iter().filter_map(|m| Some((&m.url, m.answer.as_ref().err()?.to_string())));
        self.unreachable(&silent.collect::<Vec<_>>())
    }

    async fn look_round(&self) -> Survey {
        let mut survey = Survey { members: ask(&self.http.current(), self.urls.clone()).await };
        let Some(best) = survey.best().cloned() else { return survey };
        let named = best.members.iter().map(|member| self.addressed(&member.url));
        let others = named.filter(|url| survey.members.iter().all(|asked| asked.url != *url)).collect();
        survey.members.extend(ask(&self.http.current(), others).await);
        for asked in &mut survey.members {
            let named = best.members.iter().find(|member| self.addressed(&member.url) == asked.url);
            asked.id = asked.answer.as_ref().ok().map(|info| info.member).or(named.map(|member| member.id));
        }
        // One may be known by several addresses.
        let answers: Vec<u64> = survey.members.iter().filter(|m| m.answer.is_ok()).filter_map(|m| m.id).collect();
        survey.members.retain(|m| m.answer.is_ok() || m.id.is_none_or(|id| !answers.contains(&id)));
        survey.members.sort_by_key(|member| (member.id, member.url.clone()));
        survey.members.dedup_by_key(|member| member.id.ok_or_else(|| member.url.clone()));
        survey
    }

    /// Makes the next request look for a server that answers.
    pub fn forget_server(&self) {
        self.preferred.set(None);
    }

    /// Which server the first request goes to: of several the first one that answers and knows a leader.
    pub(super) async fn first_to_ask(&self) -> usize {
        if let Some(known) = self.preferred.get() {
            return known;
        }
        let found = if self.urls.len() > 1 { self.find_working_server().await.unwrap_or(0) } else { 0 };
        self.preferred.set(Some(found));
        found
    }

    /// The index of the first server that responds and knows a leader.
    pub(super) async fn find_working_server(&self) -> Option<usize> {
        let mut asked = begin(&self.http.current(), self.urls.iter().cloned().enumerate());
        while let Some(Ok((index, _, answer))) = asked.join_next().await {
            if answer.is_ok_and(|info| info.leader.is_some()) {
                return Some(index);
            }
        }
        None
    }
}

type Asked = JoinSet<(usize, String, Result<ClusterInfo, Failure>)>;

fn begin(http: &reqwest::Client, urls: impl Iterator<Item = (usize, String)>) -> Asked {
    let mut asked = JoinSet::new();
    for (index, url) in urls {
        let request = http.get(format!("{url}/v1/cluster")).timeout(SURVEY_TIMEOUT);
        asked.spawn(async move {
            let decode = |body: Vec<u8>| serde_json::from_slice(&body).map_err(|e| Failure::Unexpected(e.to_string()));
            let answer = levee_client::ask(request).await.and_then(decode);
            (index, url, answer)
        });
    }
    asked
}

pub(super) async fn ask(http: &reqwest::Client, urls: Vec<String>) -> Vec<Surveyed> {
    let answers = begin(http, urls.into_iter().enumerate()).join_all().await;
    answers.into_iter().map(|(_, url, answer)| Surveyed { id: None, url, answer }).collect()
}
