//! Typed reasons about the cluster and its storage classes.

use crate::ids::SessionId;
use crate::limits::{
    CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, CLASSES_MAX, COPIES_MAX, FRAME_BYTES, INLINE_BYTES_MAX,
    KEK_VALUE_BYTES_MAX, MEMBERS_MAX, PIECES_MAX, REGIONS_PER_CLASS, SESSIONS_MAX,
};
use serde::{Deserialize, Serialize};

/// Why the cluster as a whole rejects a command. Each message completes "the cluster is".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ClusterState {
    #[error("already initialised")]
    Initialised,
    #[error("not initialised yet")]
    NotInitialised,
    #[error("out of epoch numbers and cannot start another epoch")]
    EpochsExhausted,
}

/// Why a command about cluster settings, format levels, metadata nodes or sessions is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ClusterReason {
    #[error("the initial storage classes must include {standard}, and there can be at most {CLASSES_MAX}")]
    InitialClasses { standard: String },
    #[error("too many storage classes: the limit is {CLASSES_MAX}. Delete an unused class first")]
    TooManyClasses,
    #[error("the check value of a key-encryption key must be 1 to {KEK_VALUE_BYTES_MAX} bytes long")]
    KekCheckLength,
    #[error("the inline size limit of {bytes} bytes is too large: the maximum is {INLINE_BYTES_MAX} bytes")]
    InlineCap { bytes: u64 },
    #[error(
        "this feature requires format level {needed}, but the cluster is at level {level}. Run `ullage \
         admin upgrade finalize`"
    )]
    NeedsLevel { level: u32, needed: u32 },
    #[error(
        "region, latency and availability constraints require format level {needed}, but the cluster is \
         at level {level}. Run `ullage admin upgrade finalize`"
    )]
    ConstraintsNeedLevel { level: u32, needed: u32 },
    #[error("storage audits require format level {needed}. Run `ullage admin upgrade finalize`")]
    AuditsNeedLevel { needed: u32 },
    #[error("backup and restore require format level {needed}. Run `ullage admin upgrade finalize`")]
    BackupsNeedLevel { needed: u32 },
    #[error(
        "recording a vendor's release requires format level {needed}. Run `ullage admin upgrade finalize`"
    )]
    ReleasesNeedLevel { needed: u32 },
    #[error(
        "metadata node {node:016x} supports format levels up to {supported}, but the cluster is at level \
         {level}. Upgrade the node"
    )]
    NodeTooOld { node: u64, supported: u32, level: u32 },
    #[error("too many metadata nodes: the limit is {MEMBERS_MAX}")]
    TooManyNodes,
    #[error("the cluster is at format level {level}, and the level cannot be lowered")]
    LevelDecrease { level: u32 },
    #[error("not every metadata node supports format level {level}. See `ullage admin upgrade status`")]
    LevelUnsupported { level: u32 },
    #[error("too many gateway sessions: the limit is {SESSIONS_MAX}")]
    TooManySessions,
    #[error("{session} is still live and cannot be cleaned up")]
    SessionLive { session: SessionId },
    #[error(
        "{lost} chunks are lost, and their last copies may be in quarantine. Use `--force` to delete the \
         quarantined copies anyway"
    )]
    QuarantineHasLostChunks { lost: u64 },
    #[error("the wrapped command cannot be decoded, or is itself an outbox command")]
    WrappedCommand,
}

/// Why the definition of a storage class is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ClassReason {
    #[error("the name may contain only letters, digits, '_', '-' and '.'")]
    Name,
    #[error("copies must be 1 to {COPIES_MAX}")]
    Copies,
    #[error("the write quorum must be between 1 and the number of copies ({copies})")]
    WriteQuorum { copies: u32 },
    #[error("it requires more zones than copies")]
    Zones,
    #[error(
        "the chunk size must be {CHUNK_BYTES_MIN} to {CHUNK_BYTES_MAX} bytes, and a multiple of {FRAME_BYTES}"
    )]
    ChunkSize,
    #[error("pieces must be 1 to {PIECES_MAX}")]
    Pieces,
    #[error("too many regions: the limit is {REGIONS_PER_CLASS}")]
    TooManyRegions,
    #[error(
        "region {region:?} is invalid: '*' is allowed only at the end, where it matches all regions with \
         that prefix"
    )]
    RegionPattern { region: String },
    #[error("the maximum number of copies per owner must be 1 to {COPIES_MAX}")]
    CopiesPerOwner,
    #[error("the maximum latency must be at least 1 ms")]
    Latency,
    #[error("the minimum availability must be at most 100 %")]
    Availability,
    #[error(
        "erasure coding needs at least 2 data shards and 1 parity shard, and at most {COPIES_MAX} shards in total"
    )]
    Shards,
    #[error(
        "the write quorum must be {min} to {max} shards, so that a new chunk survives the loss of a vendor"
    )]
    ShardQuorum { min: u32, max: u32 },
}
