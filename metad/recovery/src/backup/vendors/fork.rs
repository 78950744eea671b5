//! Separates the two histories in the backup of a store that has served after a rollback.
//!
//! The second history begins with a new leader, and thus with a new file, after the first has ended. A restore that meets both names the
//! last date of the first. The operator selects that history by requesting exactly that date.

use super::VendorPlan;
use super::catalog::CatalogFile;
use super::log_reader::Outline;
use crate::backup::{Dated, Header, RestoreError};
use crate::history::{History, Relation, Stamp};
use std::collections::BTreeSet;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::lineage::HistoryPosition;

impl VendorPlan {
    /// Fails if the log on a vendor ends in a different history from the `restored` one. A replay does not read that history if it
    /// starts from a full backup beyond its end. Other owners' vendors count too, because they cannot forge a file.
    pub async fn check_one_history(&self, restored: &History, reached: &Header) -> Result<(), RestoreError> {
        let mut logs = self
            .logs
            .iter()
            .rev()
            .filter(|file| file.name().first_index <= reached.log_index);
        // The replay has compared the last file.
        let mut compared = BTreeSet::from_iter(logs.next().into_iter().flat_map(CatalogFile::holders));
        let mut forks = Vec::new();
        for file in logs {
            if file.holders().all(|holder| compared.contains(&holder)) {
                continue;
            }
            // A crash can leave a file without a whole segment, and a deposed leader's file may reach further than its successor's.
            let ends = Outline::read(file.reader()).await.ends;
            let comparable = ends.iter().rfind(|(end, _)| end.index <= reached.log_index);
            let Some(((end, leadership), (last, _))) = comparable.zip(ends.last()) else {
                continue;
            };
            compared.extend(file.holders());
            let leadership = leadership
                .as_ref()
                .and_then(|id| u64::from_str_radix(id, 16).ok());
            let stamp = Stamp {
                incarnation: restored.incarnation,
                position: leadership.map(|leadership| HistoryPosition {
                    leadership,
                    index: end.index,
                }),
            };
            if matches!(restored.relation(&stamp), Relation::Ahead | Relation::Forked) {
                forks.push((*last, file.name()));
            }
        }
        match forks.into_iter().max_by_key(|(end, _)| end.index) {
            None => Ok(()),
            Some((end, name)) => Err(RestoreError::Forked {
                file: name.to_string(),
                index: end.index,
                time: end.date.min(reached.time_ms),
            }),
        }
    }

    /// Returns the last date of the first history. The newest of the files that were `read` until the two met belongs to the second, but
    /// the replay may have skipped earlier files of the second.
    pub async fn end_before_fork(&self, read: &[String]) -> Option<WallTime> {
        let names = self.fulls.iter().chain(&self.logs).map(CatalogFile::name);
        let forked = names
            .filter(|name| read.contains(&name.to_string()))
            .map(|name| name.time)
            .max()?;
        let mut earlier = Vec::from_iter(self.logs.iter().filter(|file| file.name().time < forked));
        earlier.sort_by_key(|file| file.name().time);
        let mut leaderships = BTreeSet::new();
        let mut last: Option<Dated> = None;
        for file in earlier {
            for (end, leadership) in Outline::read(file.reader()).await.ends {
                let is_new = leaderships.insert(leadership);
                match last {
                    // Within one history, a new leadership begins after all earlier entries.
                    Some(last) if is_new && end.index <= last.index => return Some(last.date),
                    Some(last) if end.index < last.index => {}
                    _ => last = Some(end),
                }
            }
        }
        last.map(|last| last.date)
    }

    /// If the requested time selects a leadership, and files were begun after it, returns the plan without those.
    pub fn without_later_files(&self) -> Option<Self> {
        let until = self.steps.target.filter(|_| self.leadership.is_some())?.date;
        let mut plan = self.clone();
        plan.fulls.retain(|file| file.name().time <= until);
        plan.logs.retain(|file| file.name().time <= until);
        (plan.fulls.len() < self.fulls.len() || plan.logs.len() < self.logs.len()).then_some(plan)
    }
}
