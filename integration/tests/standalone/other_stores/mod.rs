//! Replication, notifications and backups against a real MinIO, and against a proxy that adds other services' rules and faults.

mod backups;
mod minio;
pub mod proxy;
mod queues;
