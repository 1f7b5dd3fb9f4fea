//! How the command line of `levee init` names nodes, their disks and their places.

use crate::values;
use std::collections::BTreeSet;
use std::net::{IpAddr, ToSocketAddrs};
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

/// A host's address, or its name. Daemons need addresses, so a name is resolved once, here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostSpec {
    pub address: IpAddr,
    pub name: Option<String>,
}

impl FromStr for HostSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().trim_end_matches('.');
        if let Ok(address) = text.trim_start_matches('[').trim_end_matches(']').parse() {
            return Ok(HostSpec { address, name: None });
        }
        // The resolver would also take a shortened or mistyped address, such as 10.0.1.
        let is_label = |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
        let ends_with_word = text.rsplit('.').next().is_some_and(|last| last.starts_with(char::is_alphabetic));
        if !text.split('.').all(is_label) || !ends_with_word {
            return Err(format!(
                "'{text}' is not an IP address or a host name; it has no port, and an IPv6 address is written [ADDRESS]"
            ));
        }
        let found = (text, 0).to_socket_addrs().map_err(|error| format!("cannot resolve '{text}': {error}"))?;
        let best = found.map(|found| found.ip()).min_by_key(|address| (address.is_loopback(), address.is_ipv6()));
        Ok(HostSpec { address: best.ok_or(format!("'{text}' has no address"))?, name: Some(text.to_ascii_lowercase()) })
    }
}

/// `NAME=HOST[:DISK,...]`; an IPv6 address that disks follow stands in brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSpec {
    pub name: String,
    pub address: IpAddr,
    pub host_name: Option<String>,
    pub disks: Vec<DiskSpec>,
}

impl FromStr for NodeSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, rest) = text.split_once('=').ok_or("use NAME=ADDRESS:DISK,DISK")?;
        let name = values::name(name)?;
        let (HostSpec { address, name: host_name }, disks) = host_and_disks(rest)?;
        if disks.iter().map(|disk| &disk.path).collect::<BTreeSet<_>>().len() < disks.len() {
            return Err("a disk is named twice".into());
        }
        Ok(NodeSpec { name, address, host_name, disks })
    }
}

fn host_and_disks(text: &str) -> Result<(HostSpec, Vec<DiskSpec>), String> {
    let (host, disks) = match text.strip_prefix('[').and_then(|text| text.split_once(']')) {
        Some((host, rest)) => (host, rest.strip_prefix(':').unwrap_or(rest)),
        None => text.split_once(':').unwrap_or((text, "")),
    };
    // The first group of an IPv6 address without brackets must not be looked up as a name.
    let disks = DiskSpec::list(disks).map_err(|why| format!("{why}; an IPv6 address is written [ADDRESS]"))?;
    Ok((host.parse()?, disks))
}
