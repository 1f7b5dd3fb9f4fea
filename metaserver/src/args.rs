//! The command line.

use crate::error::Error;
use crate::keys::ProviderArgs;
use crate::limits::{CHANGE_RATE, CLIENT_RATE};
use crate::traffic::rates::Rates;
use clap::Parser;
use levee_leader::policy::Policy;
use levee_meta_state::{LEVEL, MIN_LEVEL};
use levee_proto::api::ProblemKind;
use levee_proto::units::{parse_rate, parse_seconds};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Meta server of a Levee cluster.
///
/// One, three or five of them form a group that keeps working while a minority is down. Any member answers API
/// requests. On the first start of a group, the member with the lowest id sets it up once all others are reachable.
///
/// `levee-metad recover --help` explains recovery from the permanent loss of most members, and `levee-metad
/// admin-token --help` from the loss of all admin tokens.
#[derive(Clone, Debug, Parser)]
#[command(name = "levee-metad", version, after_help = EXAMPLE, max_term_width = 100)]
pub struct Args {
    /// File with options: TOML, one `name = value` per line; the command line takes precedence
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// Check the options, and the files that they name, then exit
    #[arg(long = levee_options::CHECK)]
    pub check_config: bool,

    /// Number of this member within the group; it never changes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub id: u64,

    /// Address for the API; daemons and members of a secured cluster use the port 10 above it
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7400", value_parser = parse_listen)]
    pub listen: String,

    /// Directory for this member's data; created if it is missing
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,

    /// All members, including this one; without it, the member is a group of one
    #[arg(long, value_name = "N=URL,...", value_delimiter = ',', value_parser = parse_peer)]
    pub peers: Vec<(u64, String)>,

    /// Where other members and clients reach this one [default: its URL in --peers, else --listen]
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    pub url: Option<String>,

    /// Join an existing group through these members; --dir must be empty
    ///
    /// The meta server retries until it is added. After that, the option has no effect.
    #[arg(long, value_name = "URL,...", value_delimiter = ',', value_parser = parse_url, conflicts_with = "peers")]
    pub join: Vec<String>,

    /// File with this member's first credentials from `levee init`, or with a token from `levee meta token`
    ///
    /// It is used once; renewed credentials are kept in --dir. A member that has never had any is open to everybody.
    #[arg(long, value_name = "FILE")]
    pub credentials: Option<PathBuf>,

    /// More host names and addresses under which clients reach this member, such as that of a load balancer
    ///
    /// They go into its certificate. Requests for other host names are refused.
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', value_parser = parse_api_name)]
    pub api_names: Vec<String>,

    /// Also serve the dashboard and the API here, with the certificate of --dashboard-certificate
    ///
    /// Add its host name to --api-names. `levee` and the drivers keep using --listen.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_listen)]
    #[arg(requires_all = ["dashboard_certificate", "dashboard_key"])]
    pub dashboard_listen: Option<String>,

    /// Its certificate, followed by the intermediate ones, in PEM format; a renewed file needs no restart
    #[arg(long, value_name = "FILE", requires = "dashboard_listen")]
    pub dashboard_certificate: Option<PathBuf>,

    /// The key of that certificate, in PEM format
    #[arg(long, value_name = "FILE", requires = "dashboard_listen")]
    pub dashboard_key: Option<PathBuf>,

    /// Also accept bearer tokens of the OpenID Connect provider with this issuer
    #[arg(long, value_name = "URL", requires_all = ["oidc_audience", "oidc_jwks"])]
    pub oidc_issuer: Option<String>,

    /// The audience that its tokens must name
    #[arg(long, value_name = "NAME", requires = "oidc_issuer")]
    pub oidc_audience: Option<String>,

    /// Its public keys as a JWK set: a file, or an https URL
    #[arg(long, value_name = "FILE|URL", requires = "oidc_issuer")]
    pub oidc_jwks: Option<String>,

    /// The claim that lists levee-viewer, levee-operator or levee-admin; dots lead into objects
    #[arg(long, value_name = "NAME", default_value = "groups")]
    pub oidc_role_claim: String,

    #[command(flatten)]
    pub providers: ProviderArgs,

    /// Behave as the program that knew commands up to this level
    #[arg(long, value_name = "N", hide = true, default_value_t = LEVEL, value_parser = parse_level)]
    pub level: u32,

