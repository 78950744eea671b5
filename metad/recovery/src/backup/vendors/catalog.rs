//! Combines the vendors' inventories, and describes them to the [planner](crate::backup::plan).
//!
//! Only authentic marks and preambles count. Both state how far the backup had come, which a replay must reach.

use super::log_reader::Outline;
use super::reader::Copies;
use super::{BackupKeys, Exchange, FileKey, FileReader, Inventories};
use crate::backup::plan::{Incarnations, Item, Kind, Plan, Planner, Witness};
use crate::backup::{Dated, Header, RestoreError, format_time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::{ClusterId, VendorId};
use ullage_protocol::vendor_backup::{BackupKind, BackupMark, BackupName};

pub struct Catalog {
    exchange: Arc<Exchange>,
    /// Excludes the configured keys that the files show to be retired.
    keys: BackupKeys,
    files: BTreeMap<BackupName, CatalogFile>,
    marks: Vec<(VendorId, BackupMark)>,
    /// Files on this machine's own disks that were written under another secret.
    locked: Vec<BackupName>,
}

#[derive(Clone)]
pub struct CatalogFile {
    copies: Copies,
    key: FileKey,
}

/// A plan, with the files that it refers to.
#[derive(Clone)]
pub struct VendorPlan {
    pub steps: Plan,
    pub fulls: Vec<CatalogFile>,
    pub(super) logs: Vec<CatalogFile>,
    /// The last file up to the requested time that needs another secret.
    locked: Option<BackupName>,
    /// The leadership of the segment that ends exactly at the requested time. It selects one side of a fork.
    pub leadership: Option<String>,
}

/// The newest file or mark of a backup.
pub struct LaterBackup {
    /// The incarnation and the log index.
    pub position: (WallTime, u64),
    pub time: WallTime,
    pub holder: String,
}

/// An authentic file or mark.
struct Evidence<'a> {
    cluster: ClusterId,
    item: Item,
    file: Option<&'a CatalogFile>,
    holders: Vec<VendorId>,
}

