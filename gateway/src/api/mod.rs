//! The three APIs: S3, IAM with STS, and the admin API. They share authentication (`identity`) and body
//! handling (`io`). The admin API uses the other two, and the S3 listener forwards requests to IAM. There are
//! no dependencies in the other direction.

pub mod admin;
mod admission;
pub mod audit;
pub(crate) mod connection_shares;
pub mod context;
pub(crate) mod health;
pub mod iam;
mod identity;
mod io;
pub mod limits;
pub mod metrics;
pub(crate) mod oidc;
pub(crate) mod own_names;
mod reservations;
pub mod s3;
pub(crate) mod select_slots;
pub(crate) mod trace;
pub mod wrong_port;
