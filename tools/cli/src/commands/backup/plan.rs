//! The volumes that a restore creates. A stored setting that this cluster cannot meet is left out, with a note.

use super::facilities::{Disks, type_obstacle};
use super::settings::Settings;
use crate::cli::Restore;
use crate::output::Output;
use anyhow::Result;
use levee_api_client::MetaClient;
use levee_host::settings::min_copies_for;
use levee_proto::api::*;
use std::collections::BTreeMap;

/// The command's options, and else the backup's settings.
pub struct Plan {
    pub names: Family,
    pub copies: u8,
    pub min_copies: u8,
    pub class: Option<DiskClass>,
    pub options: VolumeOptions,
    pub limits: IoPolicy,
    /// Only for a volume that takes the place of the original.
    pub identity: Option<Box<DiskIdentity>>,
}

impl Plan {
    /// `backup`: its full name.
    pub async fn new(
        meta: &MetaClient,
        args: &Restore,
        (backup, stored): (&str, &Settings),
        names: Family,
        out: &Output,
    ) -> Result<Plan> {
        // A copy beside the original must not get its labels and protection unasked: programs act on them.
        let mut settings = if args.all || args.same_settings { stored.clone() } else { Settings::default() };
        let (name, disks) = (&names.name, Disks::of(meta).await?);
        let note = |text: String| out.note(&format!("levee: {name} {text}"));
        let wanted = args.copies.or(settings.copies).unwrap_or(disks.default_copies());
        let asked_class = args.class.map(Into::into);
        let copies = args.copies.unwrap_or(wanted.min(disks.nodes_with(asked_class)).max(args.min_copies.unwrap_or(1)));
        if copies < wanted {
            note(format!("has {copies} instead of {wanted} copies: this cluster has too few nodes"));
        }
        let inherited = settings.copies.zip(settings.min_copies).map(|before| inherited_min_copies(before, copies));
        let min_copies = min_copies_for(copies, args.min_copies.or(inherited))?;
        if args.lazy && settings.class.is_some() {
            note("is not restricted to its class of disks: that needs a full restore".into());
        } else if let Some(class) =
            settings.class.take_if(|it| asked_class.is_none() && disks.nodes_with(Some(*it)) < copies)
        {
            note(format!("is not restricted to the class {}: too few nodes have such disks", class.name()));
        }
        if args.failover.is_none()
            && let Some(policy) = &settings.failover
            && !is_known_group(meta, policy).await?
        {
            note(format!("has no failover: this cluster lacks the group '{policy}'"));
            settings.failover = None;
        }
        settings.labels.extend(args.marks.labels());
        let options = VolumeOptions {
            encrypt: args.encrypt,
            labels: settings.labels,
            protected: settings.protected || args.marks.protect,
            volume_type: match &args.volume_type {
                None => volume_type(meta, stored, name, out).await?,
                asked => asked.clone(),
            },
            failover: args.failover.clone().or(settings.failover),
        };
        let is_in_place = names.count.is_none() && backup.split('@').next() == Some(&meta.full_name(name).await?);
        let (class, identity) = (asked_class.or(settings.class), stored.identity.clone().filter(|_| is_in_place));
        Ok(Plan { names, copies, min_copies, class, options, limits: settings.own_limits, identity })
    }

    /// Takes out what can be set later, and gives the new volume these labels instead.
    pub fn defer(&mut self, labels: BTreeMap<String, String>) -> (UpdateVolume, IoPolicy) {
        let labels = std::mem::replace(&mut self.options.labels, labels);
        let update = UpdateVolume {
            labels: labels.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            protected: std::mem::take(&mut self.options.protected).then_some(true),
            ..Default::default()
        };
        (update, std::mem::take(&mut self.limits))
    }
}

/// The backup's volume type, if this cluster has it and enough nodes for it.
pub async fn volume_type(meta: &MetaClient, stored: &Settings, volume: &str, out: &Output) -> Result<Option<String>> {
    let Some(VolumeType { name, .. }) = &stored.volume_type else { return Ok(None) };
    let Some(why) = type_obstacle(meta, name).await? else { return Ok(Some(name.clone())) };
    out.note(&format!("levee: {volume} has neither the type '{name}' nor its limits: {why}"));
    Ok(None)
}

async fn is_known_group(meta: &MetaClient, policy: &str) -> Result<bool> {
    let nodes = meta.nodes().await?;
    let names = |node: &NodeInfo| [Some(node.name.clone()), node.zone.clone(), node.rack.clone()];
    let known: Vec<String> = nodes.iter().flat_map(names).flatten().collect();
    Ok(policy == FAILOVER_ANY || policy.split(',').all(|name| known.iter().any(|it| it == name)))
}
