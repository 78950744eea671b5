//! The metadata service's replicated log and the state machine that it drives: openraft on top of the databases of
//! `ullage-metad-store`, and its network. This is the only crate that uses openraft. Its callers only propose bytes, receive reply
//! bytes and read states. Mirrors and restores are plugged in through [`recovery`].

mod append_stream;
mod auto_promotion;
mod bootstrap;
mod comparison;
mod condition;
pub mod config;
mod core;
pub mod digest;
mod discovery;
mod displacement;
mod divergence;
mod flusher;
mod formation;
mod group;
mod hand_over;
mod health;
mod hot;
mod link;
mod log_check;
mod log_store;
mod machine;
mod membership;
mod metrics;
mod network;
mod outcome_filter;
mod peer_api;
mod quorum;
mod read_demand;
mod recent;
pub mod recovery;
mod respond;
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
mod wire;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod tests;

pub use bootstrap::RestoredState;
pub use config::{GroupConfig, GroupParts, Peers};
pub use digest::Digest;
pub use displacement::{is_recoverable, is_repairable};
pub use group::{Group, ProposalReplies, ReadIndex, ReplyReceiver, proposal_error};
pub use health::Health;
pub use link::cluster_led_at;
pub use machine::{ApplyOutput, Machine, ModelMachine};
pub use membership::MEMBERS;
pub use metrics::Metrics;
pub use peer_api::peer_api;
pub use respond::ProposalPermit;
pub use runtime::Runtime;
pub use state_machine::RAFT_ROWS;
pub use status::{Leadership, Status};
pub use succession::superseded_by;
pub use survivor::{Survivor, SurvivorSummary};
pub use types::CommandBytes;
pub use wire::ROUTES as PEER_ROUTES;

/// The formats of the log and of Raft's rows, for code that copies or replays them.
pub mod stored {
    pub use crate::digest;
    pub use crate::hot::{HotRead, HotRows};
    pub use crate::log_check::{StoredEnds, corrupt};
    pub use crate::log_store::PurgeMark;
    pub use crate::machine::{Machine, ModelMachine};
    pub use crate::state_machine::{APPLIED_ROW, MEMBERSHIP_ROW, Position, RAFT_ROWS};
    pub use crate::types::{
        CommandBytes, Entry, LogId, StoredMembership, Vote, decode, decode_entry, decode_header, encode,
        encode_entry, log_id,
    };
    pub use openraft::EntryPayload;
    pub use openraft::entry::RaftEntry;
}

/// Questions to other metadata nodes, for code that runs before this node has joined them.
pub mod peers {
    pub use crate::divergence::committed_position;
    pub use crate::link::{IDENTIFY_TIMEOUT, identify};
    pub use crate::wire::{PeerError, PeerInfo};
}
