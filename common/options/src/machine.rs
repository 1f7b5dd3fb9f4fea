//! Defaults that depend on this machine.

/// Most CPUs are left to the virtual machines.
const CPUS_PER_CORE: usize = 8;
const MAX_DEFAULT_CORES: usize = 8;

/// Cores of a storage daemon.
pub fn default_cores() -> u16 {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    (cpus / CPUS_PER_CORE).clamp(1, MAX_DEFAULT_CORES) as u16
}
