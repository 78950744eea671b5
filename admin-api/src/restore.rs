//! The preview of a restore, and its acceptance.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_protocol::restore::{Consent, RestoreRequest, RestoreStatus};

routes! {
    /// Describes the preview of a restore, and what accepting it would discard. It also works while the metadata is being loaded.
    GetRestore = GET "/v1/restore", Root -> Restore;

    /// Starts to make the preview of a restore the store. It fails with 409 if the preview has changed, or needs more consent. The node
    /// then restarts, and the restore is complete once the state is `none` with this ID. Repeating the request changes nothing.
    AcceptRestore = POST "/v1/restore/accept", Root, body(RestoreAcceptance = json) -> Restore;
}

/// The operator's decision to accept a preview.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RestoreAcceptance {
    /// The ID of the preview.
    pub id: String,
    /// Accepts it although a later state exists.
    #[serde(default)]
    pub discard_later: bool,
    /// Accepts it although a disk, vendor or metadata node is absent.
    #[serde(default)]
    pub without_absent: bool,
    /// Accepts it although access may become wider than in the later state.
    #[serde(default)]
    pub widen_access: bool,
}

/// The state of a restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Restore {
    /// `none`, `loading`, `preview` or `accepting`.
    pub state: String,
    /// The ID of the preview. In the state `none`, it is that of the last accepted one.
    pub id: Option<String>,
    /// In the state `loading`, what the node is waiting for. In `preview`, why the last acceptance failed.
    pub message: Option<String>,
    /// Where the previewed metadata came from.
    pub source: Option<String>,
    /// The Unix time of the previewed metadata, in milliseconds.
    pub time_ms: Option<u64>,
    /// The number of object versions. Null while they are being counted.
    pub objects: Option<u64>,
    /// How many of them cannot be read from the disks and vendors that are present. Null while they are being counted.
    pub unreadable_objects: Option<u64>,
    /// Sentences about the disks, vendors and metadata nodes that are absent.
    pub absent: Vec<String>,
    /// Sentences about what accepting would discard.
    pub later: Vec<String>,
    /// Sentences about access after accepting.
    pub access: Vec<String>,
    /// The consent that accepting needs.
    pub needs: RestoreNeeds,
    /// The preview runs on a single node without disks. It suits downloads, but an accepted store could keep no data there.
    pub lacks_disks: bool,
}

/// The fields that must be true in a request to accept the preview.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RestoreNeeds {
    /// A later state exists.
    pub discard_later: bool,
    /// A disk, vendor or metadata node is absent.
    pub without_absent: bool,
    /// Access may become wider than in the later state.
    pub widen_access: bool,
}

impl From<RestoreAcceptance> for RestoreRequest {
    fn from(acceptance: RestoreAcceptance) -> Self {
        Self::Accept {
            consent: Consent {
                discard_later: acceptance.discard_later,
                without_absent: acceptance.without_absent,
                widen_access: acceptance.widen_access,
            },
            id: acceptance.id,
        }
    }
}

impl From<RestoreStatus> for Restore {
    fn from(status: RestoreStatus) -> Self {
        let in_state = |state: &str| Self {
            state: state.to_owned(),
            ..Self::default()
        };
        match status {
            RestoreStatus::None { accepted } => Self {
                id: accepted,
                ..in_state("none")
            },
            RestoreStatus::Loading(message) => Self {
                message: Some(message),
                ..in_state("loading")
            },
            RestoreStatus::Accepting => in_state("accepting"),
            RestoreStatus::Preview(report) => Self {
                state: "preview".to_owned(),
                objects: report.objects.as_ref().map(|counts| counts.total),
                unreadable_objects: report.objects.as_ref().map(|counts| counts.unreadable),
                id: Some(report.id),
                message: report.failure,
                source: Some(report.source),
                time_ms: Some(report.time.0),
                absent: report.absent,
                later: report.later,
                access: report.access,
                lacks_disks: report.lacks_disks,
                needs: RestoreNeeds {
                    discard_later: report.needs.discard_later,
                    without_absent: report.needs.without_absent,
                    widen_access: report.needs.widen_access,
                },
            },
        }
    }
}
