//! What the kernel says about a disk: a block device, or the one that holds a file.

use levee_proto::api::{BlockDevice, DiskClass, Requests};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Bytes before the serial number in the SCSI page that has it.
const VPD_HEADER: usize = 4;
/// Characters of a model or serial number that are kept.
const MAX_TEXT: usize = 128;
/// Layers of partitions and mapped devices that are followed.
const MAX_LAYERS: usize = 8;

/// What the kernel does not know (file systems without a device, remote ones) counts as solid state.
pub fn class_of(path: &Path) -> DiskClass {
    directory_of(path).map_or_else(DiskClass::default, |device| rotational(&device))
}

/// This may block: some drivers ask the device for its serial number.
pub fn device_of(path: &Path) -> Option<BlockDevice> {
    describe(&directory_of(path)?)
}

fn directory_of(path: &Path) -> Option<PathBuf> {
    let metadata = std::fs::metadata(path).ok()?;
    let device = if metadata.file_type().is_block_device() { metadata.rdev() } else { metadata.dev() };
    Some(format!("/sys/dev/block/{}:{}", libc::major(device), libc::minor(device)).into())
}

/// `device`: its directory in sysfs. A partition has no queue of its own.
fn rotational(device: &Path) -> DiskClass {
    let read = |folder: &str| std::fs::read_to_string(device.join(folder).join("queue/rotational")).ok();
    match read(".").or_else(|| read("..")).as_deref().map(str::trim) {
        Some("1") => DiskClass::Hdd,
        _ => DiskClass::Ssd,
    }
}

/// The disk of a partition, or the only device below a mapped one.
fn underlying(device: &Path) -> Option<PathBuf> {
    if device.join("partition").exists() {
        return Some(device.parent()?.into());
    }
    let below: Vec<_> = std::fs::read_dir(device.join("slaves")).ok()?.flatten().take(2).collect();
    let [only] = &below[..] else { return None };
    only.path().canonicalize().ok()
}

fn describe(device: &Path) -> Option<BlockDevice> {
    let disk = std::iter::successors(device.canonicalize().ok(), |it| underlying(it)).take(MAX_LAYERS).last()?;
    let text = |file: &str, skip: usize| {
        let bytes = std::fs::read(disk.join(file)).ok()?;
        let plain = String::from_utf8_lossy(bytes.get(skip..)?).replace(char::is_control, " ");
        Some(plain.trim().chars().take(MAX_TEXT).collect::<String>()).filter(|text| !text.is_empty())
    };
    // See Documentation/block/stat.rst of Linux.
    let stat = std::fs::read_to_string(disk.join("stat")).unwrap_or_default();
    let number = |at: usize| stat.split_whitespace().nth(at).and_then(|word| word.parse().ok()).unwrap_or(0);
    let requests = |count, ms| Requests { count: number(count), total_ms: number(ms) };
    let hexadecimal = |text: String| u64::from_str_radix(text.trim_start_matches("0x"), 16).ok();
    Some(BlockDevice {
        name: disk.file_name()?.to_string_lossy().into(),
        model: text("device/model", 0),
        serial: text("device/serial", 0).or_else(|| text("device/vpd_pg80", VPD_HEADER)).or_else(|| text("serial", 0)),
        failed_commands: text("device/ioerr_cnt", 0).and_then(hexadecimal),
        reads: requests(0, 3),
        writes: requests(4, 7),
        flushes: requests(15, 16),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_turns_is_told_from_what_does_not() {
        let sys = tempfile::tempdir().unwrap();
        let disk = sys.path().join("sda");
        std::fs::create_dir_all(disk.join("queue")).unwrap();
        std::fs::create_dir_all(disk.join("sda1")).unwrap();
        for (says, class) in [("1\n", DiskClass::Hdd), ("0\n", DiskClass::Ssd), ("?", DiskClass::Ssd)] {
            std::fs::write(disk.join("queue/rotational"), says).unwrap();
            assert_eq!((rotational(&disk), rotational(&disk.join("sda1"))), (class, class));
        }
        assert_eq!(rotational(&sys.path().join("none")), DiskClass::Ssd);
    }

    #[test]
    fn a_logical_volume_on_a_partition_is_described_by_its_disk() {
        let sys = tempfile::tempdir().unwrap();
        for (file, content) in [
            ("sda/device/model", "ST4000NM0035    \n"),
            ("sda/device/vpd_pg80", "\0\x7f\0\x41    ZC1234\0\0"),
            ("sda/device/ioerr_cnt", "0x1a\n"),
            ("sda/stat", " 10 0 80 35 4 0 32 2 0 9 37 0 0 0 0 2 16\n"),
            ("sda/sda1/partition", "1\n"),
            ("nvme0n1/device/serial", "S5P2 \n"),
        ] {
            std::fs::create_dir_all(sys.path().join(file).parent().unwrap()).unwrap();
            std::fs::write(sys.path().join(file), content).unwrap();
        }
        std::fs::create_dir_all(sys.path().join("dm-0/slaves")).unwrap();
        std::os::unix::fs::symlink("../../sda/sda1", sys.path().join("dm-0/slaves/sda1")).unwrap();
        let found = describe(&sys.path().join("dm-0")).unwrap();
        assert_eq!((&*found.name, found.failed_commands), ("sda", Some(26)));
        assert_eq!([found.model.unwrap(), found.serial.unwrap()], ["ST4000NM0035", "ZC1234"]);
        assert_eq!([found.reads, found.writes, found.flushes].map(Requests::mean_us), [3500, 500, 8000].map(Some));
        assert_eq!(describe(&sys.path().join("nvme0n1")).unwrap().serial.unwrap(), "S5P2");
        assert_eq!(describe(&sys.path().join("none")), None);
    }
}
