//! Calls the command that the command line names.

use crate::cli::{
    Cli, Cluster, Command, Disk, Image, InitCommand, Maintenance, Node, Rebalance, Snapshot, Volume, WhichDisk,
};
use crate::cluster;
use crate::commands::{
    attach, audit, backup, capacity, clones, cold, diff, diff_stream, disk, disk_show, doctor, events, fleet, freeze,
    image, image_mount, initiators, join, key, latency, lists, login, maintenance, map, marks, meta, migrate, mount,
    node, placement, project, qemu, qos, rebalance, replace, replication, salvage, schedule, security, serve, snapshot,
    status, storage, test_link, token, top, transfer, trash, verify, version, volume,
};
use crate::init;
use crate::local;
use crate::output::Output;
use crate::support;
use clap::CommandFactory;
use levee_host::nodes;
use levee_options::pages::Shell;
use levee_proto::api::{DiskState, Principal, StartMaintenance};
use serde_json::json;

pub async fn run(mut cli: Cli, out: &Output) -> anyhow::Result<()> {
    cli.global.project = cluster::project(&cli)?;
    let global = &cli.global;
    match &cli.command {
        Command::Up(args) => local::up::up(args, &cluster::local_dir(global), out).await,
        Command::Down(args) => local::down::down(args, &cluster::local_dir(global), out).await,
        Command::Init(args) => match &args.command {
            Some(InitCommand::Check(check)) => init::check::check(check, global, out).await,
            None => init::write(&args.plan, out),
        },
        Command::Status => status::status(&cluster::connect(global)?, out).await,
        Command::Top(args) => top::top(&cluster::connect_service(global)?, args, out).await,
        Command::Volume(command) => run_volume(command, &cli, out).await,
        Command::Trash(command) => trash::run(command, &cluster::connect(global)?, out).await,
        Command::Snapshot(command) => run_snapshot(command, &cli, out).await,
        Command::Schedule(command) => schedule::run(command, &cluster::connect(global)?, global, out).await,
        Command::Project(command) => project::run(command, &cluster::connect(global)?, out).await,
        Command::Type(command) => qos::types(command, &cluster::connect(global)?, out).await,
        Command::Qos(command) => qos::run(command, &cluster::connect(global)?, out).await,
        Command::Image(command) => run_image(command, &cli, out).await,
        Command::Backup(command) => backup::run(command, global, out).await,
        Command::Replication(command) => replication::run(command, global, out).await,
        Command::Replicator(args) => serve::replicator(args, global, out).await,
        Command::Fleet(args) => fleet::run(args, global, out).await,
        Command::Cluster(command) => run_cluster(command, &cli, out).await,
        Command::Node(command) => run_node(command, &cli, out).await,
        Command::Meta(crate::cli::Meta::FetchBackup(args)) => crate::commands::meta_backup::fetch(args, out).await,
        Command::Meta(command) => meta::run(command, &cluster::connect(global)?, out).await,
        Command::Disk(command) => run_disk(command, &cli, out).await,
        Command::Rebalance(command) => run_rebalance(command, &cli, out).await,
        Command::Maintenance(command) => run_maintenance(command, &cli, out).await,
        Command::Events(args) => events::events(&cluster::connect_service(global)?, args, out).await,
        Command::Login => login::login(global, out).await,
        Command::Logout => login::logout(out),
        Command::Whoami => login::whoami(&cluster::connect(global)?, out).await,
        Command::Token(command) => token::run(command, &cluster::connect(global)?, out).await,
        Command::Security(command) => security::run(command, global, out).await,
        Command::Key(command) => key::run(command, &cluster::connect(global)?, out).await,
        Command::Audit { after } => audit::audit(&cluster::connect(global)?, *after, out).await,
        Command::Doctor => doctor::doctor(&cluster::connect(global)?, out).await,
        Command::SupportBundle(args) => support::bundle(args, global, out).await,
        Command::Version => version::show(cluster::connect(global), out).await,
        Command::Completion { shell } => completion(*shell, out),
        Command::Map(args) => map::map(args, global, out).await,
        Command::Unmap(args) => map::unmap(args, global, out).await,
        Command::Mapped => map::mapped(out),
        Command::Mount(args) => mount::mount(args, global, out).await,
        Command::Unmount(args) => mount::unmount(args, global, out).await,
        Command::DockerPlugin(args) => serve::docker_plugin(args, global, out).await,
        Command::Csi(args) => serve::csi(args, global, out).await,
        Command::Nbd(args) => serve::nbd(args, global, out).await,
        Command::Target(args) => serve::target(args, global, out).await,
        Command::LibvirtHook(args) => serve::libvirt_hook(args, global, out).await,
        Command::Qemu(args) => qemu::qemu(args, &cluster::connect(global)?, out).await,
    }
}

