//! The names of single backups. They contain the cluster ID and a timestamp, so that they sort by age.

use super::catalog::Timeline;
use super::prune::Retention;
use ullage_metad::backup::{FILE_EXTENSION, Header};
use ullage_s3_protocol::time::UnixMs;

/// A backup's file name, and the prefix that all backups of its cluster share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupName {
    prefix: String,
    pub file_name: String,
}

impl BackupName {
    pub fn from_header(header: &Header) -> anyhow::Result<Self> {
        let prefix = format!("ullage-{:032x}-", Timeline::of(header)?.cluster);
        let time = UnixMs(header.time_ms.0).amz_date();
        let whole = format!("{prefix}{time}{FILE_EXTENSION}");
        Ok(Self {
            prefix,
            file_name: whole,
        })
    }

    pub fn is_same_cluster(&self, name: &str) -> bool {
        let time = name.strip_prefix(&self.prefix);
        let time = time.and_then(|time| time.strip_suffix(FILE_EXTENSION));
        time.and_then(UnixMs::parse_amz_date).is_some()
    }

    /// Returns, in sorted order, the backups of this cluster among `names` that must be deleted so that
    /// `keep` remain. This backup and the newest of the others are kept. This one is kept even if the others
    /// have later timestamps because of clock skew.
    pub fn expired(&self, names: impl IntoIterator<Item = String>, keep: u32) -> Vec<String> {
        let mut ours: Vec<String> = names
            .into_iter()
            .filter(|name| self.is_same_cluster(name) && *name != self.file_name)
            .collect();
        ours.sort_unstable();
        ours.truncate(ours.len().saturating_sub((keep as usize).saturating_sub(1)));
        ours
    }
}

/// The rule of `--keep` for single backups. It does not cover the files of a continuous backup.
pub struct KeepNewest {
    /// The backup that was just created.
    pub newest: BackupName,
    pub keep: u32,
}

impl Retention for KeepNewest {
    fn covers(&self, name: &str) -> bool {
        self.newest.is_same_cluster(name)
    }

    fn expired(&self, names: Vec<String>) -> Vec<String> {
        self.newest.expired(names, self.keep)
    }
}

#[cfg(test)]
mod tests {
    use super::{BackupName, Header};
    use ullage_model::cluster_time::WallTime;

    fn name(cluster: u128, time_ms: u64) -> anyhow::Result<BackupName> {
        BackupName::from_header(&Header {
            cluster: format!("{cluster:032x}"),
            epoch: 0,
            founded_ms: WallTime(0),
            format_level: 1,
            log_index: 1,
            term: 1,
            leader: "1".to_owned(),
            changes: String::new(),
            release: String::new(),
            time_ms: WallTime(time_ms),
            authority: None,
            history: Default::default(),
        })
    }

    #[test]
    fn expires_only_older_backups_of_same_cluster() -> anyhow::Result<()> {
        const DAY: u64 = 86_400_000;
        let days = (1..=4)
            .map(|day| name(7, day * DAY))
            .collect::<Result<Vec<_>, _>>()?;
        let [first, second, third, fourth] = &days[..] else {
            unreachable!()
        };
        assert_eq!(
            first.file_name,
            "ullage-00000000000000000000000000000007-19700102T000000Z.ullage-backup"
        );
        let others = [
            name(8, 1)?.file_name,
            format!("{}.new", first.file_name),
            "ullage-00000000000000000000000000000007-notes.ullage-backup".to_owned(),
            "holiday.jpg".to_owned(),
        ];
        let existing: Vec<String> = days
            .iter()
            .rev()
            .map(|name| name.file_name.clone())
            .chain(others)
            .collect();
        let older = |keep| fourth.expired(existing.clone(), keep);
        assert_eq!(older(2), [first.file_name.clone(), second.file_name.clone()]);
        assert_eq!(
            older(1),
            [
                first.file_name.clone(),
                second.file_name.clone(),
                third.file_name.clone()
            ]
        );
        assert!(older(4).is_empty() && older(9).is_empty());
        // The other backups were created by a node whose clock was ahead.
        assert_eq!(first.expired(existing, 1).len(), 3);
        Ok(())
    }
}
