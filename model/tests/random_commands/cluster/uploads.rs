//! Multipart uploads among the random commands. They are created, receive parts, may be completed, and may be
//! aborted even after completion.

use super::{Cluster, KEYS, ROOT, pick};
use crate::support::STANDARD;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use ullage_model::checksum::Etag;
use ullage_model::command::SessionCommand;
use ullage_model::ids::{ManifestId, SessionId, UploadRef};
use ullage_model::limits::{COMPLETED_UPLOAD_KEPT_MS, PART_BYTES_MIN};
use ullage_model::namespace::keys;
use ullage_model::namespace::request::{
    Body, CompleteSlice, CompleteUpload, Conditions, FinalizePart, ListedPart,
};
use ullage_model::namespace::rows::Metadata;
use ullage_model::rejection::{OutboxProblem, Rejection};
use ullage_model::reply::Reply;
use ullage_model::store::{Column, Direction, KeyRange, Read};

/// The gateways' view of an upload.
#[derive(Debug)]
pub(super) struct Upload {
    name: UploadRef,
    key: String,
    /// (ETag, bytes) by part number.
    parts: BTreeMap<u32, (Etag, u64)>,
    open: bool,
}

/// Returns whether the command never ran, because its session had ended or its sequence could not be used.
fn is_not_decided(reply: &Reply) -> bool {
    matches!(
        reply,
        Reply::Refused(Rejection::SessionGone | Rejection::WindowFull | Rejection::SequenceAbandoned(_))
    )
}

impl Cluster {
    pub(super) fn create_upload(&mut self, at: usize, key: u8) {
        let key = format!("key-{}", key % KEYS);
        let create = SessionCommand::CreateUpload {
            actor: ROOT,
            bucket: self.bucket,
            key: key.clone(),
            random: self.world.index,
            class: STANDARD.to_owned(),
            metadata: Metadata::default(),
            checksum: None,
            now: self.now(),
        };
        match self.submit(at, create) {
            Reply::Upload(name) => self.uploads.push(Upload {
                name,
                key,
                parts: BTreeMap::new(),
                open: true,
            }),
            reply => assert!(is_not_decided(&reply), "create upload: {reply:?}"),
        }
    }

    pub(super) fn part(&mut self, at: usize, (upload, part): (u8, u8), sent: (u8, u8), bytes: u64) {
        let Some(upload) = pick(&self.uploads, upload) else {
            return;
        };
        let body = self.body(at, sent, bytes);
        let bytes = match &body {
            Body::Chunks { plaintext_bytes, .. } | Body::NotedChunks { plaintext_bytes, .. } => {
                *plaintext_bytes
            }
            Body::Empty | Body::Inline { .. } => 0,
        };
        let (number, etag) = (
            u32::from(part) + 1,
            Etag::Md5(u128::from(self.world.index).to_be_bytes()),
        );
        let tracked = &self.uploads[upload];
        let finalize = SessionCommand::FinalizePart(FinalizePart {
            actor: ROOT,
            bucket: self.bucket,
            key: tracked.key.clone(),
            upload: tracked.name,
            number,
            now: self.now(),
            etag,
            checksum: None,
            body,
        });
        match self.submit(at, finalize) {
            Reply::Done => {
                assert!(
                    self.uploads[upload].open,
                    "a part was accepted after the upload had ended"
                );
                self.uploads[upload].parts.insert(number, (etag, bytes));
                if bytes > 0 {
                    self.next_blob(at);
                }
            }
            Reply::Refused(Rejection::NoSuchUpload) => assert!(!self.uploads[upload].open),
            Reply::Stored { .. } => panic!("finalizing a part must not store an object"),
            _ => {}
        }
    }

