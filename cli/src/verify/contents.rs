//! Checks that a file matches the data that vendors store, by encrypting it exactly as the object was
//! encrypted and comparing the digests of its chunks and shards.

use super::layout::Layout;
use crate::progress::{Measure, Progress};
use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::Path;
use ullage_model::ids::Digest;
use ullage_model::limits::{CHUNK_BYTES_MAX, FRAME_BYTES};
use ullage_model::units::stored_bytes;
use ullage_protocol::frames::{BlobKey, frame_position};
use ullage_protocol::proof_document::{Span, digest_to_hex, key_digest, parse_blob_id};

/// How much of a file was compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FileComparison {
    /// Bytes that match.
    pub(super) matched: u64,
    /// Bytes in chunks that the object covers only partly. The digests of those chunks cannot be computed.
    pub(super) unchecked: u64,
}

/// The part of a chunk that has been read from the file so far.
struct ChunkBuffer<'a> {
    span: &'a Span,
    plaintext: Vec<u8>,
}

/// Compares the file at `path` with the object that is `bytes` long and stored in `spans`.
///
/// # Errors
/// The file cannot be read, a data key is missing, or the contents differ.
pub(super) fn compare<'a>(
    path: &Path,
    bytes: u64,
    spans: impl Iterator<Item = &'a Span>,
    keys: &BTreeMap<String, String>,
) -> anyhow::Result<FileComparison> {
    let name = path.display();
    let file = File::open(path).with_context(|| format!("cannot open {name}"))?;
    let length = file
        .metadata()
        .with_context(|| format!("cannot read {name}"))?
        .len();
    ensure!(
        length == bytes,
        "{name} has {length} bytes, but the object has {bytes}"
    );
    let file = Progress::new("Comparing", Measure::Bytes(Some(bytes))).wrap_reader(file);
    let (mut file, mut comparison) = (BufReader::new(file), FileComparison::default());
    let mut buffer: Option<ChunkBuffer<'_>> = None;
    for span in spans {
        check(span)?;
        let is_contiguous = buffer.as_ref().is_some_and(|it| {
            (&it.span.blob, it.span.chunk) == (&span.blob, span.chunk)
                && it.span.chunk_offset + it.plaintext.len() as u64 == span.chunk_offset
        });
        if !is_contiguous && let Some(chunk) = buffer.take() {
            chunk.compare(path, keys, &mut comparison)?;
        }
        let chunk = buffer.get_or_insert_with(|| ChunkBuffer {
            span,
            plaintext: Vec::new(),
        });
        let read = file.by_ref().take(span.bytes).read_to_end(&mut chunk.plaintext);
        let read = read.with_context(|| format!("cannot read {name}"))?;
        ensure!(
            read as u64 == span.bytes,
            "{name} was truncated while it was being read"
        );
    }
    if let Some(chunk) = buffer {
        chunk.compare(path, keys, &mut comparison)?;
    }
    Ok(comparison)
}

/// Rejects a span whose lengths are impossible for a chunk.
fn check(span: &Span) -> anyhow::Result<()> {
    let is_valid = span.chunk_length <= CHUNK_BYTES_MAX
        && span.chunk_bytes <= CHUNK_BYTES_MAX
        && span
            .chunk_offset
            .checked_add(span.bytes)
            .is_some_and(|end| end <= span.chunk_length);
    ensure!(
        is_valid,
        "the proof has an invalid chunk length at offset {}",
        span.offset
    );
    Ok(())
}

impl ChunkBuffer<'_> {
    fn compare(
        self,
        path: &Path,
        keys: &BTreeMap<String, String>,
        comparison: &mut FileComparison,
    ) -> anyhow::Result<()> {
        let Self { span, mut plaintext } = self;
        let length = plaintext.len() as u64;
        if span.chunk_offset != 0 || length != span.chunk_length {
            comparison.unchecked += length;
            return Ok(());
        }
        let key = keys
            .get(&span.blob)
            .context("the proof was created without the data key, so it cannot be compared with a file")?;
        let key = hex::decode(key).ok().and_then(|key| key.try_into().ok());
        let key: [u8; 32] = key.context("the proof's data key is malformed")?;
        let blob = parse_blob_id(&span.blob).context("the proof contains an invalid blob ID")?;
        ensure!(
            key_digest(blob, &key) == span.key_digest,
            "the proof's data key does not match its signed digest"
        );
        let key = BlobKey::new(blob, &key);
        let mut stored = Vec::with_capacity(usize::try_from(stored_bytes(length))?);
        for (frame, number) in plaintext.chunks_mut(usize::try_from(FRAME_BYTES)?).zip(0..) {
            let tag = key.seal(
                frame_position(span.chunk, number, span.chunk_bytes, span.blob_bytes),
                frame,
            )?;
            stored.extend_from_slice(frame);
            stored.extend_from_slice(&tag);
        }
        ensure!(
            digest_to_hex(&Digest::of(&stored)) == span.digest,
            "{} does not match the object: the {length} bytes at offset {} differ",
            path.display(),
            span.offset
        );
        Layout::of(span)?.check_shards(&stored)?;
        comparison.matched += length;
        Ok(())
    }
}
