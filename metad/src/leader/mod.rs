//! The leader's unreplicated state. It is kept in memory for one term, and the next leader collects it again.

pub(crate) mod active_agents;
pub(crate) mod address_checks;
pub(crate) mod audits;
pub(crate) mod ca_reports;
pub(crate) mod disks;
pub(crate) mod empty_vendors;
pub(crate) mod free_space;
pub(crate) mod health;
pub(crate) mod heartbeat_state;
pub(crate) mod layout;
pub(crate) mod leadership;
pub(crate) mod machines;
pub mod moves;
pub(crate) mod pacing;
pub(crate) mod reachability;
pub(crate) mod reclaim;
pub(crate) mod renewals;
pub(crate) mod restore_check;
pub(crate) mod roster;
pub(crate) mod scrubs;
pub(crate) mod service_levels;
pub mod shutdown_approval;
pub mod soft_state;
pub(crate) mod traces;
pub mod vendor_backup;
pub(crate) mod witnesses;
