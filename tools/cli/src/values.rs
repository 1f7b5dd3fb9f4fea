//! What may stand on the command line: sizes, names, durations, URLs. Each parser refuses what the
//! servers would refuse, so that a mistake costs no round trip.

use crate::local::Network;
use levee_proto::BLOCK_SIZE;
use levee_proto::api::{
    IMAGE_SNAPSHOT, Limit, MAX_OVER_PROVISION_PERCENT, MAX_PROJECT_NAME, NUMBER_MARK, SnapshotName, is_valid_full_name,
    is_valid_name, is_valid_project, split_peer,
};
use levee_proto::ids::DiskId;
use levee_proto::units::{MAX_VOLUME_SIZE, parse_size, show_size};

pub use levee_host::names::{Moment, attachable, moment, name, snapshot, volume};
pub use levee_proto::units::{parse_duration as duration, parse_rate as rate, parse_seconds as seconds};

/// Size of a volume, bytes: whole blocks, at least one.
pub fn volume_size(text: &str) -> Result<u64, String> {
    let size = whole_blocks(text)?;
    if size > MAX_VOLUME_SIZE {
        return Err(format!("a volume has at most {}", show_size(MAX_VOLUME_SIZE)));
    }
    Ok(size)
}

/// What a volume is resized to, bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewSize {
    To(u64),
    /// So much larger than it is.
    By(u64),
}

/// `SIZE` or `+SIZE`.
pub fn new_size(text: &str) -> Result<NewSize, String> {
    match text.strip_prefix('+') {
        Some(more) => volume_size(more).map(NewSize::By),
        None => volume_size(text).map(NewSize::To),
    }
}

/// A size of whole blocks, at least one, bytes. One with decimals is not meant exactly, and is rounded up.
pub fn whole_blocks(text: &str) -> Result<u64, String> {
    let size = parse_size(text)?;
    let rounded = size.max(1).checked_next_multiple_of(BLOCK_SIZE as u64).ok_or("the size is too large")?;
    if size == rounded || size > 0 && text.contains('.') {
        return Ok(rounded);
    }
    let example = match size {
        1..1024 if text.trim().parse::<u64>().is_ok() => format!("{size}G"),
        _ => format!("{}K", rounded >> 10),
    };
    Err(format!("the size must be a multiple of {BLOCK_SIZE} bytes, and not 0: use one such as {example}"))
}

/// Name of a project.
pub fn project(text: &str) -> Result<String, String> {
    if is_valid_project(text) {
        return Ok(text.into());
    }
    Err(format!("a project's name has up to {MAX_PROJECT_NAME} lowercase letters, digits and '-', the first a letter"))
}

/// `KEY=VALUE` to set a label, or `KEY-` to remove it.
pub fn label(text: &str) -> Result<(String, Option<String>), String> {
    match (text.split_once('='), text.strip_suffix('-')) {
        (Some((key, value)), _) if is_valid_name(key) && is_valid_name(value) => Ok((key.into(), Some(value.into()))),
        (None, Some(key)) if is_valid_name(key) => Ok((key.into(), None)),
        _ => Err("use KEY=VALUE or KEY-, with letters, digits, '.', '_' and '-'".into()),
    }
}

/// How a disk is named on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskName {
    Number(DiskId),
    Path { node: Option<String>, path: String },
}

/// A disk's number, `PATH` or `NODE:PATH`.
pub fn disk(text: &str) -> Result<DiskName, String> {
    if let Some(number) = text.parse().ok().filter(|number| *number > 0) {
        return Ok(DiskName::Number(DiskId(number)));
    }
    // Paths may contain colons themselves.
    let (node, path) =
        text.split_once(':').filter(|_| !text.starts_with('/')).map_or((None, text), |(node, path)| (Some(node), path));
    if !path.starts_with('/') || node.is_some_and(|node| !is_valid_name(node)) {
        return Err("this is neither a disk's number nor its path: `levee disk list` shows both".into());
    }
    Ok(DiskName::Path { node: node.map(String::from), path: path.into() })
}

/// Name of a volume, or of a family of volumes: `{}` may stand in it for the number.
pub fn family_name(text: &str) -> Result<String, String> {
    volume(&text.replacen(NUMBER_MARK, "1", 1)).map(|_| text.into())
}

