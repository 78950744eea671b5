//! Gateways write blobs: they send chunks to vendors first, and commit them later or never.

use super::{Cluster, KEYS, ROOT};
use crate::support::stripes::{IDS_PER_CHUNK, laid_out_chunk};
use crate::support::{STANDARD, blob, chunk, sealed};
use ullage_model::checksum::Etag;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::SessionCommand;
use ullage_model::fat::rows::{ChunkRow, StripeShape};
use ullage_model::levels::ERASURE_LEVEL;
use ullage_model::limits::CHUNK_BYTES_MIN;
use ullage_model::namespace::request::{
    Body, Conditions, CopyObject, CopySource, FinalizeObject, SetObjectTags,
};
use ullage_model::namespace::rows::{BucketDocumentKind, Metadata, VersionEntry};
use ullage_model::namespace::version;
use ullage_model::reply::Reply;
use ullage_model::units::{disk_space, frames, stored_bytes};

impl Cluster {
    /// Sends a chunk to as many vendors as the class has copies, starting at the vendor that `mask` selects.
    /// Returns `None` if too few stored it. Those that did keep it until the lease closes.
    pub(super) fn send(&mut self, at: usize, (lease, mask): (u8, u8), bytes: u64) -> Option<ChunkRow> {
        let class = self.class();
        // Occasionally a gateway uses fewer data shards, as it does while vendors are offline.
        let data_shards = class.data_shards.map(|data| data - u32::from(mask % 7 == 0));
        // A gateway of an earlier release writes no short shards.
        let level = if mask % 3 == 0 {
            ERASURE_LEVEL
        } else {
            FORMAT_LEVEL
        };
        let shape =
            data_shards.and_then(|data| StripeShape::at_level(level, bytes, data, class.parity_shards()));
        let class = class.rule_for(shape).into_owned();
        // Occasionally a gateway reaches only the write quorum.
        let quorum_only = self.is_repair_enabled() && mask % 5 == 0;
        let wanted = if quorum_only {
            class.write_quorum
        } else {
            class.copies
        } as usize;
        // Some vendors do not cut a chunk into the requested number of pieces.
        let requested_pieces = if mask % 8 == 7 { 1 } else { class.pieces };
        let pieces = |bytes| requested_pieces.min(u32::try_from(frames(bytes)).unwrap());
        let longest = shape.map_or(bytes, |shape| shape.shard_plaintext_bytes(bytes, 0));
        let needed = disk_space(longest, pieces(longest));
        let lease = self.lease_with_space(at, lease, (wanted, needed))?;
        let gateway = &mut self.gateways[at];
        let mut row = laid_out_chunk((lease, gateway.chunks), bytes, shape, &[]);
        gateway.chunks += IDS_PER_CHUNK;
        let start = usize::from(mask) % self.agents.len();
        for offset in 0..self.agents.len() {
            let number = (start + offset) % self.agents.len();
            let agent = &mut self.agents[number];
            let Some((leased_bytes, sent)) = gateway.leased.get_mut(&(lease, agent.vendor)) else {
                continue;
            };
            if row.copies.len() == wanted || *sent + needed > *leased_bytes {
                continue;
            }
            let mut copy = chunk(lease, 0, bytes, &[agent.vendor]).copies.remove(0);
            let shard = u8::try_from(row.copies.len()).unwrap() + mask % 16;
            copy.kind = shape.map(|shape| shard % shape.shards()).into();
            copy.pieces = pieces(row.contents(&copy).plaintext_bytes);
            copy.device_class = agent.offer.device_class.to_owned();
            *sent += needed;
            if agent.store(row.copy_id(&copy), row.copy_space(&copy)) {
                row.copies.push(copy);
            }
        }
        (row.copies.len() == wanted).then_some(row)
    }

    pub(super) fn slice(&mut self, at: usize, (lease, mask): (u8, u8), chunks: u8) {
        let sent = (0..chunks).map_while(|_| self.send(at, (lease, mask), CHUNK_BYTES_MIN));
        let sent: Vec<ChunkRow> = sent.collect();
        if sent.is_empty() {
            return;
        }
        let count = u32::try_from(sent.len()).unwrap();
        let gateway = &self.gateways[at];
        let (first, bytes) = gateway.building;
        let command = self
            .world
            .slice(blob(gateway.session, gateway.blobs), first, sent);
        if self.submit(at, command) == Reply::Done {
            self.gateways[at].building = (first + count, bytes + u64::from(count) * CHUNK_BYTES_MIN);
        }
    }

    pub(super) fn abandon_blob(&mut self, at: usize) {
        let gateway = &self.gateways[at];
        let blob = blob(gateway.session, gateway.blobs);
        self.submit(at, SessionCommand::AbandonBlob { blob });
        self.next_blob(at);
    }

    pub(super) fn next_blob(&mut self, at: usize) {
        self.gateways[at].blobs += 1;
        self.gateways[at].building = (0, 0);
    }

