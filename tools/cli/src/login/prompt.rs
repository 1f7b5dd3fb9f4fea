//! Reads a token from standard input, without showing it on a terminal.

use std::io::{self, BufRead, IsTerminal};
use std::mem::MaybeUninit;

/// The character that Ctrl-C produces.
const INTERRUPT: u8 = 3;

pub fn read() -> io::Result<String> {
    let mut input = io::stdin().lock();
    if !input.is_terminal() {
        return levee_file::text_from(input);
    }
    let before = settings()?;
    let mut hidden = before;
    // Ctrl-C ends the line instead of the process, so that the echo is always restored.
    hidden.c_lflag &= !(libc::ECHO | libc::ISIG);
    hidden.c_cc[libc::VEOL] = INTERRUPT;
    apply(&hidden)?;
    eprint!("Token: ");
    let line = input.fill_buf();
    apply(&before)?;
    eprintln!();
    match line? {
        [.., INTERRUPT] => Err(io::ErrorKind::Interrupted.into()),
        line => Ok(String::from_utf8_lossy(line).into_owned()),
    }
}

fn settings() -> io::Result<libc::termios> {
    let mut settings = MaybeUninit::zeroed();
    // SAFETY: the call writes only into `settings`, which consists of integers and is valid when zeroed.
    let (status, settings) =
        unsafe { (libc::tcgetattr(libc::STDIN_FILENO, settings.as_mut_ptr()), settings.assume_init()) };
    if status == 0 { Ok(settings) } else { Err(io::Error::last_os_error()) }
}

fn apply(settings: &libc::termios) -> io::Result<()> {
    // SAFETY: the call only reads `settings`.
    let status = unsafe { libc::tcsetattr(libc::STDIN_FILENO, libc::TCSANOW, settings) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
