//! Replaces the shares on the disks if they no longer match the secret file, the disks or the layout.
//!
//! A complete set exists at every moment of a renewal. The first pass writes the new share to one file of each disk, and spares the
//! file with the set that a recovery would use. Only when every disk has it does the second pass overwrite the other file. If a disk
//! fails in either pass, the renewal starts again without it.

use super::FoundSet;
use crate::disk::identity::DiskId;
use crate::disk::share_file::{self, FILES, Share, ShareSet};
use std::io;
use std::path::PathBuf;
use ullage_files::detached;
use vsss_rs::Gf256;

/// The default log filter includes this target at the level INFO.
const LOG_TARGET: &str = "ullage_members";
/// One drive never reveals the key.
const THRESHOLD_MIN: usize = 2;
/// The field of the shares has no more numbers.
const SHARES_MAX: usize = 255;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) path: PathBuf,
    pub(crate) id: DiskId,
}

#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// The set that all of its holders have. `None` if too few drives work.
    pub(crate) set: Option<ShareSet>,
    /// The last disk that had to be left out, and why.
    pub(crate) failure: Option<String>,
}

/// What the two files of a disk contain.
struct Found {
    holder: Holder,
    files: [Option<Share>; 2],
}

pub(super) struct Write {
    holder: Holder,
    file: &'static str,
    share: Share,
}

pub(super) enum Plan {
    Keep(ShareSet),
    Renew(ShareSet, Vec<Write>),
}

pub(super) struct Failure {
    holder: Option<Holder>,
    cause: String,
}

/// Brings the shares of `text` up to date. `drives` has the disks of each drive, and `losses` is the number of failed disks that the
/// store is meant to survive.
pub(crate) fn renew(text: &[u8], mut drives: Vec<Vec<Holder>>, losses: usize) -> Outcome {
    let mut outcome = Outcome::default();
    drives.truncate(SHARES_MAX);
    while drives.len() >= THRESHOLD_MIN {
        let failure = match plan(text, &drives, losses).and_then(Plan::apply) {
            Ok(set) => {
                outcome.set = Some(set);
                break;
            }
            Err(failure) => failure,
        };
        let Some(failed) = failure.holder else {
            outcome.failure = Some(failure.cause);
            break;
        };
        outcome.failure = Some(format!("{}: {}", failed.path.display(), failure.cause));
        for disks in &mut drives {
            disks.retain(|disk| *disk != failed);
        }
        drives.retain(|disks| !disks.is_empty());
    }
    outcome
}

/// Erases the shares on `disks`. Returns the last failure, if there was one.
pub(crate) fn erase(disks: &[Holder]) -> Option<String> {
    let failures = disks.iter().filter_map(|disk| {
        let erased = unless_hung(disk.clone(), |disk| {
            let has_files = |name: &&str| crate::disk::directory(&disk.path).join(name).exists();
            if !FILES.iter().any(has_files) {
                return Ok(());
            }
            share_file::check_disk(&disk.path, disk.id)?;
            share_file::erase(&disk.path)?;
            tracing::info!(target: LOG_TARGET, path = %disk.path.display(), "erased the disk's share of the secret file");
            Ok(())
        });
        erased
            .err()
            .map(|error| format!("{}: {error}", disk.path.display()))
    });
    Vec::from_iter(failures).pop()
}

pub(crate) fn has_shares(disks: &[Holder]) -> bool {
    let found = detached::run_all(disks.to_vec(), |disk| share_file::read(&disk.path));
    found
        .into_iter()
        .flatten()
        .flatten()
        .flatten()
        .any(|file| file.is_some())
}

/// Returns the highest threshold with which the key survives `losses` failed disks. Shares are needed only if the system disk is one of
/// them.
pub(super) fn threshold(drives: usize, losses: usize) -> usize {
    drives.saturating_sub(losses.saturating_sub(1)).max(THRESHOLD_MIN)
}

