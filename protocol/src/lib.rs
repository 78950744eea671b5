//! The messages that Ullage's services exchange, as plain values, and the formats that a client needs to
//! check a storage proof without a cluster: the proof document ([`proof_document`]) and encrypted frames
//! ([`frames`]).
//!
//! Values that the state machine stores or evaluates, such as commands and queries, are in `ullage_model`.
//! The messages here carry them, and `ullage_transport` carries the messages.

pub mod address_check;
pub mod aes_gcm;
pub mod agent;
pub mod alerts;
pub mod audit;
pub mod backoff;
pub mod backup;
pub mod calls;
pub mod chunk;
pub mod cluster_ca;
pub mod condition;
pub mod device_faults;
pub mod disks;
pub mod ed25519;
pub mod enrol;
pub mod erasure;
pub mod frames;
pub mod leader;
pub mod legacy;
pub mod link;
pub mod machine;
pub mod members;
pub mod metad;
pub mod off_site;
pub mod outbound;
pub mod owner;
pub mod probe;
pub mod proof;
pub mod proof_document;
pub mod protection;
pub mod reachability;
pub mod rebuild;
pub mod receipt_verifier;
pub mod recovery;
pub mod registration;
pub mod repair;
pub mod restore;
pub mod routes;
pub mod scrub;
pub mod sequence;
pub mod stamp_file;
pub mod trace;
pub mod upgrade;
pub mod vendor_backup;
pub mod witness;