fn completion(shell: Shell, out: &Output) -> anyhow::Result<()> {
    let script = levee_options::pages::completion(Cli::command(), shell);
    out.result(&json!({ "shell": shell.to_string(), "script": script }), || script.clone())
}

async fn run_cluster(command: &Cluster, cli: &Cli, out: &Output) -> anyhow::Result<()> {
    let meta = cluster::connect(&cli.global)?;
    match command {
        Cluster::Limits(limits) => capacity::limits(&meta, limits.change().as_ref(), out).await,
        Cluster::Placement(change) => placement::placement(&meta, change.change().as_ref(), out).await,
    }
}

async fn run_disk(command: &Disk, cli: &Cli, out: &Output) -> anyhow::Result<()> {
    let meta = cluster::connect(&cli.global)?;
    let id = async |which: &WhichDisk| disk::resolve(&meta, &which.disk).await;
    let (change, state) = match command {
        Disk::List(how) => return lists::shown(how, async || lists::disks(&meta, how, out).await).await,
        Disk::Show(which) => return disk_show::show(&meta, id(which).await?, out).await,
        Disk::Add(args) => return disk::add(&meta, &nodes::find(&meta, &args.node).await?.name, &args.disk, out).await,
        Disk::Drain { change, how } => {
            return disk::drain(&meta, id(&change.which).await?, change.reason.as_deref(), how, out).await;
        }
        Disk::Remove { which, force } => return disk::remove(&meta, id(which).await?, *force, out).await,
        Disk::Replace { which, new, timeout } => {
            return disk::replace(&meta, id(which).await?, new, *timeout, out).await;
        }
        Disk::Weight { which, weight } => return disk::weight(&meta, id(which).await?, *weight, out).await,
        Disk::Undrain(change) => (change, DiskState::InService),
        Disk::Fail(change) => (change, DiskState::Dead),
    };
    disk::set(&meta, id(&change.which).await?, state, change.reason.as_deref(), out).await
}

async fn run_node(command: &Node, cli: &Cli, out: &Output) -> anyhow::Result<()> {
    let meta = cluster::connect(&cli.global)?;
    match command {
        Node::List(how) => lists::shown(how, async || lists::nodes(&meta, how, out).await).await,
        Node::Show { name } => node::show(&meta, name, out).await,
        Node::Add(args) => join::add(&meta, &args.join, out).await,
        Node::Replace(args) => replace::replace(&meta, args, out).await,
        Node::Token { name, expires } => token::join(&meta, Principal::Node(name.clone()), *expires, out).await,
        Node::Drain(args) => node::drain(&meta, args, out).await,
        Node::TestLink { from, to } => test_link::run(&meta, from, to, out).await,
        Node::Undrain { name } => node::undrain(&meta, name, out).await,
        Node::Remove { name, force } => node::remove(&meta, name, *force, out).await,
    }
}

async fn run_rebalance(command: &Rebalance, cli: &Cli, out: &Output) -> anyhow::Result<()> {
    let meta = cluster::connect(&cli.global)?;
    match command {
        Rebalance::Plan(bounds) => rebalance::plan(&meta, &bounds.request(), out).await,
        Rebalance::Run { bounds, wait, timeout } => {
            rebalance::run(&meta, &bounds.request(), wait.then_some(*timeout), out).await
        }
        Rebalance::Status => rebalance::status(&meta, out).await,
        Rebalance::Cancel => rebalance::cancel(&meta, out).await,
    }
}

async fn run_maintenance(command: &Maintenance, cli: &Cli, out: &Output) -> anyhow::Result<()> {
    let meta = cluster::connect(&cli.global)?;
    match command {
        Maintenance::Start { duration, node, reason } => {
            let node = nodes::name_of(&meta, node.as_deref()).await?;
            let request = StartMaintenance { node, seconds: duration.as_secs().max(1), reason: reason.clone() };
            maintenance::start(&meta, &request, out).await
        }
        Maintenance::Stop { node } => {
            maintenance::stop(&meta, nodes::name_of(&meta, node.as_deref()).await?.as_deref(), out).await
        }
        Maintenance::Status => maintenance::status(&meta, out).await,
    }
}