pub(super) fn plan(text: &[u8], drives: &[Vec<Holder>], losses: usize) -> Result<Plan, Failure> {
    let found = read(drives.concat())?;
    let shares = Vec::from_iter(found.iter().flat_map(|disk| &disk.files).flatten());
    let best = FoundSet::best(&shares);
    let is_in_best = |file: &Option<Share>| {
        file.as_ref()
            .zip(best.as_ref())
            .is_some_and(|(share, best)| share.set == *best.set)
    };
    let ids = |disks: &Vec<Holder>| Vec::from_iter(disks.iter().map(|disk| disk.id));
    let set = ShareSet {
        id: rand::random(),
        generation: shares.iter().map(|share| share.set.generation).max().unwrap_or(0) + 1,
        threshold: threshold(drives.len(), losses),
        holders: drives.iter().map(ids).collect(),
    };
    if let Some(best) = &best
        && best.set.threshold == set.threshold
        && best.set.holders == set.holders
        && found.iter().flat_map(|disk| &disk.files).all(is_in_best)
        && best.combine().is_some_and(|stored| stored.as_slice() == text)
    {
        return Ok(Plan::Keep(best.set.clone()));
    }
    let values = Gf256::split_bytes(set.threshold, drives.len(), text, rand::rng());
    let values = values.map_err(|error| Failure::general(&error))?;
    // A disk that keeps failing has no share, and comes first, so that the attempt changes nothing on the others.
    let mut order = Vec::from_iter(&found);
    order.sort_by_key(|disk| disk.files.iter().any(is_in_best));
    let mut passes = [Vec::new(), Vec::new()];
    for disk in order {
        let mut files = FILES;
        if is_in_best(&disk.files[0]) && !is_in_best(&disk.files[1]) {
            files.reverse();
        }
        let own = drives.iter().zip(&values);
        for (_, value) in own.filter(|(disks, _)| disks.contains(&disk.holder)) {
            for (pass, file) in passes.iter_mut().zip(files) {
                pass.push(Write {
                    holder: disk.holder.clone(),
                    file,
                    share: Share {
                        set: set.clone(),
                        value: hex::encode(value),
                    },
                });
            }
        }
    }
    Ok(Plan::Renew(set, passes.into_iter().flatten().collect()))
}

impl Plan {
    fn apply(self) -> Result<ShareSet, Failure> {
        match self {
            Self::Keep(set) => Ok(set),
            Self::Renew(set, writes) => {
                writes.into_iter().try_for_each(Write::apply)?;
                tracing::info!(
                    target: LOG_TARGET,
                    shares = set.holders.len(),
                    threshold = set.threshold,
                    "wrote new shares of the secret file to the data disks"
                );
                Ok(set)
            }
        }
    }
}

impl Write {
    pub(super) fn apply(self) -> Result<(), Failure> {
        let holder = self.holder.clone();
        let written = unless_hung(self, |write| {
            share_file::check_disk(&write.holder.path, write.holder.id)?;
            share_file::write(&write.holder.path, write.file, &write.share)
        });
        written.map_err(|error| Failure::of(holder, &error))
    }

    #[cfg(test)]
    pub(super) fn file(&self) -> PathBuf {
        crate::disk::directory(&self.holder.path).join(self.file)
    }
}

impl Failure {
    fn of(holder: Holder, error: &io::Error) -> Self {
        Self {
            holder: Some(holder),
            cause: error.to_string(),
        }
    }

    fn general(error: &dyn std::fmt::Display) -> Self {
        Self {
            holder: None,
            cause: error.to_string(),
        }
    }
}

/// Reads in parallel, so that sleeping disks spin up together.
fn read(disks: Vec<Holder>) -> Result<Vec<Found>, Failure> {
    let results = detached::run_all(disks.clone(), |disk| {
        share_file::check_disk(&disk.path, disk.id).map(|()| share_file::read(&disk.path))
    });
    let results = results.map_err(|error| Failure::general(&error))?;
    let found = disks.into_iter().zip(results).map(|(holder, result)| {
        match result.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())) {
            Ok(files) => Ok(Found { holder, files }),
            Err(error) => Err(Failure::of(holder, &error)),
        }
    });
    found.collect()
}

fn unless_hung<I: Send + 'static>(input: I, work: fn(I) -> io::Result<()>) -> io::Result<()> {
    let result = detached::run_all(vec![input], work)?.pop().flatten();
    result.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
}
