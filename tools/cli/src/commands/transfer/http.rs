//! Reads an image from a web server: at any offset if it supports range requests, else once from its start.

use crate::errors::Usage;
use anyhow::{Context, bail};
use levee_image::{Medium, Source};
use reqwest::header::{CONTENT_RANGE, ETAG, HeaderValue, LAST_MODIFIED, RANGE};
use reqwest::{Client, Response, StatusCode, Url};
use std::collections::VecDeque;
use std::io::{self, Cursor, Read};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::runtime::Runtime;

/// The unit in which a file is cached, bytes. Readers of images alternate between tables and data.
const BLOCK: u64 = 256 << 10;
const CACHED_BLOCKS: usize = 128;
/// Sequential requests double in length up to this many bytes.
const MAX_REQUEST: u64 = 64 << 20;
/// A gap of up to this many bytes is downloaded, which saves a request.
const MAX_GAP: u64 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Attempts for each block. With growing delays, they outlast an outage of a minute and a half.
const ATTEMPTS: u32 = 16;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// `size` is the length of a response that does not state one.
pub fn open(name: &str, url: Url, size: Option<u64>) -> anyhow::Result<Source> {
    let cannot_open = || format!("{name}: cannot be opened");
    let http = Arc::new(Http::new(&url).with_context(cannot_open)?);
    let response = http.get(&url, 0..BLOCK).with_context(cannot_open)?;
    match response.status() {
        StatusCode::PARTIAL_CONTENT => {}
        StatusCode::OK => {
            let unknown = || Usage(format!("{name}: the server does not state the length: give it with --size"));
            let len = response.content_length().or(size).ok_or_else(unknown)?;
            return Ok(Source::stream(name, Body::new(&http, response), len)?);
        }
        StatusCode::RANGE_NOT_SATISFIABLE => bail!("{name}: the image is empty"),
        status => bail!("{name}: the server responds with {status}"),
    }
    let len = content_range(&response).and_then(|range| range.rsplit_once('/')?.1.parse().ok());
    let len = len.with_context(|| format!("{name}: the server's Content-Range has no length"))?;
    let found = final_url(&url, &response);
    let file = RemoteFile {
        http,
        given: url,
        url: Mutex::new(found),
        len,
        version: version(&response),
        cache: Mutex::default(),
    };
    Ok(Source::remote(name, file, len))
}

/// A redirection may lead to another mirror each time. The response's URL lacks the credentials.
fn final_url(given: &Url, response: &Response) -> Url {
    let mut found = response.url().clone();
    if found.origin() == given.origin() {
        let _ = (found.set_username(given.username()), found.set_password(given.password()));
    }
    found
}

fn content_range(response: &Response) -> Option<&str> {
    response.headers().get(CONTENT_RANGE)?.to_str().ok()
}

fn version(response: &Response) -> Option<HeaderValue> {
    [ETAG, LAST_MODIFIED].iter().find_map(|name| response.headers().get(name)).cloned()
}

struct Http {
    client: Client,
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
}

impl Http {
    fn new(url: &Url) -> anyhow::Result<Http> {
        levee_trust::tls::install_provider();
        let client = Client::builder().connect_timeout(TIMEOUT).read_timeout(TIMEOUT);
        let client = client.user_agent("levee").https_only(url.scheme() == "https").build()?;
        Ok(Http { client, runtime: Some(tokio::runtime::Builder::new_current_thread().enable_all().build()?) })
    }

    fn wait<T>(&self, work: impl Future<Output = reqwest::Result<T>>) -> io::Result<T> {
        let runtime = self.runtime.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        runtime.block_on(work).map_err(|error| io::Error::other(error.without_url()))
    }

    fn get(&self, url: &Url, range: Range<u64>) -> io::Result<Response> {
        let request = self.client.get(url.clone()).header(RANGE, format!("bytes={}-{}", range.start, range.end - 1));
        // Sending starts timers, which need the runtime.
        self.wait(async move { request.send().await })
    }
}

impl Drop for Http {
    /// A plain drop would panic on a thread of another runtime.
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

struct Body {
    response: Response,
    chunk: Cursor<Vec<u8>>,
    http: Arc<Http>,
}

impl Body {
    fn new(http: &Arc<Http>, response: Response) -> Body {
        Body { response, chunk: Cursor::default(), http: http.clone() }
    }
}

impl Read for Body {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.chunk.position() == self.chunk.get_ref().len() as u64 {
            let Some(chunk) = self.http.wait(self.response.chunk())? else { return Ok(0) };
            self.chunk = Cursor::new(chunk.into());
        }
        self.chunk.read(into)
    }
}

