//! Runs random commands against a reference model, a map from key to versions, while versioning is enabled
//! and suspended. Compares the replies, the stored state and the listings, and checks that nothing is left
//! after everything is deleted. All invariants are checked after each command.

mod compare;
mod quota;

use super::world::{MIB, ROOT, World, etag, listed};
use crate::checksum::Etag;
use crate::command::{Command, SessionCommand};
use crate::fat::query::DeletionPermit;
use crate::ids::{BlobId, UploadRef, VersionId, VersionName};
use crate::limits::PART_BYTES_MIN;
use crate::namespace::request::{Body, Conditions, CopySource, DeleteObject, EtagMatch, SetObjectTags};
use crate::namespace::rows::{BucketDocumentKind, Quota, Versioning};
use crate::query::{Query, QueryResponse};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::store::Column;
use proptest::prelude::{ProptestConfig, Strategy, any, proptest};
use proptest::{collection, prop_oneof, sample};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug)]
enum Condition {
    None,
    Absent,
    Present,
    Current,
    Other,
    NotCurrent,
}

#[derive(Clone, Debug)]
enum Op {
    Put(&'static str, u64, Condition),
    Delete(&'static str, Condition),
    /// Replaces the tags of a named version or of the current one.
    Tag(&'static str, sample::Index, u8),
    DeleteVersion(&'static str, sample::Index),
    /// (source key, destination key, condition).
    Copy(&'static str, &'static str, Condition),
    CopyVersion(&'static str, sample::Index, &'static str),
    SetVersioning(Versioning),
    SetQuota(Quota),
    CreateUpload(&'static str),
    Part(sample::Index, u32, u64),
    /// (source key, start and length of the range in tenths of the source, upload, part number).
    CopyPart(&'static str, u8, u8, sample::Index, u32),
    /// The mask selects the parts to list. The flag determines whether the upload is completed or left with
    /// an unfinished manifest.
    Complete(sample::Index, u8, Condition, bool),
    Abort(sample::Index),
    /// Sets or deletes a bucket settings document.
    Document(BucketDocumentKind, Option<&'static str>),
    Slice(u64),
    AbandonBlob(sample::Index),
    NewSession,
    DrainStep,
    Drain,
}

fn op() -> impl Strategy<Value = Op> {
    let key = || sample::select(vec!["a", "a\0", "ä/b"]);
    let condition = || {
        use Condition::{Absent, Current, None, NotCurrent, Other, Present};
        sample::select(vec![
            None, None, None, Absent, Present, Current, Other, NotCurrent,
        ])
    };
    let size = sample::select(vec![0, 1, 4096, 4097, 4 * MIB, 9 * MIB, 300 * MIB]);
    let part_size = sample::select(vec![0, 1, PART_BYTES_MIN, 9 * MIB]);
    let upload = any::<sample::Index>;
    let version = any::<sample::Index>;
    let of_first_level = BucketDocumentKind::ALL
        .into_iter()
        .filter(|kind| kind.level() == 1);
    let document_kind = sample::select(of_first_level.collect::<Vec<_>>());
    prop_oneof![
        4 => (key(), size, condition()).prop_map(|(key, size, condition)| Op::Put(key, size, condition)),
        3 => (key(), condition()).prop_map(|(key, condition)| Op::Delete(key, condition)),
        2 => (key(), version(), 0..3_u8).prop_map(|(key, version, tags)| Op::Tag(key, version, tags)),
        4 => (key(), version()).prop_map(|(key, version)| Op::DeleteVersion(key, version)),
        2 => (key(), version(), key()).prop_map(|(from, version, to)| Op::CopyVersion(from, version, to)),
        1 => (sample::select(vec![None, Some(5 * MIB), Some(40 * MIB)]), sample::select(vec![None, Some(2), Some(9)]))
            .prop_map(|(bytes, objects)| Op::SetQuota(Quota { bytes, objects })),
        2 => sample::select(vec![Versioning::Enabled, Versioning::Suspended]).prop_map(Op::SetVersioning),
        4 => (key(), key(), condition()).prop_map(|(from, to, condition)| Op::Copy(from, to, condition)),
        2 => key().prop_map(Op::CreateUpload),
        6 => (upload(), 1..4_u32, part_size).prop_map(|(upload, number, size)| Op::Part(upload, number, size)),
        4 => (key(), 0..6_u8, 1..11_u8, upload(), 1..4_u32)
            .prop_map(|(from, before, within, upload, number)| Op::CopyPart(from, before, within, upload, number)),
        4 => (upload(), any::<u8>(), condition(), any::<bool>())
            .prop_map(|(upload, mask, condition, whole)| Op::Complete(upload, mask, condition, whole)),
        1 => upload().prop_map(Op::Abort),
        2 => (document_kind, sample::select(vec![None, Some("one"), Some("two")]))
            .prop_map(|(kind, document)| Op::Document(kind, document)),
        1 => (1..3_u64).prop_map(Op::Slice),
        1 => any::<sample::Index>().prop_map(Op::AbandonBlob),
        1 => sample::select(vec![Op::NewSession]),
        2 => sample::select(vec![Op::DrainStep]),
        1 => sample::select(vec![Op::Drain]),
    ]
}

struct Upload {
    key: &'static str,
    name: UploadRef,
    /// (tag, bytes) by part number.
    parts: BTreeMap<u32, (u64, u64)>,
    open: bool,
}

/// A version or delete marker in the reference model.
#[derive(Clone, Copy, Debug, PartialEq)]
struct ModelEntry {
    name: VersionName,
    id: VersionId,
    object: Option<(Etag, u64)>,
}

const KEYS: [&str; 3] = ["a", "a\0", "ä/b"];

/// The expected state.
struct Model {
    world: World,
    versioning: Versioning,
    /// By key, newest first.
    keys: BTreeMap<&'static str, Vec<ModelEntry>>,
    /// The tags of the versions that have any.
    tags: BTreeMap<VersionId, Vec<(String, String)>>,
    uploads: Vec<Upload>,
    documents: BTreeMap<BucketDocumentKind, &'static str>,
    quota: Quota,
    blobs: Vec<BlobId>,
    tag: u64,
}

impl Model {
    fn new() -> Self {
        Self {
            world: World::new(),
            versioning: Versioning::Off,
            keys: KEYS.map(|key| (key, Vec::new())).into(),
            tags: BTreeMap::new(),
            uploads: Vec::new(),
            documents: BTreeMap::new(),
            quota: Quota::default(),
            blobs: Vec::new(),
            tag: 0,
        }
    }

    fn tag(&mut self) -> u64 {
        self.tag += 1;
        self.tag
    }

    fn current(&self, key: &str) -> Option<(Etag, u64)> {
        self.keys[key].first().and_then(|entry| entry.object)
    }

    /// Adds a new entry as the newest of a key.
    fn add_entry(&mut self, key: &'static str, id: VersionId, object: Option<(Etag, u64)>) -> VersionName {
        let existing = self.keys.entry(key).or_default();
        let name = if self.versioning == Versioning::Enabled {
            VersionName::Id(id)
        } else {
            existing.retain(|existing| existing.name != VersionName::Null);
            VersionName::Null
        };
        existing.insert(0, ModelEntry { name, id, object });
        name
    }

    /// Returns the conditions to send and the expected rejection, if any.
    fn condition(&self, key: &str, condition: Condition) -> (Conditions, Option<Rejection>) {
        let stored = self.current(key).map(|(etag, _)| etag.to_string());
        let current = EtagMatch::OneOf(vec![stored.clone().unwrap_or_default()]);
        let (if_match, if_none_match) = match condition {
            Condition::None => (None, None),
            Condition::Absent => (None, Some(EtagMatch::Any)),
            Condition::Present => (Some(EtagMatch::Any), None),
            Condition::Current => (Some(current), None),
            Condition::Other => (Some(EtagMatch::OneOf(vec![etag(u64::MAX).to_string()])), None),
            Condition::NotCurrent => (None, Some(current)),
        };
        let refusal = match (condition, stored.is_some()) {
            (Condition::None, _)
            | (Condition::Absent | Condition::NotCurrent, false)
            | (Condition::Present | Condition::Current, true) => None,
            (Condition::Absent | Condition::NotCurrent | Condition::Other, true) => {
                Some(Rejection::PreconditionFailed)
            }
            (Condition::Present | Condition::Current | Condition::Other, false) => Some(Rejection::NoSuchKey),
        };
        let conditions = Conditions {
            if_match,
            if_none_match,
        };
        (conditions, refusal)
    }

    /// Submits a command that stores (etag, bytes) under `key` unless a rejection is expected. Returns
    /// whether the object was stored.
    fn store(
        &mut self,
        key: &'static str,
        object: (Etag, u64),
        refusal: Option<Rejection>,
        command: SessionCommand,
    ) -> bool {
        let refusal = refusal.or_else(|| {
            self.exceeds(key, object, &command)
                .then_some(Rejection::QuotaExceeded)
        });
        match (self.world.submit(command), refusal) {
            (
                Reply::Stored {
                    version, name, etag, ..
                },
                None,
            ) => {
                assert_eq!(etag, object.0);
                let new_name = self.add_entry(key, version, Some(object));
                assert_eq!(name, (self.versioning != Versioning::Off).then_some(new_name));
                true
            }
            (Reply::Refused(got), Some(expected)) => {
                assert_eq!(got, expected);
                false
            }
            (got, expected) => panic!("{got:?}, expected {expected:?}"),
        }
    }

    fn apply(&mut self, op: Op) {
        match op {
            Op::Put(key, bytes, condition) => self.put(key, bytes, condition),
            Op::Delete(key, condition) => self.delete(key, condition),
            Op::Tag(key, version, tags) => self.set_tags(key, version, tags),
            Op::DeleteVersion(key, version) => self.delete_version(key, version),
            Op::Copy(from, to, condition) => self.copy(from, to, condition),
            Op::CopyVersion(from, version, to) => self.copy_version(from, version, to),
            Op::SetVersioning(versioning) => {
                self.world.set_versioning(versioning);
                self.versioning = versioning;
            }
            Op::SetQuota(quota) => {
                let bucket = self.world.bucket.bucket;
                self.world.done(SessionCommand::SetBucketQuota { bucket, quota });
                self.world.bucket = self.world.bucket_named("first").0;
                self.quota = quota;
            }
            Op::CreateUpload(key) => {
                let name = self.world.upload(key);
                self.uploads.push(Upload {
                    key,
                    name,
                    parts: BTreeMap::new(),
                    open: true,
                });
            }
            Op::Part(upload, number, bytes) => self.part(upload, number, bytes),
            Op::CopyPart(from, before, within, upload, number) => {
                self.copy_part(from, (before, within), upload, number);
            }
            Op::Complete(upload, mask, condition, whole) => self.complete(upload, mask, condition, whole),
            Op::Abort(upload) => self.abort(upload),
            Op::Document(kind, document) => self.document(kind, document),
            Op::Slice(chunks) => {
                let blob = self.world.blob();
                let rows = self.world.chunk_rows(chunks * super::world::CHUNK);
                let slice = self.world.slice(blob, 0, rows);
                self.world.done(slice);
                self.blobs.push(blob);
            }
            Op::AbandonBlob(blob) if !self.blobs.is_empty() => {
                let blob = self.blobs.remove(blob.index(self.blobs.len()));
                self.world.done(SessionCommand::AbandonBlob { blob });
            }
            Op::AbandonBlob(_) => {}
            Op::NewSession => self.new_session(),
            Op::DrainStep => {
                self.world.run(&Command::CollectGarbage {
                    permit: DeletionPermit::ALL,
                });
            }
            Op::Drain => self.world.collect_garbage(),
        }
    }

    fn put(&mut self, key: &'static str, bytes: u64, condition: Condition) {
        let tag = self.tag();
        let body = self.world.body(bytes);
        let mut finalize = self.world.finalize(key, tag, body);
        let (conditions, refusal) = self.condition(key, condition);
        finalize.conditions = conditions;
        self.store(
            key,
            (etag(tag), bytes),
            refusal,
            SessionCommand::FinalizeObject(finalize),
        );
    }

    fn set_tags(&mut self, key: &'static str, version: sample::Index, count: u8) {
        let tags: Vec<_> = (0..count)
            .map(|n| (n.to_string(), self.tag.to_string()))
            .collect();
        let named = self.any_version(key, version);
        let (version, entry) = if named.id == VersionId::default() {
            (None, self.keys[key].first().copied())
        } else {
            (Some(named.name), Some(named))
        };
        let reply = self.world.submit(SessionCommand::SetObjectTags(SetObjectTags {
            actor: ROOT,
            bucket: self.world.bucket,
            key: key.to_owned(),
            version,
            seen: None,
            tags: tags.clone(),
        }));
        let expected = match (entry, version) {
            (
                Some(ModelEntry {
                    id,
                    name,
                    object: Some(_),
                }),
                _,
            ) => {
                self.tags.insert(id, tags);
                Reply::Changed {
                    version: id,
                    name: (self.versioning != Versioning::Off).then_some(name),
                }
            }
            (_, None) => Reply::Refused(Rejection::NoSuchKey),
            (_, Some(_)) => Reply::Refused(Rejection::DeleteMarker),
        };
        assert_eq!(reply, expected);
    }

    fn copy(&mut self, from: &'static str, to: &'static str, condition: Condition) {
        let mut copy = self.world.copy(from, to);
        let (conditions, refusal) = self.condition(to, condition);
        copy.conditions = conditions;
        let source = self.current(from);
        let refusal = refusal.or(source.is_none().then_some(Rejection::SourceChanged));
        let object = source.unwrap_or((etag(0), 0));
        self.store(to, object, refusal, SessionCommand::CopyObject(copy));
    }

    /// Copies an arbitrary version, which may be a delete marker or may not exist.
    fn copy_version(&mut self, from: &'static str, version: sample::Index, to: &'static str) {
        let entry = self.any_version(from, version);
        let copy = self.world.copy_of(from, CopySource::Named(entry.id), to);
        let refusal = entry.object.is_none().then_some(Rejection::SourceChanged);
        let object = entry.object.unwrap_or((etag(0), 0));
        self.store(to, object, refusal, SessionCommand::CopyObject(copy));
    }

    /// Picks a version or delete marker of a key, or a nonexistent version.
    fn any_version(&self, key: &str, version: sample::Index) -> ModelEntry {
        let id = VersionId::default();
        let absent = ModelEntry {
            name: VersionName::Id(id),
            id,
            object: None,
        };
        let entries = &self.keys[key];
        let at = version.index(entries.len() + 1);
        entries.get(at).copied().unwrap_or(absent)
    }

    fn delete(&mut self, key: &'static str, condition: Condition) {
        let (conditions, refusal) = self.condition(key, condition);
        let delete = DeleteObject {
            conditions,
            ..self.world.deletion(key, None)
        };
        let random = delete.random;
        let reply = self.world.submit(SessionCommand::DeleteObject(delete));
        if let Some(refusal) = refusal {
            assert_eq!(reply, Reply::Refused(refusal));
            return;
        }
        let existed = self.current(key).is_some();
        let version = match self.versioning {
            Versioning::Off => {
                self.keys.insert(key, Vec::new());
                None
            }
            Versioning::Enabled | Versioning::Suspended => {
                let order = self.world.at.index;
                Some(self.add_entry(key, VersionId { order, random }, None))
            }
        };
        let expected = Reply::Deleted {
            existed,
            version,
            delete_marker: version.is_some(),
        };
        assert_eq!(reply, expected);
    }

    /// Permanently deletes an arbitrary version, which may not exist.
    fn delete_version(&mut self, key: &'static str, version: sample::Index) {
        let entry = self.any_version(key, version);
        let versions = self.keys.entry(key).or_default();
        let before = versions.len();
        versions.retain(|other| other.name != entry.name);
        let existed = versions.len() < before;
        let delete = self.world.deletion(key, Some(entry.name));
        let expected = Reply::Deleted {
            existed,
            version: Some(entry.name),
            delete_marker: existed && entry.object.is_none(),
        };
        assert_eq!(self.world.submit(SessionCommand::DeleteObject(delete)), expected);
    }

    fn part(&mut self, upload: sample::Index, number: u32, bytes: u64) {
        if self.uploads.is_empty() {
            return;
        }
        let tag = self.tag();
        let index = upload.index(self.uploads.len());
        let upload = &self.uploads[index];
        let body = match bytes {
            0 => Body::Empty,
            _ => self.world.chunked(bytes),
        };
        let part = self
            .world
            .finalize_part(upload.key, upload.name, number, tag, body);
        if !upload.open {
            assert_eq!(self.world.rejected(part), Rejection::NoSuchUpload);
        } else if self.exceeds_with_part(index, number, bytes) {
            assert_eq!(self.world.rejected(part), Rejection::QuotaExceeded);
        } else {
            self.world.done(part);
            self.uploads[index].parts.insert(number, (tag, bytes));
        }
    }

    fn copy_part(
        &mut self,
        from: &'static str,
        (before, within): (u8, u8),
        upload: sample::Index,
        number: u32,
    ) {
        if self.uploads.is_empty() {
            return;
        }
        let tag = self.tag();
        let index = upload.index(self.uploads.len());
        let Upload { key, name, open, .. } = self.uploads[index];
        let source = self.current(from);
        let whole = source.map_or(0, |(_, bytes)| bytes);
        let first = whole / 10 * u64::from(before);
        let bytes = (whole / 10 * u64::from(within)).max(1).min(whole - first);
        let part = self
            .world
            .copy_part((from, first, bytes), (key, name), number, tag);
        // Parts are never stored inline, and neither are multipart objects.
        let inlined =
            source.is_some_and(|(etag, bytes)| matches!(etag, Etag::Md5(_)) && (1..=4096).contains(&bytes));
        let exceeds = self.exceeds_with_part(index, number, bytes);
        match self.world.submit(SessionCommand::CopyPart(part)) {
            Reply::Done => {
                assert!(open && source.is_some() && !inlined && !exceeds);
                self.uploads[index].parts.insert(number, (tag, bytes));
            }
            Reply::Refused(Rejection::NoSuchUpload) => assert!(!open),
            Reply::Refused(Rejection::SourceChanged) => assert!(source.is_none()),
            Reply::Refused(Rejection::Invalid(_)) => assert!(inlined),
            Reply::Refused(Rejection::QuotaExceeded) => assert!(exceeds),
            other => panic!("{other:?}"),
        }
    }

    fn complete(&mut self, upload: sample::Index, mask: u8, condition: Condition, whole: bool) {
        if self.uploads.is_empty() {
            return;
        }
        let index = upload.index(self.uploads.len());
        let Upload { key, name, open, .. } = self.uploads[index];
        let parts: Vec<(u32, u64, u64)> = self.uploads[index]
            .parts
            .iter()
            .filter(|(number, _)| mask & (1 << **number) != 0)
            .map(|(number, (tag, bytes))| (*number, *tag, *bytes))
            .collect();
        let list: Vec<_> = parts
            .iter()
            .map(|(number, tag, _)| listed(*number, *tag))
            .collect();
        if !open || list.is_empty() {
            return;
        }
        let slice = self.world.complete_slice(key, name, None, &list, true);
        let short = parts[..parts.len() - 1]
            .iter()
            .find(|(_, _, bytes)| *bytes < PART_BYTES_MIN);
        if let Some(&(number, _, bytes)) = short {
            assert_eq!(
                self.world.rejected(slice),
                Rejection::PartTooSmall { number, bytes }
            );
            return;
        }
        let Reply::Manifest { manifest, .. } = self.world.submit(slice) else {
            panic!("expected a Manifest reply");
        };
        if !whole {
            return;
        }
        let tag = self.tag();
        let mut complete = self.world.complete_upload(key, name, manifest, tag);
        let count = u32::try_from(parts.len()).expect("the part count fits in a u32");
        complete.etag = Etag::Multipart([7; 16], count);
        let (conditions, refusal) = self.condition(key, condition);
        complete.conditions = conditions;
        let object = (complete.etag, parts.iter().map(|(_, _, bytes)| bytes).sum());
        let stored = self.store(key, object, refusal, SessionCommand::CompleteUpload(complete));
        self.uploads[index].open = !stored;
    }

    fn abort(&mut self, upload: sample::Index) {
        if self.uploads.is_empty() {
            return;
        }
        let index = upload.index(self.uploads.len());
        let upload = &mut self.uploads[index];
        let abort = self.world.abort(upload.key, upload.name);
        if std::mem::replace(&mut upload.open, false) {
            self.world.done(abort);
        } else {
            assert_eq!(self.world.rejected(abort), Rejection::NoSuchUpload);
        }
    }

    fn document(&mut self, kind: BucketDocumentKind, document: Option<&'static str>) {
        let set = self.world.document(kind, document);
        self.world.done(set);
        let before = match document {
            Some(text) => self.documents.insert(kind, text),
            None => self.documents.remove(&kind),
        };
        let (now, _) = self.world.bucket_named("first");
        assert_eq!(
            now == self.world.bucket,
            before == document,
            "the settings version must change exactly when a document does"
        );
        self.world.bucket = now;
    }

    fn new_session(&mut self) {
        let session = self.world.session;
        self.world.run(&Command::EndSession { session });
        while self.world.run(&Command::AbandonStep { session }) == (Reply::Progress { more: true }) {}
        self.blobs.clear();
        self.world.open_session();
    }

    /// Checks that the stored state matches the model.
    fn compare(&self) {
        for kind in BucketDocumentKind::ALL {
            let bucket = self.world.bucket.bucket;
            let stored = self.world.query(&Query::BucketDocument { bucket, kind });
            let expected = self.documents.get(&kind).map(|text| (*text).to_owned());
            assert_eq!(stored, QueryResponse::BucketDocument(expected));
        }
        for (key, versions) in &self.keys {
            self.compare_lookup(key, None, versions.first());
            for entry in versions {
                self.compare_lookup(key, Some(entry.name), Some(entry));
                if entry.name == VersionName::Null {
                    self.compare_lookup(key, Some(VersionName::Id(entry.id)), None);
                }
            }
            if !versions.iter().any(|entry| entry.name == VersionName::Null) {
                self.compare_lookup(key, Some(VersionName::Null), None);
            }
        }
        self.compare_listings();
        assert_eq!(self.world.usage(), self.expected_usage());
    }

    /// Deletes everything.
    fn end(mut self) {
        for upload in std::mem::take(&mut self.uploads) {
            if upload.open {
                let abort = self.world.abort(upload.key, upload.name);
                self.world.done(abort);
            }
        }
        for (key, versions) in std::mem::take(&mut self.keys) {
            for entry in versions {
                let delete = self.world.deletion(key, Some(entry.name));
                let reply = self.world.submit(SessionCommand::DeleteObject(delete));
                assert!(matches!(reply, Reply::Deleted { existed: true, .. }));
            }
        }
        self.new_session();
        self.world.collect_garbage();
        self.world.assert_nothing_stored();
        let remembered = self.world.keys(Column::Uploads);
        assert!(
            remembered.iter().all(|key| key[0] == b'u' || key[0] == b'd'),
            "part rows were not deleted"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 150, ..ProptestConfig::default() })]

    #[test]
    fn objects_match_reference_model(ops in collection::vec(op(), 1..50)) {
        let mut model = Model::new();
        for op in ops {
            model.apply(op);
            model.compare();
        }
        model.end();
    }
}
