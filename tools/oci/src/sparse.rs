//! Sparse files in tar archives: GNU's old format, and its three formats in PAX records.

use crate::fields::{BLOCK, Records, numeric, record};
use crate::limits::MAX_EXTENSIONS;
use anyhow::{Context, Result, ensure};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use tar::Header;

pub const MAP: &str = "GNU.sparse.map";
pub const NAME: &str = "GNU.sparse.name";
const MALFORMED: &str = "the map of a sparse file is malformed or too large";
/// Bytes of a number in the old format.
const NUMBER: usize = 12;

pub struct Map {
    size: u64,
    /// The offset and the length of each part that has data, in turn.
    numbers: Vec<u64>,
}

impl Map {
    /// The header has four parts, and says whether blocks with more follow it.
    pub fn of_old(header: &Header, source: &mut impl Read) -> Result<Map> {
        let number = |field: &[u8]| numeric(field).and_then(|number| u64::try_from(number).ok()).context(MALFORMED);
        let mut map = Map { size: number(&header.as_bytes()[483..495])?, numbers: Vec::new() };
        let (mut block, mut parts) = (*header.as_bytes(), 386..482);
        for _ in 0..MAX_EXTENSIONS / BLOCK as u64 {
            for part in block[parts.clone()].chunks(2 * NUMBER).take_while(|part| part[0] != 0) {
                map.numbers.extend([number(&part[..NUMBER])?, number(&part[NUMBER..])?]);
            }
            if block[parts.end] == 0 {
                return Ok(map);
            }
            source.read_exact(&mut block).context(MALFORMED)?;
            parts = 0..504;
        }
        anyhow::bail!(MALFORMED)
    }

    /// `None` if the file is not sparse. The newest format has its map at the start of the content.
    pub fn of_pax(records: &Records, content: &mut impl Read) -> Option<Result<Map>> {
        let size = size_in(records)?;
        let numbers = match (record(records, "GNU.sparse.major"), record(records, MAP)) {
            (Some(b"1"), _) => read_numbers(content),
            (_, Some(list)) => list.split(|byte| *byte == b',').map(decimal).collect(),
            (_, None) => Some(Vec::new()),
        };
        Some(decimal(size).zip(numbers).map(|(size, numbers)| Map { size, numbers }).context(MALFORMED))
    }

    pub fn expand(&self, content: &mut io::Take<impl Read>, file: &mut File) -> Result<()> {
        let (parts, odd) = self.numbers.as_chunks();
        let stored = parts.iter().try_fold(0u64, |sum, [_, len]| sum.checked_add(*len));
        ensure!(odd.is_empty() && stored == Some(content.limit()), MALFORMED);
        file.set_len(self.size)?;
        let mut end = 0;
        for [offset, len] in parts {
            end = offset.checked_add(*len).filter(|next| *offset >= end && *next <= self.size).context(MALFORMED)?;
            file.seek(SeekFrom::Start(*offset))?;
            io::copy(&mut content.take(*len), file)?;
        }
        Ok(())
    }
}

/// Present only for a sparse file.
pub fn size_in(records: &Records) -> Option<&[u8]> {
    record(records, "GNU.sparse.size").or(record(records, "GNU.sparse.realsize"))
}

fn decimal(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// The count of parts and then their numbers, one on each line, padded to whole blocks.
fn read_numbers(content: &mut impl Read) -> Option<Vec<u64>> {
    let (mut numbers, mut line, mut block) = (Vec::new(), Vec::new(), [0; BLOCK]);
    for _ in 0..MAX_EXTENSIONS / BLOCK as u64 {
        content.read_exact(&mut block).ok()?;
        for byte in block {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            numbers.push(decimal(&std::mem::take(&mut line))?);
            if numbers[0].checked_mul(2) == Some(numbers.len() as u64 - 1) {
                return Some(numbers.split_off(1));
            }
        }
    }
    None
}
