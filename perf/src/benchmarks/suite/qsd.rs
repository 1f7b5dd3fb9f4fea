//! One unreplicated copy: qemu-storage-daemon's vhost-user-blk export of a file.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::workloads::QUEUES;

const PROGRAM: &str = "qemu-storage-daemon";
const START_LIMIT: Duration = Duration::from_secs(20);

pub fn check() -> Result<()> {
    let found = Command::new(PROGRAM).arg("--version").stdout(Stdio::null()).status();
    ensure!(found.is_ok_and(|s| s.success()), "{PROGRAM} does not run: install it, or run `make deps`");
    Ok(())
}

/// The running daemon. Dropping it ends it.
pub struct StorageDaemon {
    child: Child,
    pub socket: PathBuf,
}

impl StorageDaemon {
    /// Exports `file` on a socket in `dir`, by io_uring where QEMU has it.
    pub fn start(dir: &Path, file: &Path) -> Result<StorageDaemon> {
        StorageDaemon::start_with(dir, file, "io_uring").or_else(|_| StorageDaemon::start_with(dir, file, "native"))
    }

    /// Exports a null device of `size` bytes. Reads leave the guest's buffers untouched.
    pub fn null(dir: &Path, size: u64) -> Result<StorageDaemon> {
        StorageDaemon::export(&dir.join("qsd.sock"), &[&format!("driver=null-co,node-name=disk,size={size}")])
    }

    fn start_with(dir: &Path, file: &Path, aio: &str) -> Result<StorageDaemon> {
        let file = format!("driver=file,node-name=file,filename={},cache.direct=on,aio={aio}", file.display());
        StorageDaemon::export(&dir.join("qsd.sock"), &[&file, "driver=raw,node-name=disk,file=file"])
    }

    /// Serves what block devices, each described as QEMU has it, make of node `disk`.
    pub fn export(socket: &Path, devices: &[&str]) -> Result<StorageDaemon> {
        if socket.exists() {
            std::fs::remove_file(socket).with_context(|| format!("cannot remove {}", socket.display()))?;
        }
        let child = Command::new(PROGRAM)
            .args(devices.iter().flat_map(|device| ["--blockdev", device]))
            .arg("--export")
            .arg(format!(
                "type=vhost-user-blk,id=export,node-name=disk,addr.type=unix,addr.path={},writable=on,\
                 num-queues={QUEUES}",
                socket.display()
            ))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .with_context(|| format!("cannot start {PROGRAM}"))?;
        let mut daemon = StorageDaemon { child, socket: socket.to_path_buf() };
        daemon.wait_for_socket()?;
        Ok(daemon)
    }

    fn wait_for_socket(&mut self) -> Result<()> {
        let until = Instant::now() + START_LIMIT;
        while !self.socket.exists() {
            if let Some(status) = self.child.try_wait()? {
                bail!("{PROGRAM} ended at once ({status})");
            }
            ensure!(Instant::now() < until, "{PROGRAM} made no socket within {} s", START_LIMIT.as_secs());
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    pub fn pid(&self) -> i32 {
        self.child.id() as i32
    }
}

impl Drop for StorageDaemon {
    fn drop(&mut self) {
        // Both fail only if it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_file(&self.socket);
    }
}
