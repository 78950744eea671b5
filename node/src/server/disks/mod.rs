//! Runs one vendor for each `--disk` path.
//!
//! Before the services start, [`Survey`] reads all paths once, and decides whether this is a new store. After that, each path has a
//! [`DiskSlot`], which polls it for the supervisor of its vendor. The slots share the [`Roster`], which keeps two paths from
//! using one disk, and publishes the machine's report. Every access to a path runs on a [detached](ullage_files::detached) thread.

mod admission;
mod roster;
mod share_keeper;
mod slot;
mod survey;

pub(super) use roster::{INDEXES, Roster};
pub(super) use share_keeper::ShareKeeper;
pub(super) use slot::DiskSlot;
pub(super) use survey::Survey;

/// The default log filter includes this target at the level INFO.
const LOG_TARGET: &str = "ullage_members";
