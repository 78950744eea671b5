//! What callers say and what they get: S3 for everybody, the admin API for operators. The admin API uses S3's
//! signatures and bodies; S3 knows nothing of it.

pub mod admin;
pub mod audit;
pub mod context;
pub mod iam;
pub mod limits;
pub mod metrics;
pub mod outbox;
pub mod reports;
mod reservations;
pub mod s3;
pub mod s3_client;
pub(crate) mod select_slots;
