//! Tokens, and certificates of daemons, CAs and replicators, that are about to expire.

use super::condition::{Doing, condition};
use super::view::View;
use crate::limits::{EXPIRY_NOTICE_MS, MAX_EXPIRING};
use levee_proto::api::{Condition, ConditionWord, EventKind, Members, Principal, Severity, TokenInfo};
use levee_proto::units::show_time;

const TOKEN: &str = "token ";
const CERTIFICATE: &str = "certificate of ";

pub(super) fn is_subject(subject: &str) -> bool {
    subject.starts_with(TOKEN) || subject.starts_with(CERTIFICATE)
}

/// Such a token is meant to expire, so that is no problem.
fn is_short_lived(token: &TokenInfo) -> bool {
    token.expires_ms.saturating_sub(token.created_ms) <= 2 * EXPIRY_NOTICE_MS
}

/// An expired token stays on the list for a while, because a service may still depend on it.
fn tokens<'a>(view: &'a View<'_>) -> impl Iterator<Item = &'a TokenInfo> {
    let grace_ms = |token: &TokenInfo| if is_short_lived(token) { 0 } else { EXPIRY_NOTICE_MS };
    let all = view.state.tokens().map(|(_, token)| token);
    all.filter(move |token| token.expires_ms.saturating_add(grace_ms(token)) > view.now_ms)
}

fn certificates(view: &View<'_>, members: &Members) -> impl Iterator<Item = (Principal, u64)> {
    let ids: Vec<u64> = members.members.iter().map(|member| member.id).collect();
    view.state.security_info(&ids).daemons.into_iter().filter_map(|daemon| Some((daemon.principal, daemon.expires_ms?)))
}

/// Seconds until the first of each kind expires, without short-lived tokens.
pub fn seconds_left(view: &View<'_>, members: &Members) -> Vec<(&'static str, u64)> {
    let token = tokens(view).filter(|token| !is_short_lived(token)).map(|token| token.expires_ms).min();
    let certificate = certificates(view, members).map(|(_, expires_ms)| expires_ms).min();
    let ca = view.state.ca_expiries().filter_map(|(_, expires_ms)| expires_ms).min();
    let site = view.state.site_expiries(view.now_ms).map(|(_, expires_ms)| expires_ms).min();
    let kinds = [("token", token), ("certificate", certificate), ("ca-certificate", ca), ("site-certificate", site)]
        .into_iter();
    kinds.filter_map(|(kind, at_ms)| Some((kind, at_ms?.saturating_sub(view.now_ms) / 1000))).collect()
}

pub(super) fn derive(view: &View<'_>, members: &Members, all: &mut Vec<Condition>) {
    let is_due = |expires_ms: u64| expires_ms.saturating_sub(view.now_ms) < EXPIRY_NOTICE_MS;
    let expiry = |subject: String, severity, expires_ms: u64| {
        let text = match expires_ms.checked_sub(view.now_ms) {
            Some(left_ms) => format!("{subject} expires in {}", show_time(left_ms / 1000)),
            None => format!("{subject} has expired"),
        };
        condition(EventKind::Cluster, subject, ConditionWord::Behind, severity, text)
    };
    let mut due: Vec<&TokenInfo> = tokens(view).filter(|token| is_due(token.expires_ms)).collect();
    due.sort_by_key(|token| (is_short_lived(token), token.expires_ms));
    for token in due.into_iter().take(MAX_EXPIRING) {
        let severity = if is_short_lived(token) { Severity::Info } else { Severity::Warning };
        let advice = format!("give its users a new token, then run `levee token revoke {}`", token.name);
        all.push(expiry(format!("{TOKEN}{}", token.name), severity, token.expires_ms).doing(advice));
    }
    for (daemon, expires_ms) in certificates(view, members).filter(|(_, at_ms)| is_due(*at_ms)).take(MAX_EXPIRING) {
        let advice =
            "a running daemon renews it: start the daemon or read its log; after expiry, it needs a join token";
        all.push(expiry(format!("{CERTIFICATE}{daemon}"), Severity::Warning, expires_ms).doing(advice));
    }
    for (ca, expires_ms) in view.state.ca_expiries() {
        let Some(expires_ms) = expires_ms.filter(|at_ms| is_due(*at_ms)) else { continue };
        all.push(expiry(format!("{CERTIFICATE}CA {}", ca.id), Severity::Warning, expires_ms).doing(rotation(view)));
    }
    for (node, expires_ms) in
        view.state.site_expiries(view.now_ms).filter(|(_, at_ms)| is_due(*at_ms)).take(MAX_EXPIRING)
    {
        let site = expiry(format!("{CERTIFICATE}the replicator on {node}"), Severity::Warning, expires_ms);
        all.push(
            site.doing("replace its files with new ones from `levee replication certificates DIR SITE ADDRESS`")
                .doing("if it is ca-cert.pem that expires, use a new DIR, and replace the files of all sites"),
        );
    }
}

/// The next step of replacing the oldest CA.
fn rotation(view: &View<'_>) -> &'static str {
    let is_signer = |id: &str| view.state.signer().is_ok_and(|(trust, _)| trust.signer == id);
    match view.state.ca_expiries().nth(1) {
        None => "begin its rotation with `levee security ca add`",
        Some((new, _)) if is_signer(&new.id) => "finish its rotation with `levee security ca retire`",
        Some(_) => "give all clients the output of `levee security ca show`, then run `levee security ca switch`",
    }
}
