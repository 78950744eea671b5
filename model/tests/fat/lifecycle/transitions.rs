//! When a version transitions to another class, its chunks follow. Other objects that share those chunks must
//! not lose any copies.

use super::{ETAG, ROOT, Store, rule, wrapped_key};
use crate::support::{HDD, STANDARD, blob, chunk, class};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::fat::query;
use ullage_model::fat::rows::{ClassRow, CopyState, StoredChunk};
use ullage_model::limits::{CHUNK_BYTES_MIN as MIB, CHUNKS_PER_SLICE, LEASE_MS};
use ullage_model::namespace::edit::{Append, EditCommand};
use ullage_model::namespace::lifecycle::{ActionTime, Rule};
use ullage_model::namespace::request::{
    Body, CompleteSlice, CompleteUpload, Conditions, CopyObject, CopyPart, CopySource, FinalizeObject,
    ListedPart,
};
use ullage_model::namespace::rows::{Metadata, VersionEntry, VersionRow, Versioning};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::step::ReadRows;
use ullage_model::store::{Column, KeyRange};

fn transition_to(class: &str, prefix: &str, days: u32) -> Rule {
    Rule {
        transitions: vec![(ActionTime::Days(days), class.to_owned())],
        ..rule(prefix)
    }
}

/// Returns a store whose only object, `source`, has `chunks` chunks.
fn with_source(chunks: u32) -> Store {
    let mut store = Store::new(Versioning::Off);
    let vendors = ["v1", "v2"].map(|name| store.world.vendor(name, name, 1 << 32));
    let lease = store.world.lease(store.session, &vendors, 1 << 30);
    let blob = blob(store.session, 0);
    let rows: Vec<_> = (0..chunks)
        .map(|number| chunk(lease, number, MIB, &vendors))
        .collect();
    for slice in rows.chunks(CHUNKS_PER_SLICE) {
        store.submit(store.world.slice(blob, slice[0].chunk.counter, slice.to_vec()));
    }
    let body = Body::Chunks {
        blob,
        plaintext_bytes: u64::from(chunks) * MIB,
        chunk_bytes: MIB,
        first: chunks,
        chunks: Vec::new(),
        key: wrapped_key(),
        class: store.world.class_ref(),
    };
    store.put_with("source", body, Metadata::default());
    store
}

impl Store {
    fn current(&self, key: &str) -> VersionRow {
        let VersionEntry::Object(row) = self.versions(key).remove(0) else {
            panic!("{key} is deleted")
        };
        *row
    }

    /// Returns the number of chunks in `class` that have exactly `copies` good copies.
    fn count_chunks(&self, class: &str, copies: usize) -> usize {
        let all = self
            .world
            .rows
            .rows::<StoredChunk>(Column::Chunks, &KeyRange::all(), usize::MAX)
            .unwrap();
        let good = |chunk: &StoredChunk| {
            chunk
                .row
                .copies
                .iter()
                .filter(|it| it.state == CopyState::Good)
                .count()
        };
        all.iter()
            .filter(|(_, it)| it.class == class && good(it) == copies)
            .count()
    }

    fn copy(&mut self, from: &str, key: &str) {
        self.submit(self.copy_command(from, key));
    }

    fn copy_command(&self, from: &str, key: &str) -> SessionCommand {
        let source = self.current(from);
        SessionCommand::CopyObject(CopyObject {
            actor: ROOT,
            source: self.bucket(),
            source_key: from.to_owned(),
            version: CopySource::InClass {
                version: source.version,
                current: true,
                class: source.class,
            },
            target: self.bucket(),
            key: key.to_owned(),
            conditions: Conditions::default(),
            random: 1,
            now: self.now(),
            metadata: Metadata::default(),
            checksum: None,
        })
    }