    pub(super) fn complete(&mut self, at: usize, upload: u8, mask: u8, whole: bool) {
        let Some(upload) = pick(&self.uploads, upload) else {
            return;
        };
        let tracked = &self.uploads[upload];
        let listed: Vec<(u32, Etag, u64)> = tracked
            .parts
            .iter()
            .filter(|(number, _)| u32::from(mask) & (1 << (**number - 1)) != 0)
            .map(|(number, (etag, bytes))| (*number, *etag, *bytes))
            .collect();
        let (Some((_, others)), open) = (listed.split_last(), tracked.open) else {
            return;
        };
        let has_small_part = others.iter().any(|(_, _, bytes)| *bytes < PART_BYTES_MIN);
        let slice = SessionCommand::CompleteSlice(CompleteSlice {
            actor: ROOT,
            bucket: self.bucket,
            key: tracked.key.clone(),
            upload: tracked.name,
            manifest: None,
            parts: listed
                .iter()
                .map(|(number, etag, _)| list(*number, *etag))
                .collect(),
            last: true,
        });
        match self.submit(at, slice) {
            Reply::Manifest { manifest, parts } => {
                assert!(open && !has_small_part);
                assert!(
                    parts
                        .iter()
                        .map(|part| part.2)
                        .eq(listed.iter().map(|part| part.2))
                );
                if whole {
                    self.complete_whole(at, upload, manifest);
                }
            }
            Reply::AlreadyCompleted { .. } | Reply::Refused(Rejection::NoSuchUpload) => assert!(!open),
            Reply::Refused(Rejection::PartTooSmall { .. }) => assert!(has_small_part),
            reply => assert!(is_not_decided(&reply), "complete slice: {reply:?}"),
        }
    }

    fn complete_whole(&mut self, at: usize, upload: usize, manifest: ManifestId) {
        let tracked = &self.uploads[upload];
        let complete = SessionCommand::CompleteUpload(CompleteUpload {
            actor: ROOT,
            bucket: self.bucket,
            key: tracked.key.clone(),
            upload: tracked.name,
            manifest,
            conditions: Conditions::default(),
            random: 1,
            now: self.now(),
            etag: Etag::Multipart([0; 16], 1),
            checksum: None,
            expected_bytes: None,
        });
        match self.submit(at, complete) {
            Reply::Stored { .. } => self.uploads[upload].open = false,
            Reply::Refused(Rejection::QuotaExceeded | Rejection::Outbox(OutboxProblem::QueueFull(_))) => {}
            reply => assert!(is_not_decided(&reply), "complete: {reply:?}"),
        }
    }

    fn abort(&self, upload: usize) -> SessionCommand {
        let tracked = &self.uploads[upload];
        SessionCommand::AbortUpload {
            actor: ROOT,
            bucket: self.bucket,
            key: tracked.key.clone(),
            upload: tracked.name,
        }
    }

    pub(super) fn abort_upload(&mut self, at: usize, upload: u8) {
        let Some(upload) = pick(&self.uploads, upload) else {
            return;
        };
        let abort = self.abort(upload);
        match self.submit(at, abort) {
            Reply::Done => assert!(std::mem::replace(&mut self.uploads[upload].open, false)),
            Reply::Refused(Rejection::NoSuchUpload) => assert!(!self.uploads[upload].open),
            reply => assert!(is_not_decided(&reply), "abort: {reply:?}"),
        }
    }

    /// Marks as closed the uploads that a lifecycle rule has aborted.
    pub(super) fn note_aborted_uploads(&mut self) {
        for tracked in &mut self.uploads {
            let row = self
                .world
                .rows
                .get(Column::Uploads, &keys::upload(tracked.name.upload));
            tracked.open &= row.unwrap().is_some();
        }
    }

    /// Aborts the uploads that are still open.
    pub(super) fn abort_uploads(&mut self, session: SessionId) {
        for upload in 0..self.uploads.len() {
            let expected = match self.uploads[upload].open {
                true => Reply::Done,
                false => Reply::Refused(Rejection::NoSuchUpload),
            };
            let abort = self.abort(upload);
            assert_eq!(self.world.submit(session, abort), expected);
        }
    }

    /// Checks that no upload row remains a day after the last upload was completed.
    pub(super) fn assert_completed_uploads_expire(&mut self) {
        self.world.advance_time(COMPLETED_UPLOAD_KEPT_MS);
        let mut left = 0;
        let count = &mut |key: &[u8], _: &[u8]| {
            // The marks of the lifecycle clock are permanent.
            left += usize::from(!key.starts_with(b"Lv") && !key.starts_with(b"Lu"));
            ControlFlow::Continue(())
        };
        let all = KeyRange::all();
        self.world
            .rows
            .scan(Column::Uploads, &all, Direction::Forward, count)
            .unwrap();
        assert_eq!(left, 0, "upload rows were not deleted");
    }
}

fn list(number: u32, etag: Etag) -> ListedPart {
    ListedPart {
        number,
        etag,
        checksum: None,
    }
}
