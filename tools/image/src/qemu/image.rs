//! A disk in a format that QEMU decodes.

use std::io::{self, BufRead, BufReader};

use serde_json::Value;
use tempfile::TempDir;

use super::process::{Input, Process};
use super::relay::Relay;
use super::server::Server;
use super::vmdk;
use crate::content::data_bytes;
use crate::error::Result;
use crate::file::{Medium, ReadFile};
use crate::limits::MAX_SIZE;

pub(crate) struct QemuImage {
    file: ReadFile,
    input: Input,
    server: Server,
    /// The files with the data, each with the offset in the disk at which it ends.
    extents: Vec<(ReadFile, u64)>,
    /// Of a split VMDK.
    directory: Option<TempDir>,
    /// Bytes of data that were read; `None` if there is no limit.
    expanded: Option<u64>,
}

impl QemuImage {
    pub fn single(file: ReadFile, driver: &str, any_expansion: bool) -> Result<QemuImage> {
        // QEMU would fill the last sector with zeros.
        if driver == "vhdx" && !file.len.is_multiple_of(512) {
            return file.damaged("it ends within a sector: is the file truncated?");
        }
        let relay = Relay::new(file.clone())?;
        if driver == "vmdk" {
            vmdk::check_header(&file, &relay.header)?;
        }
        QemuImage::open(file.clone(), Input::relayed(driver, relay), vec![file], any_expansion)
    }

    pub fn split(descriptor: ReadFile, any_name: bool, any_expansion: bool) -> Result<QemuImage> {
        let vmdk::Split { input, extents, directory } = vmdk::open(&descriptor, any_name)?;
        Ok(QemuImage { directory: Some(directory), ..QemuImage::open(descriptor, input, extents, any_expansion)? })
    }

    fn open(file: ReadFile, input: Input, extents: Vec<ReadFile>, any_expansion: bool) -> Result<QemuImage> {
        let info = info(&input).map_err(|e| file.unreadable(e))?;
        if info.get("backing-filename").is_some() {
            return file.refused(vmdk::HAS_PARENT);
        }
        let parts = info["format-specific"]["data"]["extents"].as_array();
        let parts = parts.map_or(std::slice::from_ref(&info), Vec::as_slice);
        // QEMU skips extents that it does not support, which would shift the others.
        if parts.len() != extents.len() {
            return file.refused(format!("QEMU supports only {} of its {} extents", parts.len(), extents.len()));
        }
        let ends = parts.iter().scan(0u64, |end, part| {
            *end = end.saturating_add(part["virtual-size"].as_u64().unwrap_or(0));
            Some(*end)
        });
        let extents = extents.into_iter().zip(ends).collect();
        let server = Server::start(&input, Vec::new()).map_err(|e| file.unreadable(e))?;
        if server.size() > MAX_SIZE {
            return file.refused(format!("its disk of {} bytes is larger than the largest volume", server.size()));
        }
        Ok(QemuImage { file, input, server, extents, directory: None, expanded: (!any_expansion).then_some(0) })
    }

    pub fn size(&self) -> u64 {
        self.server.size()
    }

    /// QEMU reads zeros beyond the end of a file, so this compares its map of the disk with the files' lengths.
    pub fn check(&mut self) -> Result<()> {
        let failed = |error| self.file.unreadable(error);
        let mut map = Process::start("qemu-img", &["map", "--output=json"], &self.input).map_err(failed)?;
        let mut last_compressed = None;
        // An array with one range in each line, which may be too large to keep.
        for line in map.child.stdout.take().into_iter().flat_map(|stdout| BufReader::new(stdout).lines()) {
            let range = line.and_then(|line| Ok(serde_json::from_str::<Value>(line.trim_matches(['[', ']', ',']))?));
            let range = range.map_err(|error| failed(map.explain(error)))?;
            let (Some(start), Some(len)) = (range["start"].as_u64(), range["length"].as_u64()) else {
                return self.file.refused("the output of `qemu-img map` is not understood");
            };
            let extent = self.extents.get(self.extents.partition_point(|(_, end)| *end <= start));
            match (range["offset"].as_u64(), extent) {
                (Some(offset), Some((extent, _))) => extent.require(offset, len, "data")?,
                _ if range["data"] == true => last_compressed = start.saturating_add(len).checked_sub(1),
                _ => {}
            }
        }
        map.wait().map_err(failed)?;
        // Compressed data has no offset in the map. It is stored in order, so truncation damages its end.
        if let Some(Err(error)) = last_compressed.map(|offset| self.server.read_at(offset, &mut [0])) {
            return self.file.damaged(format!("{error}: is the file truncated?"));
        }
        // An import that is killed later then leaves nothing behind.
        self.directory = None;
        Ok(())
    }

    pub fn next_data(&self, from: u64) -> Result<Option<u64>> {
        self.server.next_data(from).map_err(|e| self.file.unreadable(e))
    }

    pub fn read(&mut self, offset: u64, into: &mut [u8]) -> Result<()> {
        self.server.read_at(offset, into).map_err(|e| self.file.unreadable(e))?;
        let Some(expanded) = &mut self.expanded else { return Ok(()) };
        *expanded += data_bytes(into);
        let stored = self.extents.iter().fold(0u64, |sum, (extent, _)| sum.saturating_add(extent.len));
        self.file.check_expansion(stored, *expanded)
    }

    pub fn rewind(&mut self) {
        self.expanded = self.expanded.map(|_| 0);
    }

    pub fn finish(&self) -> Result<()> {
        self.extents.iter().try_for_each(|(extent, _)| extent.finish())
    }
}

fn info(input: &Input) -> io::Result<Value> {
    let mut process = Process::start("qemu-img", &["info", "--output=json"], input)?;
    let mut text = Vec::new();
    process.child.stdout.take().map(|mut stdout| io::copy(&mut stdout, &mut text)).transpose()?;
    process.wait()?;
    Ok(serde_json::from_str(&String::from_utf8_lossy(&text))?)
}
