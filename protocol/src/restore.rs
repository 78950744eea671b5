//! The messages of a restore that has not been accepted yet: its report to the operator, and its reads from the vendors.

use crate::outbound::GatewayPorts;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::codec::versioned;
use ullage_model::ids::ClusterId;
use ullage_model::signature::PublicKey;

/// Why a preview rejects a request.
pub const PREVIEW_REASON: &str = "this is the read-only preview of a restore, which only the root keys can read; `ullage admin restore status` \
    shows what it contains, and `ullage admin restore accept` makes it the store";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreRequest {
    Status,
    /// Starts to accept the preview with this ID. It is `Refused` if the preview has changed or needs more consent. Repeating it is harmless.
    Accept {
        id: String,
        consent: Consent,
    },
}

/// What the operator gives up by accepting a preview.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    /// A later state is known to exist.
    pub discard_later: bool,
    /// A disk, vendor or metadata node is absent, and may have data or a later state.
    pub without_absent: bool,
    /// Access may be wider than in the later state.
    pub widen_access: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStatus {
    /// The store is no preview. `accepted` is the ID of the one that it was last restored from.
    None {
        accepted: Option<String>,
    },
    /// A sentence that says what the node is doing or waiting for.
    Loading(String),
    Preview(Box<PreviewReport>),
    /// The state is being saved. The restore is durable once the status is `None` with its ID.
    Accepting,
}

/// Each list contains whole sentences for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewReport {
    /// Identifies the source, the history and the position.
    pub id: String,
    pub time: WallTime,
    /// Where the state came from, as a phrase such as "the off-site copy at anna, ben".
    pub source: String,
    /// `None` while the objects are being counted.
    pub objects: Option<ObjectCounts>,
    pub absent: Vec<String>,
    /// What accepting would discard.
    pub later: Vec<String>,
    pub access: Vec<String>,
    pub needs: Consent,
    /// Why the last attempt to accept it failed.
    pub failure: Option<String>,
    /// The node is alone and has no disks, so an accepted store could keep no data.
    pub lacks_disks: bool,
}

pub use ullage_model::preview::ObjectCounts;

/// Lets a vendor serve the reads of a preview, without following it. A vendor keeps it only in memory, for [`PreviewAccess::TTL`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewAccess {
    pub cluster: ClusterId,
    /// The key that signs the preview's read tokens.
    pub issuer: PublicKey,
    pub cluster_time: ClusterTime,
    /// The address that the preview's node advertises.
    pub metad: Vec<String>,
    /// Where an outbound-only vendor finds the preview's gateways.
    pub gateways: GatewayPorts,
}

impl PreviewAccess {
    pub const TTL: std::time::Duration = std::time::Duration::from_secs(15);
}

impl Consent {
    /// Returns the flags of `ullage admin restore accept` that `self` needs and `given` lacks.
    #[must_use]
    pub fn missing_flags(self, given: Self) -> Vec<&'static str> {
        let flags = [
            (self.discard_later && !given.discard_later, "--discard-later"),
            (self.without_absent && !given.without_absent, "--without-absent"),
            (self.widen_access && !given.widen_access, "--widen-access"),
        ];
        flags
            .into_iter()
            .filter_map(|(is_missing, flag)| is_missing.then_some(flag))
            .collect()
    }

    /// Returns why a preview that needs `self` cannot be accepted with `given`, if it cannot.
    #[must_use]
    pub fn refusal(self, given: Self) -> Option<String> {
        let flags = self.missing_flags(given).join(" ");
        (!flags.is_empty()).then(|| format!("accepting this preview gives up something that `ullage admin restore status` lists; to agree, add {flags}"))
    }
}

versioned!(RestoreRequest, RestoreStatus);
