//! Connects to the store at a location, with credentials and settings from where other clients take them.
//!
//! `levee backup init --help` lists the variables. For `sftp://`, `ssh` logs in as its own configuration says.

use super::Store;
use super::directory::Directory;
use super::remote::Remote;
use crate::limits::{OBJECT_STORE_REQUESTS, REQUEST_TIMEOUT, SFTP_REQUESTS};
use crate::location::{Location, Protocol};
use anyhow::{Context, Result, ensure};
use opendal::services::{Oss, S3, Sftp, Swift};
use opendal::{HttpTransporter, OperationContext, Operator};
use opendal_http_transport_reqwest::ReqwestTransport;
use std::path::PathBuf;
use std::sync::Arc;

/// S3 needs a region, whether the store has any or not.
const DEFAULT_REGION: &str = "us-east-1";

/// `text` is the location as it appears in messages.
pub fn connect(location: &Location<'_>, text: &str) -> Result<Arc<dyn Store>> {
    Ok(match location {
        Location::Folder(path) => Arc::new(Directory::new(path.clone())),
        Location::ObjectStore(protocol, bucket, prefix) => {
            let operator = object_store(*protocol, bucket, &format!("/{prefix}"))?;
            Arc::new(Remote::new(operator, text, false, OBJECT_STORE_REQUESTS))
        }
        Location::Sftp(server, path) => {
            let sftp = Sftp::default().endpoint(&format!("ssh://{server}")).root(&format!("/{path}"));
            Arc::new(Remote::new(Operator::new(sftp)?, text, true, SFTP_REQUESTS))
        }
    })
}

fn object_store(protocol: Protocol, bucket: &str, root: &str) -> Result<Operator> {
    let (operator, ca_bundle) = match protocol {
        Protocol::S3 => {
            let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
            let region = region.or_else(|| aws_setting("region")).unwrap_or(DEFAULT_REGION.into());
            let ca_bundle = variable("AWS_CA_BUNDLE").or_else(|| aws_setting("ca_bundle"));
            (Operator::new(S3::default().bucket(bucket).root(root).region(&region))?, ca_bundle)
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
    let transport = HttpTransporter::new(ReqwestTransport::new(client(ca_bundle.as_deref())?));
    Ok(operator.with_context(OperationContext::new().with_http_transport(transport)))
}

fn client(ca_bundle: Option<&str>) -> Result<reqwest::Client> {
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

/// A setting of the selected profile in the configuration file of the AWS tools.
fn aws_setting(key: &str) -> Option<String> {
    let path = variable("AWS_CONFIG_FILE").map(PathBuf::from);
    let text = levee_file::read_text(path.or_else(|| Some(std::env::home_dir()?.join(".aws/config")))?).ok()?;
    profile_setting(&text, &variable("AWS_PROFILE").unwrap_or("default".into()), key)
}

fn profile_setting(config: &str, profile: &str, key: &str) -> Option<String> {
    let config = ini::Ini::load_from_str_noescape(config).ok()?;
    let default = || config.section(Some(profile)).filter(|_| profile == "default");
    config.section(Some(format!("profile {profile}"))).or_else(default)?.get(key).map(String::from)
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn required(name: &str, what: &str) -> Result<String> {
    variable(name).with_context(|| format!("{name} is not set: it is to be {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_comes_from_the_selected_profile() {
        let config = "[default]\nregion = eu-west-1\ns3 =\n  max_bandwidth = 5MB/s\n[profile far]\nregion=ap-east-1\n";
        let region = |profile| profile_setting(config, profile, "region");
        assert_eq!([region("default"), region("far")], [Some("eu-west-1".into()), Some("ap-east-1".into())]);
        assert_eq!(region("other"), None);
    }
}
