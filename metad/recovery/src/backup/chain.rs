//! The input of a restore. The command line finds, downloads and decrypts the files, so this crate needs no S3 client.

use super::{BackupError, Header, LogSegment, Reader};
use std::fmt;
use std::io::{BufReader, Read};
use ullage_model::cluster_time::WallTime;

/// The location of a backup. It is displayed as the operator configured it.
pub trait BackupSource: fmt::Debug + fmt::Display + Send + Sync {
    /// Returns the chain to restore, or `None` if the location does not exist. Blocks, and so does reading the chain.
    ///
    /// # Errors
    /// A message for the operator.
    fn open(&self) -> Result<Option<Chain>, String>;

    /// Returns the same source without `restore_until`.
    fn newest(&self) -> std::sync::Arc<dyn BackupSource>;

    /// Describes the settings, so that a start can tell whether they have been accepted.
    fn request(&self) -> String {
        format!("{self} until {}", self.until().unwrap_or(WallTime::MAX).0)
    }

    /// Returns the time in `restore_until`.
    fn until(&self) -> Option<WallTime> {
        self.vendors()?.until
    }

    /// Returns the settings of a restore from the vendors, which the node performs instead of calling [`Self::open`].
    fn vendors(&self) -> Option<super::vendors::FromVendors> {
        None
    }
}

/// A full backup, and the log to apply to it.
pub struct Chain {
    /// The name of the full backup.
    pub name: String,
    pub full: Reader<BufReader<Box<dyn Read>>>,
    /// The header of the chain's last file. The cluster's CA may have changed since the full backup.
    pub last_header: Header,
    /// The highest incarnation number in the source, which the restore must exceed.
    pub newest_founded: WallTime,
    /// The segments with their names, in order. They may overlap each other and the full backup.
    pub segments: Box<dyn Iterator<Item = Result<(String, LogSegment), String>>>,
}

impl Chain {
    /// Opens a full backup as a chain without segments.
    ///
    /// # Errors
    /// See [`Reader::open`].
    pub fn open(name: String, input: Box<dyn Read>) -> Result<Self, BackupError> {
        let full = Reader::open(BufReader::new(input))?;
        Ok(Self {
            name,
            last_header: full.header().clone(),
            newest_founded: full.header().founded_ms,
            full,
            segments: Box::new(std::iter::empty()),
        })
    }
}
