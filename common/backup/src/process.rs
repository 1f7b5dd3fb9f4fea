//! Whether a process that left a mark is still there.

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use procfs_core::FromRead;
use procfs_core::process::Stat;
use serde::{Deserialize, Serialize};
use std::fs::{read_link, read_to_string};

/// A process, told apart from all others there ever were.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// Of the machine, since it was started.
    boot: String,
    /// In which the number is one.
    namespace: String,
    pid: i32,
    /// In ticks since the machine was.
    started: String,
}

impl Process {
    pub fn own() -> Option<Process> {
        Process::of(std::process::id().try_into().ok()?)
    }

    /// One of this namespace.
    fn of(pid: i32) -> Option<Process> {
        let boot = read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().into();
        let namespace = read_link("/proc/self/ns/pid").ok()?.to_str()?.into();
        Some(Process { boot, namespace, pid, started: started(pid)? })
    }

    /// `None` if that cannot be known from here.
    pub fn has_ended(&self) -> Option<bool> {
        Process::own().filter(|own| own.boot == self.boot && own.namespace == self.namespace)?;
        if kill(Pid::from_raw(self.pid), None) == Err(Errno::ESRCH) {
            return Some(true);
        }
        // The number may be another's by now.
        started(self.pid).map(|started| started != self.started)
    }
}

fn started(pid: i32) -> Option<String> {
    let stat = Stat::from_file(format!("/proc/{pid}/stat")).ok()?;
    // A zombie has ended, so it must not match the time at which it started.
    Some(if stat.state == 'Z' { String::new() } else { stat.starttime.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn who_was_killed_has_ended_and_who_is_elsewhere_may_be_there() {
        let own = Process::own().expect("it runs");
        assert_eq!(own.has_ended(), Some(false));
        assert_eq!(Process { started: "1".into(), ..own.clone() }.has_ended(), Some(true));
        let mut child = Command::new("sleep").arg("60").spawn().expect("starts");
        let process = Process::of(child.id() as i32).expect("it runs");
        assert_eq!(process.has_ended(), Some(false));
        child.kill().expect("it ends");
        child.wait().expect("it ends");
        assert_eq!(process.has_ended(), Some(true));
        assert_eq!(Process { boot: "another".into(), ..process }.has_ended(), None);
    }
}
