//! Combines the vendors' inventories, and selects the files that restore the state at a given time.
//!
//! Only authentic marks and preambles count. Both state how far the backup had come at some time, which a replay must reach.
//! Every restore founds a new incarnation with files of its own. A time belongs to the incarnation that was founded last before it,
//! so a restore can be undone by restoring an earlier time.

use super::reader::Copies;
use super::{BackupKeys, Exchange, FileKey, FileReader, Inventories};
use crate::backup::{CLOCK_SKEW_MS, Header, format_time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::{ClusterId, VendorId};
use ullage_protocol::vendor_backup::{BackupKind, BackupMark, BackupName};

pub(crate) struct Catalog {
    exchange: Arc<Exchange>,
    /// Excludes the configured keys that the files show to be retired.
    keys: BackupKeys,
    files: BTreeMap<BackupName, CatalogFile>,
    marks: Vec<(VendorId, BackupMark)>,
    /// Files on this machine's own disks that were written under another secret.
    locked: Vec<BackupName>,
    /// The vendors whose inventory is complete.
    pub(crate) complete: BTreeSet<VendorId>,
}

#[derive(Clone)]
pub(crate) struct CatalogFile {
    copies: Copies,
    key: FileKey,
}

/// The files of one incarnation from which the state at `until` is restored.
pub(crate) struct Plan {
    pub(super) until: WallTime,
    /// Newest first. Any of them may be incomplete.
    pub(crate) fulls: Vec<CatalogFile>,
    /// Sorted by their first index.
    pub(super) logs: Vec<CatalogFile>,
    /// The log was stored at least up to this index, unless it passes `until` before.
    pub(super) required_index: u64,
    /// What the operator can do if none of `fulls` is readable.
    pub(crate) without_full: String,
    /// The latest file up to `until` that needs another secret.
    locked: Option<BackupName>,
    /// The first full backup after `until`.
    next_full: Option<BackupName>,
}

/// An authentic statement that the backup of an incarnation had reached `index` by `time`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Evidence {
    time: WallTime,
    index: u64,
    founded: u64,
    cluster: ClusterId,
    vendor: VendorId,
}

