//! What a cluster is to consist of, checked for what could never work.

use super::specs::{HostSpec, NodeSpec, PlaceSpec};
use crate::cli::InitPlan;
use crate::errors::Usage;
use levee_proto::api::{FailureDomain, INTERNAL_PORT_OFFSET, Location, default_copies};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// What a site of two hosts needs to survive the loss of either.
const ADD_A_WITNESS: &str = "name both hosts and a witness in --meta; a witness is any small third machine, which runs \
                             only a meta server and needs no disks";
/// Longest name of a directory for a host, as of a node.
const META_FOLDER: &str = "meta";

/// A cluster that can be set up.
pub struct Plan<'a> {
    pub args: &'a InitPlan,
}

/// One host: a meta server, a node, or both.
pub struct Host<'a> {
    /// Name of its directory.
    pub name: String,
    pub address: IpAddr,
    pub member: Option<usize>,
    pub node: Option<&'a NodeSpec>,
}

/// One node of a new cluster, or of one that runs.
pub struct NodePlan<'a> {
    pub spec: &'a NodeSpec,
    pub meta_urls: Vec<String>,
    pub is_secured: bool,
    /// Of the admin endpoint; the cores use the following ones.
    pub port: u16,
    pub cores: Option<u16>,
    pub disk_size: Option<u64>,
    pub zone: Option<&'a str>,
    pub rack: Option<&'a str>,
}

impl NodePlan<'_> {
    pub fn check(&self) -> Result<(), Usage> {
        check_reachable(self.spec.address)?;
        if let (Some(file), None) = (self.spec.disks.iter().find(|disk| !is_device(&disk.path)), self.disk_size) {
            let file = file.path.display();
            return Err(Usage(format!("{file} is not under /dev: set the size of such files with --disk-size")));
        }
        match self.port.checked_add(cores(self.cores)) {
            Some(_) => Ok(()),
            None => Err(Usage(format!("the cores need ports above {}: choose others with --node-port", self.port))),
        }
    }

    pub fn admin(&self) -> SocketAddr {
        SocketAddr::new(self.spec.address, self.port)
    }

    /// One address for each core.
    pub fn data(&self) -> Vec<SocketAddr> {
        (1..=cores(self.cores)).map(|core| SocketAddr::new(self.spec.address, self.port + core)).collect()
    }
}

impl<'a> Plan<'a> {
    /// Refuses what the daemons would refuse later, one by one, on their hosts.
    pub fn new(args: &'a InitPlan) -> Result<Self, Usage> {
        let refuse = |what: String| Err(Usage(what));
        if args.meta.len() == 2 {
            return refuse(format!(
                "--meta names 2 hosts: use 1, 3 or 5, because two meta servers stop when either fails. To survive \
                 that, {ADD_A_WITNESS}"
            ));
        }
        if ![1, 3, 5].contains(&args.meta.len()) {
            return refuse(format!("--meta names {} hosts: use 1, 3 or 5", args.meta.len()));
        }
        if let Some(twice) = duplicate(args.meta.iter().map(|host| host.address)) {
            return refuse(format!("--meta names {twice} twice: each meta server runs on a host of its own"));
        }
        if let Some(twice) = duplicate(args.node.iter().map(|node| &node.name)) {
            return refuse(format!("two nodes are called {twice}: a name is a node's identity"));
        }
        if let Some(twice) = duplicate(args.node.iter().map(|node| &node.address)) {
            return refuse(format!("two nodes have the address {twice}: a host has one storage daemon"));
        }
        check_addresses(args)?;
        let plan = Plan { args };
        args.node.iter().try_for_each(|spec| plan.node(spec).check())?;
        let named = |place: &&PlaceSpec| args.node.iter().any(|node| node.name == place.node);
        if let Some(place) = args.zone.iter().chain(&args.rack).find(|place| !named(place)) {
            return refuse(format!("no --node is called {}: its zone or rack cannot be set", place.node));
        }
        let ports = args.node_port..=args.node_port.saturating_add(cores(args.cores));
        let collides = |offset| args.meta_port.checked_add(offset).is_none_or(|port| ports.contains(&port));
        if collides(0) || collides(INTERNAL_PORT_OFFSET) {
            return refuse(format!(
                "nodes would use the ports {} to {}, the meta servers {} and {}: choose others with --node-port and \
                 --meta-port",
                ports.start(),
                ports.end(),
                args.meta_port,
                u32::from(args.meta_port) + u32::from(INTERNAL_PORT_OFFSET)
            ));
        }
        Ok(plan)
    }

