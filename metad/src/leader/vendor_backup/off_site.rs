//! The files that the friends need: those that lead to the off-site point, and to the running round. No holder drops them.

use super::{Catalog, FileChain, HolderCopy, State};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::off_site::{Moment, OffSiteRow, PointState};

#[derive(Debug, Default)]
pub(crate) struct OffSiteFiles {
    pub(crate) is_enabled: bool,
    pub(crate) point: Option<Target>,
    pub(crate) round: Option<Target>,
    /// All chunks of the round are at the friends, and none of these has a damaged disk that is unchecked.
    pub(crate) is_sent: bool,
    /// The index of the last write that has been read from the log.
    pub(crate) last_write: u64,
    /// Nothing was written between the point at this index and this time.
    pub(crate) unchanged: Option<(u64, WallTime)>,
    pub(crate) sent_bytes: u64,
}

/// A state, and the files from which it is replayed. The last one counts only with the length that the replay needs.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) at: Moment,
    pub(crate) chain: FileChain,
}

impl Target {
    /// False while the log up to the state has not been stored.
    pub(crate) fn is_complete(&self) -> bool {
        self.chain.end().last >= self.at.index
    }

    pub(crate) fn is_on(&self, copy: &HolderCopy) -> bool {
        self.is_complete()
            && copy.is_reachable()
            && !copy.loses_data
            && self.chain.files().all(|row| copy.has(row))
    }
}

impl OffSiteFiles {
    pub(crate) fn targets(&self) -> impl Iterator<Item = &Target> {
        self.round.iter().chain(&self.point)
    }

    pub(crate) fn needs(&self, id: u64) -> bool {
        self.targets()
            .any(|target| target.chain.files().any(|row| row.id == id))
    }

    /// Returns the newest state that a restore could take from `friend`, given the chunks on all friends.
    pub(crate) fn restorable_from(&self, friend: &HolderCopy) -> Option<Moment> {
        let mut targets = self.round.iter().filter(|_| self.is_sent).chain(&self.point);
        Some(targets.find(|target| target.is_on(friend))?.at)
    }
}

impl State {
    /// Updates the targets from the FAT.
    pub(crate) fn follow_off_site(&mut self, row: &OffSiteRow, is_sent: bool) {
        let recorded = self
            .files
            .values()
            .map(|file| file.row)
            .filter(|row| row.bytes > 0);
        let catalog = Catalog::new(recorded.collect());
        let target = |at: Moment| {
            let full = catalog.fulls().find(|full| full.last == at.full_index)?;
            let chain = catalog.chain(full, at.index);
            Some(Target { at, chain })
        };
        let files = &mut self.off_site;
        (files.is_enabled, files.is_sent) = (row.is_enabled(), is_sent);
        files.point = row
            .point
            .filter(|point| point.state != PointState::Abandoned)
            .and_then(|point| {
                let mut target = target(point.at)?;
                if let Some(last) = target.chain.logs.last_mut() {
                    last.bytes = point.last_file_bytes;
                }
                Some(target)
            });
        // A complete chain is not read again, because a friend could never catch up with a growing file.
        let at = row.round.map(|round| round.at);
        files
            .round
            .take_if(|round| Some(round.at) != at || !round.is_complete());
        files.round = files.round.take().or_else(|| target(at?));
        if let Some(point) = row
            .valid_point()
            .filter(|point| files.last_write <= point.at.index)
        {
            files.unchanged = self.log.map(|log| (point.at.index, log.time));
        }
    }

    /// Returns the time up to which everything is off-site.
    pub(crate) fn safe_until(&self, row: &OffSiteRow) -> Option<WallTime> {
        let at = row.valid_point()?.at;
        let unchanged = self.off_site.unchanged.filter(|(index, _)| *index == at.index);
        Some(unchanged.map_or(at.date, |(_, time)| time.max(at.date)))
    }
}
