//! Tests replication, notifications and backups against a real MinIO, and against a proxy that adds the
//! restrictions and faults of other services.

mod backups;
mod garage;
mod import;
mod import_plan;
mod mc;
mod migration_guide;
mod minio;
pub mod proxy;
mod queues;
mod seaweedfs;
