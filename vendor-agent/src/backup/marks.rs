//! The newest backup mark of each recent incarnation of the metadata. The marks of earlier incarnations show a restored
//! leader whether a newer backup existed than the one that it was restored from.

use crate::storage::device::backup_files::BackupFiles;
use ullage_model::codec;
use ullage_model::ids::Digest;
use ullage_protocol::vendor_backup::{BackupMark, KeptMarks, MARKS_MAX};

/// Ordered by incarnation.
#[derive(Clone, Default)]
pub(super) struct Marks(pub(super) Vec<BackupMark>);

impl Marks {
    /// Damage is only logged, because it must not hide the device's backup files, and all other vendors have the marks too.
    pub(super) fn read(files: &dyn BackupFiles) -> Self {
        let encoded = files.read_marks().map_err(|error| error.to_string());
        encoded
            .and_then(|encoded| Self::decode(&encoded))
            .unwrap_or_else(|error| {
                tracing::warn!(error, "ignoring the unreadable file backup/marks on a device");
                Self::default()
            })
    }

    fn decode(encoded: &[u8]) -> Result<Self, String> {
        match encoded.split_first_chunk::<32>() {
            None if encoded.is_empty() => Ok(Self::default()),
            Some((digest, body)) if Digest::of(body).0 == *digest => {
                let kept: KeptMarks = codec::decode(body).map_err(|error| error.to_string())?;
                Ok(Self(kept.marks))
            }
            _ => Err("its checksum is wrong".to_owned()),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let body = codec::encode(&KeptMarks {
            marks: self.0.clone(),
        });
        [&Digest::of(&body).0[..], &body[..]].concat()
    }

    pub(super) fn merge(&mut self, mark: BackupMark) {
        match self.0.binary_search_by_key(&mark.founded, |kept| kept.founded) {
            Ok(at) if (self.0[at].index, self.0[at].time) <= (mark.index, mark.time) => self.0[at] = mark,
            Ok(_) => {}
            Err(at) => self.0.insert(at, mark),
        }
        if self.0.len() > MARKS_MAX {
            self.0.remove(0);
        }
    }

    pub(super) fn before(&self, founded: u64) -> Option<BackupMark> {
        self.0.iter().rfind(|mark| mark.founded < founded).cloned()
    }

    /// Whether both lead a restore to the same vendors.
    pub(super) fn has_holders_of(&self, other: &Self) -> bool {
        let ours = self.0.iter().map(|mark| (mark.founded, &mark.holders));
        ours.eq(other.0.iter().map(|mark| (mark.founded, &mark.holders)))
    }

    /// The time is ignored, so that an idle store causes no writes.
    pub(super) fn has_indexes_of(&self, other: &Self) -> bool {
        self.0
            .iter()
            .map(|mark| mark.index)
            .eq(other.0.iter().map(|mark| mark.index))
    }
}
