//! The layouts that peers of the previous release send and expect, with their conversions. `ullage_model::codec` selects one by the
//! peer's format level, so the services use only the newest layouts.

use crate::metad::OpenSessionReply;
use crate::vendor_backup::{BackupPoll, FinishedOrder};
use serde::{Deserialize, Serialize};
use ullage_model::codec::{extends, follows, versioned};
use ullage_model::ids::{ClusterId, Epoch, SessionId, VendorId};
use ullage_model::levels::{KEY_PROOF_LEVEL, PREVIEW_LEVEL};

/// [`BackupPoll`] at format level 9.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPoll1 {
    pub vendor: VendorId,
    pub name: String,
    pub finished: Option<FinishedOrder>,
}

versioned!(BackupPoll1 as "BackupPoll");
extends!(BackupPoll1 { vendor, name, finished } by BackupPoll { key_proof: None, address: None });
follows!(BackupPoll after BackupPoll1, level KEY_PROOF_LEVEL);

/// [`OpenSessionReply`] at format level 9.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSessionReply1 {
    pub cluster: ClusterId,
    pub epoch: Epoch,
    pub session: SessionId,
    pub kek_value: bytes::Bytes,
}

versioned!(OpenSessionReply1 as "OpenSessionReply");
extends!(OpenSessionReply1 { cluster, epoch, session, kek_value } by OpenSessionReply { is_preview: false });
follows!(OpenSessionReply after OpenSessionReply1, level PREVIEW_LEVEL);
