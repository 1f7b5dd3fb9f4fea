//! How the command line of `levee init` names nodes, their disks and their places.

use crate::values;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

/// A disk as a storage daemon's option names it: a path, and what it is if that is not to be found out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskSpec {
    pub path: PathBuf,
    /// `class=ssd` or `class=hdd`.
    pub class: Option<String>,
}

impl DiskSpec {
    /// Takes a list apart, in which a class follows its disk.
    fn list(text: &str) -> Result<Vec<DiskSpec>, String> {
        let mut disks: Vec<DiskSpec> = Vec::new();
        for word in text.split(',').filter(|word| !word.is_empty()) {
            match (word, disks.last_mut()) {
                ("class=ssd" | "class=hdd", Some(disk)) if disk.class.is_none() => disk.class = Some(word.into()),
                (path, _) if path.starts_with('/') => disks.push(DiskSpec { path: path.into(), class: None }),
                (other, _) => {
                    return Err(format!(
                        "'{other}' is not a disk: use an absolute path, optionally followed by ,class=ssd or \
                         ,class=hdd"
                    ));
                }
            }
        }
        Ok(disks)
    }

    /// As the option has it.
    pub fn option(&self) -> String {
        let class = self.class.iter().map(|class| format!(",{class}"));
        std::iter::once(self.path.display().to_string()).chain(class).collect()
    }
}

/// `NODE=PLACE`: in which zone or rack a node is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlaceSpec {
    pub node: String,
    pub place: String,
}

impl FromStr for PlaceSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (node, place) = text.split_once('=').ok_or("use NODE=PLACE")?;
        Ok(PlaceSpec { node: values::name(node)?, place: values::name(place)? })
    }
}

/// `NAME=ADDRESS[:DISK,...]`; an IPv6 address that disks follow stands in brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSpec {
    pub name: String,
    pub address: IpAddr,
    pub disks: Vec<DiskSpec>,
}

impl FromStr for NodeSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, rest) = text.split_once('=').ok_or("use NAME=ADDRESS:DISK,DISK")?;
        let name = values::name(name)?;
        let (address, disks) = address_and_disks(rest)?;
        let disks = DiskSpec::list(disks)?;
        if disks.iter().map(|disk| &disk.path).collect::<BTreeSet<_>>().len() < disks.len() {
            return Err("a disk is named twice".into());
        }
        Ok(NodeSpec { name, address, disks })
    }
}

fn address_and_disks(text: &str) -> Result<(IpAddr, &str), String> {
    let wrong = |address: &str| format!("'{address}' is not an IP address (an IPv6 address is written [ADDRESS])");
    if let Some((address, rest)) = text.strip_prefix('[').and_then(|text| text.split_once(']')) {
        let disks = rest.strip_prefix(':').unwrap_or(rest);
        return Ok((address.parse().map_err(|_| wrong(address))?, disks));
    }
    let (address, disks) = text.split_once(':').unwrap_or((text, ""));
    Ok((address.parse().map_err(|_| wrong(address))?, disks))
}
