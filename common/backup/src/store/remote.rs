//! A repository in an object store or on an SFTP server.
//!
//! Requests are retried as a whole. OpenDAL's retry layer would continue a listing that has skipped entries, and its
//! timeout layer would cancel uploads that make progress.

use super::s3::S3;
use super::{Call, Entry, Extent, Progress, Retained, Stat, Store, UNNAMED, Version};
use crate::limits::{MIN_UPLOAD_RATE, REQUEST_TIMEOUT, RETRIES, RETRY_DELAY};
use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use futures_lite::StreamExt;
use opendal::{Error, ErrorKind, Operator};
use std::pin::pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

/// Most characters of a server's message that are shown.
const MAX_MESSAGE: usize = 400;

pub struct Remote {
    operator: Operator,
    location: String,
    /// Whether a file is visible while it is written, and so needs a temporary name.
    shows_parts: bool,
    has_conditions: AtomicBool,
    s3: Option<S3>,
    needs_checksums: AtomicBool,
    keeps_versions: AtomicBool,
    requests: Semaphore,
    uploads: Mutex<u32>,
}

impl Remote {
    pub fn new(operator: Operator, location: &str, shows_parts: bool, requests: usize) -> Remote {
        let has_conditions = !shows_parts && operator.info().capability().write_with_if_not_exists;
        Remote {
            operator,
            location: location.into(),
            shows_parts,
            has_conditions: has_conditions.into(),
            s3: None,
            needs_checksums: false.into(),
            keeps_versions: false.into(),
            requests: Semaphore::new(requests),
            uploads: Mutex::new(0),
        }
    }

    pub fn with_s3(self, s3: Option<S3>) -> Remote {
        Remote { s3, ..self }
    }

    async fn retry<T, F: Future<Output = opendal::Result<T>>>(&self, request: impl Fn() -> F) -> Result<T> {
        let mut attempt = 0;
        loop {
            let permit = self.requests.acquire().await?;
            let error = match request().await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            drop(permit);
            let cause = describe(&error);
            // Stores share no status for a quota, but they name it.
            let is_over_quota = ["quota", "storagefull"].iter().any(|word| cause.to_lowercase().contains(word));
            if (is_over_quota || error.kind() == ErrorKind::PermissionDenied)
                && (attempt == RETRIES || !error.is_temporary())
            {
                return Err(super::Rejected(format!("{}: {cause}", self.location)).into());
            }
            if attempt == RETRIES || !error.is_temporary() || cause.contains("certificate") {
                return Err(anyhow!("{}: {cause}", self.location));
            }
            let jitter = 1.0 + f64::from(Uuid::new_v4().as_bytes()[0]) / 512.0;
            sleep((RETRY_DELAY * (1 << attempt)).mul_f64(jitter)).await;
            attempt += 1;
        }
    }

    async fn download(&self, path: &str, extent: Extent, progress: Progress<'_>) -> opendal::Result<Vec<u8>> {
        let reader = timed(self.operator.reader(path)).await?;
        let (mut parts, most) = match extent {
            Extent::UpTo(most) => (timed(reader.into_stream(..)).await?, most),
            Extent::Range(range) => {
                (timed(reader.into_stream(range.clone())).await?, (range.end - range.start) as usize)
            }
        };
        // Most data objects are as large as they may be.
        let mut bytes = Vec::with_capacity(if path.starts_with("data/") { most } else { 0 });
        while let Some(part) = timed(parts.try_next()).await? {
            for piece in part {
                bytes.extend_from_slice(&piece);
            }
            if bytes.len() > most {
                break;
            }
            progress(&bytes);
        }
        Ok(bytes)
    }

    /// The progress of an upload is not visible. It times out when even the slowest supported link, shared with the
    /// other uploads, would have carried it.
    async fn upload<T>(&self, len: usize, request: impl Future<Output = opendal::Result<T>>) -> opendal::Result<()> {
        const TICK: Duration = Duration::from_secs(1);
        let (upload, mut request, mut left) = (Counted::new(&self.uploads), pin!(request), len);
        while left > 0 {
            if let Ok(outcome) = timeout(TICK, &mut request).await {
                return outcome.map(drop);
            }
            left = left.saturating_sub((MIN_UPLOAD_RATE / upload.add(0) as usize).max(1));
        }
        timed(request).await.map(drop)
    }