async fn run_snapshot(command: &Snapshot, cli: &Cli, out: &Output) -> anyhow::Result<()> {
    if let Snapshot::Create { freeze, timeout, .. } = command
        && freeze.keeper
    {
        return freeze::keep(freeze, *timeout);
    }
    let meta = cluster::connect(&cli.global)?;
    match command {
        Snapshot::Create { names, timeout, marks, freeze } => {
            let frozen = freeze::all(&meta, names, freeze, &cli.global, *timeout).await?;
            snapshot::create(&meta, names, marks, *timeout, frozen, out).await
        }
        Snapshot::List { volume, measure, how } => {
            let list = async || snapshot::list(&meta, volume.as_deref(), measure.wait(), how, out).await;
            lists::shown(how, list).await
        }
        Snapshot::Delete { names } => snapshot::delete(&meta, names, out).await,
        Snapshot::Diff { from, to, timeout } => diff::diff(&meta, from, to, *timeout, out).await,
        Snapshot::ExportDiff { names, after, place } => diff_stream::export(&meta, names, *after, place, out).await,
        Snapshot::ImportDiff { volume, trust_base, place } => {
            diff_stream::import(&meta, volume, *trust_base, place, out).await
        }
        Snapshot::Label { name, labels } => marks::label(&meta, &name.to_string(), labels, out).await,
        Snapshot::Protect { name } => marks::protect(&meta, &name.to_string(), true, out).await,
        Snapshot::Unprotect { name } => marks::protect(&meta, &name.to_string(), false, out).await,
        Snapshot::Rename { name, new_name } => marks::rename(&meta, &name.to_string(), new_name, out).await,
        Snapshot::Rollback { name, check: true } => snapshot::check_rollback(&meta, name, out).await,
        Snapshot::Rollback { name, check: false } => snapshot::rollback(&meta, name, out).await,
    }
}

async fn run_image(command: &Image, cli: &Cli, out: &Output) -> anyhow::Result<()> {
    let meta = cluster::connect(&cli.global)?;
    match command {
        Image::Import(args) => image::import(&meta, args, out).await,
        Image::ImportOci(args) => image::import_oci(&meta, args, out).await,
        Image::Mount(args) => image_mount::mount(&meta, args, &cli.global, out).await,
        Image::Export { name, target, place } => image::export(&meta, name, target, place, out).await,
        Image::List(how) => lists::shown(how, async || image::list(&meta, how, out).await).await,
        Image::Delete { name } => image::delete(&meta, name, out).await,
    }
}

async fn run_volume(command: &Volume, cli: &Cli, out: &Output) -> anyhow::Result<()> {
    let meta = cluster::connect(&cli.global)?;
    match command {
        Volume::Create(args) => match &args.from {
            Some(from) => clones::create(&meta, args, from, out).await,
            None => volume::create(&meta, args, out).await,
        },
        Volume::List(how) => lists::shown(how, async || volume::list(&meta, how, out).await).await,
        Volume::Show { name, measure, latency } => volume::show(&meta, name, measure.wait(), *latency, out).await,
        Volume::Label { name, labels } => marks::label(&meta, name, labels, out).await,
        Volume::Slow { name, over } => latency::slow(&meta, name, *over, out).await,
        Volume::Delete { names, count, first, purge } => {
            clones::delete(&meta, names, *count, *first, *purge, out).await
        }
        Volume::Undelete { name, id, new_name } => trash::undelete(&meta, name, *id, new_name.clone(), out).await,
        Volume::Purge { names, id } => trash::purge(&meta, names, *id, out).await,
        Volume::Failover(args) => marks::failover(&meta, &args.name, &args.policy, out).await,
        Volume::Allow(args) => initiators::allow(&meta, args, out).await,
        Volume::Disallow(args) => initiators::disallow(&meta, args, out).await,
        Volume::Share(args) => initiators::share(&meta, &args.name, true, out).await,
        Volume::Unshare(args) => initiators::share(&meta, &args.name, false, out).await,
        Volume::Protect { name } => marks::protect(&meta, name, true, out).await,
        Volume::Unprotect { name } => marks::protect(&meta, name, false, out).await,
        Volume::Rename { name, new_name } => marks::rename(&meta, name, new_name, out).await,
        Volume::Set(args) => storage::set_volume(&meta, args, out).await,
        Volume::Cold(args) => cold::volume(&meta, args, out).await,
        Volume::Pack(args) => cold::pack(&meta, args, out).await,
        Volume::Retype { name, volume_type } => qos::retype(&meta, name, volume_type, out).await,
        Volume::Resize { name, size, allow_shrink } => clones::resize(&meta, name, *size, *allow_shrink, out).await,
        Volume::RecoverEpochs { name } => volume::recover_epochs(&meta, name, out).await,
        Volume::Flatten { name, timeout } => clones::flatten(&meta, name, *timeout, out).await,
        Volume::AcceptLoss { name } => volume::accept_loss(&meta, name, out).await,
        Volume::Salvage { name } => salvage::salvage(&meta, name, out).await,
        Volume::Attach { name, node, here, timeout } => {
            let node = match here {
                true => Some(nodes::local_node(&meta, None).await?),
                false => nodes::name_of(&meta, node.as_deref()).await?,
            };
            attach::attach(&meta, name, node.as_deref(), *timeout, out).await
        }
        Volume::Detach { name, force } => volume::detach(&meta, name, *force, out).await,
        Volume::Migrate(args) => migrate::migrate(&meta, args, out).await,
        Volume::Import(args) => transfer::import(&meta, args, out).await,
        Volume::Export(args) => transfer::export(&meta, args, out).await,
        Volume::Verify { name, timeout } => verify::verify(&meta, name, *timeout, out).await,
    }
}
