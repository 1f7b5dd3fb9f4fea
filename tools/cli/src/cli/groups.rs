//! Groups the commands of `levee --help` and `levee volume --help` by task, which clap cannot do.
//!
//! Manual pages and completions come from the grammar without groups.

use clap::Command;

/// A heading without its last word, and the names of its commands.
type Group = (&'static str, &'static [&'static str]);

const ROOT: &[Group] = &[
    ("Volume", &["volume", "snapshot", "schedule", "image", "trash", "type", "qos"]),
    ("Guest and host", &["qemu", "map", "unmap", "mapped", "mount", "unmount"]),
    ("Backup and site", &["backup", "replication", "fleet"]),
    ("Monitoring", &["status", "doctor", "top", "events", "audit", "version", "support-bundle"]),
    ("Cluster", &["up", "down", "init", "node", "disk", "meta", "rebalance", "maintenance", "cluster"]),
    ("Access", &["login", "logout", "whoami", "token", "project", "key", "security"]),
    ("Service", &["nbd", "target", "csi", "docker-plugin", "libvirt-hook", "replicator"]),
    ("Other", &["completion", "help"]),
];

const VOLUME: &[Group] = &[
    ("Everyday", &["create", "list", "show", "attach", "detach", "resize", "delete"]),
    ("Transfer", &["import", "export", "migrate"]),
    ("Settings", &["set", "retype", "rename", "label", "protect", "unprotect", "failover"]),
    ("Space", &["flatten", "cold", "pack", "purge"]),
    ("iSCSI", &["allow", "disallow", "share", "unshare"]),
    ("Diagnosis and recovery", &["slow", "verify", "undelete", "salvage", "accept-loss", "recover-epochs"]),
    ("Other", &["help"]),
];

/// The same grammar, with grouped help.
pub fn with_groups(mut root: Command) -> Command {
    root.build();
    grouped(root.mut_subcommand("volume", |volume| grouped(volume, VOLUME)), ROOT)
}

/// A command that is in no group stays under clap's own heading.
fn grouped(mut command: Command, groups: &[Group]) -> Command {
    let listing = command.clone().help_template("{subcommands}").render_help().to_string();
    let entries = entries(&listing);
    let (header, literal) = (*command.get_styles().get_header(), *command.get_styles().get_literal());
    // Rendered first, because clap leaves <COMMAND> out once all commands are hidden.
    let mut template = format!("{{about-with-newline}}\n{}\n\n", command.render_usage().ansi());
    for (heading, names) in groups {
        template.push_str(&format!("{header}{heading} commands:{header:#}\n"));
        for (name, rest) in names.iter().filter_map(|name| entries.iter().find(|(listed, _)| listed == name)) {
            template.push_str(&format!("  {literal}{name}{literal:#}{rest}\n"));
            command = command.mut_subcommand(name, |sub| sub.hide(true));
        }
        template.push('\n');
    }
    command.help_template(template + "{all-args}{after-help}")
}

/// Each name in clap's list of commands, with the text after it. Continuation lines are indented further.
fn entries(listing: &str) -> Vec<(&str, String)> {
    let mut entries: Vec<(&str, String)> = Vec::new();
    for line in listing.lines().filter(|line| !line.trim().is_empty()) {
        match entries.last_mut() {
            Some((_, rest)) if line.starts_with("   ") => rest.push_str(&format!("\n{line}")),
            _ => {
                let line = line.trim_start();
                let (name, rest) = line.split_at(line.find(' ').unwrap_or(line.len()));
                entries.push((name, rest.into()));
            }
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::CommandFactory;

    #[test]
    fn every_command_is_in_one_group() {
        let mut root = Cli::command();
        root.build();
        for (command, groups) in [(&root, ROOT), (root.find_subcommand("volume").unwrap(), VOLUME)] {
            let visible = command.get_subcommands().filter(|sub| !sub.is_hide_set());
            let mut all: Vec<_> = visible.map(Command::get_name).collect();
            let mut listed: Vec<_> = groups.iter().flat_map(|(_, names)| names.iter().copied()).collect();
            all.sort_unstable();
            listed.sort_unstable();
            assert_eq!(listed, all);
        }
    }
}