    pub fn hosts(&self) -> impl Iterator<Item = Host<'a>> {
        let mut hosts: BTreeMap<IpAddr, Host<'a>> = BTreeMap::new();
        for node in &self.args.node {
            let host = Host { name: node.name.clone(), address: node.address, member: None, node: Some(node) };
            hosts.insert(node.address, host);
        }
        for (i, HostSpec { address, .. }) in self.args.meta.iter().enumerate() {
            let taken: BTreeSet<_> = hosts.values().map(|host| host.name.clone()).collect();
            let host = hosts.entry(*address).or_insert_with(|| Host {
                name: free_name(i + 1, &taken),
                address: *address,
                member: None,
                node: None,
            });
            host.member = Some(i + 1);
        }
        hosts.into_values()
    }

    pub fn member(&self, address: IpAddr) -> SocketAddr {
        SocketAddr::new(address, self.args.meta_port)
    }

    pub fn node(&self, spec: &'a NodeSpec) -> NodePlan<'a> {
        NodePlan {
            spec,
            meta_urls: self.meta_urls(),
            is_secured: !self.args.insecure,
            port: self.args.node_port,
            cores: self.args.cores,
            disk_size: self.args.disk_size,
            zone: place_of(&self.args.zone, spec),
            rack: place_of(&self.args.rack, spec),
        }
    }

    pub fn meta_urls(&self) -> Vec<String> {
        let scheme = if self.args.insecure { "http" } else { "https" };
        self.args.meta.iter().map(|host| format!("{scheme}://{}", self.member(host.address))).collect()
    }

    /// The names by which the command line has named the host with this address.
    pub fn names_of(&self, address: IpAddr) -> Vec<String> {
        let own = named_hosts(self.args).filter(|(other, _)| *other == address).filter_map(|(_, name)| name.cloned());
        own.collect::<BTreeSet<_>>().into_iter().collect()
    }

    pub fn notes(&self) -> Vec<String> {
        let resolved: BTreeMap<_, _> = named_hosts(self.args).filter_map(|(at, name)| Some((name?, at))).collect();
        let mut notes: Vec<_> =
            resolved.iter().map(|(name, at)| format!("{name} is {at}, which the files use")).collect();
        let is_local: BTreeSet<_> = named_hosts(self.args).map(|(address, _)| address.is_loopback()).collect();
        if is_local.len() > 1 {
            notes.push("some hosts have a loopback address, which the others cannot reach".into());
        }
        notes.extend(self.note_on_copies());
        notes.extend(FailureDomain::ALL.into_iter().find_map(|domain| self.note_on_quorum(domain)));
        if self.args.meta.len() == 1 {
            notes.push(
                "one meta server: while it is down, nothing can be changed, and its directory must not be lost".into(),
            );
        }
        if self.args.insecure {
            notes.push("the cluster will be open to everybody who reaches it, until `levee security enable`".into());
        }
        notes
    }

    fn storing(&self) -> impl Iterator<Item = &'a NodeSpec> {
        self.args.node.iter().filter(|node| !node.disks.is_empty())
    }

    /// Whether the host is the third vote of two storage hosts, and nothing else.
    pub fn is_witness(&self, host: &Host<'_>) -> bool {
        self.storing().count() == 2 && self.args.meta.len() > 1 && host.node.is_none()
    }

    fn note_on_copies(&self) -> Option<String> {
        let storing = self.storing().count();
        match default_copies(storing) {
            2 if self.args.meta.len() == 1 => Some(format!(
                "2 nodes have disks, and there is no witness: volumes get 2 copies, but stop when the meta server's \
                 host fails. To survive the loss of either host, {ADD_A_WITNESS}"
            )),
            2 => Some("2 nodes have disks: volumes get 2 copies, and survive the loss of any one host".into()),
            copies => (storing < copies.into())
                .then(|| "fewer than 2 nodes have disks: volumes need `--copies 1`, and have no redundancy".into()),
        }
    }

    /// Copies that survive the loss of a domain are of no use if the meta servers do not.
    fn note_on_quorum(&self, domain: FailureDomain) -> Option<String> {
        let location = |spec| Location { zone: place_of(&self.args.zone, spec), rack: place_of(&self.args.rack, spec) };
        let members: Vec<_> =
            self.hosts().filter(|it| it.member.is_some()).filter_map(|it| it.node.map(location)).collect();
        let beside = |one: &Location<'_>| members.iter().filter(|other| domain.is_shared(*one, **other)).count();
        let (most, name) = (members.iter().map(beside).max()?, domain.name());
        let copies_survive =
            domain.count(self.storing().map(location)) >= default_copies(self.storing().count()).into();
        (most > 1 && 2 * most > self.args.meta.len() && copies_survive).then(|| {
            format!(
                "{most} meta servers are in one {name}, so its loss stops the cluster: choose hosts in other {name}s"
            )
        })
    }
}

