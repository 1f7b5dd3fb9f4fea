//! `levee replication certificates`: a CA that only replicators trust, and the files of one site.

use crate::errors::Usage;
use crate::output::Output;
use anyhow::{Context, Result, ensure};
use levee_proto::api::split_peer;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use std::net::IpAddr;
use std::path::Path;

const CA_YEARS: i32 = 30;
const SITE_YEARS: i32 = 10;

pub fn create(directory: &Path, site: &str, addresses: &[String], out: &Output) -> Result<()> {
    let hosts = addresses.iter().map(|address| host(address)).collect::<Result<Vec<_>, _>>()?;
    let own = directory.join(site);
    std::fs::create_dir_all(&own).with_context(|| format!("cannot create {}", own.display()))?;
    let (authority, issuer) = authority(directory)?;
    write(&own.join("ca-cert.pem"), &authority)?;
    for (side, purpose) in
        [("server", ExtendedKeyUsagePurpose::ServerAuth), ("client", ExtendedKeyUsagePurpose::ClientAuth)]
    {
        let (mut params, key) = (params(site, hosts.clone(), SITE_YEARS)?, KeyPair::generate()?);
        params.extended_key_usages = vec![purpose];
        write(&own.join(format!("{side}-key.pem")), &key.serialize_pem())?;
        write(&own.join(format!("{side}-cert.pem")), &params.signed_by(&key, &issuer)?.pem())?;
    }
    out.result(&serde_json::json!({ "directory": own }), || {
        format!("Copy {} to /etc/levee/replication on the replicator hosts of {site}.", own.display())
    })
}

fn host(address: &str) -> Result<String, Usage> {
    let host = address.trim().trim_matches(['[', ']']);
    if host.parse::<IpAddr>().is_ok() || split_peer(&format!("{host}:1")).is_some() {
        return Ok(host.into());
    }
    Err(Usage(format!("'{address}' is not a host name or an IP address; give it without a port")))
}

fn params(name: &str, hosts: Vec<String>, years: i32) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = rcgen::date_time_ymd(
        i32::from(jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).year()) + years,
        12,
        31,
    );
    Ok(params)
}

/// The CA's certificate and its signer. It is created unless the directory has it.
fn authority(directory: &Path) -> Result<(String, Issuer<'static, KeyPair>)> {
    let (certificate, key) = (directory.join("ca-cert.pem"), directory.join("ca-key.pem"));
    let mut params = params("Levee replication CA", Vec::new(), CA_YEARS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    if !certificate.try_exists()? {
        ensure!(
            !key.try_exists()?,
            "{} is missing beside its key: restore it, or delete the key",
            certificate.display()
        );
        let new = KeyPair::generate()?;
        write(&key, &new.serialize_pem())?;
        write(&certificate, &params.self_signed(&new)?.pem())?;
    }
    let read = |path: &Path| levee_file::read_text(path).with_context(|| format!("cannot read {}", path.display()));
    let pair = KeyPair::from_pem(&read(&key)?).with_context(|| format!("{} does not hold a key", key.display()))?;
    Ok((read(&certificate)?, Issuer::new(params, pair)))
}

fn write(path: &Path, text: &str) -> Result<()> {
    levee_file::replace_private(path, text.as_bytes()).with_context(|| format!("cannot write {}", path.display()))
}
