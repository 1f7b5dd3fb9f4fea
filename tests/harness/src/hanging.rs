//! A block device that can hang: a loop device whose file is in a file system that can be frozen.
//!
//! The first write after the freeze stops the device's worker, and with it all later reads. It needs root.

use anyhow::{Context, Result, ensure};
use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Runs when its input ends, so that nothing stays frozen or mounted even if this process is killed.
const CLEAN_UP: &str = r#"trap '' HUP INT TERM; read -r _; fsfreeze -u "$1"; umount -l "$2" "$1""#;

pub struct HangingDevice {
    path: PathBuf,
    outer: PathBuf,
    inner: PathBuf,
    /// The device goes away when its last user has closed it.
    held: Option<File>,
    cleaner: Child,
}

/// The device works again when this is dropped.
pub struct Hang<'a>(&'a HangingDevice);

impl HangingDevice {
    /// Keeps its files in `directory`, which must exist.
    pub fn create(directory: &Path, size: u64) -> Result<HangingDevice> {
        let [image, outer, inner] = ["image", "outer", "inner"].map(|name| directory.join(name));
        File::create_new(&image)?.set_len(size + size / 8 + (256 << 20))?;
        std::fs::create_dir(&outer)?;
        run("mkfs.ext4", &["-q".as_ref(), image.as_ref()])?;
        run("mount", &["-oloop".as_ref(), image.as_ref(), outer.as_ref()])?;
        let mut shell = Command::new("setsid");
        shell.args(["sh", "-c", CLEAN_UP, "sh"]).args([&outer, &inner]);
        let cleaner = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let mut device = HangingDevice { path: PathBuf::new(), outer, inner, held: None, cleaner };
        let file = device.outer.join("device");
        File::create_new(&file)?.set_len(size)?;
        device.path = run("losetup", &["--find".as_ref(), "--show".as_ref(), file.as_ref()])?.trim().into();
        let held = File::open(&device.path);
        run("losetup", &["--detach".as_ref(), device.path.as_ref()])?;
        device.held = Some(held?);
        Ok(device)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Makes an ext4 on the device, and returns where it is mounted.
    pub fn mount(&mut self) -> Result<PathBuf> {
        std::fs::create_dir(&self.inner)?;
        run("mkfs.ext4", &["-q".as_ref(), self.path.as_ref()])?;
        run("mount", &[self.path.as_ref(), self.inner.as_ref()])?;
        Ok(self.inner.clone())
    }

    pub fn hang(&self) -> Result<Hang<'_>> {
        run("fsfreeze", &["--freeze".as_ref(), self.outer.as_ref()])?;
        Ok(Hang(self))
    }
}

impl Drop for Hang<'_> {
    fn drop(&mut self) {
        // The cleaner tries again.
        let _ = run("fsfreeze", &["--unfreeze".as_ref(), self.0.outer.as_ref()]);
    }
}

impl Drop for HangingDevice {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.cleaner.wait();
    }
}

fn run(program: &str, arguments: &[&OsStr]) -> Result<String> {
    let output = Command::new(program).args(arguments).output().with_context(|| format!("cannot run {program}"))?;
    ensure!(output.status.success(), "{program} failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into())
}
