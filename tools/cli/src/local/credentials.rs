//! The credentials of an embedded cluster. Its first daemons get certificates from a new authority, and later ones
//! get join tokens, as on real hosts.

use super::layout::{ClusterFile, Layout};
use super::lock::Lock;
use super::plan::Daemon;
use crate::login::files::{CA_FILE, TOKEN_FILE, pem, read_authorities, write_token};
use crate::login::given;
use anyhow::Context;
use levee_api_client::{Access, MetaClient};
use levee_proto::api::{Authority, CertificateState, DaemonSecurity, Secret, SecurityInfo, Trust};
use levee_trust::{Credentials, Founder, Seed, Token, WrappingKey, write_private};

/// Whether the cluster has no authority yet. The token is written last, so an interrupted [`found`] is repeated.
pub fn is_new(layout: &Layout, file: &ClusterFile) -> bool {
    let has_none = |name| matches!(Credentials::load(&layout.state(name)), Ok(None));
    !layout.root.join(TOKEN_FILE).exists() && file.names().all(has_none)
}

/// Creates the authority, the admin token, and the first credentials of these daemons.
pub fn found(layout: &Layout, daemons: &[Daemon]) -> anyhow::Result<()> {
    let founder = Founder::new()?;
    for daemon in daemons {
        let hosts = [daemon.place.host.to_string(), "localhost".into()];
        let hosts = if daemon.is_meta() { &hosts[..] } else { &[] };
        write_seed(layout, daemon, &founder.credentials(daemon.principal(), hosts)?.text())?;
    }
    save(layout, &founder.admin.text(), &[founder.founding.authority])
}

/// Creates the master key of encrypted volumes, unless there is one.
pub fn ensure_master_key(layout: &Layout) -> anyhow::Result<()> {
    if !layout.master_key().try_exists()? {
        write_private(&layout.master_key(), &WrappingKey::generate().text().0).context("cannot write a master key")?;
    }
    Ok(())
}

/// Writes the files with which commands use the cluster.
pub fn save(layout: &Layout, token: &Secret, authorities: &[Authority]) -> anyhow::Result<()> {
    let path = layout.root.join(CA_FILE);
    levee_file::replace(&path, pem(authorities).as_bytes())
        .with_context(|| format!("cannot write {}", path.display()))?;
    write_token(&layout.root.join(TOKEN_FILE), token)
}

/// Makes commands use those files from now on.
pub async fn mark_secured(layout: &Layout) -> anyhow::Result<()> {
    let _lock = Lock::take(layout).await?;
    let mut file = ClusterFile::load(layout)?.context("the cluster's directory was deleted meanwhile")?;
    file.secured = true;
    file.store(layout)
}

/// The access with which `levee up` watches the daemons start. If the token is lost, one that is refused stands in.
pub fn access(layout: &Layout, file: &ClusterFile) -> anyhow::Result<Access> {
    let authorities = read_authorities(&layout.root.join(CA_FILE))?;
    let saved = given::saved(&file.meta_urls(), Some(&layout.root))?.filter(|saved| saved.trusts_any(&authorities));
    Ok(saved.unwrap_or_else(|| Access::new(Token::generate("none").text(), &authorities)))
}

/// Whether a daemon lacks a certificate, has missed a rotation, or is revoked according to `info`.
pub fn must_join(
    layout: &Layout,
    file: &ClusterFile,
    daemon: &Daemon,
    info: Option<&SecurityInfo>,
) -> anyhow::Result<bool> {
    let trust = match (Credentials::load(&layout.state(&daemon.name))?, Seed::load(&layout.seed(&daemon.name))?) {
        (Some(kept), _) => kept.trust,
        (None, Some((Seed::Issued(first), _))) => first.trust,
        (None, _) => return Ok(true),
    };
    // The meta servers' files tell of a rotation even while they do not run.
    let known = file.metas.iter().filter_map(|meta| Some(Credentials::load(&layout.state(&meta.name)).ok()??.trust));
    let accepts = |one: &Trust, other: &Trust| one.authorities.iter().any(|authority| authority.id == other.signer);
    let newest = known.max_by_key(|trust| trust.version);
    let is_outdated = newest.is_some_and(|newest| !accepts(&newest, &trust) || !accepts(&trust, &newest));
    let is_valid = |one: &DaemonSecurity| one.principal == daemon.principal() && one.state != CertificateState::Revoked;
    Ok(is_outdated || info.is_some_and(|info| !info.daemons.iter().any(is_valid)))
}

/// Gives a daemon a join token for its next start.
pub async fn invite(layout: &Layout, daemon: &Daemon, meta: &MetaClient) -> anyhow::Result<()> {
    let made = meta.join_token(daemon.principal(), None).await;
    write_seed(layout, daemon, &made.with_context(|| format!("cannot get a join token for {}", daemon.name))?.token)
}

fn write_seed(layout: &Layout, daemon: &Daemon, seed: &Secret) -> anyhow::Result<()> {
    layout.create_state(&daemon.name)?;
    write_private(&layout.seed(&daemon.name), &seed.0).context("cannot write credentials")
}
