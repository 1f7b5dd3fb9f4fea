//! The requests of S3 Object Lock, which OpenDAL lacks.

use super::{Retained, Version};
use crate::hash::Hash;
use crate::host::unix_ms;
use crate::limits::{MAX_ERROR_RESPONSE, PRESIGNED_FOR};
use opendal::raw::{Timestamp, format_content_md5, new_request_build_error, new_request_sign_error};
use opendal::{Error, ErrorKind, HttpTransporter, Operator, Result};
use reqsign_aws_v4::{Credential, DefaultCredentialProvider, RequestSigner};
use reqsign_core::{Context, OsEnv, Signer};
use reqsign_file_read_tokio::TokioFileRead;
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use std::time::SystemTime;

pub struct S3 {
    /// Its uploads have a Content-MD5 header, which a bucket with a default retention demands.
    pub checksummed: Operator,
    pub client: Client,
    pub signer: Signer<Credential>,
}

/// A signer like OpenDAL's own, which is private: it finds the same credentials.
pub fn signer(region: &str, transport: HttpTransporter) -> Signer<Credential> {
    let context = Context::new().with_file_read(TokioFileRead).with_env(OsEnv).with_http_send(transport);
    Signer::new(context, DefaultCredentialProvider::new(), RequestSigner::new("s3", region))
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
        let id = version.id.iter().map(|id| ("versionId", id));
        url.query_pairs_mut().clear().append_pair("retention", "").extend_pairs(id);
        let mode = if retained.is_compliance { "COMPLIANCE" } else { "GOVERNANCE" };
        let until = Timestamp::from_second(retained.until_ms.div_ceil(1000).cast_signed())?;
        let body = format!(
            "<Retention xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Mode>{mode}</Mode>\
             <RetainUntilDate>{until}</RetainUntilDate></Retention>"
        );
        let request = http::Request::put(url.as_str())
            .header("content-md5", format_content_md5(body.as_bytes()))
            .header("x-amz-content-sha256", Hash::of(body.as_bytes()).to_string());
        let (mut head, ()) = request.body(()).map_err(new_request_build_error)?.into_parts();
        self.signer.sign(&mut head, None).await.map_err(|error| new_request_sign_error(error.into()))?;
        send(self.client.put(url).headers(head.headers).body(body)).await.map(drop)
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

#[cfg(test)]
mod tests {
    use super::*;
    use reqsign_aws_v4::StaticCredentialProvider;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    async fn first_request(listener: TcpListener) -> String {
        let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
        while !request.ends_with(b"</Retention>") {
            request.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        String::from_utf8(request).unwrap()
    }

    #[tokio::test]
    async fn a_retention_is_signed_with_its_body_and_the_session_token() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let service = opendal::services::S3::default().endpoint(&endpoint).bucket("b").region("eu-west-1");
        let credentials = StaticCredentialProvider::new("AKID", "secret").with_session_token("token");
        let s3 = S3 {
            checksummed: Operator::new(service.access_key_id("AKID").secret_access_key("secret")).unwrap(),
            client: super::super::connect::client(None).unwrap(),
            signer: Signer::new(Context::new(), credentials, RequestSigner::new("s3", "eu-west-1")),
        };
        let id = Some("3/L.x+".into());
        let version = Version { id, retained: None, has_legal_hold: false, written_ms: 0, now_ms: 0 };
        let server = tokio::spawn(first_request(listener));
        s3.retain("a (b)/0f", &version, Retained { is_compliance: true, until_ms: 1 }).await.unwrap();
        let request = server.await.unwrap();
        for part in [
            "PUT /b/a%20(b)/0f?retention=&versionId=3%2FL.x%2B HTTP",
            "/eu-west-1/s3/aws4_request",
            "SignedHeaders=content-md5;host;x-amz-content-sha256;x-amz-date;x-amz-security-token,",
            "<Mode>COMPLIANCE</Mode><RetainUntilDate>1970-01-01T00:00:01Z<",
        ] {
            assert!(request.contains(part), "{part} is not in {request}");
        }
    }
}
