//! Replacements for `println!` and `eprintln!`, which panic on a closed pipe (`ullage … | head`). A closed
//! pipe is ignored here; any other error on standard output makes the command fail when it finishes. Control
//! characters are escaped.

use crate::escape;
use std::fmt::Arguments;
use std::io::{ErrorKind, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

/// Set when a write to standard output fails for a reason other than a closed pipe, such as a full disk.
static WRITE_FAILED: AtomicBool = AtomicBool::new(false);

/// Writes to standard output.
pub fn out(text: Arguments<'_>) {
    let mut out = std::io::stdout().lock();
    if let Err(error) = out
        .write_all(escape::lines(&text.to_string()).as_bytes())
        .and_then(|()| out.flush())
        && error.kind() != ErrorKind::BrokenPipe
    {
        WRITE_FAILED.store(true, Ordering::Relaxed);
        err(format_args!("ullage: cannot write to standard output: {error}\n"));
    }
}

/// Writes to standard error. Failures are ignored, because there is nowhere to report them.
pub fn err(text: Arguments<'_>) {
    drop(
        std::io::stderr()
            .lock()
            .write_all(escape::lines(&text.to_string()).as_bytes()),
    );
}

/// Returns whether any standard output was lost to a write error.
pub fn write_failed() -> bool {
    WRITE_FAILED.load(Ordering::Relaxed)
}

macro_rules! println {
    () => { $crate::output::out(format_args!("\n")) };
    ($($text:tt)*) => { $crate::output::out(format_args!("{}\n", format_args!($($text)*))) };
}

macro_rules! eprintln {
    () => { $crate::output::err(format_args!("\n")) };
    ($($text:tt)*) => { $crate::output::err(format_args!("{}\n", format_args!($($text)*))) };
}
