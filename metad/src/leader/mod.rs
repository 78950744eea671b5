//! Leader-only work: observe, then propose. Each duty looks at the applied state and proposes bounded
//! commands; `decide` alone settles what becomes of them.

pub(crate) mod address_checks;
pub mod allocate;
pub(crate) mod audits;
pub mod duties;
pub(crate) mod free_space;
pub(crate) mod leadership;
pub mod leaving;
pub mod moves;
pub(crate) mod reachability;
mod reserve;
pub(crate) mod scrubs;
pub mod soft_state;
