//! The gateway's interface to the rest of the cluster: its session, its leased space, its measurements of the
//! paths to vendors, and the clients of the other services.

pub mod agent_client;
pub mod class_verdicts;
mod confirmations;
pub mod flow;
pub mod instance;
pub(crate) mod kek_rotation;
pub mod key_uses;
pub mod leases;
pub mod local_fats;
pub mod metad_client;
pub mod network;
pub mod paths;
pub mod readers;
mod recalls;
pub mod sequences;
pub mod session;
pub mod session_keeper;
pub mod transfers;
