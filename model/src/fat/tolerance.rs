//! The failures that the data of a class survives once it has all its copies or shards.

use crate::fat::rows::ClassRow;
use crate::fat::{placement, query};
use crate::store::{Read, StoreError};

/// How many failure domains of each kind may be lost at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    pub vendors: u32,
    /// The number that the class guarantees. Vendors without a zone are not part of any zone.
    pub zones: usize,
}

impl Tolerance {
    /// Returns the tolerance of `class`. Covering many zones does not protect a stripe, because one of them may
    /// still hold most shards. Only the limit of M shards per zone does.
    #[must_use]
    pub fn of(class: &ClassRow) -> Self {
        let zones = match class.data_shards {
            Some(_) => usize::from(class.max_copies_per_zone().is_some()),
            None => placement::required_zones(class).saturating_sub(1),
        };
        Self {
            vendors: class.parity_shards(),
            zones,
        }
    }
}

/// Returns whether any chunk may be stored as shards: a class is erasure-coded, or chunks still await
/// conversion after one was changed.
pub fn may_have_shards(rows: &dyn Read) -> Result<bool, StoreError> {
    let is_coded = |class: &ClassRow| class.data_shards.is_some();
    Ok(query::classes(rows)?.iter().any(is_coded) || query::unconverted_count(rows)? > 0)
}
