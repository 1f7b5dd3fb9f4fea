//! Writes log lines to standard error. A log that is full, closed or hung stops nothing.
//!
//! A thread does the writing. The caller waits for it briefly, so that a line is normally in the log before a crash
//! that follows it. While the log is stalled nobody waits, and lines beyond a bound are dropped and counted.

#![forbid(unsafe_code)]

use nix::errno::Errno;
use std::io;
use std::sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long a caller waits for its line.
const TIMEOUT: Duration = Duration::from_millis(100);
/// Bytes that may wait for a stalled log.
const MAX_QUEUED: usize = 1 << 20;

static STDERR: LazyLock<Option<Arc<Log>>> = LazyLock::new(|| Log::start(write_stderr).ok());

/// Like `eprintln!`, which panics if it cannot write.
#[macro_export]
macro_rules! log {
    ($($argument:tt)*) => {
        $crate::write(format!("{}\n", format_args!($($argument)*)).as_bytes())
    };
}

/// Logs whole lines.
pub fn write(lines: &[u8]) {
    match &*STDERR {
        Some(log) => log.write(lines),
        None => write_stderr(lines),
    }
}

/// For `tracing`, which writes each event with one call.
pub struct Writer;

impl io::Write for Writer {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        write(lines);
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Without the lock of the standard library, which would make a last message before the exit wait too.
fn write_stderr(mut bytes: &[u8]) {
    while !bytes.is_empty() {
        match nix::unistd::write(io::stderr(), bytes) {
            Ok(written @ 1..) => bytes = &bytes[written..],
            Err(Errno::EINTR) => {}
            _ => return,
        }
    }
}

#[derive(Default)]
struct Log {
    state: Mutex<State>,
    has_lines: Condvar,
    has_written: Condvar,
}

#[derive(Default)]
struct State {
    queued: Vec<u8>,
    /// Counts of calls.
    accepted: u64,
    written: u64,
    dropped: u64,
    is_stalled: bool,
}

impl Log {
    fn start(output: impl FnMut(&[u8]) + Send + 'static) -> io::Result<Arc<Log>> {
        let log = Arc::new(Log::default());
        let shared = log.clone();
        std::thread::Builder::new().name("log".into()).spawn(move || shared.run(output))?;
        Ok(log)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, lines: &[u8]) {
        let mut state = self.state();
        if state.queued.len() >= MAX_QUEUED {
            state.dropped += 1;
            return;
        }
        state.queued.extend_from_slice(lines);
        state.accepted += 1;
        self.has_lines.notify_one();
        let number = state.accepted;
        let waited = self.has_written.wait_timeout_while(state, TIMEOUT, |it| it.written < number && !it.is_stalled);
        let (mut state, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        state.is_stalled |= wait.timed_out();
    }

    fn run(&self, mut output: impl FnMut(&[u8])) {
        loop {
            let waited = self.has_lines.wait_while(self.state(), |state| state.queued.is_empty());
            let mut state = waited.unwrap_or_else(PoisonError::into_inner);
            let (mut lines, number) = (std::mem::take(&mut state.queued), state.accepted);
            if let dropped @ 1.. = std::mem::take(&mut state.dropped) {
                lines.extend(format!("{dropped} lines were dropped, because the log did not accept them\n").bytes());
            }
            drop(state);
            output(&lines);
            let mut state = self.state();
            state.written = number;
            state.is_stalled &= state.accepted > number;
            self.has_written.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn a_hung_log_blocks_nobody_and_reports_what_it_has_missed() {
        const LINES: usize = 3 * MAX_QUEUED / 1024;
        let (sender, output) = mpsc::sync_channel(0);
        let log = Log::start(move |lines| drop(sender.send(String::from_utf8(lines.into()).unwrap()))).unwrap();
        (0..LINES).for_each(|n| log.write(format!("{n:01023}\n").as_bytes()));
        let mut text = String::new();
        while !text.contains("dropped") {
            text += &output.recv().unwrap();
        }
        let (kept, notice) = text.trim_end().rsplit_once('\n').unwrap();
        assert!(kept.lines().enumerate().all(|(n, line)| line.parse() == Ok(n)));
        assert!(notice.starts_with(&format!("{} lines", LINES - kept.lines().count())), "{notice}");
    }
}