    /// Adds a checksum only for a store that demands one: it costs CPU time, and other stores may not know it.
    async fn put(&self, path: &str, bytes: Bytes, is_new: bool) -> opendal::Result<()> {
        let Some(s3) = &self.s3 else { return self.put_by(&self.operator, path, bytes, is_new).await };
        if !self.needs_checksums.load(Ordering::Relaxed) {
            match self.put_by(&self.operator, path, bytes.clone(), is_new).await {
                Err(error) if demands_checksum(&error) => self.needs_checksums.store(true, Ordering::Relaxed),
                outcome => return outcome,
            }
        }
        self.put_by(&s3.checksummed, path, bytes, is_new).await
    }

    async fn put_by(&self, operator: &Operator, path: &str, bytes: Bytes, is_new: bool) -> opendal::Result<()> {
        self.upload(bytes.len(), operator.write_with(path, bytes).if_not_exists(is_new).into_future()).await
    }

    async fn write_once(&self, path: &str, bytes: Bytes) -> opendal::Result<()> {
        if !self.shows_parts {
            return self.put(path, bytes, false).await;
        }
        let unnamed = format!("{UNNAMED}{}", Uuid::new_v4());
        let written = self.upload(bytes.len(), self.operator.write(&unnamed, bytes)).await;
        if written.is_err() {
            // It would take up what room a full disk has left.
            let _ = timed(self.operator.delete(&unnamed)).await;
        }
        written?;
        timed(self.operator.rename(&unnamed, path)).await.map(drop)
    }

    /// False: the store has no conditional writes.
    async fn create_once(&self, path: &str, bytes: Bytes) -> opendal::Result<bool> {
        match self.put(path, bytes, true).await {
            Ok(()) => Ok(true),
            Err(e) if matches!(e.kind(), ErrorKind::ConditionNotMatch | ErrorKind::AlreadyExists) => Ok(true),
            Err(e) if is_unsupported(&e) => Ok(false),
            Err(e) => Err(e),
        }
    }

    async fn list_once(&self, directory: &str) -> opendal::Result<Vec<Entry>> {
        let path = if directory.is_empty() { "/" } else { directory };
        let (mut lister, mut found) = (timed(self.operator.lister(path)).await?, vec![]);
        while let Some(entry) = timed(lister.try_next()).await? {
            let name = entry.path().strip_prefix(directory).unwrap_or_default().trim_end_matches('/');
            if !name.is_empty() {
                found.push(Entry { name: name.into(), len: entry.metadata().content_length() });
            }
        }
        Ok(found)
    }
}

impl Store for Remote {
    fn read<'a>(&'a self, path: &'a str, extent: Extent) -> Call<'a, Option<Vec<u8>>> {
        self.read_gradually(path, extent, &|_| {})
    }

