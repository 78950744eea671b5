//! Damages the data directory of a real store at random, and checks the rule for storage faults: while an intact replica
//! exists, the store heals itself from it. Otherwise it stops and names the file. It never returns a wrong response and never
//! erases a chunk.
//!
//! Each round has its own store and one fault. The seed determines the requests, the fault and the kind of file, but the
//! store's IDs and timing vary, so a replay may hit another record of that file. [`accidents`] has the rounds that affect whole disks.

pub mod accidents;
mod copies;
mod files;
mod ledger;
mod outcome;
mod plan;
mod round;
mod store;

pub use copies::Copies;
pub use outcome::{Outcome, Violation};
pub use plan::{Area, Fault, Plan, Stop, Topology};
pub use round::{Report, run};