    pub(super) fn finalize(&mut self, at: usize, sent: (u8, u8), bytes: u64, key: u8) {
        let body = self.body(at, sent, bytes);
        let is_empty = body == Body::Empty;
        if is_empty && !key.is_multiple_of(4) {
            return;
        }
        let command = self.finalize_object(body, key);
        if matches!(self.submit(at, command), Reply::Stored { .. }) && !is_empty {
            self.next_blob(at);
        }
    }

    /// Returns the building blob, with a last chunk if vendors accept one. Returns `Empty` if the blob has no
    /// chunks.
    pub(super) fn body(&mut self, at: usize, sent: (u8, u8), bytes: u64) -> Body {
        let last = self.send(at, sent, bytes.min(CHUNK_BYTES_MIN));
        let gateway = &self.gateways[at];
        let (first, before) = gateway.building;
        let chunks: Vec<ChunkRow> = last.into_iter().collect();
        let plaintext_bytes = before + chunks.iter().map(|chunk| chunk.plaintext_bytes).sum::<u64>();
        if plaintext_bytes == 0 {
            return Body::Empty;
        }
        Body::Chunks {
            blob: blob(gateway.session, gateway.blobs),
            plaintext_bytes,
            chunk_bytes: CHUNK_BYTES_MIN,
            first,
            chunks,
            key: self.wrapped_key(),
            class: self.world.class_ref(),
        }
    }

    pub(super) fn inline(&mut self, at: usize, plaintext_bytes: u64, key: u8) {
        if self.gateways[at].building.0 > 0 {
            return;
        }
        let body = Body::Inline {
            blob: blob(self.gateways[at].session, self.gateways[at].blobs),
            plaintext_bytes,
            sealed: sealed(stored_bytes(plaintext_bytes)),
            key: self.wrapped_key(),
        };
        let command = self.finalize_object(body, key);
        self.submit(at, command);
        self.next_blob(at);
    }

    pub(super) fn finalize_object(&self, body: Body, key: u8) -> SessionCommand {
        SessionCommand::FinalizeObject(FinalizeObject {
            actor: ROOT,
            bucket: self.bucket,
            key: format!("key-{}", key % KEYS),
            conditions: Conditions::default(),
            random: 1,
            now: self.now(),
            etag: Etag::Md5([0; 16]),
            checksum: None,
            class: STANDARD.to_owned(),
            metadata: Metadata::default(),
            body,
        })
    }

    /// Copies a key's current or oldest version. A copy of a missing source must be rejected.
    pub(super) fn copy(&mut self, at: usize, from: u8, to: u8) {
        let name = |key: u8| format!("key-{}", key % KEYS);
        let mut found = version::live(&self.world.rows, self.bucket.bucket, &name(from))
            .unwrap()
            .map(|live| live.version);
        let mut version = CopySource::Current(found.unwrap_or_default());
        if from % 2 == 1
            && let Some(oldest) = self.versions(from).pop()
        {
            found = matches!(oldest, VersionEntry::Object(_)).then_some(oldest.version());
            version = CopySource::Named(oldest.version());
        }
        let command = SessionCommand::CopyObject(CopyObject {
            actor: ROOT,
            source: self.bucket,
            source_key: name(from),
            version,
            target: self.bucket,
            key: name(to),
            conditions: Conditions::default(),
            random: 0,
            now: self.now(),
            metadata: Metadata::default(),
            checksum: None,
        });
        let reply = self.submit(at, command);
        if matches!(reply, Reply::Stored { .. }) {
            assert!(found.is_some(), "a missing source was copied");
        }
    }

    pub(super) fn tag(&mut self, at: usize, key: u8) {
        let name = format!("key-{}", key % KEYS);
        let found = version::live(&self.world.rows, self.bucket.bucket, &name).unwrap();
        let command = SessionCommand::SetObjectTags(SetObjectTags {
            actor: ROOT,
            bucket: self.bucket,
            key: name,
            version: None,
            seen: None,
            tags: vec![("key".to_owned(), key.to_string())],
        });
        match self.submit(at, command) {
            Reply::Changed { version, .. } => assert_eq!(found.map(|live| live.version), Some(version)),
            Reply::Refused(_) => {}
            reply => panic!("{reply:?}"),
        }
    }

    /// Sets or deletes a bucket configuration document, and refreshes the bucket's settings version.
    pub(super) fn document(&mut self, at: usize, kind: u8, bytes: u8) {
        let kinds = BucketDocumentKind::ALL;
        let kind = kinds[usize::from(kind) % kinds.len()];
        let text = match kind {
            BucketDocumentKind::StorageClass => "STANDARD".to_owned(),
            _ => "d".repeat(bytes.into()),
        };
        let command = SessionCommand::SetBucketDocument {
            actor: ROOT,
            bucket: self.bucket,
            kind,
            document: (bytes > 0).then_some(text),
        };
        self.submit(at, command);
        self.bucket = self.bucket_ref(self.bucket.bucket);
    }

    pub(super) fn delete(&mut self, at: usize, key: u8) {
        let command = self.deletion(key, None);
        self.submit(at, command);
    }
}
