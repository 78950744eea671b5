//! `print!` and its kin for this crate, in the place of the standard ones, which panic when their reader has gone
//! (`ullage … | head`). Whoever has seen enough has, and what cannot be written for another reason fails the command at its
//! end. Control characters are written out.

use crate::escape;
use std::fmt::Arguments;
use std::io::{ErrorKind, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

/// Something could not be written on standard output though somebody wants it, on a full disk for instance.
static LOST: AtomicBool = AtomicBool::new(false);

/// Writes on standard output.
pub fn out(text: Arguments<'_>) {
    let mut out = std::io::stdout().lock();
    if let Err(error) = out
        .write_all(escape::lines(&text.to_string()).as_bytes())
        .and_then(|()| out.flush())
        && error.kind() != ErrorKind::BrokenPipe
    {
        LOST.store(true, Ordering::Relaxed);
        err(format_args!("ullage: cannot write to standard output: {error}\n"));
    }
}

/// Writes on standard error. Where that fails there is nobody left to tell.
pub fn err(text: Arguments<'_>) {
    drop(
        std::io::stderr()
            .lock()
            .write_all(escape::lines(&text.to_string()).as_bytes()),
    );
}

/// Whether something that was to be printed is lost.
pub fn is_lost() -> bool {
    LOST.load(Ordering::Relaxed)
}

macro_rules! println {
    () => { $crate::output::out(format_args!("\n")) };
    ($($text:tt)*) => { $crate::output::out(format_args!("{}\n", format_args!($($text)*))) };
}

macro_rules! eprintln {
    () => { $crate::output::err(format_args!("\n")) };
    ($($text:tt)*) => { $crate::output::err(format_args!("{}\n", format_args!($($text)*))) };
}
