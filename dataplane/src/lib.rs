//! Levee's storage daemon: one per host, thread-per-core on glommio.
//!
//! Each core (`core/`) owns its shards of every disk, answers other daemons' requests about the
//! replicas on them, and serves whole volumes: a volume's gateway and its virtqueues live on one core,
//! which reaches the shards of other cores through channels in memory. The control thread (`control/`,
//! tokio) talks to the meta server and the operator.

mod allocator;
pub mod args;
mod backups;
mod control;
mod core;
mod device;
mod disks;
mod error;
mod executor;
mod latency;
mod link_test;
mod links;
mod meta_requests;
mod open_links;
mod pinning;
mod ports;
mod service;
mod stats;
mod volume;
mod watchdog;

pub use crate::allocator::Allocator;
use crate::backups::Backups;
use crate::control::{Cores, Disks, FromCores};
use crate::core::CoreConfig;
use crate::disks::ShardOptions;
pub use crate::error::NotTheNode;
use anyhow::{Context, Result};
use args::{FormatArgs, GrowArgs, RunArgs};
use levee_core::shared::SharedBlocks;
use levee_rdma::{Callers, Mesh, RdmaOptions, Security};
use levee_trust::Keyring;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tracing_subscriber::EnvFilter;

/// Makes a file or device a Levee disk.
pub fn format(args: &FormatArgs) -> Result<()> {
    disks::format(args)
}

/// Gives a disk the space that its file or device has gained.
pub fn grow(args: &GrowArgs) -> Result<()> {
    disks::grow(args)
}

/// Runs the daemon until it is told to stop.
pub fn run(mut args: RunArgs) -> Result<()> {
    allocator::use_mimalloc();
    // Before the first thread, which the log starts.
    RdmaOptions { memory: args.rdma_memory, traffic_class: args.rdma_traffic_class }.install();
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| levee_log::Writer).init();
    abort_on_panic();
    raise_file_limit();
    levee_reactor::prepare_isolation();
    make_absolute(&mut args)?;
    let cpus = pinning::assign(&args.cpus, args.data.len())?;
    control::check_options(&args)?;
    if args.check_config {
        return Ok(());
    }
    levee_buffer::create_arenas(args.data.len());
    pinning::place_arenas(&cpus)?;
    // Held to the end: whoever takes it next knows that this process is dead.
    let dir = disks::lock_dir(&args.dir)?;
    control::check(&args)?;
    control::check_members_file(&args.dir)?;
    let keyring = Keyring::open(&args.dir)?;
    let (disks, known) = disks::open_all(&args.disk, &args.dir)?;
    let shared = SharedBlocks::new(args.shared_cache);
    let (cores, from_cores, threads) = start_cores(&args, &cpus, &shared, &keyring)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = runtime.block_on(control::run(
        args,
        Disks::new(disks, known, disks::lock::name(&dir)?),
        cores,
        from_cores,
        shared,
        keyring,
    ));
    for thread in threads {
        let _ = thread.join();
    }
    // A blocking task may be waiting for a disk that hangs.
    runtime.shutdown_background();
    done
}

/// Each virtqueue takes three descriptors, so one large guest can use up the usual soft limit of 1,024.
fn raise_file_limit() {
    let files = Resource::RLIMIT_NOFILE;
    if let Err(e) = getrlimit(files).and_then(|(_, hard)| setrlimit(files, hard, hard)) {
        tracing::warn!("cannot raise the limit on open files: {e}");
    }
}

/// Paths are told to others: virtual machines' owners, operators.
fn make_absolute(args: &mut RunArgs) -> Result<()> {
    for path in args.disk.iter_mut().map(|d| &mut d.path).chain([&mut args.sockets]) {
        *path = std::path::absolute(&*path).with_context(|| format!("'{}' is not a path", path.display()))?;
    }
    Ok(())
}

/// Starts an executor per core.
fn start_cores(
    args: &RunArgs,
    cpus: &[usize],
    shared: &Option<SharedBlocks>,
    keyring: &Keyring,
) -> Result<(Cores, FromCores, Vec<std::thread::JoinHandle<()>>)> {
    let (asks, asked) = meta_requests::channel();
    let (news, heard) = async_channel::bounded(1);
    let backups = Backups::start(args.repository_key.clone()).context("cannot start a thread")?;
    let (mut senders, mut threads, callers) = (vec![], vec![], Callers::default());
    let mesh = Mesh::new(args.data.len() as u16).context("cannot create the channels between cores")?;
    for (i, listen) in args.data.iter().enumerate() {
        let (sender, commands) = async_channel::bounded(control::QUEUE);
        let config = CoreConfig {
            shard_options: ShardOptions { index_memory: args.index_memory, no_discard: args.no_discard },
            core: i as u16,
            cores: args.data.len(),
            listen: *listen,
            commands,
            asks: asks.clone(),
            news: news.clone(),
            callers: callers.clone(),
            mesh: mesh.clone(),
            security: Security { keyring: keyring.clone(), trusted_network: args.trusted_network },
            shared: shared.clone(),
            backups: backups.clone(),
        };
        let cpu = cpus.get(i).copied();
        let thread = executor::spawn(&format!("core-{i}"), move || {
            pinning::enter_core(i, cpu);
            core::run(config)
        });
        threads.push(thread.context("cannot start a thread")?);
        senders.push(sender);
    }
    Ok((Cores::new(senders), FromCores { asked, news: heard }, threads))
}

/// A core that panicked would leave its volumes hanging: end the process, so that it is started again.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        report(info);
        std::process::abort();
    }));
}
