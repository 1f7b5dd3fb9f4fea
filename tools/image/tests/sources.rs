//! Foreign formats, archives and streams are read exactly, and bad ones are refused before the first read.

mod common;

use std::fs::File;
use std::io::{BufRead, BufReader, Cursor, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use common::{noise, qemu_img, read_all};
use levee_image::{Image, OpenOptions, Result, Source};

/// The arguments of `qemu-img convert -O` for formats of a single file.
const SINGLE: [&str; 6] =
    ["qcow2", "qcow2 -c", "vmdk", "vmdk -o subformat=streamOptimized", "vhdx -o block_size=1M", "vdi"];
const SPLIT: [(&str, &str); 3] =
    [("monolithicFlat", "flat"), ("twoGbMaxExtentFlat", "f001"), ("twoGbMaxExtentSparse", "s001")];

fn disk() -> Vec<u8> {
    let mut disk = vec![0; 6 << 20];
    disk[70_000..400_000].copy_from_slice(&noise(1, 330_000));
    disk[4 << 20..5 << 20].copy_from_slice(&noise(2, 1 << 20));
    disk[(5 << 20) - 20_000..5 << 20].fill(7);
    disk
}

struct Files(tempfile::TempDir);

impl Files {
    /// `None` without `qemu-img`.
    fn new() -> Option<Files> {
        qemu_img(&["--version"])?;
        let files = Files(tempfile::tempdir().unwrap());
        files.write("disk.raw", disk());
        Some(files)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        std::fs::write(self.path(name), bytes).unwrap();
        self.path(name)
    }

    fn run(&self, command: &str) {
        let mut words = command.split(' ');
        let output = Command::new(words.next().unwrap()).args(words).current_dir(&self.0).output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
    }

    fn convert(&self, name: &str, format: &str) -> PathBuf {
        self.run(&format!("qemu-img convert -f raw -O {format} disk.raw {name}"));
        self.path(name)
    }
}

fn checked(source: Result<Source>, options: OpenOptions, disk: Option<&str>) -> Result<Image> {
    let mut image = Image::from_source(source?, options, disk)?;
    image.check().map(|()| image)
}

fn open(path: &Path) -> Result<Image> {
    checked(Source::file(path), OpenOptions::default(), None)
}

fn read(image: Result<Image>) -> Result<Vec<u8>> {
    let mut image = image?;
    let bytes = read_all(&mut image, 1 << 30)?;
    image.finish().map(|()| bytes)
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T>, words: &str) {
    let Err(error) = outcome else { panic!("it was not refused with '{words}'") };
    let cause = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
    assert!(format!("{error}: {cause}").contains(words), "{words}: {error}: {cause}");
}

fn cut(path: &Path, bytes: u64) {
    let file = File::options().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() - bytes).unwrap();
}

#[test]
fn each_format_is_read_unless_it_is_truncated() {
    let Some(files) = Files::new() else { return };
    for format in SINGLE {
        let path = files.convert("disk", format);
        assert!(read(open(&path)).unwrap() == disk(), "{format}");
        cut(&path, 100_001);
        assert_refused(open(&path), "truncated");
    }
    for (subformat, extent) in SPLIT {
        let path = files.convert("a,b.vmdk", &format!("vmdk -o subformat={subformat}"));
        assert!(read(open(&path)).unwrap() == disk(), "{subformat}");
        let extent = files.path(&format!("a,b-{extent}.vmdk"));
        cut(&extent, 1);
        assert_refused(open(&path), "truncated");
        std::fs::remove_file(&extent).unwrap();
        assert_refused(open(&path), "cannot be opened");
    }
}

#[test]
fn each_extent_is_checked_against_its_own_file() {
    let Some(files) = Files::new() else { return };
    files.run("qemu-img create -f vmdk -o subformat=twoGbMaxExtentSparse big.vmdk 5G");
    let writes = ["-c", "write 0 2M", "-c", "write -P 9 3G 64k"];
    assert!(Command::new("qemu-io").args(writes).arg(files.path("big.vmdk")).output().unwrap().status.success());
    let (mut image, mut byte) = (open(&files.path("big.vmdk")).unwrap(), [0]);
    assert_eq!(image.next_data(2 << 20).unwrap(), Some(3 << 30));
    image.read(3 << 30, &mut byte).unwrap();
    assert_eq!((byte, image.next_data((3 << 30) + 65536).unwrap()), ([9], None));
    assert_refused(open(&files.path("big-s001.vmdk")), "only a part of a disk");
    cut(&files.path("big-s002.vmdk"), 512);
    assert_refused(open(&files.path("big.vmdk")), "big-s002.vmdk");
}

fn descriptor(extents: &str) -> String {
    format!("# Disk DescriptorFile\nCID=1\nparentCID=ffffffff\ncreateType=\"monolithicFlat\"\n{extents}\n")
}

