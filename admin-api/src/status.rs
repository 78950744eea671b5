//! The state of the cluster as a whole.

use crate::format::node_name;
use crate::moves::MoveControl;
use crate::repair::RepairOverview;
use crate::route::routes;
use crate::targets::OutboxStatus;
use crate::vendors::SpaceByState;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::health::Code;
use ullage_model::namespace::lifecycle;
use ullage_model::namespace::reports::Backlog;
use ullage_protocol::metad::StatusReply;

routes! {
    /// Returns the health, capacity and background work of the cluster. If no metadata leader responds, the 503 response
    /// includes the health fields.
    GetStatus = GET "/v1/status", Read -> Status;
}

/// The state of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Status {
    /// The health and repair fields. They are absent if the leader cannot report them.
    #[serde(flatten)]
    pub upkeep: Option<RepairOverview>,
    /// The URL at which the caller can reach this gateway's S3 API. Absent if it is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3: Option<String>,
    /// The cluster's ID.
    pub cluster: String,
    /// The cluster's incarnation, which a restore from a backup increases.
    pub epoch: u16,
    /// The ID of the metadata node that responded.
    pub node: String,
    /// The ID of the Raft leader, if that node knows one.
    pub leader: Option<String>,
    /// The Raft term.
    pub term: u64,
    /// The index of the last applied Raft log entry.
    pub applied_index: u64,
    /// The cluster's monotonic time in milliseconds.
    #[cfg_attr(test, schemars(with = "u64"))]
    pub cluster_time_ms: ClusterTime,
    /// The number of live sessions.
    pub sessions: u64,
    /// The number of open and closing leases.
    pub leases: u64,
    /// Deletion orders that vendors have not acknowledged, counted up to 10,000.
    pub erase_backlog: u64,
    /// Entries in the garbage collection queue, counted up to 10,000.
    pub release_queue: u64,
    /// The inventory reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inventories: Option<InventoryStatus>,
    /// The lifecycle work. Absent if no bucket ever had lifecycle rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lifecycle: Option<LifecycleStatus>,
    /// The notification and replication queues. Absent if there are no targets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outbox: Option<OutboxStatus>,
    /// The progress of conversion between whole copies and shards. Absent if no chunk awaits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conversion: Option<crate::moves::ConversionState>,
    /// The pause state and rate limit of repair.
    pub repair: MoveControl,
    /// The pause state and rate limit of rebalancing.
    pub rebalance: MoveControl,
    /// The space of all vendors that have not been removed.
    pub room: SpaceByState,
    /// The bytes of large objects that still fit in `STANDARD`. Absent in a store with disks, which has them in `protection`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usable_bytes: Option<u64>,
    /// The deleted data that is kept during the deletion delay. Absent if there is neither a delay nor such data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted_data: Option<crate::deletion_delay::DeletedData>,
    /// How far back a deletion or an overwrite can be undone. Absent if the leader cannot report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undo: Option<crate::undo::Undo>,
}

impl Status {
    /// Whether the store has a `--disk`. A standalone store has a protection report too, but also reports `usable_bytes` here.
    #[must_use]
    pub fn has_disks(&self) -> bool {
        self.usable_bytes.is_none() && self.upkeep.as_ref().is_some_and(|it| it.protection.is_some())
    }

    /// Whether this is the preview of a restore. Only its findings are then meaningful, because no background task measures the rest.
    #[must_use]
    pub fn is_preview(&self) -> bool {
        let mut findings = self.upkeep.iter().flat_map(|it| &it.findings);
        findings.any(|it| it.code == Code::RestorePreview.name())
    }
}

impl From<StatusReply> for Status {
    fn from(reply: StatusReply) -> Self {
        Self {
            cluster: reply.cluster.to_string(),
            epoch: reply.epoch.0,
            node: node_name(reply.node),
            leader: reply.leader.map(node_name),
            term: reply.term,
            applied_index: reply.applied_index,
            cluster_time_ms: reply.cluster_time,
            sessions: reply.sessions,
            leases: reply.leases,
            erase_backlog: reply.deletion_backlog,
            release_queue: reply.garbage_backlog,
            ..Self::default()
        }
    }
}

/// The progress of inventory reports. Each queue is counted up to 1,000.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct InventoryStatus {
    /// Reports that are being generated.
    pub running: u64,
    /// Reports that are due and are waiting for a gateway.
    pub waiting: u64,
    /// Inventories whose last run failed.
    pub failing: u64,
    /// The causes of up to ten failures, by `BUCKET/ID`.
    pub failures: BTreeMap<String, String>,
}

impl From<Backlog> for InventoryStatus {
    fn from(backlog: Backlog) -> Self {
        let failures = backlog.failures.into_iter();
        Self {
            running: backlog.running,
            waiting: backlog.waiting,
            failing: backlog.failing,
            failures: failures
                .map(|(bucket, id, reason)| (format!("{bucket}/{id}"), reason))
                .collect(),
        }
    }
}

/// The progress of lifecycle rules.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LifecycleStatus {
    /// Buckets that have rules.
    pub buckets: u64,
    /// Buckets that are being scanned because their rules changed.
    pub walks: u64,
    /// Tasks that are due.
    pub due: u64,
    /// Versions whose class has changed while some of their chunks have not moved yet.
    pub transitions_pending: u64,
    /// How far the date that lifecycle rules trust lags behind the leader's clock, in milliseconds.
    pub clock_behind_ms: u64,
    /// The length of a lifecycle day in milliseconds.
    pub day_ms: u64,
    /// The work that rules have completed.
    pub done: LifecycleTotals,
}

/// The work that lifecycle rules have completed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LifecycleTotals {
    /// Current versions that were removed or hidden by a delete marker.
    pub expired: u64,
    /// Noncurrent versions that were removed.
    pub noncurrent_expired: u64,
    /// Delete markers that were removed.
    pub delete_markers_removed: u64,
    /// Multipart uploads that were aborted.
    pub uploads_aborted: u64,
    /// Versions that changed their class.
    pub transitioned: u64,
}

impl From<lifecycle::LifecycleStatus> for LifecycleStatus {
    fn from(status: lifecycle::LifecycleStatus) -> Self {
        Self {
            buckets: status.buckets,
            walks: status.walks,
            due: status.due,
            transitions_pending: status.transitions_pending,
            clock_behind_ms: status.clock_behind_ms,
            day_ms: status.day_ms,
            done: LifecycleTotals {
                expired: status.done.expired,
                noncurrent_expired: status.done.noncurrent_expired,
                delete_markers_removed: status.done.delete_markers_removed,
                uploads_aborted: status.done.uploads_aborted,
                transitioned: status.done.transitioned,
            },
        }
    }
}
