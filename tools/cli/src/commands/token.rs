//! `levee token`, `levee node token` and `levee meta token`. Standard output carries nothing but a new token.

use super::lists::shown;
use crate::cli::Token;
use crate::output::{Output, local};
use crate::table::Columns;
use levee_api_client::MetaClient;
use levee_proto::api::{CreateToken, Principal, TokenInfo};
use serde_json::json;

const COLUMNS: Columns<'_> = Columns { always: &["NAME", "ROLE", "PROJECT", "CREATED", "EXPIRES"], wide: &[] };

pub async fn run(command: &Token, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    match command {
        Token::Create { name, role, expires } => {
            let project = meta.project().map(String::from);
            let made =
                meta.create_token(&CreateToken { name: name.clone(), role: *role, project, seconds: *expires }).await?;
            out.note(&format!("Token '{name}' is valid until {}. It is shown only once.", local(made.info.expires_ms)));
            out.result(&made, || made.token.0.clone())
        }
        Token::List(how) => {
            shown(how, async || out.list(how, &meta.tokens().await?, &COLUMNS, row, "There are no tokens.")).await
        }
        Token::Revoke { name } => {
            if meta.session().await?.name == format!("token/{name}") {
                out.confirm(async { Ok(format!("This revokes '{name}', the token that you are using")) }).await?;
            }
            meta.revoke_token(name).await?;
            out.result(&json!({ "name": name, "revoked": true }), || format!("Token '{name}' is revoked."))
        }
    }
}

pub async fn join(meta: &MetaClient, daemon: Principal, seconds: Option<u64>, out: &Output) -> anyhow::Result<()> {
    let made = meta.join_token(daemon.clone(), seconds).await?;
    let until = local(made.expires_ms);
    out.note(&format!("{daemon} can use this token once, until {until}: put it into its credentials file."));
    out.result(&made, || made.token.0.clone())
}

fn row(token: &TokenInfo) -> Vec<String> {
    let project = token.project.clone().unwrap_or("-".into());
    vec![token.name.clone(), token.role.name().into(), project, local(token.created_ms), local(token.expires_ms)]
}
