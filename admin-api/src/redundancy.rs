//! How a class protects its chunks: by replication or by erasure coding.
//!
//! Requests, flags and documents all express this as `copies`, or as `data_shards` and `parity_shards`. They share the
//! validation here, so that they accept the same combinations.

use crate::error::InvalidRequest;
use std::fmt;
use ullage_model::fat::rows::{ClassRow, default_write_quorum};
use ullage_model::limits::COPIES_MAX;

/// The layout of a class's chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redundancy {
    /// This many whole copies.
    Copies(u32),
    /// Shards, of which any `data` suffice to read the chunk.
    Shards {
        /// The number of shards into which a chunk is split.
        data: u32,
        /// The number of additional shards that are computed from them.
        parity: u32,
    },
}

impl Redundancy {
    /// Combines the three settings, or returns `None` if none is specified.
    ///
    /// Fails if they conflict, if one number of shards is missing, or if the numbers of shards are out of range.
    pub fn from_settings(
        copies: Option<u32>,
        data_shards: Option<u32>,
        parity_shards: Option<u32>,
    ) -> Result<Option<Self>, InvalidRequest> {
        let problem = match (copies, data_shards, parity_shards) {
            (copies, None, None) => return Ok(copies.map(Self::Copies)),
            (Some(_), _, _) => {
                "a class is either replicated or erasure-coded: specify copies or shards, but not both".to_owned()
            }
            (None, None, _) | (None, _, None) => {
                "erasure coding needs both the number of data shards and the number of parity shards, such as 4 and 2"
                    .to_owned()
            }
            (None, Some(..2), _) => {
                "erasure coding needs at least 2 data shards; to store whole chunks, specify copies instead".to_owned()
            }
            (None, _, Some(0)) => {
                "erasure coding needs at least 1 parity shard, or the loss of any vendor would lose data".to_owned()
            }
            (None, Some(data), Some(parity)) if data.saturating_add(parity) > COPIES_MAX => {
                format!("{data}+{parity} shards are too many: a chunk can have at most {COPIES_MAX} shards in total")
            }
            (None, Some(data), Some(parity)) => return Ok(Some(Self::Shards { data, parity })),
        };
        Err(InvalidRequest(problem))
    }

    /// Returns the layout of a stored class.
    #[must_use]
    pub fn of(class: &ClassRow) -> Self {
        match class.data_shards {
            None => Self::Copies(class.copies),
            Some(data) => Self::Shards {
                data,
                parity: class.parity_shards(),
            },
        }
    }

    /// Returns the number of vendors that store a chunk.
    #[must_use]
    pub fn vendors(self) -> u32 {
        match self {
            Self::Copies(copies) => copies,
            Self::Shards { data, parity } => data.saturating_add(parity),
        }
    }

    /// Returns the replication factor, or `None` for erasure coding.
    #[must_use]
    pub fn copies(self) -> Option<u32> {
        self.data_shards().is_none().then(|| self.vendors())
    }

    /// Returns the number of data shards, or `None` for replication.
    #[must_use]
    pub fn data_shards(self) -> Option<u32> {
        match self {
            Self::Copies(_) => None,
            Self::Shards { data, .. } => Some(data),
        }
    }

    /// Returns the number of parity shards, or `None` for replication.
    #[must_use]
    pub fn parity_shards(self) -> Option<u32> {
        self.data_shards().map(|_| self.losses_survived())
    }

    /// Returns the number of a chunk's vendors that can be lost without losing the chunk.
    #[must_use]
    pub fn losses_survived(self) -> u32 {
        self.vendors().saturating_sub(self.data_shards().unwrap_or(1))
    }

    /// Returns the bytes stored per byte of a full chunk, such as `1.5x`.
    #[must_use]
    pub fn overhead(self) -> String {
        let ratio = f64::from(self.vendors()) / f64::from(self.data_shards().unwrap_or(1));
        format!("{}x", (ratio * 1000.0).round() / 1000.0)
    }

    /// Returns the write quorum of a class that does not specify one.
    #[must_use]
    pub fn default_write_quorum(self) -> u32 {
        default_write_quorum(self.vendors(), self.data_shards())
    }

    /// Returns whether a change to `other` rewrites existing chunks. A change of the replication factor only adds or
    /// deletes copies.
    #[must_use]
    pub fn needs_conversion_to(self, other: Self) -> bool {
        self != other && (self.copies().is_none() || other.copies().is_none())
    }
}

impl fmt::Display for Redundancy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copies(1) => f.write_str("1 copy"),
            Self::Copies(copies) => write!(f, "{copies} copies"),
            Self::Shards { data, parity } => write!(f, "{data}+{parity} shards"),
        }
    }
}
