//! Finds an image in an OCI layout, which is a directory or a tar archive of one.

use crate::archive;
use crate::blob::{Checked, Digest};
use crate::limits::{MAX_DOCUMENT, MAX_LAYERS, MAX_MEMBER_NAME, MAX_MEMBERS, MAX_NESTING};
use anyhow::{Context, Result, bail, ensure};
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Take};
use std::path::{Path, PathBuf};

const TAG: &str = "org.opencontainers.image.ref.name";

#[derive(Deserialize)]
pub(crate) struct Descriptor {
    pub digest: Digest,
    pub size: u64,
    platform: Option<Platform>,
    annotations: Option<BTreeMap<String, String>>,
}

impl Descriptor {
    fn is_called(&self, reference: &str) -> bool {
        // A tag must not be able to pose as a digest.
        match Digest::try_from(reference.to_string()) {
            Ok(digest) => self.digest.text == digest.text,
            Err(_) => self.annotations.as_ref().and_then(|all| all.get(TAG)).is_some_and(|tag| tag == reference),
        }
    }
}

#[derive(Deserialize)]
struct Platform {
    os: String,
    architecture: String,
    variant: Option<String>,
}

impl Platform {
    fn is_supported(&self) -> bool {
        self.os == "linux" && self.architecture == "amd64"
    }
}

/// An index or a manifest.
#[derive(Deserialize)]
struct Document {
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

#[derive(Deserialize)]
struct Config {
    #[serde(flatten)]
    platform: Platform,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Vec<Digest>,
}

/// It needs no path once it is open, so it can be read from another root directory.
pub(crate) enum Layout {
    Directory(File),
    /// With the offset and the size of each file.
    Archive(File, BTreeMap<PathBuf, (u64, u64)>),
}

impl Layout {
    fn open(path: &Path) -> Result<Layout> {
        if path.metadata()?.is_dir() {
            return Ok(Layout::Directory(File::open(path)?));
        }
        ensure!(path.is_file(), "it is neither a directory nor a regular file");
        let (file, mut members) = (File::open(path)?, BTreeMap::new());
        let skip = |file: &mut &File, len: u64| file.seek_relative(len.cast_signed()).map(|()| len);
        archive::for_each(&file, skip, |member| {
            let path = member.path()?;
            if member.kind().is_file() && path.as_os_str().len() <= MAX_MEMBER_NAME {
                members.insert(path, ((&file).stream_position()?, member.content.limit()));
            }
            ensure!(members.len() <= MAX_MEMBERS, "it has more than {MAX_MEMBERS} files");
            Ok(())
        })
        .context("it must be an uncompressed archive of an OCI layout")?;
        Ok(Layout::Archive(file, members))
    }

    /// Only the file that was opened last may be read: those of an archive share their position.
    fn file(&self, name: &str) -> Result<Take<File>> {
        match self {
            Layout::Directory(dir) => {
                let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
                let file = openat2(dir, name, flags, Mode::empty(), ResolveFlags::BENEATH);
                let file = File::from(file.with_context(|| format!("{name} is not in the layout"))?);
                let metadata = file.metadata()?;
                ensure!(metadata.is_file(), "{name} is not a regular file");
                Ok(file.take(metadata.len()))
            }
            Layout::Archive(file, members) => {
                let member = members.get(&Path::new("/").join(name));
                let &(offset, size) = member.with_context(|| format!("{name} is not in the layout"))?;
                let mut file = file.try_clone()?;
                file.seek(SeekFrom::Start(offset))?;
                Ok(file.take(size))
            }
        }
    }

    pub fn blob(&self, Descriptor { digest, size, .. }: &Descriptor) -> Result<Checked<Take<File>>> {
        let file = self.file(&format!("blobs/{}", digest.text.replace(':', "/")))?;
        ensure!(file.limit() == *size, "{} has {} bytes instead of {size}", digest.text, file.limit());
        Ok(Checked::new(file, digest))
    }

    fn document(&self, descriptor: &Descriptor) -> Result<Vec<u8>> {
        let mut blob = self.blob(descriptor)?;
        let bytes = read_document(&mut blob)?;
        blob.finish().map(|()| bytes)
    }
}

fn read_document(source: impl Read) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let len = source.take(MAX_DOCUMENT + 1).read_to_end(&mut bytes)?;
    ensure!(len as u64 <= MAX_DOCUMENT, "a JSON document has more than {MAX_DOCUMENT} bytes");
    Ok(bytes)
}

pub struct Image {
    /// That of its manifest.
    pub digest: String,
    pub(crate) config: Vec<u8>,
    pub(crate) layout: Layout,
    /// Lowest first, each with the digest of its uncompressed form.
    pub(crate) layers: Vec<(Descriptor, Digest)>,
}

impl Image {
    /// `reference` is a tag or a digest in the layout's index.
    pub fn open(path: &Path, reference: Option<&str>) -> Result<Image> {
        let layout = Layout::open(path)?;
        let index = layout.file("index.json").context("it is not an OCI layout, which `skopeo copy` can create")?;
        let index: Document = serde_json::from_slice(&read_document(index)?).context("index.json is malformed")?;
        let mut candidates = index.manifests.unwrap_or_default();
        if let Some(reference) = reference {
            candidates.retain(|candidate| candidate.is_called(reference));
            ensure!(!candidates.is_empty(), "its index.json has no image '{reference}'");
        }
        for _ in 0..MAX_NESTING {
            let chosen = choose(candidates)?;
            match serde_json::from_slice(&layout.document(&chosen)?).context("a manifest is malformed")? {
                Document { manifests: Some(nested), config: None, layers: None } => candidates = nested,
                Document { manifests: None, config: Some(config), layers: Some(layers) } => {
                    return Image::new(layout, chosen.digest.text, &config, layers);
                }
                _ => bail!("{} is neither a manifest nor an index", chosen.digest.text),
            }
        }
        bail!("it has more than {MAX_NESTING} levels of indexes")
    }

    fn new(layout: Layout, digest: String, config: &Descriptor, layers: Vec<Descriptor>) -> Result<Image> {
        let config = layout.document(config)?;
        let Config { platform, rootfs } = serde_json::from_slice(&config).context("its configuration is malformed")?;
        ensure!(platform.is_supported(), "it has no image for linux/amd64");
        ensure!(layers.len() <= MAX_LAYERS, "it has more than {MAX_LAYERS} layers");
        ensure!(layers.len() == rootfs.diff_ids.len(), "its manifest and its configuration list different layers");
        Ok(Image { digest, config, layout, layers: layers.into_iter().zip(rootfs.diff_ids).collect() })
    }
}

/// Of several variants for this platform, the lowest runs on all hosts.
fn choose(mut candidates: Vec<Descriptor>) -> Result<Descriptor> {
    let variant = |candidate: &Descriptor| candidate.platform.as_ref().and_then(|platform| platform.variant.clone());
    candidates.retain(|candidate| candidate.platform.as_ref().is_none_or(Platform::is_supported));
    let lowest = candidates.iter().map(variant).min().flatten();
    candidates.retain(|candidate| variant(candidate) == lowest);
    let chosen = candidates.pop().context("it has no image for linux/amd64")?;
    let is_unique = candidates.iter().all(|other| other.digest.text == chosen.digest.text);
    ensure!(is_unique, "it has several images: select one with --ref");
    Ok(chosen)
}
