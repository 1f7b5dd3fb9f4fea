//! Calls of a daemon to other daemons.
//!
//! A URL only says where a daemon is. Whether TLS is used follows from the caller's credentials, so that no URL can
//! make a secured daemon call without it, and configuration files stay valid when a cluster is secured.

use crate::request::{http_client, https_client};
use levee_proto::api::{INTERNAL_PORT_OFFSET, Principal};
use levee_trust::{Keyring, Keys};
use reqwest::header::HeaderMap;
use reqwest::{Client, Method, RequestBuilder, Url};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Makes requests with the credentials that the process has at the moment. A cheap handle.
#[derive(Clone)]
pub struct DaemonHttp {
    pub keyring: Keyring,
    connect: Duration,
    plain: Client,
    secured: Arc<Mutex<Option<Secured>>>,
}

/// Connections to meta servers. They are dropped with the keys that they were made with.
struct Secured {
    keys: Arc<Keys>,
    client: Client,
}

impl DaemonHttp {
    /// `connect`: the longest wait for a connection.
    pub fn new(keyring: Keyring, connect: Duration) -> DaemonHttp {
        DaemonHttp { keyring, connect, plain: http_client(connect, HeaderMap::new()), secured: Arc::default() }
    }

    /// A request to the meta server with this URL.
    pub fn meta(&self, method: Method, url: &str, path: &str) -> RequestBuilder {
        self.meta_with(self.keyring.calling_keys(), method, url, path)
    }

    /// The same with TLS if there are `keys`, whatever the cluster's stage.
    pub fn meta_with(&self, keys: Option<Arc<Keys>>, method: Method, url: &str, path: &str) -> RequestBuilder {
        let Some(keys) = keys else { return self.plain.request(method, format!("{url}{path}")) };
        let mut secured = self.secured.lock().unwrap_or_else(PoisonError::into_inner);
        secured.take_if(|secured| !Arc::ptr_eq(&secured.keys, &keys));
        let new = || Secured { client: https_client(self.connect, HeaderMap::new(), keys.client(None)), keys };
        secured.get_or_insert_with(new).client.request(method, internal_url(url) + path)
    }

    /// A request to the admin endpoint of the node with this name. Nobody else at that URL is sent anything.
    pub fn node(&self, method: Method, name: &str, url: &str, path: &str) -> RequestBuilder {
        let Some(keys) = self.keyring.calling_keys() else { return self.plain.request(method, format!("{url}{path}")) };
        let tls = keys.client(Some(Principal::Node(name.into())));
        https_client(self.connect, HeaderMap::new(), tls).request(method, with_tls(url) + path)
    }

    /// A request whose response is only good for its `Date` header. It works however wrong this host's clock is.
    pub fn clock(&self, daemon: &Principal, url: &str) -> RequestBuilder {
        let (secured_url, path) = match daemon {
            Principal::Meta(_) => (internal_url(url), "/raft/hello"),
            // No such page exists, so the request does not reach the data path.
            Principal::Node(_) => (with_tls(url), "/"),
        };
        let Some(keys) = self.keyring.calling_keys() else { return self.plain.head(format!("{url}{path}")) };
        https_client(self.connect, HeaderMap::new(), keys.clock_client(daemon.clone())).head(secured_url + path)
    }
}

/// The same address with the scheme `https`; empty if it is not a URL.
pub fn with_tls(url: &str) -> String {
    shifted(url, 0).unwrap_or_default()
}

/// Where the secured meta server with this URL listens for daemons; empty if it is not a URL.
pub fn internal_url(url: &str) -> String {
    shifted(url, INTERNAL_PORT_OFFSET).unwrap_or_default()
}

fn shifted(url: &str, offset: u16) -> Option<String> {
    let url = Url::parse(url).ok()?;
    Some(format!("https://{}:{}", url.host_str()?, url.port_or_known_default()?.checked_add(offset)?))
}
