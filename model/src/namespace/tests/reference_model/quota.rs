//! Recomputes the bucket's usage from the reference model, and predicts which writes exceed its quota.

use super::Model;
use crate::checksum::Etag;
use crate::command::SessionCommand;
use crate::ids::VersionId;
use crate::namespace::rows::BucketUsageRow;

impl Model {
    pub(super) fn expected_usage(&self) -> BucketUsageRow {
        let stored = || self.keys.values().flatten();
        let objects = || stored().filter_map(|stored| stored.object);
        let open = || self.uploads.iter().filter(|upload| upload.open);
        BucketUsageRow {
            objects: self.keys.keys().filter(|key| self.current(key).is_some()).count() as u64,
            versions: objects().count() as u64,
            delete_markers: stored().filter(|stored| stored.object.is_none()).count() as u64,
            bytes: objects().map(|(_, bytes)| bytes).sum(),
            uploads: open().count() as u64,
            part_bytes: open()
                .flat_map(|upload| upload.parts.values())
                .map(|(_, bytes)| bytes)
                .sum(),
        }
    }

    /// Returns whether storing this object under `key` exceeds the quota. If the command completes an upload,
    /// that upload stops counting as open.
    pub(super) fn exceeds(
        &mut self,
        key: &'static str,
        object: (Etag, u64),
        command: &SessionCommand,
    ) -> bool {
        let (before, keys) = (self.expected_usage(), self.keys.clone());
        self.add_entry(key, VersionId::default(), Some(object));
        let completed = match command {
            SessionCommand::CompleteUpload(complete) => Some(complete.upload),
            _ => None,
        };
        let completed = self
            .uploads
            .iter()
            .position(|upload| Some(upload.name) == completed);
        if let Some(completed) = completed {
            self.uploads[completed].open = false;
        }
        let after = self.expected_usage();
        if let Some(completed) = completed {
            self.uploads[completed].open = true;
        }
        self.keys = keys;
        self.exceeds_quota(&before, &after)
    }

    /// Returns whether adding this part to an open upload exceeds the quota.
    pub(super) fn exceeds_with_part(&self, upload: usize, number: u32, bytes: u64) -> bool {
        if !self.uploads[upload].open {
            return false;
        }
        let before = self.expected_usage();
        let replaced = self.uploads[upload].parts.get(&number);
        let mut after = before;
        after.part_bytes = after.part_bytes - replaced.map_or(0, |(_, bytes)| *bytes) + bytes;
        self.exceeds_quota(&before, &after)
    }

    fn exceeds_quota(&self, before: &BucketUsageRow, after: &BucketUsageRow) -> bool {
        let exceeds_quota =
            |limit: Option<u64>, before, after| limit.is_some_and(|limit| after > limit.max(before));
        let bytes = |usage: &BucketUsageRow| usage.bytes + usage.part_bytes;
        exceeds_quota(self.quota.bytes, bytes(before), bytes(after))
            || exceeds_quota(self.quota.objects, before.versions, after.versions)
    }
}
