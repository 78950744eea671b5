//! The earlier layouts of the namespace's rows. They never change, because stored data uses them.

use crate::checksum::{ChecksumAlgorithm, ChecksumKind};
use crate::cluster_time::WallTime;
use crate::codec::{extends, follows, versioned};
use crate::ids::{BucketId, UploadId, UserId};
use crate::levels::RESERVATION_LEVEL;
use crate::namespace::rows::{Metadata, UploadRow, UploadState};
use serde::{Deserialize, Serialize};

versioned!(UploadRow3 = 3 as "UploadRow");

/// [`UploadRow`] before format level 5.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadRow3 {
    pub upload: UploadId,
    pub random: u64,
    pub bucket: BucketId,
    pub key: String,
    pub creator: UserId,
    pub initiated: WallTime,
    pub class: String,
    pub metadata: Metadata,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    pub generation: u64,
    pub part_bytes: u64,
    pub extents_beyond: u32,
    pub state: UploadState,
}

extends!(UploadRow3 {
    upload, random, bucket, key, creator, initiated, class, metadata, checksum,
    generation, part_bytes, extents_beyond, state,
} by UploadRow { reservation: None });
follows!(UploadRow after UploadRow3, level RESERVATION_LEVEL);
