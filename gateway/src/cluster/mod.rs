//! The gateway's place in the cluster: its session, the room that it holds, the paths to vendors, and the other
//! services as it reaches them.

pub mod agent_client;
pub mod by_rule;
pub mod flow;
pub mod instance;
pub(crate) mod kek_rotation;
pub mod key_uses;
pub mod local_fats;
pub mod metad_client;
pub mod network;
pub mod paths;
pub mod readers;
pub mod rooms;
pub mod sequences;
pub mod session;
pub mod session_keeper;
pub mod transfers;
