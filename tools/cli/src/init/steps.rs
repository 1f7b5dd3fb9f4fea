//! The page that says what to do with the files.

use super::files::{MASTER_KEY, META_CREDENTIALS, META_USER, NODE_CREDENTIALS, NODE_USER};
use super::plan::{Host, NodePlan, Plan, is_device};
use super::specs::DiskSpec;
use levee_proto::api::INTERNAL_PORT_OFFSET;
use std::fmt::Write;

pub fn page(plan: &Plan<'_>) -> String {
    let hosts: Vec<_> = plan.hosts().collect();
    let mut page = String::from(
        "# Cluster installation\n\n\
         | directory | address | runs |\n| --- | --- | --- |\n",
    );
    for host in &hosts {
        // Writing to a String does not fail.
        let role = if plan.is_witness(host) { " (witness)" } else { "" };
        let _ = writeln!(page, "| `{}` | {} | {}{role} |", host.name, host.address, units(host).join(", "));
    }
    if hosts.iter().any(|host| plan.is_witness(host)) {
        page.push_str(WITNESS);
    }
    page.push_str(&installation(plan));
    page.push_str(
        "## 2. Disks\n\n\
         **All data on these disks is lost.** Check each name, then run each line once:\n\n",
    );
    for host in hosts.iter().filter(|host| host.node.is_some_and(|node| !node.disks.is_empty())) {
        let _ = write!(page, "On {}:\n\n```\n{}```\n\n", host.name, formats(plan, host));
    }
    page.push_str("Then check on every host whether it is ready:\n\n```\nlevee init check\n```\n\n");
    page.push_str("## 3. Meta servers, then storage daemons\n\n");
    for (what, unit) in [("meta server", "levee-metad"), ("node", "levee-stored")] {
        let names: Vec<_> = hosts.iter().filter(|h| units(h).contains(&unit)).map(|h| h.name.as_str()).collect();
        let _ = write!(page, "Every {what} ({}):\n\n```\nsystemctl enable --now {unit}\n```\n\n", names.join(", "));
    }
    let login = if plan.args.insecure { "" } else { "levee login --token-file admin.token\n" };
    let _ = write!(
        page,
        "## 4. Verification\n\n```\nexport LEVEE_CLUSTER={}\n{login}levee status\nlevee doctor\n```\n\n\
         All meta servers answer, one of them leads, and all nodes are up. Then, on {node}, for its guests:\n\n\
         ```\nadduser libvirt-qemu levee        # QEMU's user may use the volumes' sockets; restart libvirtd after it\n\
         levee volume create vm1 --size 10G\nlevee volume attach vm1 --node {node}\nlevee qemu vm1\n```\n\n\
         Where AppArmor is enabled, libvirt's profile has to allow the sockets: add `/run/levee/*.sock rw,` to\n\
         `/etc/apparmor.d/local/abstractions/libvirt-qemu`.\n",
        plan.meta_urls().join(","),
        node = hosts.iter().find_map(|host| host.node).map_or("a node", |node| node.name.as_str()),
    );
    if !plan.args.insecure {
        page.push_str(SECRETS);
    }
    page
}

const WITNESS: &str = "\n\
    The witness stores no volumes. Its vote lets one storage host go on without the other, so it must\n\
    not run on either of them, and should not share their power supply.\n";

const SECRETS: &str = "\n## 5. Secrets\n\n\
    Keep `admin.token` in a safe place, and give each person and program a token of its own: see\n\
    `levee token create --help`. The dashboard at each meta server's URL takes the same tokens; browsers and\n\
    Prometheus verify it with `ca.pem`.\n\n\
    Move one copy of `levee-metad.key` to a safe place outside the cluster, and delete the others here. It is the\n\
    master key: without it, no encrypted volume can be read.\n\n\
    Delete the `*.credentials` files here, and the copies that you made on the way to the hosts. Those of the meta\n\
    servers contain the key of the cluster's certificate authority. For hosts that are added later, see\n\
    `levee node add --help` and `levee meta add --help`.\n";

fn installation(plan: &Plan<'_>) -> String {
    let mut text = String::from(
        "\n## 1. On every host\n\n\
         Install the package, and copy the host's files from its directory:\n\n\
         ```\napt install ./levee_*.deb\ninstall -m 0644 -t /etc/levee DIRECTORY/*.toml\n",
    );
    if plan.args.insecure {
        return text + "```\n\n";
    }
    for (user, file, what) in [
        (META_USER, META_CREDENTIALS, "meta server"),
        (META_USER, MASTER_KEY, "meta server"),
        (NODE_USER, NODE_CREDENTIALS, "node"),
    ] {
        let _ = writeln!(text, "install -m 0600 -o {user} -t /etc/levee DIRECTORY/{file}    # on a {what}");
    }
    let (api, internal) = (plan.args.meta_port, plan.args.meta_port + INTERNAL_PORT_OFFSET);
    format!(
        "{text}```\n\n\
         The directories contain private keys: give each host only its own, over a secure channel such as scp.\n\
         Operators reach the meta servers on port {api}, and daemons reach them on port {internal}.\n\n"
    )
}

fn units(host: &Host<'_>) -> Vec<&'static str> {
    let units = [("levee-metad", host.member.is_some()), ("levee-stored", host.node.is_some())];
    units.into_iter().filter(|(_, here)| *here).map(|(unit, _)| unit).collect()
}

fn formats(plan: &Plan<'_>, host: &Host<'_>) -> String {
    host.node.iter().flat_map(|spec| format_commands(&plan.node(spec))).map(|command| command + "\n").collect()
}

/// One for each disk. It refuses a disk that is not blank.
pub fn format_commands(plan: &NodePlan<'_>) -> Vec<String> {
    let cores = plan.cores.map(|cores| format!(" --cores {cores}")).unwrap_or_default();
    let command = |disk: &DiskSpec| match (is_device(&disk.path), plan.disk_size) {
        (false, Some(size)) => {
            let path = levee_file::quoted(&disk.path);
            format!("levee-stored format {path} --size {}{cores} && chown levee: {path}", exact_size(size))
        }
        _ => format!("levee-stored format {}{cores}", levee_file::quoted(&disk.path)),
    };
    plan.spec.disks.iter().map(command).collect()
}

/// A size as options take it, without rounding.
fn exact_size(bytes: u64) -> String {
    let units = [(40, "T"), (30, "G"), (20, "M"), (10, "K")];
    let whole = units.into_iter().find(|(shift, _)| bytes.is_multiple_of(1 << shift));
    whole.map_or(bytes.to_string(), |(shift, unit)| format!("{}{unit}", bytes >> shift))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_exact() {
        for (bytes, text) in [(1 << 40, "1T"), (3 << 29, "1536M"), (4096, "4K"), (4097, "4097")] {
            assert_eq!(exact_size(bytes), text);
        }
    }
}