/// The name of a virtio or SCSI disk in a libvirt domain.
pub fn guest_disk(text: &str) -> Result<String, String> {
    let is_valid = |letters: &str| !letters.is_empty() && letters.bytes().all(|byte| byte.is_ascii_lowercase());
    text.strip_prefix("vd")
        .or(text.strip_prefix("sd"))
        .is_some_and(is_valid)
        .then(|| text.into())
        .ok_or_else(|| "use a name such as vdb".into())
}

/// A user of this host to whom this process can give files.
pub fn owner(text: &str) -> Result<String, String> {
    let user = nix::unistd::User::from_name(text).ok().flatten().ok_or("this host has no user of that name")?;
    let own = nix::unistd::geteuid();
    if own.is_root() || own == user.uid { Ok(text.into()) } else { Err("only root can name another user".into()) }
}

/// What volumes continue from: a snapshot, or an image by its name alone.
pub fn origin(text: &str) -> Result<SnapshotName, String> {
    if is_valid_full_name(text) {
        return Ok(SnapshotName { volume: text.into(), snapshot: IMAGE_SNAPSHOT.into() });
    }
    snapshot(text)
}

/// An address for all daemons, or network namespaces for them: `PREFIX=A.B.C`.
pub fn network(text: &str) -> Result<Network, String> {
    if let Ok(address) = text.parse() {
        return Ok(Network::Address(address));
    }
    let complaint = || format!("'{text}' is no network of namespaces: use PREFIX=A.B.C, such as test=10.231.1");
    let (prefix, subnet) = text.split_once('=').ok_or_else(complaint)?;
    let bytes: Vec<u8> = subnet.split('.').map(str::parse).collect::<Result<_, _>>().map_err(|_| complaint())?;
    let subnet: [u8; 3] = bytes.try_into().map_err(|_| complaint())?;
    Ok(Network::Namespaces { prefix: name(prefix)?, subnet })
}

/// A multiple with at most two decimals, such as `3` or `2.5`; `none`.
pub fn ratio(text: &str) -> Result<Limit, String> {
    let complaint = || format!("'{text}' is not a valid ratio: use a number such as 3.0, up to two decimals, or none");
    if text == "none" {
        return Ok(Limit::None);
    }
    let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
    let is_number = |t: &str| !t.is_empty() && t.bytes().all(|b| b.is_ascii_digit());
    if !is_number(whole) || !is_number(part) || part.len() > 2 {
        return Err(complaint());
    }
    let hundredths = format!("{part:0<2}").parse::<u32>().map_err(|_| complaint())?;
    let whole = whole.parse::<u32>().ok().and_then(|n| n.checked_mul(100)).ok_or_else(complaint)?;
    let percent = whole.checked_add(hundredths).ok_or_else(complaint)?;
    if !(1..=MAX_OVER_PROVISION_PERCENT).contains(&percent) {
        return Err(format!(
            "'{text}' is not a valid ratio: it must be more than 0 and at most {}",
            MAX_OVER_PROVISION_PERCENT / 100
        ));
    }
    Ok(Limit::Percent(percent))
}

/// Whole percents, such as `80%` or `80`; `none`.
pub fn percent(text: &str) -> Result<Limit, String> {
    if text == "none" {
        return Ok(Limit::None);
    }
    let number = text.strip_suffix('%').unwrap_or(text);
    let percent = number.parse::<u32>().ok().filter(|n| (1..=100).contains(n) && !number.starts_with('+'));
    percent.map(Limit::Percent).ok_or_else(|| format!("'{text}' is not a valid percentage: use 1% to 100%, or none"))
}

/// The root URL of a server, without a slash at the end; `host:port` is taken as `http://host:port`.
pub fn url(text: &str) -> Result<String, String> {
    let t = text.trim();
    let full = if t.contains("://") { t.to_string() } else { format!("http://{t}") };
    let complaint = || format!("'{text}' is not the URL of a server: use https://HOST:PORT");
    let parsed = reqwest::Url::parse(&full).map_err(|_| complaint())?;
    let plain = parsed.path() == "/" && parsed.query().is_none() && parsed.fragment().is_none();
    if !matches!(parsed.scheme(), "http" | "https") || parsed.host_str().is_none() || !plain {
        return Err(complaint());
    }
    Ok(full.trim_end_matches('/').into())
}

