//! A port for browsers, with the site's own certificate.
//!
//! The API's port cannot show that certificate: `levee` and the drivers accept only the cluster's authority there.

use crate::args::Args;
use crate::limits::CERTIFICATE_RELOAD;
use anyhow::{Context, Result};
use levee_listener::Tls;
use levee_trust::site_config;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// Fails if the files cannot be used.
pub fn check(args: &Args) -> Result<()> {
    let files = args.dashboard_certificate.as_ref().zip(args.dashboard_key.as_ref());
    Ok(files.into_iter().try_for_each(|(certificate, key)| site_config(certificate, key).map(drop))?)
}

/// `None` if it is not configured. Renewed files are used without a restart.
pub async fn bind(args: &Args) -> Result<Option<(TcpListener, Tls)>> {
    let files = args.dashboard_certificate.clone().zip(args.dashboard_key.clone());
    let Some((address, (certificate, key))) = args.dashboard_listen.as_ref().zip(files) else { return Ok(None) };
    let listener = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
    let (renewed, config) = watch::channel(Arc::new(site_config(&certificate, &key)?));
    // A thread of its own, because the files may be on a file system that hangs.
    std::thread::Builder::new().name("certificate".into()).spawn(move || {
        let mut has_failed = false;
        while !renewed.is_closed() {
            std::thread::sleep(CERTIFICATE_RELOAD);
            let loaded = site_config(&certificate, &key).map(|config| renewed.send_replace(Arc::new(config)));
            if let (Err(error), false) = (&loaded, has_failed) {
                tracing::warn!("the dashboard keeps its former certificate: {error}");
            }
            has_failed = loaded.is_err();
        }
    })?;
    Ok(Some((listener, Tls::Site(config))))
}
