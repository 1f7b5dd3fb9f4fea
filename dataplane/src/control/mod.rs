//! The control thread: makes what is, what the meta servers say should be, and reports it. The data path waits for it
//! only to get chunks.
//!
//! - [`node`]: what every part works with. [`cores`]: channels to the cores. [`meta`], [`members`], [`maps`]: the meta
//!   servers. [`assignments`]: the core of each volume.
//! - [`registration`]: the node and its disks, as the cluster knows them. [`identity`]: its credentials.
//! - [`intent`]: carries out what the meta servers want. [`gateways`]: answers what gateways ask of them.
//! - [`report`]: tells them how the daemon does. [`admin`]: the endpoint for operators. [`systemd`]: signs of life.

mod addresses;
mod admin;
mod assignments;
mod complaint;
mod cores;
mod gateways;
mod identity;
mod intent;
mod maps;
mod members;
mod meta;
mod node;
mod registration;
mod report;
mod request_id;
mod sockets;
mod systemd;

pub use cores::{Cores, QUEUE};
pub use members::check_version as check_members_file;
pub use registration::Disks;

use crate::args::RunArgs;
use crate::error::NotTheNode;
use crate::meta_requests::Asked;
use admin::Admin;
use anyhow::{Context, Result, bail};
use gateways::Gateways;
use identity::Identity;
use intent::Follower;
use levee_core::shared::SharedBlocks;
use levee_proto::api::{MAX_NAME, is_valid_name};
use levee_trust::Keyring;
use node::Node;
use registration::Registration;
use report::Reporter;
use std::rc::Rc;
use tracing::{error, info};

/// What the control thread hears from the cores.
pub struct FromCores {
    pub asked: Asked,
    pub news: async_channel::Receiver<()>,
}

/// The parts that work side by side.
struct Control {
    node: Rc<Node>,
    registration: Rc<Registration>,
    follower: Rc<Follower>,
    gateways: Rc<Gateways>,
    reporter: Rc<Reporter>,
}

/// Runs until a signal asks to stop.
pub async fn run(
    args: RunArgs,
    disks: Disks,
    cores: Cores,
    from_cores: FromCores,
    shared: Option<SharedBlocks>,
    keyring: Keyring,
) -> Result<()> {
    let control = Control::new(args, disks, cores, keyring)?;
    let (node, registration, reporter) = (&control.node, &control.registration, &control.reporter);
    let admin = Admin { node: node.clone(), registration: registration.clone(), reporter: reporter.clone(), shared };
    let admin = admin::listen(admin).await?;
    match &levee_rdma::devices()[..] {
        [] => info!("links to other nodes use TCP: {}", levee_rdma::why_no_devices()),
        devices => info!("links to other nodes use RDMA ({}) where both ends can, else TCP", devices.join(", ")),
    }
    systemd::ready();
    let members = &node.meta.members;
    let ask = async |url: &str| node.meta.cluster_at(url).await.ok();
    let mut asked = false;
    let ended: Result<()> = tokio::select! {
        done = control.work(from_cores) => done,
        never = members.follow(ask, || node.joined().map(|joined| joined.cluster)) => match never {},
        never = systemd::sign(&node.cores) => match never {},
        done = admin => done,
        name = signal() => {
            info!("{name}: stopping");
            asked = true;
            Ok(())
        }
    };
    node.cores.stop().await;
    if asked {
        reporter.say_goodbye().await;
    }
    info!("stopped");
    ended
}

impl Control {
    fn new(args: RunArgs, disks: Disks, cores: Cores, keyring: Keyring) -> Result<Control> {
        let access = args.access()?;
        let node = Rc::new(Node::new(args, cores, keyring));
        let registration = Rc::new(Registration::new(node.clone(), disks));
        let follower = Rc::new(Follower::new(node.clone(), registration.clone(), access));
        let gateways = Rc::new(Gateways::new(node.clone()));
        let reporter = Reporter::new(node.clone(), registration.clone(), follower.clone(), gateways.clone());
        Ok(Control { node, registration, follower, gateways, reporter: Rc::new(reporter) })
    }

    /// Joins the cluster, and serves until the cores have ended or another process is the node.
    async fn work(&self, from_cores: FromCores) -> Result<()> {
        let (sender, joined) = tokio::sync::oneshot::channel();
        tokio::select! {
            // An error also drops the sender.
            biased;
            Err(e) = self.registration.start(Identity::start(self.node.clone()), sender) => Err(e),
            done = async { self.serve(joined.await?, from_cores).await } => done,
        }
    }

    async fn serve(&self, mut identity: Identity, FromCores { asked, news }: FromCores) -> Result<()> {
        let replaced: NotTheNode = tokio::select! {
            other = self.reporter.beat(&news) => other,
            other = self.follower.follow() => other,
            never = self.follower.carry_out_deletes() => match never {},
            never = self.registration.keep_current() => match never {},
            never = identity.keep_current() => match never {},
            () = self.gateways.answer(&asked) => return Ok(()),
        };
        error!("{replaced}: stopping");
        bail!(replaced)
    }
}

async fn signal() -> &'static str {
    use tokio::signal::unix::{SignalKind, signal};
    let (Ok(mut term), Ok(mut int)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = term.recv() => "SIGTERM",
        _ = int.recv() => "SIGINT",
    }
}

/// Checks the options by themselves, and warns of doubtful ones. It changes nothing.
pub fn check_options(args: &RunArgs) -> Result<()> {
    if !is_valid_name(&args.name) {
        bail!("'{}' cannot name a node: use letters, digits, '.', '_' and '-', at most {MAX_NAME} of them", args.name);
    }
    args.access()?;
    if let Some(file) = [&args.dir, &args.sockets].into_iter().find(|path| path.is_file()) {
        bail!("{} is not a directory", file.display());
    }
    if let Some(most) = sockets::most_for_folder(&args.sockets) {
        let folder = args.sockets.display();
        bail!("--sockets {folder} is too long a path for sockets in it: choose one of at most {most} bytes");
    }
    if args.meta.iter().any(|u| !u.starts_with("http://") && !u.starts_with("https://")) {
        bail!("--meta takes URLs such as https://10.0.0.1:7400, separated by commas");
    }
    let mut seen = std::collections::BTreeSet::new();
    if let Some(twice) = args.data.iter().chain([&args.admin]).find(|at| at.port() != 0 && !seen.insert(*at)) {
        bail!("--data and --admin name {twice} twice: each core and the admin endpoint need their own port");
    }
    if let Some(warning) = addresses::warning(args) {
        levee_log::log!("levee-stored: warning: {warning}");
    }
    Ok(())
}

/// Checks what can be checked before anything is started: addresses that are free, directories that can be made.
pub fn check(args: &RunArgs) -> Result<()> {
    for address in args.data.iter().chain([&args.admin]) {
        addresses::wait_until_free(*address)?;
    }
    std::fs::create_dir_all(&args.sockets).with_context(|| format!("cannot create {}", args.sockets.display()))?;
    Ok(())
}
