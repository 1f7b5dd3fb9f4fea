//! A `qemu-nbd` that serves one disk to this process.

use std::ffi::OsString;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use serde_json::json;

use super::client::Client;
use super::process::{Input, Process};
use crate::file::Medium;
use crate::limits::{QEMU_POLL, QEMU_TIMEOUT};

/// An export of somebody's NBD server.
#[derive(Debug, PartialEq, Eq)]
pub struct NbdExport {
    pub address: NbdAddress,
    pub name: String,
    /// For TLS: the directory with `ca-cert.pem`, and the client's certificate and key.
    pub certificates: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum NbdAddress {
    Tcp { host: String, port: u16 },
    Unix(String),
}

pub struct Server {
    size: u64,
    connection: Mutex<(Client, Process)>,
}

/// Uses a single connection, because many servers exit after their first client.
pub fn connect(export: &NbdExport) -> io::Result<Server> {
    let server = match &export.address {
        NbdAddress::Tcp { host, port } => json!({ "type": "inet", "host": host, "port": port.to_string() }),
        NbdAddress::Unix(path) => json!({ "type": "unix", "path": path }),
    };
    let mut options = json!({ "driver": "nbd", "server": server, "export": export.name });
    let mut arguments = Vec::new();
    if let Some(directory) = &export.certificates {
        options["tls-creds"] = json!("tls");
        let directory = directory.replace(',', ",,");
        arguments.push(format!("--object=tls-creds-x509,id=tls,endpoint=client,dir={directory}").into());
    }
    Server::start(&Input { options, relay: None }, arguments)
}

/// Only its owner can enter it.
pub fn private_directory() -> io::Result<(tempfile::TempDir, PathBuf)> {
    let owner_only = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    let directory = tempfile::Builder::new().prefix("levee-import-").permissions(owner_only).tempdir()?;
    let path = std::fs::canonicalize(directory.path())?;
    Ok((directory, path))
}

impl Server {
    pub fn start(input: &Input, mut arguments: Vec<OsString>) -> io::Result<Server> {
        let (_directory, path) = private_directory()?;
        let socket = path.join("nbd");
        arguments.extend(["--read-only".into(), "--socket".into(), socket.clone().into()]);
        let mut process = Process::start("qemu-nbd", &arguments, input)?;
        match wait_for_socket(&socket, &mut process).and_then(Client::negotiate) {
            Ok(client) => Ok(Server { size: client.size, connection: Mutex::new((client, process)) }),
            Err(error) => Err(process.explain(error)),
        }
    }

    pub fn size(&self) -> u64 {
        self.size
    }

    fn call<T>(&self, request: impl FnOnce(&mut Client) -> io::Result<T>) -> io::Result<T> {
        let (client, process) = &mut *self.connection.lock().unwrap_or_else(PoisonError::into_inner);
        request(client).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => io::Error::other(format!("no reply for {} s", QEMU_TIMEOUT.as_secs())),
            _ => process.explain(error),
        })
    }
}

fn wait_for_socket(path: &Path, process: &mut Process) -> io::Result<UnixStream> {
    let started = Instant::now();
    loop {
        match UnixStream::connect(path) {
            Ok(socket) => return socket.set_read_timeout(Some(QEMU_TIMEOUT)).map(|()| socket),
            Err(error) if process.child.try_wait()?.is_some() || started.elapsed() > QEMU_TIMEOUT => return Err(error),
            Err(_) => std::thread::sleep(QEMU_POLL),
        }
    }
}

impl Medium for Server {
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.call(|client| client.read(offset, into))
    }

    fn next_data(&self, from: u64) -> io::Result<Option<u64>> {
        self.call(|client| client.next_data(from))
    }
}