impl Catalog {
    pub(crate) fn new(exchange: &Arc<Exchange>, keys: &BackupKeys, inventories: &Inventories) -> Self {
        let copies = || {
            inventories
                .iter()
                .flat_map(|(vendor, it)| it.files.iter().map(move |(file, start)| (*vendor, file, start)))
        };
        let mut trusted = keys.clone();
        for key in copies().filter_map(|(_, file, start)| FileKey::open(keys, &file.name, start)) {
            trusted.drop_retired(&key);
            trusted.inherit(&key);
        }
        let mut files = BTreeMap::new();
        for (_, file, start) in copies() {
            if let Some(key) = FileKey::open(&trusted, &file.name, start) {
                let copies = Copies {
                    exchange: Arc::clone(exchange),
                    name: file.name,
                    holders: Vec::new(),
                };
                files.insert(file.name, CatalogFile { copies, key });
            }
        }
        let mut locked = Vec::new();
        for (vendor, file, _) in copies() {
            match files.get_mut(&file.name) {
                Some(known) => known.copies.holders.push((vendor, file.bytes)),
                None if exchange.is_local(vendor) && inventories[&vendor].has_unauthentic_mark => {
                    locked.push(file.name)
                }
                None => {}
            }
        }
        let marks = inventories
            .iter()
            .flat_map(|(vendor, it)| it.marks.iter().map(move |mark| (*vendor, mark.clone())));
        Self {
            exchange: Arc::clone(exchange),
            marks: marks.filter(|(_, mark)| trusted.is_authentic(mark)).collect(),
            keys: trusted,
            files,
            locked,
            complete: inventories
                .iter()
                .filter(|(_, it)| it.failure.is_none())
                .map(|(vendor, _)| *vendor)
                .collect(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.marks.is_empty()
    }

    /// Whether the files show that the configured key with this ID was retired.
    pub(crate) fn is_retired(&self, key_id: u64) -> bool {
        !self.keys.ids().contains(&key_id)
    }

    /// Returns the cluster that most vendors belong to. There are several if a secret was reused.
    pub(crate) fn cluster(&self) -> Result<ClusterId, String> {
        let latest: BTreeMap<VendorId, ClusterId> = self
            .evidence(false)
            .iter()
            .map(|it| (it.vendor, it.cluster))
            .collect();
        let mut members: BTreeMap<ClusterId, Vec<VendorId>> = BTreeMap::new();
        for (vendor, cluster) in latest {
            members.entry(cluster).or_default().push(vendor);
        }
        let mut ranked = Vec::from_iter(members);
        ranked.sort_by_key(|(_, vendors)| vendors.len());
        match ranked.as_slice() {
            [] => Err("no vendor has a backup that the configured secret opens. Check that the data disks are mounted, and that the \
                       secret (for a standalone store, the KEK) is the current one".to_owned()),
            [.., (one, ones), (other, others)] if ones.len() == others.len() => Err(format!(
                "two clusters use this secret: {one} on {}, and {other} on {}. Stop the vendors of the one that you are not restoring",
                self.exchange.describe_all(ones),
                self.exchange.describe_all(others)
            )),
            [.., (cluster, _)] => Ok(*cluster),
        }
    }

    /// Returns the holders that the newest mark names.
    pub(crate) fn holders(&self, cluster: ClusterId) -> &[VendorId] {
        let marks = self
            .marks
            .iter()
            .map(|(_, mark)| mark)
            .filter(|mark| mark.cluster == cluster);
        marks
            .max_by_key(|mark| (mark.founded, mark.index, mark.time))
            .map_or(&[], |mark| &mark.holders)
    }

    /// Returns the newest incarnation, and the highest index that its backup is known to have reached.
    pub(crate) fn newest_position(&self, cluster: ClusterId) -> (WallTime, u64) {
        let evidence = self
            .evidence(false)
            .into_iter()
            .filter(|it| it.cluster == cluster);
        evidence
            .map(|it| (WallTime(it.founded), it.index))
            .max()
            .unwrap_or_default()
    }

    pub(crate) fn plan(&self, cluster: ClusterId, until: WallTime) -> Result<Plan, String> {
        let of_cluster = || self.files.values().filter(|file| file.name().cluster == cluster);
        let fulls = || of_cluster().filter(|file| file.name().kind == BackupKind::Full);
        // A retired secret may have leaked, so it vouches only for the time before the current one took over.
        let trusted_since = fulls()
            .filter(|file| !file.key.is_inherited)
            .map(|file| file.name().time)
            .min();
        let trusted_since = trusted_since.or_else(|| self.evidence(false).first().map(|it| it.time));
        let with_inherited = Some(until) < trusted_since;
        let mut evidence = self.evidence(with_inherited);
        evidence.retain(|it| it.cluster == cluster);
        let founded = evidence
            .iter()
            .map(|it| it.founded)
            .filter(|founded| *founded <= until.0)
            .max()
            .unwrap_or(0);
        self.check_earlier_incarnations_ended(&evidence, founded)?;
        evidence.retain(|it| it.founded == founded);
        // The first later statement reveals a truncated log. If the log ends because the store was idle, it has the same index.
        evidence.truncate(evidence.partition_point(|it| it.time <= until) + 1);

        let is_usable = |file: &&CatalogFile| {
            file.name().founded == founded && (with_inherited || !file.key.is_inherited)
        };
        let earlier = fulls()
            .filter(|file| !is_usable(file) && file.name().time <= until)
            .map(CatalogFile::name)
            .max();
        let later = fulls()
            .map(|file| file.name().time)
            .filter(|time| *time > until)
            .min();
        let without_full = match (earlier, trusted_since, later) {
            (Some(earlier), _, _) if earlier.founded < founded => format!(
                "The store was already restored at {}. To return to the history before that, and lose every later write, set restore_until to {}",
                format_time(WallTime(founded)),
                format_time(WallTime(founded - 1))
            ),
            (Some(_), Some(since), _) => format!(
                "To use a backup under the previous secret, and lose every later write, set restore_until to {}",
                format_time(since.minus(1))
            ),
            (_, _, Some(time)) => format!("The earliest time that can be restored is {}", format_time(time)),
            _ => "Start the vendors that hold the backup, or restore another backup".to_owned(),
        };
        let logs: Vec<CatalogFile> = of_cluster()
            .filter(|file| is_usable(file) && file.name().kind == BackupKind::Log)
            .cloned()
            .collect();
        // Writes after a gap are useless until the next full backup. They are not promised to a restore of the newest state.
        let written = logs
            .iter()
            .map(CatalogFile::name)
            .filter(|name| name.time <= until && until < WallTime::MAX);
        let stored = evidence.iter().map(|it| it.index);
        let required_index = stored
            .chain(written.map(|name| name.first_index.saturating_sub(1)))
            .max()
            .unwrap_or(0);
        let locked = self
            .locked
            .iter()
            .filter(|name| name.cluster == cluster && name.time <= until);
        Ok(Plan {
            until,
            fulls: fulls()
                .rev()
                .filter(|file| is_usable(file) && file.name().time <= until)
                .cloned()
                .collect(),
            logs,
            required_index,
            without_full,
            locked: locked.max_by_key(|name| name.time).copied(),
            next_full: fulls()
                .filter(|file| is_usable(file) && file.name().time > until)
                .map(CatalogFile::name)
                .min(),
        })
    }

    /// Fails if the original cluster kept running after the incarnation `founded` was restored from it, as in a restore drill.
    fn check_earlier_incarnations_ended(&self, evidence: &[Evidence], founded: u64) -> Result<(), String> {
        if !evidence
            .iter()
            .any(|it| it.founded < founded && it.time.since(WallTime(founded)) > CLOCK_SKEW_MS)
        {
            return Ok(());
        }
        let vendors: BTreeSet<VendorId> = evidence
            .iter()
            .filter(|it| it.founded == founded)
            .map(|it| it.vendor)
            .collect();
        Err(format!(
            "the original cluster kept running after a copy of it was restored at {}. The copy's backups are on {}. Stop those vendors \
             to restore the original, or the others to restore the copy",
            format_time(WallTime(founded)),
            self.exchange.describe_all(&Vec::from_iter(vendors))
        ))
    }

    /// The result is sorted by time.
    fn evidence(&self, with_inherited: bool) -> Vec<Evidence> {
        let mut evidence = Vec::new();
        for &(
            vendor,
            BackupMark {
                cluster,
                founded,
                index,
                time,
                ..
            },
        ) in &self.marks
        {
            evidence.push(Evidence {
                time,
                index,
                founded,
                cluster,
                vendor,
            });
        }
        for file in self
            .files
            .values()
            .filter(|file| with_inherited || !file.key.is_inherited)
        {
            let BackupName {
                cluster,
                founded,
                time,
                ..
            } = file.name();
            let index = file.key.stored_index;
            evidence.extend(file.copies.holders.iter().map(|&(vendor, _)| Evidence {
                time,
                index,
                founded,
                cluster,
                vendor,
            }));
        }
        evidence.sort_unstable();
        evidence
    }
}

impl CatalogFile {
    pub(crate) fn name(&self) -> BackupName {
        self.copies.name
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.copies.length()
    }

    pub(crate) fn reader(&self) -> FileReader {
        FileReader::new(self.copies.clone(), self.key.clone())
    }
}

impl Plan {
    /// Returns when the backup resumes, if its log ends at `reached` and the requested time is in the gap after that. The files do
    /// not show whether the missing entries were idle.
    pub(crate) fn gap_end(&self, reached: &Header) -> Option<WallTime> {
        let next = self.next_full?;
        (reached.time_ms < self.until && reached.log_index < next.first_index).then_some(next.time)
    }

    /// Fails if a log that ends at `reached` lacks writes from before the requested time. `damage` is why it ends.
    pub(crate) fn check_end(&self, reached: &Header, damage: Option<String>) -> Result<(), String> {
        let time = format_time(reached.time_ms);
        let cause = match self.locked.filter(|name| name.time > reached.time_ms) {
            _ if reached.time_ms >= self.until => return Ok(()),
            Some(name) => format!(
                "the configured secret does not open the later file {name}. Use the current secret (for a standalone store, the current KEK)"
            ),
            None if reached.log_index < self.required_index => format!(
                "it had reached log entry {}: {}. Start the vendors that hold the rest",
                self.required_index,
                damage
                    .as_deref()
                    .unwrap_or("no vendor that responded has the next entry")
            ),
            None => return Ok(()),
        };
        Err(format!(
            "the backup is readable up to {time} (log entry {}), but {cause}. To accept the loss of the later writes, set restore_until to {time}",
            reached.log_index
        ))
    }

    /// Whether a replay of this plan, which was made with more vendors, could end differently than that of `earlier`.
    pub(crate) fn differs_from(&self, earlier: &Self, reached: &Header) -> bool {
        // One vendor may overstate a length, so a shorter copy that is new can be the longest intact one.
        let lengths = |plan: &Self| -> BTreeSet<(BackupName, u64)> {
            let newest = plan.fulls.first().into_iter().chain(plan.logs.last());
            newest
                .flat_map(|file| file.copies.holders.iter().map(|(_, bytes)| (file.name(), *bytes)))
                .collect()
        };
        lengths(self) != lengths(earlier)
            || self.required_index > earlier.required_index.max(reached.log_index)
    }
}