impl Catalog {
    pub fn new(exchange: &Arc<Exchange>, keys: &BackupKeys, inventories: &Inventories) -> Self {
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
        }
    }

    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.marks.is_empty()
    }

    /// Whether the files show that the configured key with this ID was retired.
    pub fn is_retired(&self, key_id: u64) -> bool {
        !self.keys.ids().contains(&key_id)
    }

    /// Returns the cluster that most vendors belong to. There are several if a secret was reused.
    pub fn cluster(&self) -> Result<ClusterId, RestoreError> {
        let mut evidence = self.evidence(false);
        // The log indexes of two clusters are not comparable.
        evidence.sort_by_key(|it| it.item.date);
        let latest = BTreeMap::from_iter(
            evidence
                .iter()
                .flat_map(|it| it.holders.iter().map(|vendor| (*vendor, it.cluster))),
        );
        let mut members: BTreeMap<ClusterId, Vec<VendorId>> = BTreeMap::new();
        for (vendor, cluster) in latest {
            members.entry(cluster).or_default().push(vendor);
        }
        let mut ranked = Vec::from_iter(members);
        ranked.sort_by_key(|(_, vendors)| vendors.len());
        let describe = |(cluster, vendors): &(ClusterId, Vec<VendorId>)| {
            format!("{cluster} on {}", self.exchange.describe_all(vendors))
        };
        match ranked.as_slice() {
            [] => Err(RestoreError::NoBackup),
            [.., one, other] if one.1.len() == other.1.len() => {
                Err(RestoreError::TwoClusters(describe(one), describe(other)))
            }
            [.., (cluster, _)] => Ok(*cluster),
        }
    }

    /// Returns how far the backup of `cluster` had come, according to the vendors that `counts` selects.
    pub fn end(&self, cluster: ClusterId, counts: impl Fn(VendorId) -> bool) -> Option<LaterBackup> {
        let evidence = self.usable(cluster, WallTime::MAX).into_iter();
        let held =
            evidence.filter_map(|it| Some((it.item, it.holders.into_iter().find(|vendor| counts(*vendor))?)));
        let (item, holder) = held.max_by_key(|(item, _)| (item.founded, item.stored, item.date))?;
        Some(LaterBackup {
            position: (item.founded, item.stored),
            time: item.date,
            holder: self.exchange.describe(holder),
        })
    }

    /// Returns the incarnations, and the disks and vendors that hold them.
    pub fn witnesses(&self, cluster: ClusterId, until: WallTime) -> (Incarnations, Vec<Witness>) {
        let evidence = self.usable(cluster, until);
        let mut held: BTreeMap<VendorId, BTreeSet<WallTime>> = BTreeMap::new();
        for it in &evidence {
            for vendor in &it.holders {
                held.entry(*vendor).or_default().insert(it.item.founded);
            }
        }
        held.retain(|vendor, _| !self.exchange.is_duplicate(*vendor));
        // A vendor writes its marks to only some of its devices. The others may have nothing but old files.
        held.retain(|disk, _| !self.exchange.is_local(*disk) || self.marks.iter().any(|(on, _)| on == disk));
        let witnesses = held.into_iter().map(|(vendor, holds)| Witness {
            name: self.exchange.describe(vendor),
            holds,
        });
        let items = Vec::from_iter(evidence.iter().map(|it| it.item));
        (Incarnations::new(&items), witnesses.collect())
    }

    /// Plans the restore of the incarnation `founded`. It reads the log files around `until`.
    pub async fn plan(
        &self,
        cluster: ClusterId,
        founded: WallTime,
        until: WallTime,
    ) -> Result<VendorPlan, RestoreError> {
        let evidence = self.usable(cluster, until);
        let items = Vec::from_iter(evidence.iter().map(|it| it.item));
        let mut planner = Planner::new(&items, founded, until);
        let mut leadership = None;
        while let Some(id) = planner.next_to_date()
            && let Some(file) = evidence[id].file
        {
            let outline = Outline::read(file.reader()).await;
            leadership = leadership.or_else(|| outline.leadership_at(until));
            planner.add_dates(id, outline.dates, outline.damage);
        }
        let mut steps = planner.finish()?;
        let is_inherited = |file: &CatalogFile| {
            file.key.is_inherited && (file.name().cluster, file.name().founded) == (cluster, founded.0)
        };
        if let Some(since) = self.trusted_since(cluster)
            && since <= until
            && self.files.values().any(is_inherited)
        {
            steps.without_full = format!(
                "to use a backup under the previous secret, and lose every later write, set restore_until to {}",
                format_time(since.minus(1))
            );
        }
        let locked = self
            .locked
            .iter()
            .filter(|name| name.cluster == cluster && name.time <= until);
        Ok(VendorPlan {
            locked: locked
                .max_by_key(|name| (name.founded, name.first_index))
                .copied(),
            leadership,
            ..VendorPlan::new(steps, &evidence)
        })
    }

    /// Plans the restore of the newest off-site point of `cluster` up to `until`, and returns its incarnation.
    pub fn plan_off_site(
        &self,
        cluster: ClusterId,
        until: WallTime,
    ) -> Result<(WallTime, VendorPlan), RestoreError> {
        let points = self
            .files
            .values()
            .filter(|file| !file.key.is_inherited)
            .map(CatalogFile::name);
        // The order of names is that of their incarnations and indexes.
        let point = points
            .filter(|name| name.kind == BackupKind::Point && name.cluster == cluster && name.time <= until)
            .max()
            .ok_or(RestoreError::NoOffSitePoint)?;
        let founded = WallTime(point.founded);
        let evidence = self.usable(cluster, WallTime::MAX);
        let items = Vec::from_iter(evidence.iter().map(|it| it.item));
        let steps = Planner::new(&items, founded, WallTime::MAX).finish_at(Dated {
            index: point.first_index,
            date: point.time,
            cluster_time: None,
        });
        Ok((founded, VendorPlan::new(steps, &evidence)))
    }

    /// Returns when the current secret took over. A retired secret may have leaked, so it vouches only for the time before.
    fn trusted_since(&self, cluster: ClusterId) -> Option<WallTime> {
        let own = self
            .evidence(false)
            .into_iter()
            .filter(|it| it.cluster == cluster);
        own.map(|it| (it.item.kind != Kind::Full, it.item.date))
            .min()
            .map(|(_, date)| date)
    }

    fn usable(&self, cluster: ClusterId, until: WallTime) -> Vec<Evidence<'_>> {
        let mut evidence = self.evidence(Some(until) < self.trusted_since(cluster));
        evidence.retain(|it| it.cluster == cluster);
        evidence
    }

    fn evidence(&self, with_inherited: bool) -> Vec<Evidence<'_>> {
        let marks = self.marks.iter().map(|(vendor, mark)| Evidence {
            cluster: mark.cluster,
            item: Item {
                founded: WallTime(mark.founded),
                kind: Kind::Mark,
                index: mark.index,
                date: mark.time,
                stored: mark.index,
            },
            file: None,
            holders: vec![*vendor],
        });
        let files = self
            .files
            .values()
            .filter(|file| with_inherited || !file.key.is_inherited);
        files.map(CatalogFile::evidence).chain(marks).collect()
    }
}

