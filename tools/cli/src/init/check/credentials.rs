//! Whether a daemon has its credentials, and nobody else can read them.

use super::{Finding, Options};
use crate::init::files::CONFIG_DIR;
use levee_trust::{Credentials, Seed};
use nix::unistd::User;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// `principal`: `meta/ID` or `node/NAME`. `user`: whom the daemon's service runs as.
pub fn look(options: &Options, principal: &str, user: &str) -> Finding {
    let what = format!("credentials of {principal}");
    let has_renewed = options.one("dir").is_some_and(|dir| matches!(Credentials::load(Path::new(&dir)), Ok(Some(_))));
    // Files that are not installed yet are looked for beside the configuration.
    let path = options.one("credentials").map(|path| match Path::new(&path).strip_prefix(CONFIG_DIR) {
        Ok(name) => options.file.with_file_name(name),
        Err(_) => path.into(),
    });
    if has_renewed && !path.as_ref().is_some_and(|path| path.exists()) {
        return Finding::ok(what, "the daemon has a certificate");
    }
    let Some(path) = path else {
        return Finding::note(
            what,
            "there are none, so the daemon is open to everybody",
            "see `levee security enable`",
        );
    };
    match check(&path, principal, user) {
        Ok(()) => Finding::ok(what, path.display().to_string()),
        Err(why) => {
            let token = principal.replace('/', " token ");
            let to_do = format!("use `install -m 0600 -o {user}` on its file from `levee init` or `levee {token}`");
            Finding::missing(what, why.to_string(), to_do)
        }
    }
}

fn check(path: &Path, principal: &str, user: &str) -> anyhow::Result<()> {
    let shown = path.display();
    match Seed::load(path)? {
        None => anyhow::bail!("{shown} does not exist"),
        Some((Seed::Issued(issued), _)) if issued.principal.to_string() != principal => {
            anyhow::bail!("{shown} belongs to {}", issued.principal)
        }
        Some(_) => {}
    }
    let file = path.metadata()?;
    anyhow::ensure!(file.mode() & 0o077 == 0, "other users have access to {shown}");
    let service = User::from_name(user).ok().flatten().filter(|_| path.starts_with(CONFIG_DIR));
    anyhow::ensure!(service.is_none_or(|user| user.uid.as_raw() == file.uid()), "the user {user} cannot read {shown}");
    Ok(())
}