    /// Copies `source` with a multipart upload whose parts start in the middle of chunks.
    fn copy_in_parts(&mut self, key: &str) {
        const PART: u64 = 7 * MIB + 1000;
        let (source, bucket, upload) = (self.current("source"), self.bucket(), self.begin_upload(key));
        let mut parts = Vec::new();
        for (number, first) in (1..).zip((0..source.bytes.div_ceil(PART)).map(|at| at * PART)) {
            self.submit(SessionCommand::CopyPart(CopyPart {
                actor: ROOT,
                source: bucket,
                source_key: "source".to_owned(),
                version: CopySource::Current(source.version),
                first,
                bytes: PART.min(source.bytes - first),
                target: bucket,
                key: key.to_owned(),
                upload,
                number,
                now: self.now(),
                etag: ETAG,
                checksum: None,
            }));
            parts.push(ListedPart {
                number,
                etag: ETAG,
                checksum: None,
            });
        }
        let slice = CompleteSlice {
            actor: ROOT,
            bucket,
            key: key.to_owned(),
            upload,
            manifest: None,
            parts,
            last: true,
        };
        let Reply::Manifest { manifest, .. } = self.submit(SessionCommand::CompleteSlice(slice)) else {
            panic!("the manifest was not created")
        };
        self.submit(SessionCommand::CompleteUpload(CompleteUpload {
            actor: ROOT,
            bucket,
            key: key.to_owned(),
            upload,
            manifest,
            conditions: Conditions::default(),
            random: 1,
            now: self.now(),
            etag: ETAG,
            checksum: None,
            expected_bytes: None,
        }));
        self.world.collect_garbage();
    }
}

#[test]
fn large_object_transitions_in_steps_even_if_renamed_and_rules_are_removed() {
    let mut store = with_source(300);
    let before = store.current("source");
    store.set_rules(&[transition_to("ONE", "source", 1)]);
    store.advance_and_run(0);
    store.advance_time(2 * DAY_MS);
    assert!(store.step());
    assert!((1..300).contains(&store.count_chunks("ONE", 1)));
    let after = store.current("source");
    assert_eq!(
        (after.class.as_str(), after.version, after.modified),
        ("ONE", before.version, before.modified)
    );
    store.set_rules(&[]);
    store.copy("source", "copy");
    store.delete("source", None);
    store.advance_and_run(0);
    assert_eq!(
        (store.count_chunks("ONE", 1), store.status().transitions_pending),
        (300, 0)
    );
}

#[test]
fn shared_chunks_keep_their_copies_until_other_object_is_deleted_or_transitions() {
    for (deleted, class, copies) in [
        (None, "ONE", 1),
        (Some("source"), "ONE", 1),
        (Some("copy"), STANDARD, 2),
    ] {
        let mut store = with_source(3);
        store.copy("source", "copy");
        store.set_rules(&[transition_to("ONE", "copy", 1)]);
        store.advance_and_run(2 * DAY_MS);
        assert_eq!(
            [store.current("source").class, store.current("copy").class],
            [STANDARD, "ONE"]
        );
        assert_eq!(
            (
                store.count_chunks(STANDARD, 2),
                store.status().transitions_pending
            ),
            (3, 1)
        );
        match deleted {
            Some(key) => store.delete(key, None),
            None => store.set_rules(&[transition_to("ONE", "", 1)]),
        }
        store.advance_and_run(0);
        store.advance_and_run(DAY_MS);
        assert_eq!(
            (
                store.count_chunks(class, copies),
                store.status().transitions_pending
            ),
            (3, 0),
            "{deleted:?}"
        );
    }
}

#[test]
fn transition_of_deleted_object_does_not_count_for_a_remaining_one() {
    let mut store = with_source(3);
    store.copy("source", "first");
    store.copy("source", "second");
    store.set_rules(&[transition_to("ONE", "first", 1)]);
    store.advance_and_run(2 * DAY_MS);
    store.delete("first", None);
    store.set_rules(&[transition_to("ONE", "second", 1)]);
    store.advance_and_run(0);
    assert_eq!(
        (
            store.count_chunks(STANDARD, 2),
            store.status().transitions_pending
        ),
        (3, 2)
    );
}

#[test]
fn shared_chunks_move_immediately_to_a_class_with_more_copies() {
    let mut store = with_source(3);
    store.copy("source", "copy");
    store.set_rules(&[transition_to("THREE", "copy", 1)]);
    store.advance_and_run(2 * DAY_MS);
    assert_eq!(
        (
            store.count_chunks("THREE", 2),
            query::chunk_counts(&store.world.rows).unwrap().degraded
        ),
        (3, 3)
    );
}

