//! The daemons' configuration of one host: the samples, with this host's values in them.

use super::plan::{Host, NodePlan, Plan};
use super::specs::DiskSpec;
use crate::login::files::{CA_FILE, TOKEN_FILE};
use levee_proto::api::Principal;
use levee_trust::{Founder, WrappingKey};
use std::path::PathBuf;

const META_SAMPLE: &str = include_str!("../../../../packaging/levee-metad.toml");
const NODE_SAMPLE: &str = include_str!("../../../../packaging/levee-stored.toml");
pub const META_FILE: &str = "levee-metad.toml";
pub const NODE_FILE: &str = "levee-stored.toml";
pub const META_CREDENTIALS: &str = "levee-metad.credentials";
pub const MASTER_KEY: &str = "levee-metad.key";
pub const NODE_CREDENTIALS: &str = "levee-stored.credentials";
/// Where the daemons of an installed host have their files.
pub const CONFIG_DIR: &str = "/etc/levee";
/// The users that the services run as.
pub const META_USER: &str = "levee-meta";
pub const NODE_USER: &str = "levee";

/// A file to be written.
pub struct File {
    pub path: PathBuf,
    pub text: String,
    /// Only its owner may read it.
    pub is_secret: bool,
}

impl File {
    pub fn public(path: impl Into<PathBuf>, text: String) -> File {
        File { path: path.into(), text, is_secret: false }
    }

    fn secret(path: impl Into<PathBuf>, text: String) -> File {
        File { path: path.into(), text, is_secret: true }
    }
}

/// The credentials of all daemons and of the admin, from a new certificate authority, and a new master key.
pub fn credentials(plan: &Plan<'_>) -> anyhow::Result<Vec<File>> {
    let (founder, mut files) = (Founder::new()?, Vec::new());
    let master_key = WrappingKey::generate().text().0 + "\n";
    for host in plan.hosts() {
        let folder = PathBuf::from(&host.name);
        if let Some(id) = host.member {
            let names = [vec![host.address.to_string()], plan.names_of(host.address)].concat();
            let own = founder.credentials(Principal::Meta(id as u64), &names)?;
            files.push(File::secret(folder.join(META_CREDENTIALS), own.text().0));
            files.push(File::secret(folder.join(MASTER_KEY), master_key.clone()));
        }
        if let Some(node) = host.node {
            let own = founder.credentials(Principal::Node(node.name.clone()), &[])?;
            files.push(File::secret(folder.join(NODE_CREDENTIALS), own.text().0));
        }
    }
    files.push(File::secret(TOKEN_FILE, founder.admin.text().0 + "\n"));
    files.push(File::public(CA_FILE, founder.founding.authority.certificate));
    Ok(files)
}

pub fn of(plan: &Plan<'_>, host: &Host<'_>) -> Vec<File> {
    let mut files = Vec::new();
    let folder = PathBuf::from(&host.name);
    if let Some(id) = host.member {
        files.push(File::public(folder.join(META_FILE), meta(plan, host, id)));
    }
    if let Some(spec) = host.node {
        files.push(File::public(folder.join(NODE_FILE), node(&plan.node(spec))));
    }
    files
}

pub fn node(plan: &NodePlan<'_>) -> String {
    let disks: Vec<_> = plan.spec.disks.iter().map(DiskSpec::option).collect();
    let data: Vec<_> = plan.data().iter().map(ToString::to_string).collect();
    let mut set = vec![
        ("name", text(&plan.spec.name)),
        ("meta", list(&plan.meta_urls)),
        ("admin", text(&plan.admin().to_string())),
        ("data", list(&data)),
    ];
    if !disks.is_empty() {
        set.push(("disk", list(&disks)));
    }
    set.extend(plan.zone.map(|zone| ("zone", text(zone))));
    set.extend(plan.rack.map(|rack| ("rack", text(rack))));
    fill(&with_credentials(plan.is_secured, NODE_SAMPLE, NODE_CREDENTIALS), &set)
}

fn meta(plan: &Plan<'_>, host: &Host<'_>, id: usize) -> String {
    let peers: Vec<_> = plan.meta_urls().iter().enumerate().map(|(i, url)| format!("{}={url}", i + 1)).collect();
    let listen = text(&plan.member(host.address).to_string());
    let sample = with_credentials(!plan.args.insecure, META_SAMPLE, META_CREDENTIALS);
    let mut set = vec![("id", id.to_string()), ("listen", listen), ("peers", list(&peers))];
    let names = plan.names_of(host.address);
    set.extend((!names.is_empty()).then(|| ("api-names", list(&names))));
    if !plan.args.insecure {
        set.push(("key-provider", list(&[format!("file=file:{CONFIG_DIR}/{MASTER_KEY}")])));
    }
    fill(&sample, &set)
}

/// The sample with the option `credentials` set, or commented out for an open cluster.
fn with_credentials(is_secured: bool, sample: &str, file: &str) -> String {
    match is_secured {
        true => fill(sample, &[("credentials", text(&format!("{CONFIG_DIR}/{file}")))]),
        false => sample.replace("\ncredentials = ", "\n#credentials = "),
    }
}

/// Puts values in the places that a sample has for them.
fn fill(sample: &str, set: &[(&str, String)]) -> String {
    let value = |line: &str| {
        let (key, _) = line.strip_prefix('#').unwrap_or(line).split_once(" = ")?;
        set.iter().find(|(name, _)| *name == key)
    };
    sample
        .lines()
        .map(|line| value(line).map_or(line.into(), |(key, value)| format!("{key} = {value}")) + "\n")
        .collect()
}

/// A string as TOML has it; its escapes are those of JSON.
fn text(value: &str) -> String {
    serde_json::Value::from(value).to_string()
}

fn list(values: &[String]) -> String {
    format!("[{}]", values.iter().map(|value| text(value)).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_has_a_place_in_the_samples() {
        for (sample, keys) in [
            (META_SAMPLE, &["id", "listen", "peers", "credentials", "key-provider", "api-names"][..]),
            (NODE_SAMPLE, &["name", "meta", "admin", "data", "disk", "zone", "rack", "credentials"]),
        ] {
            for key in keys {
                let filled = fill(sample, &[(key, "\"set here\"".into())]);
                assert_eq!(filled.matches(&format!("\n{key} = \"set here\"\n")).count(), 1, "{key}");
            }
        }
    }

    #[test]
    fn quotes_are_escaped() {
        assert_eq!(text("a\"b\\"), r#""a\"b\\""#);
        assert_eq!(list(&["a".into(), "b".into()]), r#"["a", "b"]"#);
    }
}