/// The address of a replicator.
pub fn peer(text: &str) -> Result<String, String> {
    let text = text.trim();
    split_peer(text).map(|_| text.into()).ok_or_else(|| "use HOST:PORT, such as site-b.example:7470".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn sizes_are_whole_blocks() {
        assert_eq!(volume_size("10G"), Ok(10 << 30));
        assert_eq!(volume_size("1.2T"), Ok(322_122_548 * 4096));
        assert!(volume_size("20").unwrap_err().ends_with("20G") && volume_size("10K").unwrap_err().ends_with("12K"));
        for bad in ["0", "1", "4097", "x", "", "2P", "-4096"] {
            assert!(volume_size(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn snapshots_belong_to_volumes() {
        assert_eq!(snapshot("vm1@a.b").map(|s| s.to_string()), Ok("vm1@a.b".into()));
        for bad in ["vm1", "vm1@", "@a", "vm1@a@b", "a b@c", ""] {
            assert!(snapshot(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn volumes_and_snapshots_are_attached() {
        for good in ["vm1", "vm1@a.b"] {
            assert_eq!(attachable(good), Ok(good.into()));
        }
        for bad in ["", "vm1@", "vm1@a@b", "a/b"] {
            assert!(attachable(bad).is_err(), "{bad}");
        }
        assert!(name("vm1@a").unwrap_err().contains("--from vm1@a"));
    }

    #[test]
    fn families_have_one_place_for_a_number() {
        for good in ["vm", "vm-{}", "{}", "vm{}-disk"] {
            assert_eq!(family_name(good), Ok(good.into()));
        }
        for bad in ["", "{", "vm-{}-{}", "-{}", "a/{}"] {
            assert!(family_name(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn disks_have_numbers_and_paths() {
        assert_eq!(disk("3"), Ok(DiskName::Number(DiskId(3))));
        assert_eq!(disk("/dev/sda"), Ok(DiskName::Path { node: None, path: "/dev/sda".into() }));
        assert_eq!(disk("n1:/dev/sda"), Ok(DiskName::Path { node: Some("n1".into()), path: "/dev/sda".into() }));
        let path = "/dev/disk/by-path/pci-0000:00:1f.2-ata-1";
        assert_eq!(disk(path), Ok(DiskName::Path { node: None, path: path.into() }));
        for bad in ["", "0", "-1", "abc", "n1:3", "n 1:/dev/sda", ":/dev/sda"] {
            assert!(disk(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn networks_are_an_address_or_have_a_prefix_and_a_subnet() {
        assert_eq!(network("10.2.3.4"), Ok(Network::Address([10, 2, 3, 4].into())));
        assert_eq!(network("t-1=10.2.3"), Ok(Network::Namespaces { prefix: "t-1".into(), subnet: [10, 2, 3] }));
        for bad in ["", "t", "t=10.2", "t=10.2.3.4", "t=10.2.256", "../t=10.2.3", "=10.2.3"] {
            assert!(network(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn ratios_and_shares_are_positive_numbers_or_none() {
        let ratios = ["3", "3.0", "0.01", "2.5", "1000", "none"].map(ratio);
        let percents = [300, 300, 1, 250, 100_000].map(|n| Ok(Limit::Percent(n)));
        assert_eq!(ratios[..5], percents);
        assert_eq!(ratios[5], Ok(Limit::None));
        for bad in ["", "0", "0.00", "1.234", "-1", "+1", "1000.01", "1,5", "3x", ".5", "5.", "99999999999", "None"] {
            assert!(ratio(bad).is_err(), "{bad}");
        }
        assert_eq!(["80%", "1", "100%"].map(percent), [80, 1, 100].map(|n| Ok(Limit::Percent(n))));
        assert_eq!(percent("none"), Ok(Limit::None));
        for bad in ["", "%", "0", "101%", "80.5%", "-1", "+5", "80%%"] {
            assert!(percent(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn durations_have_units() {
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("30s"), Ok(Duration::from_secs(30)));
        assert_eq!(duration("30"), Ok(Duration::from_secs(30)));
        assert_eq!(duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(["10m", "600"].map(seconds), [Ok(600), Ok(600)]);
        assert!(seconds("0").is_err() && seconds("1500ms").is_err());
        for bad in ["", "s", "1y", "1,5s", "-1s", "99999999999999999999s"] {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn urls_are_roots() {
        assert_eq!(url("http://a:1/"), Ok("http://a:1".into()));
        assert_eq!(url("https://a:1"), Ok("https://a:1".into()));
        assert_eq!(url("10.0.0.1:7400"), Ok("http://10.0.0.1:7400".into()));
        for bad in ["", "https://a/v1", "http://a/v1", "http://", "ftp://a", "http://a?x=1"] {
            assert!(url(bad).is_err(), "{bad}");
        }
    }
}
