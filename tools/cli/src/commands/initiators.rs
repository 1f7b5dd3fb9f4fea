//! `levee volume allow`, `disallow`, `share` and `unshare`, and what `levee volume show` says about iSCSI.

use crate::cli::{Allow, Disallow};
use crate::errors::Usage;
use crate::output::Output;
use anyhow::{Context, Result};
use levee_api_client::MetaClient;
use levee_proto::api::{AllowInitiator, ChapSecret, IscsiInfo, VolumeInfo};
use std::path::Path;

const NO_PORTAL: &str = "none: start `levee target` on a node";

pub async fn allow(meta: &MetaClient, args: &Allow, out: &Output) -> Result<()> {
    if let Some(path) = args.save_secret.as_ref().filter(|path| path.symlink_metadata().is_ok_and(|it| !it.is_file())) {
        return Err(Usage(format!("--save-secret would replace {}, which is no regular file", path.display())).into());
    }
    let secret = args.secret_file.as_deref().map(read_secret).transpose()?;
    let request = AllowInitiator { secret, by_name: args.by_name };
    let login = meta.confirm_initiator(&args.name, &args.initiator, &request).await?;
    if let Some(path) = &args.save_secret {
        let advice = || format!("the initiator is allowed, but its secret cannot be written to {}", path.display());
        // Without a newline, which QEMU would take for a part of the secret.
        levee_file::replace_private(path, login.secret.0.as_bytes()).with_context(advice)?;
    }
    let file = args.save_secret.as_ref().or(args.secret_file.as_ref());
    let mut report = serde_json::to_value(&login)?;
    if let Some(fields) = report.as_object_mut().filter(|_| file.is_some()) {
        fields.remove("secret");
    }
    // After a recovery, the volume may still wait for other initiators. The secret must be shown in any case.
    let status = meta.volume(&args.name).await.map_or("unknown".into(), |volume| volume.status);
    out.result(&report, || {
        let secret = file.map_or(login.secret.0.clone(), |path| format!("in {}", path.display()));
        let (name, target, portals) = (&args.name, &login.target, portals(&login.portals));
        format!(
            "{} may use volume {name}.\nStatus      {status}\nTarget      {target}, LUN 0\nPortals     {portals}\n\
             CHAP secret {secret}",
            login.initiator
        )
    })
}

pub fn read_secret(path: &Path) -> Result<ChapSecret> {
    let text = levee_file::read_text(path).with_context(|| format!("cannot read the secret in {}", path.display()))?;
    let secret = ChapSecret(text.trim().into());
    secret.check().map_err(|why| Usage(format!("{}: {why}", path.display())))?;
    Ok(secret)
}

pub async fn disallow(meta: &MetaClient, args: &Disallow, out: &Output) -> Result<()> {
    let (name, before) = (&args.name, meta.volume(&args.name).await?);
    let mut known = before.iscsi.iter().flat_map(|iscsi| &iscsi.initiators);
    // A misspelt name must not look like a host that was shut out.
    if let Some(initiator) = args.initiator.as_ref().filter(|wanted| !known.any(|one| one.name == **wanted)) {
        anyhow::bail!("volume '{name}' has no initiator {initiator}: `levee volume show {name}` lists them");
    }
    if args.all && before.is_served_by_target() {
        out.confirm(async { Ok(format!("Initiators use volume {name}; this removes their disk")) }).await?;
    }
    let volume = meta.disallow_initiator(name, args.initiator.as_deref()).await?;
    out.result(&volume, || match &args.initiator {
        Some(initiator) => format!("{initiator} may no longer use volume {name}."),
        None => format!("No initiator may use volume {name} any more."),
    })
}

pub async fn share(meta: &MetaClient, name: &str, shared: bool, out: &Output) -> Result<()> {
    let volume = meta.set_sharing(name, shared).await?;
    out.result(&volume, || match shared {
        true => format!("Volume {name} is shared. Never mount an ordinary file system on it twice."),
        false => format!("Volume {name} is not shared."),
    })
}

fn portals(all: &[String]) -> String {
    if all.is_empty() { NO_PORTAL.into() } else { all.join(", ") }
}

pub fn lines(volume: &VolumeInfo) -> Vec<String> {
    let Some(IscsiInfo { target, portals: all, shared, initiators, reservations, .. }) = volume.iscsi.as_deref() else {
        return Vec::new();
    };
    let mut lines = vec![
        format!("Target      {target}{}", if *shared { ", shared" } else { "" }),
        format!("Portals     {}", portals(all)),
    ];
    for initiator in initiators {
        lines.push(format!("Initiator   {}{}", initiator.name, if initiator.by_name { ", by name" } else { "" }));
    }
    lines.extend(reservations.reservation.map(|kind| format!("Reservation {}", kind.text())));
    for key in &reservations.registrations {
        let session = key.isid.as_ref().map(|isid| format!(", session {isid}")).unwrap_or_default();
        let holds = if key.holder { "; holds the reservation" } else { "" };
        lines.push(format!("Key         0x{} of {}{session}{holds}", key.key, key.initiator));
    }
    lines
}
