//! The requests of S3 Object Lock, which OpenDAL lacks.

use super::signature::{Signer, encoded};
use super::{Retained, Version};
use crate::host::unix_ms;
use crate::limits::{MAX_ERROR_RESPONSE, PRESIGNED_FOR};
use opendal::raw::{Timestamp, format_content_md5};
use opendal::{Error, ErrorKind, Operator, Result};
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use std::time::SystemTime;

pub struct S3 {
    /// Its uploads have a Content-MD5 header, which a bucket with a default retention demands.
    pub checksummed: Operator,
    pub client: Client,
}

impl S3 {
    async fn presigned_head(&self, path: &str) -> Result<Url> {
        let presigned = self.checksummed.presign_stat(path, PRESIGNED_FOR).await?;
        presigned.uri().to_string().parse().map_err(|_| unexpected("the object's URL is not valid"))
    }

    /// Without the permission s3:GetObjectRetention, the store shows no retention.
    pub async fn version(&self, path: &str) -> Result<Version> {
        let response = send(self.client.head(self.presigned_head(path).await?)).await?;
        let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
        let ms = |time: Timestamp| unix_ms(time.into());
        let date = |name: &str| header(name).and_then(|text| Timestamp::parse_rfc2822(text).ok()).map(ms);
        let retained = match header("x-amz-object-lock-retain-until-date") {
            Some(until) => Some(Retained {
                is_compliance: header("x-amz-object-lock-mode") == Some("COMPLIANCE"),
                until_ms: ms(until.parse()?),
            }),
            None => None,
        };
        let now_ms = date("date").unwrap_or_else(|| unix_ms(SystemTime::now()));
        Ok(Version {
            id: header("x-amz-version-id").map(String::from),
            retained,
            has_legal_hold: header("x-amz-object-lock-legal-hold") == Some("ON"),
            written_ms: date("last-modified").unwrap_or(now_ms),
            now_ms,
        })
    }

    pub async fn retain(&self, path: &str, version: &Version, retained: Retained) -> Result<()> {
        let mut url = self.presigned_head(path).await?;
        let signer = Signer::like(&url).map_err(|error| unexpected(error.to_string()))?;
        let version = version.id.as_deref().map(|id| format!("&versionId={}", encoded(id))).unwrap_or_default();
        url.set_query(Some(&format!("retention={version}")));
        // A signature encodes more characters than OpenDAL does in a URL.
        let escape = |c: char| if "!*'()".contains(c) { encoded(&c.to_string()) } else { c.to_string() };
        url.set_path(&url.path().chars().map(escape).collect::<String>());
        let mode = if retained.is_compliance { "COMPLIANCE" } else { "GOVERNANCE" };
        let until = Timestamp::from_second(retained.until_ms.div_ceil(1000).cast_signed())?;
        let body = format!(
            "<Retention xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Mode>{mode}</Mode>\
             <RetainUntilDate>{until}</RetainUntilDate></Retention>"
        );
        let headers = signer.put_headers(&url, body.as_bytes(), &format_content_md5(body.as_bytes()));
        let request = self.client.put(url).body(body);
        send(headers.into_iter().fold(request, |request, (name, value)| request.header(name, value))).await.map(drop)
    }
}

fn unexpected(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unexpected, message)
}

/// Errors are classified as OpenDAL's are. They omit the URL, which may hold a signature.
async fn send(request: RequestBuilder) -> Result<Response> {
    let failed =
        |error: reqwest::Error| unexpected("send http request").set_source(error.without_url()).set_temporary();
    let mut response = request.send().await.map_err(failed)?;
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let kind = match status {
        StatusCode::NOT_FOUND => ErrorKind::NotFound,
        StatusCode::FORBIDDEN => ErrorKind::PermissionDenied,
        _ => ErrorKind::Unexpected,
    };
    let mut body = response.chunk().await.ok().flatten().unwrap_or_default();
    body.truncate(MAX_ERROR_RESPONSE);
    let error = Error::new(kind, String::from_utf8_lossy(&body)).with_context("status", status.as_u16());
    Err(error.with_temporary(matches!(status.as_u16(), 429 | 500 | 502 | 503 | 504)))
}
