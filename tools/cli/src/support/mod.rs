//! `levee support-bundle`: the cluster's state and this host's configuration and logs, in one archive.
//!
//! Every part is optional, and bounded in time and size. Only named files are included, and all text passes through
//! the [`Redactor`](redact::Redactor), because logs and labels may contain anything.

mod archive;
mod commands;
mod host;
mod metrics;
mod part;
mod redact;
mod tarball;

use crate::cli::{Global, SupportBundle};
use crate::cluster::{self, Target};
use crate::local::layout::Layout;
use crate::output::Output;
use archive::Archive;
use levee_proto::units::{counted, show_size};
use part::Part;
use redact::Redactor;
use serde_json::json;

pub async fn bundle(args: &SupportBundle, global: &Global, out: &Output) -> anyhow::Result<()> {
    let now = jiff::Timestamp::now();
    let name = format!("levee-support-{}", now.strftime("%Y%m%dT%H%M%SZ"));
    let file = args.file.clone().unwrap_or_else(|| format!("{name}.tar.gz").into());
    let local = Layout::at(&cluster::local_dir(global))?;
    // Read once, since the token may come from a pipe.
    let connection = Target::find(global).and_then(|target| Ok((target.access(global)?, target)));
    let token = connection.as_ref().ok().and_then(|(access, _)| Some(&access.as_ref()?.token));
    let redactor = Redactor::new(host::secrets(&[&args.config, &local.root]).chain(token.map(|it| it.0.clone())));
    let mut archive = Archive::create(&file, name, now, redactor)?;

    let bar = out.spinner("collecting the cluster's state and this host's logs");
    for part in
        commands::run_all(global, token, args.timeout).await?.into_iter().chain(host::parts(&args.config, &local))
    {
        archive.add(part)?;
    }
    bar.set_message("collecting metrics");
    match &connection {
        Ok((access, target)) => metrics::collect(target, access.as_ref(), args.timeout, &mut archive).await?,
        Err(error) => archive.add(Part::missing("metrics", format!("{error:#}")))?,
    }
    let (bytes, parts) = archive.finish()?;
    bar.finish_and_clear();

    out.result(&json!({ "file": file.to_string_lossy(), "bytes": bytes, "parts": parts }), || {
        let missing = parts.iter().filter(|part| part.missing.is_some()).count();
        let text = format!("Wrote {} ({}), with {} parts.", file.display(), show_size(bytes), parts.len() - missing);
        match missing {
            0 => text,
            _ => format!("{text} {} missing; its index.txt says why.", counted(missing as u64, "more is", "more are")),
        }
    })
}
