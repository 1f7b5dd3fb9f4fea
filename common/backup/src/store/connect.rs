//! Connects to the store at a location, with credentials and settings from where other clients take them.
//!
//! `levee backup init --help` lists the variables. For `sftp://`, `ssh` logs in as its own configuration says.

use super::aws_settings::{configured, variable};
use super::directory::Directory;
use super::remote::Remote;
use super::{Store, s3};
use crate::limits::{OBJECT_STORE_REQUESTS, REQUEST_TIMEOUT, SFTP_REQUESTS};
use crate::location::{Location, Protocol};
use anyhow::{Context, Result, ensure};
use opendal::services::{Oss, S3, Sftp, Swift};
use opendal::{HttpTransporter, OperationContext, Operator};
use opendal_http_transport_reqwest::ReqwestTransport;
use std::sync::Arc;

/// S3 needs a region, whether the store has any or not.
const DEFAULT_REGION: &str = "us-east-1";

/// `text` is the location as it appears in messages.
pub fn connect(location: &Location<'_>, text: &str) -> Result<Arc<dyn Store>> {
    Ok(match location {
        Location::Folder(path) => Arc::new(Directory::new(path.clone())),
        Location::ObjectStore(protocol, bucket, prefix) => {
            Arc::new(object_store(*protocol, bucket, &format!("/{prefix}"), text)?)
        }
        Location::Sftp(server, path) => {
            let sftp = Sftp::default().endpoint(&format!("ssh://{server}")).root(&format!("/{path}"));
            Arc::new(Remote::new(Operator::new(sftp)?, text, true, SFTP_REQUESTS))
        }
    })
}

fn object_store(protocol: Protocol, bucket: &str, root: &str, text: &str) -> Result<Remote> {
    let mut checksummed = None;
    let (operator, ca_bundle) = match protocol {
        Protocol::S3 => {
            let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
            let region = region.or_else(|| configured("region")).unwrap_or(DEFAULT_REGION.into());
            let ca_bundle = variable("AWS_CA_BUNDLE").or_else(|| configured("ca_bundle"));
            let builder = || S3::default().bucket(bucket).root(root).region(&region);
            checksummed = Some((Operator::new(builder().checksum_algorithm("md5"))?, region.clone()));
            (Operator::new(builder())?, ca_bundle)
        }
        Protocol::Oss => {
            let endpoint = required("OSS_ENDPOINT", "the address of the object store")?;
            (Operator::new(Oss::default().bucket(bucket).root(root).endpoint(&endpoint))?, None)
        }
        Protocol::Swift => {
            let url = required("OS_STORAGE_URL", "the address of the account, as `swift auth` prints it")?;
            let token = required("OS_AUTH_TOKEN", "a token, as `swift auth` prints it")?;
            let swift = Swift::default().container(bucket).root(root).endpoint(&url).token(&token);
            (Operator::new(swift)?, variable("OS_CACERT"))
        }
    };
    let client = client(ca_bundle.as_deref())?;
    let transport = HttpTransporter::new(ReqwestTransport::new(client.clone()));
    let connected =
        |operator: Operator| operator.with_context(OperationContext::new().with_http_transport(transport.clone()));
    let s3 = checksummed.map(|(operator, region)| s3::S3 {
        checksummed: connected(operator),
        client,
        signer: s3::signer(&region, transport.clone()),
    });
    Ok(Remote::new(connected(operator), text, false, OBJECT_STORE_REQUESTS).with_s3(s3))
}

pub fn client(ca_bundle: Option<&str>) -> Result<reqwest::Client> {
    #[allow(deprecated, reason = "the other provider takes minutes to build, for key exchanges that few stores know")]
    let provider = rustls::crypto::ring::default_provider();
    // One may be installed already.
    let _ = provider.install_default();
    let mut client = reqwest::Client::builder().connect_timeout(REQUEST_TIMEOUT).tcp_user_timeout(2 * REQUEST_TIMEOUT);
    if let Some(path) = ca_bundle {
        let unreadable = || format!("cannot read the CA bundle {path}");
        let text = levee_file::read_text(path).with_context(unreadable)?;
        let certificates = reqwest::Certificate::from_pem_bundle(text.as_bytes()).with_context(unreadable)?;
        ensure!(!certificates.is_empty(), "the CA bundle {path} has no certificate");
        client = client.tls_certs_only(certificates);
    }
    Ok(client.build()?)
}

fn required(name: &str, what: &str) -> Result<String> {
    variable(name).with_context(|| format!("{name} is not set: it is to be {what}"))
}