struct RemoteFile {
    http: Arc<Http>,
    given: Url,
    /// Where `given` has led.
    url: Mutex<Url>,
    len: u64,
    version: Option<HeaderValue>,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// With their offsets, the oldest first.
    blocks: VecDeque<(u64, Vec<u8>)>,
    /// The last request, and the offset that its body has reached.
    requested: Range<u64>,
    position: u64,
    body: Option<Body>,
}

impl RemoteFile {
    fn request(&self, range: Range<u64>) -> io::Result<Body> {
        let mut url = self.url.lock().unwrap_or_else(PoisonError::into_inner);
        let mut response = self.http.get(&url, range.clone())?;
        // A redirection may have led to a signed URL that has expired.
        let has_expired = response.status().is_client_error() && *url != self.given;
        if has_expired {
            response = self.http.get(&self.given, range.clone())?;
        }
        let status = response.status();
        if !status.is_success() {
            let may_pass = status.is_server_error() || [408, 429].contains(&status.as_u16());
            let kind = if may_pass { io::ErrorKind::Other } else { io::ErrorKind::InvalidData };
            return Err(io::Error::new(kind, format!("the server responds with {status}")));
        }
        let found = final_url(&self.given, &response);
        let has_moved = (found.origin(), found.path()) != (url.origin(), url.path())
            || found.query() != url.query() && !has_expired;
        let expected = format!("bytes {}-{}/{}", range.start, range.end - 1, self.len);
        let why = if version(&response) != self.version {
            "it has changed on the server"
        } else if has_moved && self.version.is_none() {
            // Without a version, only its location identifies the file.
            "the server now redirects to another file"
        } else if content_range(&response) != Some(&expected) {
            "the server has sent another range than was requested"
        } else {
            *url = found;
            return Ok(Body::new(&self.http, response));
        };
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }

    /// Downloads until the block at `start` is the newest in the cache.
    fn download(&self, cache: &mut Cache, start: u64) -> io::Result<()> {
        let is_near = start.checked_sub(cache.position).is_some_and(|gap| gap <= MAX_GAP);
        let mut body = match cache.body.take().filter(|_| is_near && start < cache.requested.end) {
            Some(body) => body,
            None => {
                let last = cache.requested.end - cache.requested.start;
                let len = if is_near { (2 * last).next_multiple_of(BLOCK).clamp(BLOCK, MAX_REQUEST) } else { BLOCK };
                (cache.requested, cache.position) = (start..start.saturating_add(len).min(self.len), start);
                self.request(cache.requested.clone())?
            }
        };
        while cache.position <= start {
            let mut block = vec![0; BLOCK.min(self.len - cache.position) as usize];
            body.read_exact(&mut block)?;
            if cache.blocks.len() == CACHED_BLOCKS {
                cache.blocks.pop_front();
            }
            let offset = cache.position;
            cache.position += block.len() as u64;
            cache.blocks.push_back((offset, block));
        }
        if cache.position < cache.requested.end {
            cache.body = Some(body);
        } else {
            // Reaching the end of the response lets its connection be reused.
            let _ = body.read(&mut [0]);
        }
        Ok(())
    }

    fn block<'c>(&self, cache: &'c mut Cache, start: u64) -> io::Result<&'c [u8]> {
        let mut attempts = 0;
        loop {
            if let Some(index) = cache.blocks.iter().rposition(|(offset, _)| *offset == start) {
                return Ok(&cache.blocks[index].1);
            }
            attempts += 1;
            match self.download(cache, start) {
                Err(error) if attempts == ATTEMPTS || error.kind() == io::ErrorKind::InvalidData => return Err(error),
                Err(_) => std::thread::sleep(RETRY_DELAY * (attempts - 1)),
                Ok(()) => {}
            }
        }
    }
}

impl Medium for RemoteFile {
    fn read_at(&self, mut offset: u64, mut into: &mut [u8]) -> io::Result<()> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        while !into.is_empty() {
            let bytes = &self.block(&mut cache, offset / BLOCK * BLOCK)?[(offset % BLOCK) as usize..];
            let (piece, rest) = into.split_at_mut(bytes.len().min(into.len()));
            piece.copy_from_slice(&bytes[..piece.len()]);
            (offset, into) = (offset + piece.len() as u64, rest);
        }
        Ok(())
    }
}
