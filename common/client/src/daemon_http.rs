//! Calls of a daemon to other daemons.
//!
//! A URL only says where a daemon is. Whether TLS is used follows from the caller's credentials, so that no URL can
//! make a secured daemon call without it, and configuration files stay valid when a cluster is secured.

use crate::request::{http_client, https_client};
use levee_proto::api::{INTERNAL_PORT_OFFSET, Principal};
use levee_trust::{Keyring, Keys};
use reqwest::header::HeaderMap;
use reqwest::{Client, Method, RequestBuilder, Url};
use std::collections::BTreeMap;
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

/// Connections that are kept. They are dropped with the keys that they were made with.
struct Secured {
    keys: Arc<Keys>,
    meta: Client,
    /// Clocks are read every few seconds. A handshake each time would be a sixth of an idle daemon's CPU time.
    clocks: BTreeMap<Principal, Client>,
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
        self.with_secured(keys, |secured| secured.meta.request(method, internal_url(url) + path))
    }

    /// A request to the admin endpoint of the node with this name. Nobody else at that URL is sent anything.
    pub fn node(&self, method: Method, name: &str, url: &str, path: &str) -> RequestBuilder {
        let Some(keys) = self.keyring.calling_keys() else { return self.plain.request(method, format!("{url}{path}")) };
        self.client(keys.client(Some(Principal::Node(name.into())))).request(method, with_tls(url) + path)
    }

    /// A request whose response is only good for its `Date` header. It works however wrong this host's clock is.
    pub fn clock(&self, daemon: &Principal, url: &str) -> RequestBuilder {
        let (secured_url, path) = match daemon {
            Principal::Meta(_) => (internal_url(url), "/raft/hello"),
            // No such page exists, so the request does not reach the data path.
            Principal::Node(_) => (with_tls(url), "/"),
        };
        let Some(keys) = self.keyring.calling_keys() else { return self.plain.head(format!("{url}{path}")) };
        self.with_secured(keys, |Secured { keys, clocks, .. }| {
            let new = || self.client(keys.clock_client(daemon.clone()));
            clocks.entry(daemon.clone()).or_insert_with(new).head(secured_url + path)
        })
    }

    fn with_secured<T>(&self, keys: Arc<Keys>, request: impl FnOnce(&mut Secured) -> T) -> T {
        let mut secured = self.secured.lock().unwrap_or_else(PoisonError::into_inner);
        secured.take_if(|secured| !Arc::ptr_eq(&secured.keys, &keys));
        let new = || Secured { meta: self.client(keys.client(None)), keys, clocks: BTreeMap::new() };
        request(secured.get_or_insert_with(new))
    }

    fn client(&self, tls: rustls::ClientConfig) -> Client {
        https_client(self.connect, HeaderMap::new(), tls)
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

#[cfg(test)]
mod tests {
    use super::*;
    use levee_trust::Founder;
    use levee_trust::tls::ClientCertificate;
    use std::io::{BufRead, BufReader, Read, Write};
    use std::net::TcpListener;

    /// Serves one connection after the other, and responds with the number of each.
    fn serve(keys: Keys) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let config = Arc::new(keys.server(ClientCertificate::Required).unwrap());
        std::thread::spawn(move || {
            for (number, socket) in listener.incoming().enumerate() {
                let tls = rustls::ServerConnection::new(config.clone()).unwrap();
                let mut stream = BufReader::new(rustls::StreamOwned::new(tls, socket.unwrap()));
                while stream.by_ref().lines().map_while(Result::ok).any(|line| line.is_empty()) {
                    let response = format!("HTTP/1.1 404 Not Found\r\nnumber: {number}\r\n\r\n");
                    stream.get_mut().write_all(response.as_bytes()).unwrap();
                }
            }
        });
        url
    }

    #[tokio::test]
    async fn a_clock_is_read_over_one_connection_until_the_credentials_change() {
        let (founder, node) = (Founder::new().unwrap(), Principal::Node("a".into()));
        let url = serve(Keys::new(founder.credentials(node.clone(), &[]).unwrap()).unwrap());
        let http = DaemonHttp::new(Keyring::default(), Duration::from_secs(60));
        for connection in ["0", "1"] {
            http.keyring.install(founder.credentials(Principal::Meta(1), &[]).unwrap()).unwrap();
            for _ in 0..3 {
                assert_eq!(http.clock(&node, &url).send().await.unwrap().headers()["number"], connection);
            }
        }
    }
}
