//! Recovery of the objects that a bucket had at an earlier time.

use crate::route::routes;
use serde::{Deserialize, Serialize};

routes! {
    /// Runs one step of recovering a bucket's deleted and overwritten objects. Repeat the request with `next` as its `cursor` until
    /// the state is `done`. A step that failed can be repeated on any gateway.
    RecoverBucket = POST "/v1/buckets/{}/recover", Root, path(bucket: String), body(RecoveryOptions = json) -> RecoveryStep;
}

/// What to recover.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RecoveryOptions {
    /// The time at which the objects still existed, such as `2026-12-20T14:00:00Z` or `3h ago`.
    pub at: String,
    /// Recovers only the keys that start with this.
    #[serde(default)]
    pub prefix: String,
    /// The name of a new bucket for the objects. By default they return to their own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Only reports what would happen.
    #[serde(default)]
    pub dry_run: bool,
    /// Replaces objects that were written after that time.
    #[serde(default)]
    pub overwrite: bool,
    /// The `next` of the previous step. It includes the time, so that a relative time does not move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The result of one step. The counts and lists cover only this step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RecoveryStep {
    /// `waiting` for another recovery, `loading` the backup, `recovering` or `done`.
    pub state: String,
    /// The requested time in RFC 3339 format.
    pub at: String,
    /// The cursor of the next step, or null when the recovery is done.
    pub next: Option<String>,
    /// While loading, the bytes of the full backup that have been read.
    pub loaded_bytes: u64,
    /// While loading, the number of log segments that have been replayed.
    pub loaded_segments: u64,
    /// While loading, an estimate of the seconds until the backup is loaded, or null if there is none yet.
    pub loading_left_s: Option<u64>,
    /// Once the backup is loaded, the number of object versions that the bucket had at that time, regardless of `prefix`.
    pub bucket_versions: Option<u64>,
    /// Whether this step created the destination bucket.
    pub created_bucket: bool,
    /// The number of versions that were recovered, or would be in a dry run.
    pub recovered: u64,
    /// Their plaintext bytes.
    pub recovered_bytes: u64,
    /// The number of versions that the destination has already.
    pub unchanged: u64,
    /// In a dry run, the versions that would be recovered.
    pub recoverable: Vec<RecoverableObject>,
    /// The versions that were not recovered.
    pub skipped: Vec<SkippedObject>,
}

/// A version that a real run would recover.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RecoverableObject {
    /// The object's key.
    pub key: String,
    /// Its version ID at that time.
    pub version: String,
}

/// A version that was not recovered.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SkippedObject {
    /// The object's key.
    pub key: String,
    /// Its version ID at that time.
    pub version: String,
    /// `newer`, `erased`, `lost`, `checked_out`, `expired`, `noncurrent`, `needs_lock`, `damaged` or `rejected`.
    pub reason: String,
    /// The reason in words, with the next step if there is one.
    pub message: String,
}
