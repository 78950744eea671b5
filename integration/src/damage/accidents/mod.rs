//! Combines two or three operating accidents on one or three nodes with `--disk` and default settings.
//!
//! A round writes objects, takes a snapshot of every disk, and writes, overwrites and deletes more. It then stops machines,
//! rearranges their disks and flags, and reads from the moment that they start again. An intact store must serve every
//! acknowledged write. Any other store may stop instead, but must name flags that give a preview, and must lose no more than its
//! report says. `expectation.rs` derives which case applies from the accidents, without using the product's own rule.
//! The simulator uses the same plans and expectations.

pub mod advice;
pub mod expectation;
mod machines;
mod observe;
pub mod plan;
mod restore;
mod round;
mod wear;

pub use machines::unavailable;
pub use plan::Plan;
pub use round::run;