fn named_hosts(args: &InitPlan) -> impl Iterator<Item = (IpAddr, Option<&String>)> {
    let metas = args.meta.iter().map(|host| (host.address, host.name.as_ref()));
    metas.chain(args.node.iter().map(|node| (node.address, node.host_name.as_ref())))
}

/// Debian resolves a host's own name to a loopback address.
fn check_addresses(args: &InitPlan) -> Result<(), Usage> {
    let is_spread = named_hosts(args).any(|(address, _)| !address.is_loopback());
    named_hosts(args).try_for_each(|(address, name)| match name {
        Some(name) if is_spread && address.is_loopback() => {
            Err(Usage(format!("{name} is {address} here, which other hosts cannot reach: give its address instead")))
        }
        _ => check_reachable(address),
    })
}

fn check_reachable(address: IpAddr) -> Result<(), Usage> {
    match address.is_unspecified() {
        true => Err(Usage(format!("{address} is not an address that other hosts can reach"))),
        false => Ok(()),
    }
}

/// The last one that was given.
fn place_of<'a>(places: &'a [PlaceSpec], node: &NodeSpec) -> Option<&'a str> {
    places.iter().rev().find(|place| place.node == node.name).map(|place| place.place.as_str())
}

/// A directory's name that no node has.
fn free_name(number: usize, taken: &BTreeSet<String>) -> String {
    let mut name = format!("{META_FOLDER}-{number}");
    while taken.contains(&name) {
        name.push('x');
    }
    name
}

pub fn is_device(disk: &std::path::Path) -> bool {
    disk.starts_with("/dev")
}

fn duplicate<T: Ord>(all: impl Iterator<Item = T>) -> Option<T> {
    let mut seen = BTreeSet::new();
    for one in all {
        if seen.contains(&one) {
            return Some(one);
        }
        seen.insert(one);
    }
    None
}

fn cores(given: Option<u16>) -> u16 {
    given.unwrap_or_else(levee_options::machine::default_cores)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::init::specs::DiskSpec;

    fn spec(text: &str) -> Result<NodeSpec, String> {
        text.parse()
    }

    #[test]
    fn nodes_have_names_addresses_and_disks() {
        let node = spec("host-1=10.0.0.1:/dev/a,/dev/b").unwrap();
        assert_eq!((node.name.as_str(), node.disks.len()), ("host-1", 2));
        assert_eq!(spec("h=[fd00::1]:/dev/a").unwrap().address, "fd00::1".parse::<IpAddr>().unwrap());
        let disk = |path: &str, class: Option<&str>| DiskSpec { path: path.into(), class: class.map(Into::into) };
        let node = spec("h=10.0.0.1:/dev/a,class=hdd,/dev/b").unwrap();
        assert_eq!(node.disks, [disk("/dev/a", Some("class=hdd")), disk("/dev/b", None)]);
        assert_eq!(node.disks[0].option(), "/dev/a,class=hdd");
        let named = spec("h=LocalHost:/dev/a").unwrap();
        assert!(named.address.is_loopback() && named.host_name.as_deref() == Some("localhost"));
        for without in ["h=10.0.0.1", "h=10.0.0.1:", "h=[::1]"] {
            assert!(spec(without).unwrap().disks.is_empty(), "{without}");
        }
        for bad in [
            "",
            "h",
            "=10.0.0.1",
            "a/b=10.0.0.1",
            "h=10.0.1",
            "h=fd00::1",
            "h=10.0.0.1:dev/a",
            "h=10.0.0.1:/a,/a",
            "h=::1:/a",
            "h=10.0.0.1:class=ssd",
            "h=10.0.0.1:/a,class=x",
        ] {
            assert!(spec(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn folders_of_meta_servers_have_free_names() {
        let taken = BTreeSet::from(["meta-1".to_string()]);
        assert_eq!((free_name(1, &taken), free_name(2, &taken)), ("meta-1x".into(), "meta-2".into()));
    }
}