    /// A storage daemon that has not reported for this long is down; daemons report every second
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = parse_seconds)]
    pub down_after: u64,

    /// Re-replicate the data of a storage daemon that has been unreachable for this long
    ///
    /// Copies follow a volume that has migrated or failed over after the same time.
    #[arg(long, value_name = "PERIOD", default_value = "10m", value_parser = parse_seconds)]
    pub repair_after: u64,

    /// Limit for background copying in the whole cluster, in bytes per second, such as 500M [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = positive_rate)]
    pub repair_rate: Option<u64>,

    /// Requests per second allowed for one client (address); 0: no limit
    ///
    /// Requests of storage daemons do not count.
    #[arg(long, value_name = "N", default_value_t = CLIENT_RATE)]
    pub client_rate: u32,

    /// Changes per second allowed for all clients together; 0: no limit
    #[arg(long, value_name = "N", default_value_t = CHANGE_RATE)]
    pub change_rate: u32,

    /// Log entries between two snapshots of the state
    #[arg(long, value_name = "N", default_value_t = 5000, value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_every: u64,
}

fn parse_listen(text: &str) -> Result<String, String> {
    let is_valid =
        |(host, port): (&str, &str)| !host.is_empty() && !host.contains(['/', ',', ' ']) && port.parse::<u16>().is_ok();
    let text = text.trim();
    text.rsplit_once(':')
        .is_some_and(is_valid)
        .then(|| text.into())
        .ok_or("use HOST:PORT, such as 10.0.0.1:7400".into())
}

/// Certificates and the check of the `Host` header need the bare name. Releases have accepted any text here.
fn parse_api_name(text: &str) -> Result<String, String> {
    let text = text.trim();
    let url = reqwest::Url::parse(&if text.contains("://") { text.into() } else { format!("https://{text}") });
    let host = url.as_ref().ok().and_then(|url| url.host_str()).map(|host| host.trim_matches(['[', ']']));
    match host {
        _ if text.is_empty() || text.parse::<IpAddr>().is_ok() => {}
        Some(host) if host.eq_ignore_ascii_case(text) => {}
        Some(host) => {
            eprintln!("levee-metad: warning: --api-names takes no scheme, port or path: '{text}' is read as '{host}'");
            return Ok(host.into());
        }
        None => eprintln!("levee-metad: warning: --api-names '{text}' is not a host name, so no client can use it"),
    }
    Ok(text.into())
}

fn positive_rate(text: &str) -> Result<u64, String> {
    match parse_rate(text)? {
        0 => Err("nothing could be re-replicated: use a rate above 0".into()),
        rate => Ok(rate),
    }
}

const EXAMPLE: &str = "\
Example, three members on three hosts; this one is the first:
  levee-metad --id 1 --listen 10.0.0.1:7400 --dir /var/lib/levee/meta \\
    --credentials /etc/levee/levee-metad.credentials \\
    --peers 1=https://10.0.0.1:7400,2=https://10.0.0.2:7400,3=https://10.0.0.3:7400

With a configuration file; the package installs a sample that explains every option in /usr/share/doc/levee/examples:
  levee-metad --config /etc/levee/levee-metad.toml

SIGTERM shuts it down gracefully. RUST_LOG sets what is logged to standard error, such as RUST_LOG=debug.";

fn parse_peer(text: &str) -> Result<(u64, String), String> {
    let (id, url) = text.split_once('=').ok_or("use N=https://HOST:PORT")?;
    let id: u64 = id.trim().parse().ok().filter(|id| *id > 0).ok_or("the part before '=' must be a member's number")?;
    let url = parse_url(url).map_err(|_| "the part after '=' must be https://HOST:PORT")?;
    Ok((id, url))
}

/// For tests of upgrades: the levels that a member may have, and one that is too old.
fn parse_level(text: &str) -> Result<u32, String> {
    let level: u32 = text.parse().map_err(|_| "a level is a number")?;
    let lowest = MIN_LEVEL - 1;
    if (lowest..=LEVEL).contains(&level) { Ok(level) } else { Err(format!("use {lowest} to {LEVEL}")) }
}

/// The URL of a daemon. It has no parts that could steer a request to another resource, and no link-local address,
/// which is where clouds serve their hosts' credentials.
pub(crate) fn parse_url(text: &str) -> Result<String, String> {
    let text = text.trim().trim_end_matches('/');
    let is_plain = |url: &reqwest::Url| {
        matches!(url.scheme(), "http" | "https") && url.as_str() == url.origin().ascii_serialization() + "/"
    };
    let url = reqwest::Url::parse(text).ok().filter(is_plain).ok_or("use https://HOST:PORT")?;
    let address = url.host_str().and_then(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().ok());
    let is_link_local = address.is_some_and(|address| match address.to_canonical() {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    });
    if is_link_local { Err("a link-local address cannot be used".into()) } else { Ok(text.to_string()) }
}

impl Args {
    pub fn policy(&self) -> Policy {
        Policy {
            down_after: Duration::from_secs(self.down_after),
            after: Duration::from_secs(self.repair_after),
            rate: self.repair_rate,
        }
    }

