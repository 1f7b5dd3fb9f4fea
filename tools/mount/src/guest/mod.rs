//! Freezes the file systems of a guest through its QEMU guest agent.
//!
//! An agent never thaws by itself, and carries out a request long after its sender has given up. So once a freeze has
//! been requested, whatever its outcome, thawing is repeated until the agent confirms it or the guest has ended.

mod agent;

pub use agent::Guest;

use crate::freeze::{EARLY, FROZEN, THAWED};
use crate::limits::{AGENT_TIMEOUT, MAX_THAW_DELAY, THAW_DELAY, THAW_PATIENCE};
use agent::{Agent, Ended};
use anyhow::{Context, Result, ensure};
use std::io::{Read, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError};
use std::time::{Duration, Instant};

/// The work of the process behind a [`Frozen`](crate::Frozen) guest. The caller ignores the signals that end it.
pub fn keep_frozen(guest: &Guest, longest: Duration) {
    let (sender, released) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        let _ = std::io::stdin().read(&mut [0]);
        drop(sender);
    });
    let mut agent = Agent::new(guest);
    if let Err(error) = check_thawed(&mut agent, longest, &released) {
        report(&format!("{error:#}"));
        return report(EARLY);
    }
    let has_lasted = match freeze(&mut agent, longest) {
        Ok(()) => {
            report(FROZEN);
            released.recv_timeout(longest.saturating_add(Duration::from_secs(1))) != Err(RecvTimeoutError::Timeout)
        }
        Err(error) => {
            report(&format!("{error:#}"));
            false
        }
    };
    match thaw(&mut agent) {
        Ok(was_frozen) => report(if was_frozen && has_lasted { THAWED } else { EARLY }),
        Err(error) => report(&format!("{error:#}")),
    }
}

/// The command may be gone. The text may come from the guest.
fn report(text: &str) {
    let _ = writeln!(std::io::stdout(), "{}", text.replace(char::is_control, " "));
}

/// Somebody else's freeze is not ours to end.
fn check_thawed(agent: &mut Agent<'_>, longest: Duration, released: &Receiver<()>) -> Result<()> {
    let status = agent.call("guest-fsfreeze-status", longest.min(AGENT_TIMEOUT))?;
    ensure!(status == "thawed", "it is frozen already, perhaps by another backup");
    ensure!(released.try_recv() == Err(TryRecvError::Empty), "its agent does not respond in time");
    Ok(())
}

fn freeze(agent: &mut Agent<'_>, longest: Duration) -> Result<()> {
    let count = agent.call("guest-fsfreeze-freeze", longest)?.as_u64().context("its agent's response is not valid")?;
    ensure!(count > 0, "it has no file system that can be frozen");
    Ok(())
}

/// Returns whether anything was still frozen.
fn thaw(agent: &mut Agent<'_>) -> Result<bool> {
    let (begun, mut delay) = (Instant::now(), THAW_DELAY);
    loop {
        let error = match agent.call("guest-fsfreeze-thaw", AGENT_TIMEOUT) {
            Ok(count) => return Ok(count.as_u64().is_some_and(|count| count > 0)),
            Err(error) if error.is::<Ended>() || begun.elapsed() >= THAW_PATIENCE => return Err(error),
            Err(error) => error,
        };
        // Windows thaws after ten seconds, and then fails this request.
        if agent.call("guest-fsfreeze-status", AGENT_TIMEOUT).is_ok_and(|status| status == "thawed") {
            return Ok(false);
        }
        if delay == THAW_DELAY {
            report(&format!("{error:#}"));
        }
        std::thread::sleep(delay);
        delay = (2 * delay).min(MAX_THAW_DELAY);
    }
}
