//! The replicated log and the state machine that it drives: openraft on top of the databases in `store`. This
//! is the only module that uses openraft. The rest of the crate only proposes bytes, receives reply bytes and
//! reads states.

mod append_stream;
mod auto_promotion;
mod backup_log;
mod comparison;
mod condition;
mod config;
mod core;
mod digest;
mod discovery;
mod displacement;
mod divergence;
mod flusher;
mod formation;
mod group;
mod hand_over;
mod health;
mod hot;
mod legacy;
mod link;
mod log_check;
mod log_store;
mod machine;
mod membership;
mod metrics;
mod mirror;
mod network;
mod outcome_filter;
mod peer_api;
mod quorum;
mod read_demand;
mod recent;
mod respond;
mod restore;
mod restore_ca;
mod restore_formation;
mod retention;
mod rounds;
mod runtime;
mod scrub;
mod snapshot;
mod snapshot_receiver;
mod snapshot_sender;
mod state_machine;
mod status;
mod succession;
mod survivor;
mod sync_watch;
mod tasks;
mod types;
mod vendor_replay;
mod vendor_restore;
mod wire;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod tests;

pub use backup_log::{Replay, Replayed, verify_chain};
pub use config::{GroupConfig, GroupParts, Peers};
pub use digest::{DIGEST_EVERY_ENTRIES, Digest, DigestPoints};
pub(crate) use displacement::{is_recoverable, is_repairable};
pub use group::{Group, ReadIndex};
pub(crate) use group::{ProposalReplies, ReplyReceiver, proposal_error};
pub(crate) use link::cluster_led_at;
pub use log_store::LogStore;
pub use machine::{ApplyOutput, Machine, ModelMachine};
pub use membership::MEMBERS;
pub use metrics::Metrics;
pub use mirror::MirrorStatus;
pub(crate) use mirror::{FoundMirrors, SavedTime};
pub use peer_api::peer_api;
pub use respond::ProposalPermit;
pub use restore::{RestoreFrom, applied_position};
pub use restore_ca::RestoreCa;
pub use runtime::Runtime;
pub use state_machine::{RAFT_ROWS, StateMachine};
pub use status::{Leadership, Status};
pub(crate) use survivor::Survivor;
pub use survivor::SurvivorSummary;
pub(crate) use sync_watch::SyncProblem;
pub use types::{CommandBytes, ReplyBytes, TypeConfig};
pub use vendor_restore::VendorRestore;
pub use wire::ROUTES as PEER_ROUTES;
