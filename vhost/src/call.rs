//! Signals completions to the guest.
//!
//! The descriptor is shared with the front end, which can fill its counter at any time: a write to a full counter that
//! blocks would stop the executor for as long as the front end likes. So the write goes through the executor's ring,
//! which refuses it unless the descriptor is non-blocking, as QEMU's are. For others, such as libblkio's, it is looked
//! first whether there is room, which costs one more system call. Who changes the descriptor between either check and
//! the write stops the executor until its watchdog interrupts it, and is found out by that.

use std::fmt;
use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, Mutex, PoisonError};

use levee_reactor::Ring;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// Why the guest cannot be told of completions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    /// The descriptor was made to block the executor.
    Blocked,
    System(Errno),
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallError::Blocked => f.write_str("the call descriptor was made to block while it was written to"),
            CallError::System(e) => write!(f, "the call descriptor cannot be written to: {e}"),
        }
    }
}

/// Where the guest is told of completions, if it wants to be.
#[derive(Default)]
pub(crate) struct Call(Mutex<Option<Event>>);

struct Event {
    fd: Arc<OwnedFd>,
    /// The ring has refused to write to it once, and is not asked again: that would cost a system call each time.
    is_refused: bool,
}

impl Call {
    /// Signals at `file`, an eventfd, from now on.
    pub fn set(&self, file: Option<File>) {
        let event = file.map(|file| Event { fd: Arc::new(file.into()), is_refused: false });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = event;
    }

    pub fn signal(&self, reactor: &Ring) -> Result<(), CallError> {
        let mut event = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(Event { fd, is_refused }) = &mut *event else { return Ok(()) };
        if !*is_refused {
            match reactor.try_count(fd) {
                Ok(()) => return Ok(()),
                Err(Errno::EINTR) => return Err(CallError::Blocked),
                Err(e) => *is_refused = e != Errno::EBUSY,
            }
        }
        let mut room = [PollFd::new(fd.as_fd(), PollFlags::POLLOUT)];
        match poll(&mut room, PollTimeout::ZERO) {
            // A full counter says already that there is something to see.
            Ok(0) => return Ok(()),
            // An interrupted look says nothing: the write tells.
            Ok(_) | Err(Errno::EINTR) => {}
            Err(e) => return Err(CallError::System(e)),
        }
        match nix::unistd::write(&**fd, &1u64.to_ne_bytes()) {
            Ok(_) | Err(Errno::EAGAIN) => Ok(()),
            Err(Errno::EINTR) => Err(CallError::Blocked),
            Err(e) => Err(CallError::System(e)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eventfd::is_eventfd;
    use nix::sys::eventfd::{EfdFlags, EventFd};

    #[test]
    fn a_full_counter_is_no_error_and_does_not_block() {
        levee_reactor::run(|| async {
            let reactor = Ring::of_executor().unwrap();
            for blocking in [EfdFlags::empty(), EfdFlags::EFD_NONBLOCK] {
                let call = Call::default();
                assert_eq!(call.signal(&reactor), Ok(()));
                let event = EventFd::from_value_and_flags(0, blocking | EfdFlags::EFD_CLOEXEC).unwrap();
                let file = File::from(event.as_fd().try_clone_to_owned().unwrap());
                assert!(is_eventfd(&file).unwrap());
                call.set(Some(file));
                assert_eq!(call.signal(&reactor), Ok(()));
                assert_eq!(event.read().unwrap(), 1);
                assert_eq!(call.0.lock().unwrap().as_ref().unwrap().is_refused, blocking.is_empty());
                event.write(u64::MAX - 1).unwrap();
                assert_eq!(call.signal(&reactor), Ok(()));
                assert_eq!(event.read().unwrap(), u64::MAX - 1);
            }
        });
    }
}
