//! Escapes untrusted text for the terminal and for the shell.

pub use ullage_model::escape::{line, lines};
pub use ullage_model::shell::word as for_shell;
