//! The file `known-clones`: the metadata nodes of a cloned cluster, from which this node takes no log entries.
//!
//! Each line has a node ID and an address, and the last one is a checksum. A damaged file fails every check, because it may have listed
//! that leader. The file is read for every check, so the operator can delete it without a restart.
//! Checks are rare, because a leader needs one only to start replicating or to compare replicas.

use super::directory::DataDirectory;
use super::files::{read_text, replace};
use crate::error::Error;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::Path;

const FILE: &str = "known-clones";

#[derive(Debug, Default)]
pub struct KnownClones {
    /// The lines that are not in the file, because a write has failed.
    unsaved: Mutex<BTreeSet<String>>,
    /// Why the last read failed. Only the first failure is logged, because the leader retries several times per second.
    read_error: Mutex<Option<String>>,
}

impl KnownClones {
    pub fn read_error(&self) -> Option<String> {
        self.read_error.lock().clone()
    }

    /// Returns whether `leader` is a clone, because it `is_detected` now or was recorded earlier. If so, durably records it and its
    /// `followers`.
    pub fn check_and_record(
        &self,
        data: &DataDirectory,
        leader: &(u64, String),
        followers: &[(u64, String)],
        is_detected: bool,
    ) -> Result<bool, Error> {
        let line = |(node, address): &(u64, String)| format!("{node:016x} {address}");
        let mut unsaved = self.unsaved.lock();
        let path = data.path().join(FILE);
        let saved = load(&path).inspect_err(|error| {
            if self.read_error.lock().replace(error.to_string()).is_none() {
                tracing::error!(%error, "no leader can start replicating to this node");
            }
        })?;
        *self.read_error.lock() = None;
        if !is_detected && !saved.contains(&line(leader)) && !unsaved.contains(&line(leader)) {
            return Ok(false);
        }
        unsaved.extend(followers.iter().chain([leader]).map(line));
        if !unsaved.is_subset(&saved) {
            let text = encode(saved.union(&unsaved));
            replace(&path, text.as_bytes())?;
        }
        unsaved.clear();
        Ok(true)
    }
}

fn encode<'a>(lines: impl Iterator<Item = &'a String>) -> String {
    let text: String = lines.flat_map(|line| [line.as_str(), "\n"]).collect();
    format!("{text}checksum {}\n", blake3::hash(text.as_bytes()))
}

fn load(path: &Path) -> Result<BTreeSet<String>, Error> {
    let Some(text) = read_text(path)? else {
        return Ok(BTreeSet::new());
    };
    let lines: BTreeSet<String> = text.lines().rev().skip(1).map(str::to_owned).collect();
    if encode(lines.iter()) != text {
        return Err(Error::damaged(
            path,
            "its checksum does not match. Stop any cloned cluster, then delete this file",
        ));
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::{DataDirectory, FILE, KnownClones};
    use std::fs;

    #[test]
    fn remembers_clones_despite_a_failed_write_or_damage_until_the_file_is_deleted() {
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

        let path = data.path().join(FILE);
        let text = fs::read_to_string(&path).unwrap();
        for damaged in [text.replace("a:1", "a:3"), String::new()] {
            fs::write(&path, damaged).unwrap();
            assert!(
                restarted
                    .check_and_record(&data, &leader, &[], false)
                    .unwrap_err()
                    .is_damage()
            );
        }

        assert!(restarted.read_error().unwrap().contains(FILE));
        fs::remove_file(path).unwrap();
        assert!(!is_known(&restarted, &leader));
        assert_eq!(restarted.read_error(), None);
        assert!(!is_known(&clones, &leader));
    }
}
