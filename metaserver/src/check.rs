//! `--check-config`: finds what would stop the start, without changing a file or opening a port.

use crate::args::Args;
use crate::oidc::Provider;
use anyhow::{Result, ensure};

pub fn run(args: &Args) -> Result<()> {
    ensure!(!args.dir.is_file(), "{} is not a directory", args.dir.display());
    tokio::runtime::Builder::new_current_thread().build()?.block_on(Provider::configured(args))?;
    crate::dashboard_port::check(args)?;
    // They are needed only for encrypted volumes.
    for file in args.providers.files().filter(|file| !file.exists()) {
        eprintln!("levee-metad: warning: a key provider needs {}, which is missing", file.display());
    }
    Ok(())
}
