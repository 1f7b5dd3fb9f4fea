//! `levee cluster limits`: how much the cluster may promise and take, and how it stands.

use crate::output::Output;
use levee_api_client::MetaClient;
use levee_proto::api::{CapacityInfo, ChangeLimits, Room};
use levee_proto::units::{counted, show_ratio, show_size};

pub async fn limits(meta: &MetaClient, change: Option<&ChangeLimits>, out: &Output) -> anyhow::Result<()> {
    let info = match change {
        Some(change) => meta.set_limits(change).await?,
        None => meta.capacity().await?,
    };
    out.result(&info, || describe(&info))
}

fn describe(info: &CapacityInfo) -> String {
    let limits = info.limits;
    let provisioned = match (info.provisionable, limits.over_provision_percent) {
        (Some(most), Some(percent)) => format!("at most {} times, {}", show_ratio(percent.into()), show_size(most)),
        _ => "no limit".into(),
    };
    let percent = |percent: Option<u8>| percent.map_or("never".into(), |percent| format!("from {percent} % on"));
    let used = match info.reported {
        0 => "not known yet: no daemon has reported".into(),
        reported => format!("{} of {} ({} %)", show_size(info.used), show_size(reported), share(info.used, reported)),
    };
    let times = show_ratio(share(info.provisioned, info.capacity));
    let mut lines = vec![
        format!("Capacity        {} on disks in service", show_size(info.capacity)),
        format!("Provisioned     {} in all copies ({} times)", show_size(info.provisioned), times),
        format!("Over-provision  {provisioned}"),
        format!("Used            {used}"),
        format!("Warn            {}", percent(limits.warn_percent)),
        format!("Full            {}", percent(limits.full_percent)),
    ];
    lines.extend(info.room.map(|room| format!("Room            for {}", show_room(room))));
    lines.extend(classes(info).map(|(class, usage)| format!("{class:<16}{usage}")));
    let of_classes = info.classes.iter().filter(|class| class.level > info.level).flat_map(|class| &class.detail);
    lines.extend(info.detail.iter().chain(of_classes).map(|detail| format!("State           {detail}")));
    lines.join("\n")
}

/// A label and the usage of each class, if there are several.
pub fn classes(info: &CapacityInfo) -> impl Iterator<Item = (String, String)> {
    info.classes.iter().filter(|_| info.classes.len() > 1).map(|one| {
        let usage = match one.reported {
            0 => format!("{}, usage not known yet", show_size(one.capacity)),
            all => format!("{} of {} used ({} %)", show_size(one.used), show_size(all), share(one.used, all)),
        };
        let room = one.room.map(|room| format!("; room for {}", show_room(room))).unwrap_or_default();
        (format!("Class {}", one.class.name()), usage + &room)
    })
}

pub fn show_room(Room { bytes, copies, has_spare_node }: Room) -> String {
    let remark = match (has_spare_node, bytes) {
        (true, _) => ", and to repair the loss of a node",
        (false, 0) => ": too few nodes are up and have free space",
        (false, _) => "",
    };
    format!("{} more data with {}{remark}", show_size(bytes), counted(copies.into(), "copy", "copies"))
}

/// Percent, rounded down; of nothing: 0.
fn share(part: u64, whole: u64) -> u128 {
    u128::from(part) * 100 / u128::from(whole.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::api::{CapacityLevel, CapacityLimits, ClassCapacity, DiskClass};

    fn class(class: DiskClass, used: u64, level: CapacityLevel) -> ClassCapacity {
        let detail = (level == CapacityLevel::Full).then(|| format!("{} is full", class.name()));
        ClassCapacity { class, capacity: 50 << 30, used: used << 30, reported: 50 << 30, level, detail, room: None }
    }

    #[test]
    fn figures_and_limits_are_said() {
        let mut info = CapacityInfo {
            limits: CapacityLimits::default(),
            capacity: 100 << 30,
            provisioned: 150 << 30,
            provisionable: None,
            used: 81 << 30,
            reported: 100 << 30,
            level: CapacityLevel::Warn,
            room: None,
            detail: Some("the cluster fills up".into()),
            classes: vec![
                class(DiskClass::Ssd, 49, CapacityLevel::Full),
                class(DiskClass::Hdd, 32, CapacityLevel::Fine),
            ],
        };
        let text = describe(&info);
        for line in [
            "Provisioned     150 GiB in all copies (1.50 times)",
            "Over-provision  no limit",
            "Used            81 GiB of 100 GiB (81 %)",
            "Warn            from 80 % on",
            "Full            from 95 % on",
            "Class ssd       49 GiB of 50 GiB used (98 %)",
            "Class hdd       32 GiB of 50 GiB used (64 %)",
            "State           the cluster fills up",
            "State           ssd is full",
        ] {
            assert!(text.contains(line), "{text}");
        }
        info.limits = CapacityLimits { over_provision_percent: Some(205), warn_percent: None, full_percent: None };
        (info.provisionable, info.reported, info.capacity) = (Some(205 << 30), 0, 0);
        let text = describe(&info);
        for line in ["at most 2.05 times, 205 GiB", "not known yet", "Warn            never", "Full            never"] {
            assert!(text.contains(line), "{text}");
        }
    }
}