#[test]
fn a_vmdk_cannot_name_other_files() {
    let Some(files) = Files::new() else { return };
    let other = files.write("other", [1; 512]).display().to_string();
    files.write("d-f001.vmdk", [2; 512]);
    files.write("d-f002.vmdk", [3; 512]);
    std::os::unix::fs::symlink(&other, files.path("d-flat.vmdk")).unwrap();
    let absolute = format!("RW 1 FLAT \"{other}\" 0");
    // A sparse header without a capacity, whose descriptor is in its second sector.
    let mut embedded = [&b"KDMV\x01"[..], &[0; 23], &[1], &[0; 483], descriptor(&absolute).as_bytes()].concat();
    embedded.resize(4096, 0);
    assert_refused(open(&files.write("d-s001.vmdk", embedded)), "names other files");
    for (extents, words) in [
        (absolute.as_str(), "its own directory"),
        ("RW 1 FLAT \"../other\" 0", "its own directory"),
        (&format!("RW 1\nFLAT\n\"{other}"), "its own directory"),
        ("RW 1 FLAT \"other\" 0", "not named after it"),
        ("RW 1 FLAT \"d-flat.vmdk\" 0", "is a link"),
        ("RW 1 SPARSE \"d-s001.vmdk\"", "names other files"),
        ("RW 1 FLAT \"d-f001.vmdk\" 0\nRW 1 FLAT \"d-f001.vmdk\" 0", "twice"),
        ("RW 1 ZERO\nRW 1 FLAT \"d-f001.vmdk\" 0", "has no file"),
        ("RDONLY 1 FLAT \"d-f001.vmdk\" 0", "no extent that QEMU supports"),
        ("RDONLY 1 FLAT \"d-f001.vmdk\" 0\nRW 1 FLAT \"d-f002.vmdk\" 0", "only 1 of its 2 extents"),
    ] {
        assert_refused(open(&files.write("d.vmdk", descriptor(extents))), words);
    }
    let renamed = files.write("d.vmdk", descriptor("RW 1 FLAT \"other\" 0"));
    let allow = OpenOptions { allow_backing: true, ..Default::default() };
    assert_eq!(read(checked(Source::file(&renamed), allow, None)).unwrap(), [1; 512]);
    assert_refused(checked(Source::unnamed_file("-", &renamed), allow, None), "only beside a local file");
    files.convert("base.vmdk", "vmdk");
    for subformat in ["monolithicSparse", "twoGbMaxExtentSparse"] {
        files.run(&format!("qemu-img create -f vmdk -o subformat={subformat} -F vmdk -b base.vmdk top.vmdk"));
        assert_refused(checked(Source::file(&files.path("top.vmdk")), allow, None), "needs its parent");
    }
}

