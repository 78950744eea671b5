//! Splits a single server's secret file into shares on its data disks, so that it survives the loss of the system disk.
//!
//! The shares are those of Shamir's scheme: any `threshold` shares of one set recover the file, and fewer reveal only its length. A
//! renewal creates an unrelated set and overwrites the old one. A disk that has left the store therefore keeps at most a share of a set
//! whose other shares no longer exist. All functions block, but not for longer than a disk may take to spin up.

pub mod recovery;
pub(crate) mod renewal;
#[cfg(test)]
mod tests;

use crate::disk::share_file::{Share, ShareSet};
use std::collections::BTreeSet;
use vsss_rs::Gf256;
use zeroize::Zeroizing;

/// The distinct shares of one set that are present.
struct FoundSet<'a> {
    set: &'a ShareSet,
    values: BTreeSet<&'a str>,
}

impl<'a> FoundSet<'a> {
    /// Returns the newest complete set, or else the one with the most shares.
    fn best(shares: &[&'a Share]) -> Option<Self> {
        let sets = shares.iter().copied().map(|share| {
            let members = shares.iter().copied().filter(|other| other.set == share.set);
            Self {
                set: &share.set,
                values: members.map(|member| member.value.as_str()).collect(),
            }
        });
        sets.max_by_key(|found| {
            let incomplete_count = (!found.is_complete()).then_some(found.values.len());
            (found.is_complete(), incomplete_count, found.set.generation)
        })
    }

    fn is_complete(&self) -> bool {
        self.values.len() >= self.set.threshold
    }

    /// Returns the text of the secret file, if the set is complete.
    fn combine(&self) -> Option<Zeroizing<Vec<u8>>> {
        if !self.is_complete() {
            return None;
        }
        let values = self.values.iter().map(|value| hex::decode(value).ok());
        let values: Vec<Vec<u8>> = values.collect::<Option<_>>()?;
        Gf256::combine_bytes(values).ok().map(Zeroizing::new)
    }
}
