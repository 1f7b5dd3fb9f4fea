//! Accepts connections and serves each with HTTP/1.1.
//!
//! The first byte tells whether a caller speaks TLS, so that a running daemon can be secured on the port that it has.
//! Callers without TLS reach the router too, which tells them what they lack.

use crate::budget::{Budget, Share};
use crate::connection::Connection;
use crate::limits::*;
use crate::strangers::Strangers;
use axum::Router;
use axum::http::header::DATE;
use axum::response::Response;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use levee_trust::Keyring;
use levee_trust::tls::ClientCertificate;
use nix::sys::socket::{setsockopt, sockopt};
use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

/// The first byte of a TLS handshake record (RFC 8446, section 5.1).
const HANDSHAKE: u8 = 22;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The certificate that a listener shows.
pub enum Tls {
    /// That of the keyring.
    Cluster(ClientCertificate),
    /// One from outside the cluster, which may be renewed. Callers without TLS are refused.
    Site(watch::Receiver<Arc<ServerConfig>>),
}

impl From<ClientCertificate> for Tls {
    fn from(clients: ClientCertificate) -> Tls {
        Tls::Cluster(clients)
    }
}

/// What all connections of a listener share.
struct Site {
    router: Router,
    keyring: Keyring,
    tls: Tls,
    stopping: watch::Receiver<bool>,
    connections: Budget,
    bodies: Budget,
}

/// A connection that waits for a place among the strangers.
struct Waiting {
    socket: TcpStream,
    address: IpAddr,
    _share: Share,
}

/// Serves until `stopping` is true and the requests in progress are answered.
pub async fn serve(
    listener: TcpListener,
    router: Router,
    keyring: Keyring,
    tls: impl Into<Tls>,
    mut stopping: watch::Receiver<bool>,
) {
    let [connections, bodies, queue] = [MAX_CONNECTIONS, BODY_MEMORY, MAX_WAITING].map(Budget::new);
    let site = Arc::new(Site { router, keyring, tls: tls.into(), stopping: stopping.clone(), connections, bodies });
    let (mut strangers, mut waiting, mut tasks) = (Strangers::default(), VecDeque::new(), JoinSet::new());
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => Some(accepted),
            () = sleep(WAITING_LOOK), if !waiting.is_empty() => None,
            Some(_) = tasks.join_next() => None,
            _ = stopping.wait_for(|stop| *stop) => break,
        };
        match accepted {
            Some(Ok((socket, from))) => {
                let address = from.ip().to_canonical();
                // An address that floods loses its oldest connection, which is the one least likely to be alive.
                let share = queue.take(address, 1).or_else(|| {
                    waiting.remove(waiting.iter().position(|other: &Waiting| other.address == address).unwrap_or(0));
                    queue.take(address, 1)
                });
                waiting.extend(share.map(|_share| Waiting { socket, address, _share }));
            }
            Some(Err(e)) => {
                tracing::debug!("accepting a connection failed: {e}");
                sleep(ACCEPT_RETRY).await;
            }
            None => {}
        }
        site.admit(&mut waiting, &mut strangers, &mut tasks);
    }
    drop(listener);
    while tasks.join_next().await.is_some() {}
}

/// Meta servers compare clocks by this header. The one that hyper adds stands still after the clock was set back.
fn with_date(mut response: Response) -> Response {
    if let Ok(date) = httpdate::fmt_http_date(SystemTime::now()).parse() {
        response.headers_mut().insert(DATE, date);
    }
    response
}

impl Site {
    /// Begins to serve the connections for which there is a place.
    fn admit(self: &Arc<Self>, waiting: &mut VecDeque<Waiting>, strangers: &mut Strangers, tasks: &mut JoinSet<()>) {
        let (mut refused, now) = (BTreeSet::new(), Instant::now());
        for next in std::mem::take(waiting) {
            let place = if refused.contains(&next.address) { None } else { strangers.admit(next.address, now) };
            let Some(place) = place else {
                refused.insert(next.address);
                waiting.push_back(next);
                continue;
            };
            let (keyring, bodies) = (self.keyring.clone(), self.bodies.clone());
            tasks.spawn(
                self.clone().attend(
                    next.socket,
                    Connection { place, keyring, bodies, peer: None, is_tls: false, is_site: false },
                ),
            );
        }
    }

    async fn attend(self: Arc<Self>, socket: TcpStream, mut connection: Connection) {
        let Some(_share) = self.connections.take(connection.address(), 1) else { return };
        // Both only fail for a connection that has ended already.
        let _ = socket.set_nodelay(true);
        let _ = setsockopt(&socket, sockopt::TcpUserTimeout, &(IDLE.as_millis() as u32));
        let (place, mut stopping) = (connection.place.clone(), self.stopping.clone());
        let stream = tokio::select! {
            shaken = timeout_at(place.since + STRANGER_LIFE, self.shake_hands(socket, &mut connection)) => shaken,
            () = place.evicted.notified() => return,
            _ = stopping.wait_for(|stop| *stop) => return,
        };
        if let Ok(Some(stream)) = stream {
            self.answer(stream, connection).await;
        }
    }

    async fn shake_hands(&self, socket: TcpStream, connection: &mut Connection) -> Option<Box<dyn Stream>> {
        let mut first = [0];
        socket.peek(&mut first).await.ok()?;
        let keys = self.keyring.keys();
        let config = match &self.tls {
            Tls::Cluster(_) if first != [HANDSHAKE] => return Some(Box::new(socket)),
            Tls::Cluster(clients) => Arc::new(keys.as_ref()?.server(*clients).ok()?),
            Tls::Site(config) => config.borrow().clone(),
        };
        let accepted = TlsAcceptor::from(config).accept(socket).await;
        let stream = accepted.inspect_err(|e| tracing::debug!("TLS with {} failed: {e}", connection.address())).ok()?;
        (connection.is_tls, connection.is_site) = (true, matches!(self.tls, Tls::Site(_)));
        connection.peer = keys.and_then(|keys| keys.peer(stream.get_ref().1)).map(Arc::new);
        if let Ok(Some(_)) = connection.peer() {
            connection.vouch();
        }
        Some(Box::new(stream))
    }

    async fn answer(&self, stream: Box<dyn Stream>, connection: Connection) {
        let (place, mut stopping) = (connection.place.clone(), self.stopping.clone());
        let router = TowerToHyperService::new(self.router.clone());
        let service = service_fn(move |mut request| {
            request.extensions_mut().insert(connection.clone());
            let response = router.call(request);
            async { response.await.map(with_date) }
        });
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(IDLE).max_buf_size(MAX_HEAD);
        let mut served = std::pin::pin!(http.serve_connection(TokioIo::new(stream), service));
        let evicted = async {
            place.evicted.notified().await;
            place.is_known()
        };
        let overdue = async {
            sleep_until(place.since + STRANGER_LIFE).await;
            place.is_known()
        };
        tokio::select! {
            _ = served.as_mut() => return,
            false = evicted => return,
            false = overdue => {}
            _ = stopping.wait_for(|stop| *stop) => {}
        }
        served.as_mut().graceful_shutdown();
        let _ = timeout(CLOSE_WAIT, served).await;
    }
}
