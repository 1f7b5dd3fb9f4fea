//! Commands, and the jobs that carry them to the volume. Each job completes exactly once, even if it is dropped.

use nix::errno::Errno;
use smallbox::{SmallBox, smallbox};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Read,
    Write,
    Discard,
    Zero {
        unmap: bool,
    },
    /// Writes zeros as data. [`Kind::Zero`] frees the space even without `unmap`.
    Fill,
    Flush,
}

impl Kind {
    pub fn modifies(self) -> bool {
        !matches!(self, Kind::Read | Kind::Flush)
    }
}

/// What a user asks of a disk. There is no FUA flag, because every acknowledged write is durable.
pub struct Command {
    pub kind: Kind,
    pub offset: u64,
    pub len: u64,
    /// What is to be written, or has been read.
    pub data: Vec<u8>,
}

impl Command {
    pub fn new(kind: Kind, offset: u64, len: u64) -> Command {
        Command { kind, offset, len, data: Vec::new() }
    }

    pub fn write(offset: u64, data: Vec<u8>) -> Command {
        Command { kind: Kind::Write, offset, len: data.len() as u64, data }
    }
}

/// The data of a read; empty for other commands.
pub type Outcome = Result<Vec<u8>, Errno>;

/// Called once. It is stored in the job, without an allocation.
type Callback = SmallBox<dyn FnMut(Outcome) + Send, CallbackSpace>;
type CallbackSpace = [usize; 8];

/// A command on its way. Dropping it gives the answer, which is an error unless all of its pieces have succeeded.
pub struct Job {
    pub command: Command,
    /// It starts only when all earlier jobs have ended.
    pub is_barrier: bool,
    /// Bytes that have been handed to the daemon; `None` once all have.
    pub started: Option<u64>,
    /// Pieces that are in flight.
    pub unconfirmed: usize,
    pub error: Option<Errno>,
    done: Option<Callback>,
}

impl Job {
    pub fn new<F: FnOnce(Outcome) + Send + 'static>(command: Command, is_barrier: bool, done: F) -> Job {
        const { assert!(size_of::<Option<F>>() <= size_of::<CallbackSpace>(), "the callback would be allocated") };
        let mut done = Some(done);
        let done: Callback = smallbox!(move |outcome| done.take().map_or((), |done| done(outcome)));
        Job { command, is_barrier, started: Some(0), unconfirmed: 0, error: None, done: Some(done) }
    }

    /// Ends a job that was carried out whole.
    pub fn answer(mut self, outcome: Outcome) {
        if let Some(mut done) = self.done.take() {
            done(outcome);
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let Some(mut done) = self.done.take() else { return };
        if let Some(error) = self.error {
            return done(Err(error));
        }
        done(match (self.started, self.unconfirmed, self.command.kind) {
            (None, 0, Kind::Read) => Ok(std::mem::take(&mut self.command.data)),
            (None, 0, _) => Ok(Vec::new()),
            // This tells an NBD client that the request may succeed elsewhere.
            _ => Err(Errno::ESHUTDOWN),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    #[test]
    fn a_job_completes_once_and_succeeds_only_if_all_its_pieces_have() {
        let (sender, outcomes) = channel();
        let job = |started, unconfirmed, has_failed: bool| {
            let (sender, command) = (sender.clone(), Command { data: vec![7], ..Command::new(Kind::Read, 0, 1) });
            let mut job = Job::new(command, false, move |outcome| sender.send(outcome).unwrap());
            (job.started, job.unconfirmed, job.error) = (started, unconfirmed, has_failed.then_some(Errno::EIO));
            job
        };
        job(Some(0), 0, false).answer(Ok(vec![8]));
        drop([job(None, 0, false), job(None, 0, true), job(None, 1, false), job(Some(0), 0, false)]);
        assert_eq!(
            outcomes.try_iter().collect::<Vec<_>>(),
            [Ok(vec![8]), Ok(vec![7]), Err(Errno::EIO), Err(Errno::ESHUTDOWN), Err(Errno::ESHUTDOWN)]
        );
    }
}
