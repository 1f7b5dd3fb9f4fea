//! Reports when the site's certificates expire, since the meta servers cannot see these files.

use crate::limits::{REPLICATION_EXPIRY_REPORT, REPLICATION_POLL};
use levee_api_client::MetaClient;
use levee_proto::api::ReportSiteCertificate;
use levee_trust::expiries_ms;
use std::path::Path;
use std::time::Instant;

/// Never returns. A report that fails is repeated at the next poll.
pub async fn keep_reporting(meta: &MetaClient, node: &str, directory: &Path) {
    let mut reported: Option<(u64, Instant)> = None;
    loop {
        if let Some(expires_ms) = first_expiry_ms(directory)
            && reported.is_none_or(|(last, at)| last != expires_ms || at.elapsed() >= REPLICATION_EXPIRY_REPORT)
            && meta.report_site_certificate(&ReportSiteCertificate { node: node.into(), expires_ms }).await.is_ok()
        {
            reported = Some((expires_ms, Instant::now()));
        }
        tokio::time::sleep(REPLICATION_POLL).await;
    }
}

/// `None` while a file is unreadable, as during its replacement.
fn first_expiry_ms(directory: &Path) -> Option<u64> {
    let of_file = |name| expiries_ms(&levee_file::read_text(directory.join(name)).ok()?).min();
    Some(of_file("ca-cert.pem")?.min(of_file("server-cert.pem")?).min(of_file("client-cert.pem")?))
}