    fn read_gradually<'a>(
        &'a self,
        path: &'a str,
        extent: Extent,
        progress: Progress<'a>,
    ) -> Call<'a, Option<Vec<u8>>> {
        Box::pin(self.retry(move || {
            let download = self.download(path, extent.clone(), progress);
            async move {
                match download.await {
                    Err(error) if error.kind() == ErrorKind::RangeNotSatisfied => Ok(Some(vec![])),
                    outcome => if_found(outcome),
                }
            }
        }))
    }

    fn stat<'a>(&'a self, path: &'a str) -> Call<'a, Option<Stat>> {
        Box::pin(self.retry(move || async move {
            let found = if_found(timed(self.operator.stat(path)).await)?;
            let has_version = found.as_ref().and_then(|found| found.version()).is_some_and(|id| id != "null");
            self.keeps_versions.fetch_or(has_version, Ordering::Relaxed);
            Ok(found.map(|found| Stat {
                len: found.content_length(),
                modified_ms: found.last_modified().map(|time| crate::host::unix_ms(time.into())),
            }))
        }))
    }

    fn write<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
        Box::pin(self.retry(move || self.write_once(path, bytes.clone())))
    }

    fn create<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
        Box::pin(async move {
            if self.has_conditions.load(Ordering::Relaxed) {
                if self.retry(|| self.create_once(path, bytes.clone())).await? {
                    return Ok(());
                }
                self.has_conditions.store(false, Ordering::Relaxed);
            }
            if self.stat(path).await?.is_some() { Ok(()) } else { self.write(path, bytes).await }
        })
    }

    fn list<'a>(&'a self, directory: &'a str) -> Call<'a, Vec<Entry>> {
        Box::pin(self.retry(move || self.list_once(directory)))
    }

    fn delete<'a>(&'a self, paths: &'a [String]) -> Call<'a, ()> {
        // Without batch requests, a timeout for all of them would be too short.
        let batch = self.operator.info().capability().delete_max_size.unwrap_or(1).max(1);
        Box::pin(async move {
            for paths in paths.chunks(batch) {
                self.retry(|| timed(self.operator.delete_iter(paths.to_vec()))).await?;
            }
            Ok(())
        })
    }

    /// An object store does that before it responds, and an SFTP server decides by itself.
    fn sync(&self) -> Call<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    fn is_file_system(&self) -> bool {
        self.shows_parts
    }

    fn keeps_versions(&self) -> bool {
        self.keeps_versions.load(Ordering::Relaxed)
    }

    fn version<'a>(&'a self, path: &'a str) -> Call<'a, Option<Version>> {
        Box::pin(async move {
            let Some(s3) = &self.s3 else { return Ok(None) };
            if !self.keeps_versions() {
                self.stat(path).await?;
            }
            if !self.keeps_versions() {
                return Ok(None);
            }
            self.retry(|| async { if_found(timed(s3.version(path)).await) }).await
        })
    }

    fn retain<'a>(&'a self, path: &'a str, version: &'a Version, retained: Retained) -> Call<'a, ()> {
        Box::pin(async move {
            let s3 = self.s3.as_ref().context("the store has no Object Lock")?;
            self.retry(|| timed(s3.retain(path, version, retained))).await
        })
    }
}

/// Counts as one for as long as it lives.
struct Counted<'a>(&'a Mutex<u32>);

impl Counted<'_> {
    fn new(count: &Mutex<u32>) -> Counted<'_> {
        let counted = Counted(count);
        counted.add(1);
        counted
    }

    fn add(&self, more: i32) -> u32 {
        let mut count = self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        *count = count.saturating_add_signed(more);
        *count
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.add(-1);
    }
}

async fn timed<T>(request: impl Future<Output = opendal::Result<T>>) -> opendal::Result<T> {
    let late = |_| Err(Error::new(ErrorKind::Unexpected, "the request timed out").set_temporary());
    timeout(REQUEST_TIMEOUT, request).await.unwrap_or_else(late)
}

fn if_found<T>(outcome: opendal::Result<T>) -> opendal::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// OpenDAL has the HTTP status only in the text.
fn is_unsupported(error: &Error) -> bool {
    let text = error.to_string();
    error.kind() == ErrorKind::Unsupported || ["status: 501", "NotImplemented"].iter().any(|sign| text.contains(sign))
}

/// Stores share no error code for this, but they name the header or the feature.
fn demands_checksum(error: &Error) -> bool {
    let text = error.message().to_lowercase();
    ["md5", "checksum", "object lock"].iter().any(|word| text.contains(word))
}

/// One line with the error's causes, but without the headers of the response.
fn describe(error: &Error) -> String {
    let status = error.to_string().split_once("status: ").map(|(_, rest)| rest.chars().take(3).collect::<String>());
    let mut parts = vec![error.message().to_string()];
    let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    parts.extend(causes.map(ToString::to_string));
    parts.retain(|part| !part.is_empty());
    parts.dedup();
    let text: String = parts.join(": ").chars().filter(|c| !c.is_control()).take(MAX_MESSAGE).collect();
    match status {
        Some(status) => format!("{text} ({}, HTTP status {status})", error.kind()),
        None if error.kind() == ErrorKind::Unexpected => text,
        None => format!("{text} ({})", error.kind()),
    }
}
