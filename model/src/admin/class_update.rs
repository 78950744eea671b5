//! Changing some settings of a class. The changes apply to the stored rule, so concurrent updates of
//! different settings all take effect.

use crate::fat::rows::default_write_quorum;
use crate::fat::{class, query};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use serde::{Deserialize, Serialize};

/// A new value for one field of a `ClassRow`. `None` or an empty list removes a constraint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClassChange {
    /// The replication factor. An erasure-coded class becomes replicated.
    Copies(u32),
    /// The write quorum; `None` is the default for the layout.
    WriteQuorum(Option<u32>),
    /// The minimum number of distinct zones.
    Zones(u32),
    /// The required device class.
    DeviceClass(Option<String>),
    /// In millionths of the currency per GiB per month.
    MaxPrice(Option<u64>),
    /// The minimum number of pieces per copy.
    Pieces(u32),
    /// The chunk size, in plaintext bytes.
    ChunkBytes(u64),
    /// The allowed regions.
    Regions(Vec<String>),
    /// The maximum round-trip time from the writing gateway.
    MaxLatencyMs(Option<u32>),
    /// In parts per million.
    MinAvailability(Option<u32>),
    /// The maximum number of copies of a chunk on vendors with the same owner.
    MaxCopiesPerOwner(Option<u32>),
    /// Erasure coding with this many data and parity shards.
    Shards { data: u32, parity: u32 },
}

/// A built-in class without a definition gets one, starting from the rule of `STANDARD`.
pub(super) fn update(
    step: &mut Step<'_>,
    name: &str,
    changes: &[ClassChange],
) -> Result<Reply, TransitionError> {
    let mut row = query::class(step, name)?.ok_or_else(|| Rejection::NoSuchClass(name.to_owned()))?;
    let mut write_quorum = Some(row.write_quorum);
    for change in changes.iter().cloned() {
        match change {
            ClassChange::Copies(copies) => (row.copies, row.data_shards) = (copies, None),
            ClassChange::Shards { data, parity } => {
                (row.copies, row.data_shards) = (data.saturating_add(parity), Some(data));
            }
            ClassChange::WriteQuorum(quorum) => write_quorum = quorum,
            ClassChange::Zones(zones) => row.zones = zones,
            ClassChange::DeviceClass(device_class) => row.device_class = device_class,
            ClassChange::MaxPrice(price) => row.max_price = price,
            ClassChange::Pieces(pieces) => row.pieces = pieces,
            ClassChange::ChunkBytes(bytes) => row.chunk_bytes = bytes,
            ClassChange::Regions(regions) => row.bounds.regions = regions,
            ClassChange::MaxLatencyMs(ms) => row.bounds.max_latency_ms = ms,
            ClassChange::MinAvailability(parts) => row.bounds.min_availability = parts,
            ClassChange::MaxCopiesPerOwner(max) => row.bounds.max_copies_per_owner = max,
        }
    }
    row.write_quorum = write_quorum.unwrap_or(default_write_quorum(row.copies, row.data_shards));
    class::set(step, &row)
}
