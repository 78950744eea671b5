//! The file `known-clones`: the metadata nodes of a cloned cluster, from which this node takes no log entries.
//!
//! Each line has a node ID and an address. The file is read for every check, so the operator can delete it without a restart. Checks
//! are rare, because a leader needs one only to start replicating or to compare replicas.

use super::directory::DataDirectory;
use super::files::{read_text, sync_directory, write_temporary};
use crate::error::Error;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs;

const FILE: &str = "known-clones";

#[derive(Debug, Default)]
pub(crate) struct KnownClones {
    /// The lines that are not in the file, because a write has failed.
    unsaved: Mutex<BTreeSet<String>>,
}

impl KnownClones {
    /// Returns whether `leader` is a clone, because it `is_detected` now or was recorded earlier. If so, durably records it and its
    /// `followers`.
    pub(crate) fn check_and_record(
        &self,
        data: &DataDirectory,
        leader: &(u64, String),
        followers: &[(u64, String)],
        is_detected: bool,
    ) -> Result<bool, Error> {
        let line = |(node, address): &(u64, String)| format!("{node:016x} {address}");
        let mut unsaved = self.unsaved.lock();
        let path = data.path().join(FILE);
        let text = read_text(&path)?.unwrap_or_default();
        let saved: BTreeSet<String> = text.lines().map(str::to_owned).collect();
        if !is_detected && !saved.contains(&line(leader)) && !unsaved.contains(&line(leader)) {
            return Ok(false);
        }
        unsaved.extend(followers.iter().chain([leader]).map(line));
        if !unsaved.is_subset(&saved) {
            let text: String = saved
                .union(&unsaved)
                .flat_map(|line| [line.as_str(), "\n"])
                .collect();
            let temporary = write_temporary(&path, text.as_bytes())?;
            fs::rename(&temporary, &path).map_err(Error::io("rename", &temporary))?;
            sync_directory(data.path())?;
        }
        unsaved.clear();
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::{DataDirectory, FILE, KnownClones, fs};

    #[test]
    fn remembers_clones_despite_a_failed_write_until_the_file_is_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let data = DataDirectory::open_member(directory.path(), 0, &mut |bytes| bytes.fill(1)).unwrap();
        let leader = (1, "a:1".to_owned());
        let followers = [(2, "b:1".to_owned())];
        let is_known = |clones: &KnownClones, node: &(u64, String)| {
            clones.check_and_record(&data, node, &[], false).unwrap()
        };
        let clones = KnownClones::default();
        let obstacle = data.path().join(FILE).with_extension("new");
        fs::create_dir(&obstacle).unwrap();
        assert!(clones.check_and_record(&data, &leader, &followers, true).is_err());
        fs::remove_dir(&obstacle).unwrap();
        assert!(is_known(&clones, &leader));

        let restarted = KnownClones::default();
        assert!(is_known(&restarted, &followers[0]));
        assert!(!is_known(&restarted, &(1, "moved:1".to_owned())));

        fs::remove_file(data.path().join(FILE)).unwrap();
        assert!(!is_known(&clones, &leader));
    }
}
