//! `levee audit`.

use crate::output::{Output, local, word};
use levee_api_client::MetaClient;
use levee_proto::api::{AuditRecord, AuditedRequest};

pub async fn audit(meta: &MetaClient, after: Option<u64>, out: &Output) -> anyhow::Result<()> {
    let records = meta.audit(after).await?;
    out.records(&records, || match records.is_empty() {
        true => "There are no records.".into(),
        false => out.table(&["SEQ", "TIME", "WHO", "FROM", "RESULT", "REQUEST"], records.iter().map(row)),
    })
}

fn row(record: &AuditRecord) -> Vec<String> {
    let AuditedRequest { who, from, method, path, body, .. } = &record.request;
    let result = word(&record.result) + &record.status.map(|status| format!(" ({status})")).unwrap_or_default();
    let request = format!("{method} {path} {body}");
    // Callers choose these texts, and must not be able to forge lines or to control the reader's terminal.
    let cells = [&record.seq.to_string(), &local(record.at_ms), who, from, &result, &request];
    cells.map(|cell| cell.trim_end().replace(char::is_control, " ")).into()
}