#[test]
fn a_disk_of_an_ova_is_read_in_place() {
    let Some(files) = Files::new() else { return };
    files.write("a.ovf", "<Envelope/>");
    files.convert("one.vmdk", "vmdk -o subformat=streamOptimized");
    files.write("flat.vmdk", descriptor("RW 1 FLAT \"flat-flat.vmdk\" 0"));
    files.run("qemu-img create -f qcow2 -F raw -b disk.raw top.qcow2");
    files.run("tar -cf one.ova a.ovf one.vmdk");
    files.run("tar -cf many.ova a.ovf flat.vmdk top.qcow2 disk.raw one.vmdk");
    files.run("tar -cf plain.tar one.vmdk");
    let allow = OpenOptions { allow_backing: true, ..Default::default() };
    let member = |name, disk| checked(Source::file(&files.path(name)), allow, disk);
    for (name, wanted) in [("one.ova", None), ("many.ova", Some("3")), ("many.ova", Some("one.vmdk"))] {
        assert!(read(member(name, wanted)).unwrap() == disk(), "{wanted:?}");
    }
    assert_refused(member("many.ova", None), "--disk: 1 (flat.vmdk), 2 (top.qcow2), 3 (disk.raw), 4 (one.vmdk)");
    assert_refused(member("one.ova", Some("2")), "--disk: 1 (one.vmdk)");
    assert_refused(member("many.ova", Some("1")), "names other files");
    assert_refused(member("many.ova", Some("2")), "has a backing file");
    assert_refused(member("plain.tar", None), "no OVA");
    assert_refused(member("one.vmdk", Some("1")), "not an OVA");
    files.run("tar -b 1 -cf unended.ova a.ovf one.vmdk");
    cut(&files.path("unended.ova"), 1024);
    assert_refused(member("unended.ova", None), "end marker");
    files.write("two.ovf", r#"<References><File ovf:href="one.vmdk"/><File ovf:href="disk.raw"></File></References>"#);
    files.run("tar -cf whole.ova two.ovf one.vmdk disk.raw");
    files.run("tar -cf half.ova two.ovf one.vmdk");
    assert!(read(member("whole.ova", Some("1"))).unwrap() == disk());
    assert_refused(member("half.ova", None), "1 of the 2 disks");
    let text = "\u{feff}<File href=\"\u{4e22}.vmdk\"/><File href='b.vmdk'/><File href='http://example.com/c.vmdk'/>";
    files.write("wide.ovf", text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    files.run("mkdir vm");
    files.run("touch ._wide.ovf vm/._one.vmdk");
    files.run("tar -cf mac.ova ._wide.ovf wide.ovf vm/._one.vmdk one.vmdk");
    assert_refused(member("mac.ova", None), "1 of the 2 disks");
    cut(&files.path("many.ova"), 100_000);
    assert_refused(member("many.ova", Some("3")), "truncated");
}

#[test]
fn an_image_is_used_by_qemu_or_by_an_import() {
    let Some(files) = Files::new() else { return };
    for (name, format) in [("a.qcow2", "qcow2"), ("a.vmdk", "vmdk -o subformat=monolithicFlat")] {
        let path = files.convert(name, format);
        let mut writer = Command::new("qemu-io");
        writer.arg(&path).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut qemu = writer.spawn().unwrap();
        writeln!(qemu.stdin.as_ref().unwrap(), "length").unwrap();
        let mut answers = BufReader::new(qemu.stdout.take().unwrap()).lines();
        assert!(answers.any(|line| line.unwrap().contains("6 MiB")));
        assert_refused(open(&path), "is in use");
        assert!(qemu.wait().unwrap().success());
        let _import = open(&path).unwrap();
        let refused = writer.args(["-c", "length"]).output().unwrap();
        assert!(String::from_utf8_lossy(&refused.stderr).contains("lock"), "{refused:?}");
    }
}

#[test]
fn a_file_that_changes_is_not_imported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().write_all_at(&[1; 512], 0).unwrap();
    let image = open(file.path());
    file.as_file().write_all_at(&[1; 512], 512).unwrap();
    assert_refused(read(image), "has changed");
}

fn stream(bytes: &[u8], len: usize) -> Result<Image> {
    checked(Source::stream("pipe", Cursor::new(bytes.to_vec()), len as u64), OpenOptions::default(), None)
}

#[test]
fn a_stream_is_raw_and_has_its_exact_length() {
    let disk = disk();
    for len in [512, 65536, disk.len()] {
        assert!(read(stream(&disk[..len], len)).unwrap() == disk[..len]);
        assert_refused(read(stream(&disk[..len - 1], len)), &format!("ends after {} of {len} bytes", len - 1));
        assert_refused(read(stream(&disk[..len], len - 1)), "is longer");
    }
    assert_refused(stream(b"", 4096), "truncated");
    let raw = OpenOptions { format: Some(levee_image::Format::Raw), ..Default::default() };
    assert_refused(checked(Source::stream("pipe", Cursor::new([]), 1 << 20), raw, None), "truncated");
    assert_refused(stream(b"QFI\xfb", 4096), "only a raw disk");
    assert_refused(stream(&[&b"\x1f\x8b"[..], &disk].concat(), 1 << 30), "gzip");
}

#[test]
fn a_raw_disk_must_hold_its_partitions() {
    let mut mbr = vec![0; 1 << 20];
    mbr[450] = 0x83;
    mbr[454..462].copy_from_slice(&[48u32.to_le_bytes(), 2000u32.to_le_bytes()].concat());
    mbr[510..512].copy_from_slice(&[0x55, 0xaa]);
    let mut gpt = mbr.clone();
    gpt[450] = 0xee;
    gpt[458..462].fill(0xff);
    gpt[512..520].copy_from_slice(b"EFI PART");
    gpt[544..552].copy_from_slice(&2047u64.to_le_bytes());
    for disk in [&mbr, &gpt] {
        assert!(stream(disk, 1 << 20).is_ok());
        assert_refused(stream(disk, (1 << 20) - 512), "its partition table describes 1048576");
    }
    mbr[446..510].fill(b'x');
    assert!(stream(&mbr, 1 << 20).is_ok(), "the boot sector of a file system");
}

#[test]
fn a_foreign_name_needs_foreign_content() {
    let Some(files) = Files::new() else { return };
    for name in ["a-sesparse.vmdk", "a-f001.vmdk", "A.VHDX", "a.avhdx", "a.vdi", "a.ova"] {
        assert_refused(open(&files.write(name, [1; 4096])), "--format raw");
    }
    assert!(open(&files.write("a-flat.vmdk", [1; 4096])).is_ok());
    let path = files.convert("b.vhdx", "vhdx -o block_size=1M");
    cut(&path, 500);
    assert_refused(open(&path), "truncated");
}
