//! Declares each setting of a service once.
//!
//! [`settings!`] turns a struct with documented fields into a table of [`Setting`]s. The table is interpreted
//! at run time: [`Flags`] builds the flags and environment variables from it, [`deserialize()`] uses it to
//! read TOML, and a test in the CLI crate generates `docs/reference/settings.md` and the Helm chart's schema from it.
//! The derives of clap and serde cannot share one struct here, because a flag that is absent must leave the
//! file's value in place. They also expand to much more code.

mod declare;
mod deserialize;
mod flags;
pub mod format;
mod setting;
#[cfg(test)]
mod tests;

pub use deserialize::deserialize;
pub use flags::Flags;
pub use setting::{Declared, Format, Setting, Syntax};
