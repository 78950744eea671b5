//! Which ID clients see for a version or delete marker.

use crate::ids::{ImportedVersionId, VersionId, VersionName};
use serde::{Deserialize, Serialize};

/// Layouts before format level 7 have a boolean here. The first two variants are encoded like `false` and `true`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionLabel {
    /// Clients see the ID that this store generated.
    Generated,
    /// Clients see `null`, because the version was stored while versioning was not enabled.
    Null,
    /// Clients see the ID that the version had in another store.
    Imported(ImportedVersionId),
}

impl VersionLabel {
    /// Returns the label of a version that a client writes.
    #[must_use]
    pub fn null_if(is_null: bool) -> Self {
        if is_null { Self::Null } else { Self::Generated }
    }

    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub(super) fn name(self, version: VersionId) -> VersionName {
        match self {
            Self::Generated => VersionName::Id(version),
            Self::Null => VersionName::Null,
            Self::Imported(id) => VersionName::Imported(id),
        }
    }
}
