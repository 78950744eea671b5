//! Backup file names. They contain the cluster ID and a timestamp, so that they sort by age.

use anyhow::ensure;
use ullage_metad::backup::{FILE_EXTENSION, Header};
use ullage_s3_protocol::time::UnixMs;

/// A backup's file name, and the prefix that all backups of its cluster share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BackupName {
    prefix: String,
    pub(super) file_name: String,
}

impl BackupName {
    pub(super) fn from_header(header: &Header) -> anyhow::Result<Self> {
        let cluster = &header.cluster;
        // The cluster ID becomes part of a path, so validate it.
        ensure!(
            cluster.len() == 32 && cluster.bytes().all(|byte| byte.is_ascii_hexdigit()),
            "the backup's header has an invalid cluster ID"
        );
        let prefix = format!("ullage-{cluster}-");
        let time = UnixMs(header.time_ms).amz_date();
        let whole = format!("{prefix}{time}{FILE_EXTENSION}");
        Ok(Self {
            prefix,
            file_name: whole,
        })
    }

    pub(super) fn is_same_cluster(&self, name: &str) -> bool {
        let time = name.strip_prefix(&self.prefix);
        let time = time.and_then(|time| time.strip_suffix(FILE_EXTENSION));
        time.and_then(UnixMs::parse_amz_date).is_some()
    }

    /// Returns, in sorted order, the backups of this cluster among `names` that must be deleted so that
    /// `keep` remain. This backup and the newest of the others are kept. This one is kept even if the others
    /// have later timestamps because of clock skew.
    pub(super) fn expired(&self, names: impl IntoIterator<Item = String>, keep: u32) -> Vec<String> {
        let mut ours: Vec<String> = names
            .into_iter()
            .filter(|name| self.is_same_cluster(name) && *name != self.file_name)
            .collect();
        ours.sort_unstable();
        ours.truncate(ours.len().saturating_sub((keep as usize).saturating_sub(1)));
        ours
    }
}

#[cfg(test)]
mod tests {
    use super::{BackupName, Header};

    fn name(cluster: u128, time_ms: u64) -> anyhow::Result<BackupName> {
        BackupName::from_header(&Header {
            cluster: format!("{cluster:032x}"),
            epoch: 0,
            format_level: 1,
            log_index: 1,
            term: 1,
            leader: "1".to_owned(),
            changes: String::new(),
            release: String::new(),
            time_ms,
            authority: None,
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
