//! Typed reasons about encryption, lifecycle rules, notifications, replication and reports.

use crate::ids::{KekId, KmsKeyId};
use serde::{Deserialize, Serialize};

/// Why a command about encryption, lifecycle rules, notifications, replication or reports is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum FeatureReason {
    #[error("the key-encryption key {kek} has been used before. Generate a new one")]
    KekReused { kek: KekId },
    #[error("the key-encryption key can be rotated at most {max} times")]
    TooManyRotations { max: usize },
    #[error("the page of rewrapped keys does not match the page that was requested")]
    UnexpectedRewrapPage,
    #[error("cannot create the KMS key {key}: its id is taken, or its version is not 1")]
    KmsKeyNotNew { key: KmsKeyId },
    #[error("too many KMS keys: the limit is {max}")]
    TooManyKmsKeys { max: usize },
    #[error("the KMS key cannot be rotated again: it has reached the limit of {max} versions")]
    TooManyKmsVersions { max: u32 },
    #[error("a lifecycle day of {ms} ms is out of range: it must be 100 ms to 24 hours")]
    LifecycleDay { ms: u64 },
    #[error("too many destinations: a configuration can have at most {max}")]
    TooManyDestinations { max: usize },
    #[error(
        "the configuration is too large: the limit is {document_max} bytes, and {filters_max} bytes for \
         its filters"
    )]
    RulesTooLarge { document_max: usize, filters_max: usize },
    #[error("the acknowledgement has too many entries, or one of its texts is too long")]
    AcknowledgementTooLarge,
    #[error("at most {max} buckets can be resynced at a time. Try again when a resync has finished")]
    TooManyResyncs { max: usize },
    #[error(
        "a target's name must start with a letter or digit, and have at most {max} letters, digits, '-', \
         '_' or '.'"
    )]
    TargetName { max: usize },
    #[error("the queue limit must be 1 to {max} entries")]
    QueueLimit { max: u64 },
    #[error("the target is too large: the limit is {max} bytes, including its secret and certificates")]
    TargetTooLarge { max: usize },
    #[error("replacing a target cannot change its account, or whether it receives events or replicas")]
    TargetReplacement,
    #[error("too many targets: the limit is {max}. Remove an unused target first")]
    TooManyTargets { max: usize },
    #[error(
        "the configuration ({bytes} bytes) is too large, or its id ({id_bytes} bytes) is empty or too long"
    )]
    ReportConfigurationSize { bytes: usize, id_bytes: usize },
    #[error("only an inventory configuration can have a schedule")]
    ScheduleWithoutInventory,
    #[error("the failure message of an inventory is too long: {bytes} bytes")]
    FailureTooLong { bytes: usize },
}

/// What prevents the removal of a target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum TargetUse {
    #[error("bucket {name} is configured to use it")]
    Bucket { name: String },
    #[error("{entries} entries are queued for it")]
    Queued { entries: u64 },
}
