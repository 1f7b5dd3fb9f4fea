//! Which cluster a command speaks to.

use crate::cli::{Cli, Command, Global};
use crate::errors::Usage;
use crate::init::CONFIG_DIR;
use crate::init::check::meta_servers;
use crate::local::layout::{ClusterFile, DEFAULT_DIR, Layout};
use crate::login::given;
use crate::login::profile::Profile;
use crate::values;
use levee_api_client::{Access, ClientError, MetaClient, share_a_server};
use levee_host::service::ClusterConfig;
use levee_mount::Levee;
use levee_proto::api::{Problem, ProblemKind};
use std::path::{Path, PathBuf};

/// Environment variable with the URLs of the meta servers.
pub const CLUSTER_VARIABLE: &str = "LEVEE_CLUSTER";
pub const PROJECT_VARIABLE: &str = "LEVEE_PROJECT";
const DEFAULT_URL: &str = "http://127.0.0.1:7400";
const HINT: &str = "`levee up` starts a cluster on this machine";

/// The directory that `levee up` and `levee down` work on.
pub fn local_dir(global: &Global) -> PathBuf {
    global.dir.clone().unwrap_or_else(|| PathBuf::from(DEFAULT_DIR))
}

/// A client of the cluster to speak to, with the token for it. It follows the files that the command names.
pub fn connect(global: &Global) -> anyhow::Result<MetaClient> {
    connect_following(global, false)
}

/// For a service, which also follows `levee login`. Other commands must not change their user or project half-way.
pub fn connect_service(global: &Global) -> anyhow::Result<MetaClient> {
    connect_following(global, true)
}

fn connect_following(global: &Global, follows_login: bool) -> anyhow::Result<MetaClient> {
    let target = Target::find(global)?;
    let client = target.client(target.access(global)?.as_ref()).in_project(global.project.clone());
    let (global, dir) = (given::with_absolute_files(global)?, target.secured_dir().map(Path::to_path_buf));
    let login_urls = if follows_login { target.urls } else { Vec::new() };
    Ok(client.following(Box::new(move || {
        // A pipe can be read only once.
        let are_files = global.token_file.iter().chain(&global.ca_file).all(|path| path.is_file());
        are_files.then(|| given::access(&global, &login_urls, dir.as_deref()).ok()?)?
    })))
}

/// The same options, with a meaning that does not depend on the current directory.
pub fn anchored(global: &Global) -> anyhow::Result<Global> {
    let (target, mut global) = (Target::find(global)?, given::with_absolute_files(global)?);
    (global.cluster, global.dir) = (target.urls, target.embedded.map(|(layout, _)| layout.root));
    Ok(global)
}

/// How to run this program again, for the same cluster and with the same token.
pub fn program(global: &Global, node: Option<&str>) -> anyhow::Result<Levee> {
    let mut options: Vec<_> = global.cluster.iter().map(|url| format!("--cluster={url}").into()).collect();
    for (option, path) in [("--dir", &global.dir), ("--token-file", &global.token_file), ("--ca-file", &global.ca_file)]
    {
        options.extend(path.iter().flat_map(|path| [option.into(), path.clone().into_os_string()]));
    }
    Ok(Levee {
        program: std::env::current_exe()?,
        options,
        project: global.project.clone(),
        node: node.map(Into::into),
    })
}

impl ClusterConfig for Global {
    fn project(&self) -> Option<&str> {
        self.project.as_deref()
    }

    fn urls(&self) -> anyhow::Result<Vec<String>> {
        Ok(Target::find(self)?.urls)
    }

    fn connect(&self) -> anyhow::Result<MetaClient> {
        connect(self)
    }

    fn program(&self, node: Option<&str>) -> anyhow::Result<Levee> {
        program(self, node)
    }
}

/// The project to work within. Commands about the cluster itself have none: they must see all volumes.
pub fn project(cli: &Cli) -> Result<Option<String>, Usage> {
    use Command::*;
    if matches!(cli.command, Status | Doctor | SupportBundle(_) | Node(_) | Disk(_) | Replicator(_)) {
        return Ok(None);
    }
    match given::variable(PROJECT_VARIABLE).filter(|_| cli.global.project.is_none()) {
        Some(text) => values::project(&text.to_string_lossy())
            .map(Some)
            .map_err(|e| Usage(format!("environment variable {PROJECT_VARIABLE}: {e}"))),
        None => Ok(cli.global.project.clone()),
    }
}

