//! The capacity and fault tolerance of a store with disks; see `docs/operating/disk-layouts.md`.

use serde::{Deserialize, Serialize};
use ullage_model::fat::margin::Tolerated;
use ullage_model::health::{Code, HealthReport, Subject};
use ullage_model::units::{count, format_bytes};
use ullage_protocol::protection::ProtectionReport;

/// What a store with disks can still store, and what may still fail.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Protection {
    /// The layout of `STANDARD`, such as `4+2 shards`.
    pub layout: String,
    /// The layout that the online disks can hold, or null if they are too few for a write.
    pub written_as: Option<String>,
    /// The bytes of large objects that still fit in that layout.
    pub usable_bytes: u64,
    /// The number of disks. Any other vendor counts as one disk.
    pub disks: u64,
    /// The number of disks that are online.
    pub disks_online: u64,
    /// The number of machines that have disks.
    pub machines: u64,
    /// The number of machines with an online disk.
    pub machines_online: u64,
    /// The further failures that every stored chunk survives, in any class.
    pub data: FailuresTolerated,
    /// The further failures that the metadata survives. The disk of `--data` counts as a disk.
    pub metadata: FailuresTolerated,
    /// Disks are starting or chunks are being counted, so the figures may be far too low.
    pub checking: bool,
}

/// How many more disks, or else machines, may fail at the same time. Both are lower bounds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct FailuresTolerated {
    /// The number of disks. Paths on one drive count as one disk.
    pub disks: u32,
    /// The number of machines.
    pub machines: u32,
    /// Some drives cannot be identified, so more disks may be tolerated. The finding `drives_unknown` names the paths.
    pub drives_unknown: bool,
}

impl Protection {
    #[must_use]
    pub fn new(report: ProtectionReport, health: &HealthReport) -> Self {
        let unknown = || {
            health
                .findings
                .iter()
                .filter(|finding| finding.is(Code::DrivesUnknown))
        };
        let failures = |Tolerated { disks, machines }, drives_unknown| FailuresTolerated {
            disks,
            machines,
            drives_unknown,
        };
        Self {
            layout: report.layout.to_string(),
            written_as: report.written_as.map(|layout| layout.to_string()),
            usable_bytes: report.usable_bytes,
            disks: report.disks,
            disks_online: report.disks_online,
            machines: report.machines,
            machines_online: report.machines_online,
            // The finding about `--data` has the metadata node as its subject.
            data: failures(
                report.data,
                unknown().any(|finding| finding.subject == Subject::Cluster),
            ),
            // Several voters are on separate machines, so their drives do not matter.
            metadata: failures(
                report.metadata,
                report.metadata.machines == 0 && unknown().next().is_some(),
            ),
            checking: report.checking,
        }
    }

    /// Returns the labelled lines that `ullage admin status` and the banner of a node show.
    #[must_use]
    pub fn lines(&self) -> [(&'static str, String); 3] {
        let mut layout = format!(
            "{} on {} in {}",
            self.layout,
            count(self.disks, "disk"),
            count(self.machines, "machine")
        );
        if self.disks_online < self.disks {
            layout = format!(
                "{layout}, {} offline",
                count(self.disks - self.disks_online, "disk")
            );
        }
        let space = format!("{} free for large objects", format_bytes(self.usable_bytes));
        let space = match &self.written_as {
            None => "none, because too few disks accept data".to_owned(),
            Some(written) if *written != self.layout => format!("{space}, as {written}"),
            Some(_) => space,
        };
        let note = if self.checking { " (still checking)" } else { "" };
        let failures = format!(
            "data: {}; metadata: {}{note}",
            self.data.phrase(),
            self.metadata.phrase()
        );
        [
            ("layout", layout),
            ("usable space", space),
            ("tolerates", failures),
        ]
    }
}

impl FailuresTolerated {
    fn phrase(&self) -> String {
        let bound = if self.drives_unknown { "at least " } else { "" };
        let disks = format!("{bound}{}", count(self.disks, "failed disk"));
        match (self.disks, self.machines) {
            (0, 0) if self.drives_unknown => "unknown".to_owned(),
            (0, 0) => disks,
            (_, 0) => format!("{disks}, no machine"),
            (_, machines) => format!("{disks} or {}", count(machines, "machine")),
        }
    }
}