    /// The names and addresses under which clients may reach this member.
    pub fn hosts(&self, own_url: &str) -> Vec<String> {
        let urls = [own_url, &format!("https://{}", self.listen)].map(reqwest::Url::parse);
        let own = urls.iter().flatten().filter_map(|url| url.host_str()).map(|host| host.trim_matches(['[', ']']));
        let all = own.chain(["localhost", "127.0.0.1"]).chain(self.api_names.iter().map(String::as_str));
        all.filter(|host| !host.is_empty()).map(str::to_ascii_lowercase).collect::<BTreeSet<_>>().into_iter().collect()
    }

    pub fn rates(&self) -> Rates {
        let limit = |rate: u32| Some(rate).filter(|rate| *rate > 0);
        Rates { client: limit(self.client_rate), changes: limit(self.change_rate) }
    }

    /// Where this member is, as others are told, if somebody has said so.
    pub fn told_url(&self) -> Option<&str> {
        let listed = self.peers.iter().find(|(id, _)| *id == self.id).map(|(_, url)| url.as_str());
        self.url.as_deref().or(listed)
    }

    /// A warning if this member would give others the wildcard address that it listens on.
    pub fn wildcard_warning(&self) -> Option<String> {
        let url = self.told_url().map_or_else(|| format!("https://{}", self.listen), String::from);
        let host = reqwest::Url::parse(&url).ok()?.host_str()?.trim_matches(['[', ']']).parse::<IpAddr>().ok()?;
        host.to_canonical()
            .is_unspecified()
            .then(|| format!("other hosts cannot reach this member at {host}: set its address with --url"))
    }

    /// The group's members; what is wrong with them, if anything is.
    pub fn members(&self, own_url: &str) -> Result<BTreeMap<u64, String>, Error> {
        let wrong = |why: String| Error::new(ProblemKind::Invalid, why);
        if self.peers.is_empty() {
            return Ok(BTreeMap::from([(self.id, own_url.to_string())]));
        }
        let members: BTreeMap<u64, String> = self.peers.iter().cloned().collect();
        if members.len() < self.peers.len() {
            return Err(wrong("--peers names a member twice".into()));
        }
        if !members.contains_key(&self.id) {
            return Err(wrong(format!("--peers must name all members, this one (--id {}) included", self.id)));
        }
        Ok(members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> Result<Args, clap::Error> {
        Args::try_parse_from(words.split_whitespace())
    }

    #[test]
    fn members_come_from_peers_or_are_this_one() {
        let alone = parse("levee-metad --id 3 --dir d").unwrap();
        assert_eq!(alone.members("http://me").unwrap(), BTreeMap::from([(3, "http://me".into())]));
        let three = parse("levee-metad --id 1 --dir d --peers 1=http://a:1,2=http://b:2/").unwrap();
        assert_eq!(three.members("").unwrap()[&2], "http://b:2");
        let stranger = parse("levee-metad --id 4 --dir d --peers 1=http://a:1").unwrap();
        assert!(stranger.members("").is_err());
        let twice = parse("levee-metad --id 1 --dir d --peers 1=http://a:1,1=http://b:1").unwrap();
        assert!(twice.members("").is_err());
    }

    #[test]
    fn api_names_are_reduced_to_their_hosts() {
        let names = "--api-names=A.example, b.example:7400,https://c.example/,[fd00::1]:7400,fd00::2,";
        let hosts = Args::parse_from(["levee-metad", "--id=1", "--dir=d", names]).hosts("https://me:1");
        assert_eq!(
            hosts,
            ["127.0.0.1", "a.example", "b.example", "c.example", "fd00::1", "fd00::2", "localhost", "me"]
        );
    }

    #[test]
    fn a_wildcard_address_needs_a_url() {
        let warns = |more: &str| parse(&format!("levee-metad --id 1 --dir d {more}")).unwrap().wildcard_warning();
        assert!(warns("--listen 0.0.0.0:7400").is_some() && warns("--peers 1=https://[::]:7400").is_some());
        assert_eq!(warns("--listen 0.0.0.0:7400 --url https://a:7400"), None);
    }

    #[test]
    fn nonsense_is_refused() {
        for bad in [
            "--id 0 --dir d",
            "--dir d",
            "--id 1 --dir d --peers 1",
            "--id 1 --dir d --peers 1=ftp://x:1",
            "--id 1 --dir d --repair-rate 0",
            "--id 1 --dir d --repair-after 0",
        ] {
            assert!(parse(&format!("levee-metad {bad}")).is_err(), "{bad}");
        }
    }
}
