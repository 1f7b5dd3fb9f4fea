//! Signs the one S3 request that OpenDAL lacks, with AWS Signature Version 4.
//!
//! The endpoint, region, access key and time come from a URL that OpenDAL has presigned for the same object. Only the
//! secret key has to be found again.

use super::aws_settings;
use crate::hash::Hash;
use anyhow::{Context, Result};
use reqwest::Url;
use ring::hmac::{HMAC_SHA256, Key, sign};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

pub struct Signer {
    access_key: String,
    secret_key: String,
    token: Option<String>,
    /// `DAY/REGION/s3/aws4_request`.
    scope: String,
    time: String,
}

impl Signer {
    pub fn like(presigned: &Url) -> Result<Signer> {
        let parameter = |name: &str| presigned.query_pairs().find(|(key, _)| key == name).map(|it| it.1.into_owned());
        let credential = parameter("X-Amz-Credential").context("there are no credentials")?;
        let (access_key, scope) = credential.split_once('/').context("the credentials have no scope")?;
        Ok(Signer {
            secret_key: aws_settings::secret_key(access_key)
                .context("that needs a secret key in AWS_SECRET_ACCESS_KEY or ~/.aws, not that of a role")?,
            access_key: access_key.into(),
            token: parameter("X-Amz-Security-Token"),
            scope: scope.into(),
            time: parameter("X-Amz-Date").context("the signature has no time")?,
        })
    }

    /// The headers of a PUT. The URL's query must be sorted, and encoded by [`encoded`].
    pub fn put_headers(&self, url: &Url, body: &[u8], md5: &str) -> Vec<(&'static str, String)> {
        let (port, payload) = (url.port().map(|port| format!(":{port}")).unwrap_or_default(), Hash::of(body));
        let mut headers = vec![
            ("content-md5", md5.into()),
            ("host", format!("{}{port}", url.host_str().unwrap_or_default())),
            ("x-amz-content-sha256", payload.to_string()),
            ("x-amz-date", self.time.clone()),
        ];
        headers.extend(self.token.clone().map(|token| ("x-amz-security-token", token)));
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let path = url.path();
        let request = format!("PUT\n{path}\n{}\n{lines}\n{names}\n{payload}", url.query().unwrap_or_default());
        let Signer { access_key, secret_key, scope, time, .. } = self;
        let text = format!("{ALGORITHM}\n{time}\n{scope}\n{}", Hash::of(request.as_bytes()));
        let hmac = |key: Vec<u8>, part: &str| sign(&Key::new(HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec();
        let signature = scope.split('/').chain([text.as_str()]).fold(format!("AWS4{secret_key}").into_bytes(), hmac);
        let signature: String = signature.iter().map(|byte| format!("{byte:02x}")).collect();
        let value =
            format!("{ALGORITHM} Credential={access_key}/{scope}, SignedHeaders={names}, Signature={signature}");
        headers.push(("authorization", value));
        headers
    }
}

/// A value of a query, in the canonical form.
pub fn encoded(value: &str) -> String {
    let one = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    value.bytes().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_is_that_of_botocore() {
        let signer = Signer {
            access_key: "AKID".into(),
            secret_key: "secret".into(),
            token: Some("token".into()),
            scope: "20270105/eu-west-1/s3/aws4_request".into(),
            time: "20270105T120000Z".into(),
        };
        let url =
            format!("https://s3.example.com:9000/bucket/a%20b/data/0f?retention=&versionId={}", encoded("3/L.x+"));
        let (_, authorization) = signer.put_headers(&url.parse().unwrap(), b"<Retention/>", "bWQ1").pop().unwrap();
        assert_eq!(
            authorization,
            "AWS4-HMAC-SHA256 Credential=AKID/20270105/eu-west-1/s3/aws4_request, \
             SignedHeaders=content-md5;host;x-amz-content-sha256;x-amz-date;x-amz-security-token, \
             Signature=2418b818048a0cbff7a1822d2dbab20a69c62048744d4b8369669ace366109d8"
        );
    }
}