#[test]
fn multipart_chunks_wait_for_all_objects_that_share_their_blobs_or_manifest() {
    for others in [["source", "twin"], ["twin", "source"]] {
        let mut store = with_source(200);
        store.copy_in_parts("parts");
        store.copy("parts", "twin");
        store.set_rules(&[transition_to("ONE", "parts", 1)]);
        for other in others {
            store.advance_and_run(2 * DAY_MS);
            assert_eq!(store.count_chunks(STANDARD, 2), 200);
            store.delete(other, None);
        }
        store.advance_and_run(DAY_MS);
        assert_eq!(
            (store.count_chunks("ONE", 1), store.status().transitions_pending),
            (200, 0)
        );
    }
}

#[test]
fn object_skips_overdue_transitions_and_never_transitions_back() {
    let mut store = with_source(1);
    for name in ["STANDARD_IA", "GLACIER"] {
        let row = ClassRow {
            name: name.to_owned(),
            ..class(2, 0)
        };
        store.world.decide(&Command::SetClassBounds((&row).into()));
    }
    store.set_rules(&[
        transition_to("STANDARD_IA", "", 30),
        transition_to("GLACIER", "", 20),
        transition_to("THREE", "", 2),
        transition_to("ONE", "", 1),
    ]);
    for (days, class, transitioned) in [(5, "THREE", 1), (20, "GLACIER", 2), (20, "GLACIER", 2)] {
        store.advance_and_run(days * DAY_MS);
        assert_eq!(
            (store.count_chunks(class, 2), store.status().done.transitioned),
            (1, transitioned)
        );
    }
}

#[test]
fn pending_chunk_transitions_complete_after_an_append() {
    let mut store = with_source(300);
    store.set_rules(&[transition_to("THREE", "", 1)]);
    store.advance_and_run(0);
    store.advance_time(2 * DAY_MS);
    assert!(store.step());
    assert!(store.count_chunks(STANDARD, 2) > 0);
    let vendors = ["v3", "v4", "v5"].map(|name| store.world.vendor(name, name, 1 << 32));
    let Reply::Lease { lease, .. } = store.submit(SessionCommand::Allocate {
        class: "THREE".to_owned(),
        rows: vendors.map(|vendor| (vendor, HDD.to_owned(), 1 << 30)).into(),
        duration_ms: LEASE_MS,
    }) else {
        panic!("the lease was not allocated")
    };
    let class = query::class(&store.world.rows, "THREE").unwrap().unwrap();
    let finalize = FinalizeObject {
        actor: ROOT,
        bucket: store.bucket(),
        key: "source".to_owned(),
        conditions: Conditions::default(),
        random: 1,
        now: store.now(),
        etag: ETAG,
        checksum: None,
        class: class.name.clone(),
        metadata: Metadata::default(),
        body: Body::Chunks {
            blob: blob(store.session, 0),
            plaintext_bytes: MIB,
            chunk_bytes: MIB,
            first: 0,
            chunks: vec![chunk(lease, 0, MIB, &vendors)],
            key: wrapped_key(),
            class: (class.name, class.settings_version),
        },
    };
    let append = Append {
        to: store.current("source").version,
        finalize,
        checksum: None,
    };
    store.submit(SessionCommand::Edit(Box::new(EditCommand::Append(Box::new(
        append,
    )))));
    store.advance_and_run(0);
    assert_eq!(
        (store.count_chunks("THREE", 2), store.status().transitions_pending),
        (300, 0)
    );
}

#[test]
fn rejects_copy_whose_source_changed_class_after_it_was_read() {
    let mut store = with_source(1);
    store.set_rules(&[transition_to("ONE", "source", 1)]);
    store.advance_and_run(0);
    let stale = store.copy_command("source", "copy");
    store.advance_and_run(2 * DAY_MS);
    assert_eq!(store.current("source").class, "ONE");
    assert_eq!(
        store.world.submit(store.session, stale),
        Reply::Refused(Rejection::SourceChanged)
    );
}
