//! The S3 API, and IAM with STS. They share authentication (`identity`) and body handling (`io`) with the admin API, which is in the crate
//! `ullage-gateway-admin`. The S3 listener forwards requests to IAM.

pub mod admission;
pub mod audit;
pub(crate) mod connection_shares;
pub mod context;
pub mod health;
pub mod iam;
pub mod identity;
pub mod io;
pub mod limits;
pub mod metrics;
pub mod oidc;
pub(crate) mod own_names;
pub mod preview;
pub mod reservations;
pub mod s3;
pub(crate) mod select_slots;
pub(crate) mod trace;
pub mod wrong_port;
