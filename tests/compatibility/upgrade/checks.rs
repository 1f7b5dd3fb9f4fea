//! The steps of the test of a fixture.

use crate::cluster::Cluster;
use crate::contents::{Contents, Disk, Kind, Setting};
use levee_harness::command::Ran;
use levee_harness::guest::{BLOCK, Guest, REQUEST, pattern};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Volumes are served again where they were attached, and a guest reads all of their bytes.
pub fn attached_volumes(cluster: &Cluster, contents: &Contents) {
    for (Disk { name, model, .. }, node) in &contents.attached {
        let volume = cluster.ok(&["volume", "show", name]);
        assert!(!volume["attachment"].is_null(), "{name} is no longer attached: {volume:#}");
        let mut guest = Guest::connect(&cluster.attach(name, node));
        assert_equal(name, model, |offset, len| guest.read(offset, len));
        guest.close();
        cluster.ok(&["volume", "detach", name, "--force", "--yes"]);
    }
}

pub fn settings(cluster: &Cluster, settings: &[Setting]) {
    for setting in settings {
        let document = cluster.ok(&setting.command.split(' ').collect::<Vec<_>>());
        assert_eq!(document.pointer(&setting.pointer), Some(&setting.value), "{}: {document:#}", setting.command);
    }
}

pub fn settings_and_tokens(cluster: &Cluster, contents: &Contents) {
    settings(cluster, &contents.settings);
    for (file, volume) in &contents.tokens {
        let visible = cluster.ok(&["volume", "list", "--token-file", file]);
        let names: Vec<_> = visible.as_array().unwrap().iter().map(|volume| &volume["name"]).collect();
        assert_eq!(names, [volume]);
    }
}

/// Returns the volumes that were in the trash.
pub fn undelete(cluster: &Cluster, contents: &Contents) -> Vec<Disk> {
    for volume in &contents.trash {
        cluster.ok(&["volume", "undelete", &volume.name]);
    }
    contents.trash.clone()
}

pub fn compare(cluster: &Cluster, disks: &[Disk]) {
    // The export of a snapshot attaches its volume, so those of one volume take turns.
    let volume = |disk: &Disk| disk.name.split('@').next().unwrap().to_string();
    let mut disks = disks.to_vec();
    disks.sort_by_key(volume);
    let families: Vec<_> = disks.chunk_by(|a, b| volume(a) == volume(b)).collect();
    in_parallel(families, |family| family.iter().for_each(|disk| compare_export(cluster, disk)));
}

/// This also checks the parity of packs.
pub fn verify_copies(cluster: &Cluster) {
    cluster.wait_until_healthy();
    in_parallel(cluster.ok(&["volume", "list"]).as_array().unwrap(), |volume| {
        let name = volume["name"].as_str().unwrap();
        let ran = Ran::of(&mut cluster.command(&["volume", "verify", name, "--timeout", "60s", "--json"]));
        let Some(is_equal) = ran.json()["equal"].as_bool() else { panic!("{name} was not verified: {}", ran.stderr) };
        assert!(is_equal, "a stored copy is bad: {}{}", ran.stdout, ran.stderr);
        ran.expect(0);
    });
}

pub fn restore_backups(cluster: &Cluster, contents: &Contents) {
    in_parallel(contents.backups.iter().enumerate(), |(index, backup)| {
        let options: Vec<_> = backup.options.iter().map(String::as_str).collect();
        let restored = Disk { kind: Kind::Volume, name: format!("restored-{index}"), ..backup.snapshot.clone() };
        cluster.ok(&[&["backup", "verify", &backup.snapshot.name], &options[..]].concat());
        cluster.ok(&[&["backup", "restore", &backup.snapshot.name, &restored.name], &options[..]].concat());
        compare_export(cluster, &restored);
    });
}

pub fn import_diffs(cluster: &Cluster, contents: &Contents) {
    let Some((_, first)) = contents.diffs.first() else { return };
    cluster.ok(&["volume", "create", "imported", "--size", &size(first).to_string()]);
    for (stream, model) in &contents.diffs {
        Ran::of(cluster.command(&["snapshot", "import-diff", "imported"]).stdin(File::open(stream).unwrap())).expect(0);
        compare_export(cluster, &Disk { kind: Kind::Volume, name: "imported".into(), model: model.clone() });
    }
}

/// Overwrites and discards old data of each volume, and changes its model in the same way.
pub fn write(cluster: &Cluster, disks: &[Disk]) {
    in_parallel(volumes(disks), |volume| {
        let model = File::options().write(true).open(&volume.model).unwrap();
        let mut guest = Guest::connect(&cluster.attach(&volume.name, "node-2"));
        let block = BLOCK as u64;
        for number in [1, size(&volume.model) / block - 1] {
            guest.begin_block(number * block);
            model.write_all_at(&pattern(number), number * block).unwrap();
        }
        guest.finish();
        guest.discard(3 * block, block);
        model.write_all_at(&[0; BLOCK], 3 * block).unwrap();
        guest.close();
        // The node may not have reported yet that the guest has left.
        cluster.ok(&["volume", "detach", &volume.name, "--force", "--yes"]);
    });
}

fn compare_export(cluster: &Cluster, disk: &Disk) {
    let directory = tempfile::tempdir_in(&cluster.root).unwrap();
    let path = directory.path().join("export");
    let noun = if disk.kind == Kind::Image { "image" } else { "volume" };
    cluster.ok(&[noun, "export", &disk.name, path.to_str().unwrap(), "--format", "raw", "--timeout", "60s"]);
    assert_eq!(size(&path), size(&disk.model), "the size of {}", disk.name);
    let export = File::open(path).unwrap();
    assert_equal(&disk.name, &disk.model, |offset, len| read(&export, offset, len));
}

fn assert_equal(name: &str, model: &Path, mut actual: impl FnMut(u64, usize) -> Vec<u8>) {
    let (size, model) = (size(model), File::open(model).unwrap());
    for offset in (0..size).step_by(REQUEST) {
        let len = (size - offset).min(REQUEST as u64) as usize;
        let (found, expected) = (actual(offset, len), read(&model, offset, len));
        if found != expected {
            let at = found.iter().zip(&expected).take_while(|(a, b)| a == b).count();
            let show = |bytes: &[u8]| bytes[at / 512 * 512..][..48].escape_ascii().to_string();
            panic!(
                "{name} differs at byte {}: found {}, expected {}",
                offset + at as u64,
                show(&found),
                show(&expected)
            );
        }
    }
}

fn read(file: &File, offset: u64, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, offset).unwrap();
    bytes
}

fn size(path: &Path) -> u64 {
    std::fs::metadata(path).unwrap().len()
}

fn volumes(disks: &[Disk]) -> impl Iterator<Item = &Disk> {
    disks.iter().filter(|disk| disk.kind == Kind::Volume)
}

/// The commands mostly wait for volumes to be attached and detached.
fn in_parallel<T: Send>(items: impl IntoIterator<Item = T>, work: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        for thread in threads {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    });
}
