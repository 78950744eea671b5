//! Decides which CA a restored cluster uses.
//!
//! A backup cannot know about later rotations of the cluster secret, so the configured secret wins, and the CA in the backup is
//! retired. Nothing links an old backup to a newer secret, so the operator must confirm that a difference is not a mistake.

use crate::backup::Header;
use ullage_model::fat::cluster_ca::{self, CaRow, Fingerprint};
use ullage_model::store::{Change, Read};

/// The secrets of the node that restores a backup.
#[derive(Clone, Debug, Default)]
pub struct RestoreCa {
    /// The CA of each secret in its file. Empty for a standalone store, and for a recovery, which keeps the stored CAs.
    pub configured: Vec<Fingerprint>,
    /// The setting `restore_after_rotation`.
    pub after_rotation: bool,
}

impl RestoreCa {
    /// Returns the reason why the backup with `header` must not be restored, if there is one.
    pub(super) fn check(&self, header: &Header) -> Result<(), String> {
        let reason = match (self.configured.as_slice(), &header.authority) {
            // A standalone store has no CA. The cluster records its own, as when it takes over such a store's directory.
            ([] | [_], None) => return Ok(()),
            ([ours], Some(theirs)) if self.after_rotation || ours.to_string() == *theirs => return Ok(()),
            ([_], Some(_)) => {
                "it was taken from a cluster with another cluster secret, so this cluster could not reach its vendors. If the \
                 secret has been rotated since, keep the new secret and set restore_after_rotation"
            }
            ([], Some(_)) => "it was taken from a cluster, but this is a standalone store",
            _ => {
                "the secret file has two cluster secrets, and the backup cannot show whether one has been retired. Keep only the \
                 new one if `ullage admin secret retire` has succeeded, and otherwise only the old one"
            }
        };
        Err(reason.to_owned())
    }

    /// Returns the changes that make the configured CA the only one of the restored `rows`, whose log continues at `index`.
    pub(super) fn changes(
        &self,
        rows: &dyn Read,
        header: &Header,
        index: u64,
    ) -> Result<Vec<Change>, String> {
        let ([ours], Some(theirs)) = (self.configured.as_slice(), &header.authority) else {
            return Ok(Vec::new());
        };
        let row = match cluster_ca::get(rows).map_err(|error| error.to_string())? {
            Some(row) => row,
            None => CaRow::new(
                theirs
                    .parse()
                    .map_err(|_| "its header has an invalid CA fingerprint")?,
            ),
        };
        if row.retired.contains(ours) {
            return Err("the configured cluster secret was retired; use the current one".to_owned());
        }
        cluster_ca::restore(rows, row, *ours, index).map_err(|error| error.to_string())
    }
}