impl CatalogFile {
    fn evidence(&self) -> Evidence<'_> {
        let name = self.name();
        let (kind, index) = match name.kind {
            BackupKind::Full => (Kind::Full, name.first_index),
            BackupKind::Point => (Kind::Mark, name.first_index),
            BackupKind::Log => (Kind::Log, name.first_index.saturating_sub(1)),
        };
        Evidence {
            cluster: name.cluster,
            item: Item {
                founded: WallTime(name.founded),
                kind,
                index,
                date: name.time,
                stored: self.key.stored_index,
            },
            file: Some(self),
            holders: self.holders().collect(),
        }
    }

    pub fn name(&self) -> BackupName {
        self.copies.name
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = VendorId> {
        self.copies.holders.iter().map(|(vendor, _)| *vendor)
    }

    pub fn bytes(&self) -> u64 {
        self.copies.length()
    }

    pub fn reader(&self) -> FileReader {
        FileReader::new(self.copies.clone(), self.key.clone())
    }
}

impl VendorPlan {
    fn new(steps: Plan, evidence: &[Evidence<'_>]) -> Self {
        let files = |ids: &[usize]| Vec::from_iter(ids.iter().filter_map(|id| evidence[*id].file.cloned()));
        Self {
            fulls: files(&steps.fulls),
            logs: files(&steps.logs),
            steps,
            locked: None,
            leadership: None,
        }
    }

    /// Names the vendors that hold the full backup.
    pub fn describe_holders(&self) -> String {
        let holders = |file: &CatalogFile| file.copies.exchange.describe_all(&Vec::from_iter(file.holders()));
        self.fulls.first().map(holders).unwrap_or_default()
    }

    /// Fails if a log that ends at `reached` lacks writes from before the requested time. `damage` is why it ends.
    pub fn check_end(&self, reached: &Header, damage: Option<String>) -> Result<(), RestoreError> {
        let (index, time) = (reached.log_index, reached.time_ms);
        let is_later = |name: &BackupName| (name.founded, name.first_index) > (reached.founded_ms.0, index);
        if let Some(name) = self.locked.filter(|name| !self.steps.is_exact && is_later(name)) {
            let cause = format!(
                "the configured secret does not open the later file {name}. Use the current secret (for a standalone store, the current KEK)"
            );
            return Err(RestoreError::Incomplete { index, time, cause });
        }
        self.steps.check_end(index, time, damage)
    }

    /// Whether a replay of this plan, which was made with more vendors, could end differently than that of `earlier`.
    pub fn differs_from(&self, earlier: &Self, reached: &Header) -> bool {
        // One vendor may overstate a length, so a shorter copy that is new can be the longest intact one.
        let lengths = |plan: &Self| -> BTreeSet<(BackupName, u64)> {
            let newest = plan.fulls.first().into_iter().chain(plan.logs.last());
            newest
                .flat_map(|file| file.copies.holders.iter().map(|(_, bytes)| (file.name(), *bytes)))
                .collect()
        };
        lengths(self) != lengths(earlier)
            || self.steps.required_index > earlier.steps.required_index.max(reached.log_index)
    }
}
