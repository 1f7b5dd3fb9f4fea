//! Failure domains: which nodes fail together. Every rule about zones and racks compares nodes with these types.

/// A kind of failure domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureDomain {
    Zone,
    Rack,
}

/// The zone and rack of a node. A node without one is a zone or rack by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location<'a> {
    pub zone: Option<&'a str>,
    pub rack: Option<&'a str>,
}

/// How many other nodes are in a node's zone, and in its rack. The smaller pair is the better place for a copy.
pub type Neighbors = (usize, usize);

impl FailureDomain {
    /// The widest first.
    pub const ALL: [FailureDomain; 2] = [FailureDomain::Zone, FailureDomain::Rack];

    pub fn name(self) -> &'static str {
        match self {
            FailureDomain::Zone => "zone",
            FailureDomain::Rack => "rack",
        }
    }

    /// Identifies the node's domain of this kind, if it names one. Racks of different zones may have the same name.
    pub fn of(self, node: Location<'_>) -> Option<Location<'_>> {
        match self {
            FailureDomain::Zone => node.zone.map(|_| Location { rack: None, ..node }),
            FailureDomain::Rack => node.rack.map(|_| node),
        }
    }

    pub fn is_shared(self, a: Location<'_>, b: Location<'_>) -> bool {
        self.of(a).is_some_and(|own| self.of(b) == Some(own))
    }

    /// How many domains of this kind the nodes are in.
    pub fn count<'a>(self, nodes: impl Iterator<Item = Location<'a>>) -> usize {
        let domains = nodes.enumerate().map(|(position, node)| self.of(node).ok_or(position));
        domains.collect::<std::collections::BTreeSet<_>>().len()
    }
}

impl Location<'_> {
    pub fn neighbors<'b>(self, others: impl Iterator<Item = Location<'b>>) -> Neighbors {
        others.fold((0, 0), |(zone, rack), other| {
            let shares = |domain: FailureDomain| usize::from(domain.is_shared(self, other));
            (zone + shares(FailureDomain::Zone), rack + shares(FailureDomain::Rack))
        })
    }
}

impl super::NodeDomains {
    pub fn location(&self) -> Location<'_> {
        Location { zone: self.zone.as_deref(), rack: self.rack.as_deref() }
    }
}