/// The cluster to speak to.
pub struct Target {
    pub urls: Vec<String>,
    /// What to do when it does not answer.
    hint: String,
    /// Its directory, if `levee up` has made it.
    pub embedded: Option<(Layout, ClusterFile)>,
}

impl Target {
    /// The first of: the command line, the environment, a cluster in the current directory, the login, and the
    /// configuration of this host's daemons.
    pub fn find(global: &Global) -> anyhow::Result<Target> {
        let dir = local_dir(global);
        let (layout, shown) = (Layout::at(&dir)?, levee_file::quoted(&dir));
        let named = match (&global.cluster[..], &global.dir) {
            ([], None) => from_environment()?,
            ([], Some(_)) => None,
            (urls, _) => Some(urls.to_vec()),
        };
        if let Some(urls) = named {
            let is_meant =
                |file: &ClusterFile| global.dir.is_some() && file.secured || share_a_server(&file.meta_urls(), &urls);
            let file = match ClusterFile::load(&layout) {
                Err(error) if global.dir.is_some() && levee_format::may_be_newer(error.as_ref()) => return Err(error),
                loaded => loaded.ok().flatten(),
            };
            let embedded = file.filter(is_meant).map(|file| (layout, file));
            return Ok(Target { urls, hint: HINT.into(), embedded });
        }
        if let Some(file) = ClusterFile::load(&layout)? {
            let hint = format!("`levee up --dir {shown}` starts what is missing");
            return Ok(Target { urls: file.meta_urls(), hint, embedded: Some((layout, file)) });
        }
        anyhow::ensure!(global.dir.is_none(), "there is no cluster in {shown}: `levee up --dir {shown}` creates one");
        let from = |source| format!("the addresses are from {source}; --cluster overrides them");
        let (urls, hint) = match (Profile::current()?, installed(Path::new(CONFIG_DIR))) {
            (Some(login), _) => (login.urls, from("`levee login`")),
            (None, Some(urls)) => (urls, from(CONFIG_DIR)),
            (None, None) => (vec![DEFAULT_URL.into()], HINT.into()),
        };
        Ok(Target { urls, hint, embedded: None })
    }

    pub fn secured_dir(&self) -> Option<&Path> {
        self.embedded.as_ref().filter(|(_, file)| file.secured).map(|(layout, _)| layout.root.as_path())
    }

    /// None if there is no token, and the cluster may be open.
    pub fn access(&self, global: &Global) -> anyhow::Result<Option<Access>> {
        // A login may be left from an earlier cluster on the same ports.
        let is_open = self.embedded.as_ref().is_some_and(|(_, file)| !file.secured);
        let access = given::access(global, if is_open { &[] } else { &self.urls }, self.secured_dir())?;
        if access.is_none()
            && let Some(url) = self.urls.iter().find(|url| url.starts_with("https:"))
        {
            let detail = format!("the cluster at {url} needs a token: run `levee login`, or set LEVEE_TOKEN_FILE");
            return Err(ClientError::Problem(Problem::new(ProblemKind::Unauthenticated, detail)).into());
        }
        Ok(access)
    }

    pub fn client(&self, access: Option<&Access>) -> MetaClient {
        MetaClient::new(&self.urls, &self.hint, access)
    }
}

/// The meta servers that this host's own daemons are told of.
fn installed(folder: &Path) -> Option<Vec<String>> {
    let urls = meta_servers(folder);
    let urls: Vec<String> = urls.iter().filter_map(|url| values::url(url).ok()).collect();
    (!urls.is_empty()).then_some(urls)
}

fn from_environment() -> anyhow::Result<Option<Vec<String>>> {
    let Some(text) = given::variable(CLUSTER_VARIABLE) else { return Ok(None) };
    let urls: Result<Vec<_>, _> = text.to_string_lossy().split(',').map(values::url).collect();
    match urls {
        Ok(urls) => Ok(Some(urls)),
        Err(e) => Err(Usage(format!("environment variable {CLUSTER_VARIABLE}: {e}")).into()),
    }
}
