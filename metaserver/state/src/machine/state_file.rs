//! The state as a stream of lines, each a JSON document: what a snapshot of the Raft log is made of.
//!
//! The first line has the format's number and all small tables, then every disk and every volume has a line, and the
//! last line counts them, so that a stream that was cut short is known. Equal states make equal bytes. Nothing is ever
//! held whole in memory but the state itself.

use crate::error::Error;
use crate::error::ErrorKind::Unreadable;
use crate::machine::index::Index;
use crate::machine::level::Level;
use crate::machine::ordered_table::Table;
use crate::machine::records::nodes::Disk;
use crate::machine::records::tables::Tables;
use crate::machine::records::volumes::Volume;
use crate::machine::state::State;
use levee_proto::{DiskId, VolumeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use std::io::{self, BufRead, Write};

/// Of the lines. Records gain fields with defaults; only what earlier readers would get wrong makes a new number.
const FORMAT: u32 = 1;
/// What errors call the stream.
const NAME: &str = "the state";
/// Bytes of the longest line: a volume of the largest size with all its chunks fits.
const MAX_LINE: u64 = 4 << 30;

/// The state at one moment, to be written while the state itself moves on. Making one costs next to nothing.
pub struct Frozen(Tables);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Line<T, D, V> {
    Head { format: u32, tables: T },
    Disk(DiskId, D),
    Volume(VolumeId, V),
    End { disks: usize, volumes: usize },
}

type Written<'a> = Line<&'a Tables, &'a Disk, &'a Volume>;
type Read = Line<Box<Tables>, Disk, Volume>;

/// The part of the first line that every format keeps.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Versions {
    Head {
        format: u64,
        #[serde(default)]
        tables: TablesLevel,
    },
}

#[derive(Default, Deserialize)]
struct TablesLevel {
    level: Option<Level>,
}

impl State {
    /// Checks the format of a saved state and returns its level, without parsing any record.
    pub fn saved_level(mut lines: impl BufRead) -> Result<u32, Error> {
        let mut line = Vec::new();
        let Versions::Head { format, tables } = next(&mut lines, &mut line)?;
        levee_format::check_version(NAME, format, FORMAT)?;
        Ok(tables.level.unwrap_or_else(Level::first).0)
    }

    pub fn freeze(&self) -> Frozen {
        Frozen(self.tables.clone())
    }

    /// Reads what [`Frozen::save`] wrote. What is malformed, cut short, or of a later format is an error; that the
    /// records agree with each other is not looked at: whoever stores the bytes keeps a checksum.
    pub fn load(mut lines: impl BufRead) -> Result<State, Error> {
        let mut line = Vec::new();
        read_line(&mut lines, &mut line)?;
        State::saved_level(&line[..])?;
        let Line::Head { tables, .. } = levee_format::parse::<Read>(NAME, &line)? else {
            return Err(Unreadable.because("it does not begin with the tables"));
        };
        let mut tables = *tables;
        loop {
            match next::<Read>(&mut lines, &mut line)? {
                Line::Disk(id, disk) => tables.disks.insert(id, disk),
                Line::Volume(id, volume) => _ = tables.volumes.records_mut().insert(id, volume.into()),
                Line::End { disks, volumes } if (disks, volumes) == (tables.disks.len(), tables.volumes.len()) => break,
                Line::End { .. } => return Err(Unreadable.because("records are missing")),
                Line::Head { .. } => return Err(Unreadable.because("it begins twice")),
            }
        }
        Ok(State { index: Index::of(&tables), tables })
    }
}

impl Frozen {
    pub(crate) fn into_tables(self) -> Tables {
        self.0
    }

    pub fn save(&self, to: &mut impl Write) -> io::Result<()> {
        let Tables { disks, volumes, .. } = &self.0;
        let small = Tables { disks: Table::default(), volumes: Table::default(), ..self.0.clone() };
        put(to, &Line::Head { format: FORMAT, tables: &small })?;
        disks.iter().try_for_each(|(id, disk)| put(to, &Line::Disk(*id, disk)))?;
        volumes.iter().try_for_each(|(id, volume)| put(to, &Line::Volume(*id, volume)))?;
        put(to, &Line::End { disks: disks.len(), volumes: volumes.len() })
    }
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.tables.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<State, D::Error> {
        let tables = Tables::deserialize(deserializer)?;
        let state = State { index: Index::of(&tables), tables };
        state.check().map_err(serde::de::Error::custom)?;
        Ok(state)
    }
}

fn put(to: &mut impl Write, line: &Written<'_>) -> io::Result<()> {
    serde_json::to_writer(&mut *to, line)?;
    to.write_all(b"\n")
}

fn next<T: DeserializeOwned>(lines: &mut impl BufRead, line: &mut Vec<u8>) -> Result<T, Error> {
    read_line(lines, line)?;
    Ok(levee_format::parse(NAME, line)?)
}

fn read_line(lines: &mut impl BufRead, line: &mut Vec<u8>) -> Result<(), Error> {
    line.clear();
    let read = io::Read::take(&mut *lines, MAX_LINE).read_until(b'\n', line);
    let read = read.map_err(|e| Unreadable.because(e.to_string()))?;
    if read == 0 || line.last() != Some(&b'\n') {
        return Err(Unreadable.because("it ends early"));
    }
    Ok(())
}
