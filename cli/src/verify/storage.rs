//! Verifies storage proofs: checks the lists that vendors signed against the document's description of the
//! object.
//!
//! The document itself is untrusted. Each vendor signs the digests of the copies that it has read, together
//! with a commitment to the object, the nonce and the page of spans, so a changed page invalidates its
//! receipts. The spans must cover the object exactly once, and each span needs at least one signed copy with
//! the chunk's digest and length. A span of an erasure-coded chunk instead needs as many distinct signed
//! shards as the chunk has data shards (see [`super::layout`]).
//!
//! Several spans may share a chunk, which then counts once and must be described identically by all of them.
//! An inline object is stored in the metadata, so no vendor signs for it; it must be a single span within the
//! inline size limit. The proof does not establish that the public keys belong to the vendors, or that the
//! cluster stores these bytes under this name.

use super::contents::{self, FileComparison};
use super::layout::Layout;
use super::signed;
use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use ullage_model::ids::CopyId;
use ullage_model::limits::INLINE_BYTES_MAX;
use ullage_model::units::count;
use ullage_protocol::proof::{STORAGE_CONTEXT, StorageList};
use ullage_protocol::proof_document::{Object, Page, ProvenPage, Span};
use ullage_s3_protocol::time::UnixMs;

/// A storage proof as `ullage admin fat proof` writes it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    #[serde(rename = "ullage")]
    _kind: String,
    #[serde(rename = "version")]
    _version: u32,
    object: Object,
    #[serde(default)]
    keys: BTreeMap<String, String>,
    pages: Vec<ProvenPage>,
}

/// The properties that all spans of a chunk must agree on.
#[derive(PartialEq, Eq)]
struct Chunk {
    blob_bytes: u64,
    chunk_bytes: u64,
    key_digest: String,
    length: u64,
    digest: String,
}

impl Chunk {
    fn of(span: &Span) -> Self {
        Self {
            blob_bytes: span.blob_bytes,
            chunk_bytes: span.chunk_bytes,
            key_digest: span.key_digest.clone(),
            length: span.chunk_length,
            digest: span.digest.clone(),
        }
    }
}

/// The results that verification has accumulated so far.
#[derive(Default)]
struct ProofEvidence {
    /// Chunks that vendors have signed for, by blob and index.
    chunks: BTreeMap<(String, u32), Chunk>,
    /// The chunk that each digest of a chunk or shard belongs to. No two chunks can share one, because each
    /// is encrypted with a different combination of key and nonce.
    digests: BTreeMap<String, (String, u32)>,
    /// The number of those chunks that are erasure-coded.
    coded_chunks: u64,
    /// The number of vendors that can be lost with every chunk still readable from signed copies.
    losses_survived: Option<usize>,
    /// Whether the object is small enough to be stored inline in the metadata.
    is_inline: bool,
    /// For each vendor, the number of chunks that it has signed for and its public key.
    vendors: BTreeMap<String, (u64, String)>,
    copies: u64,
    /// The number of copies without a receipt, by vendor and reason.
    unsigned: BTreeMap<String, u64>,
    /// The earliest and latest signing times.
    times: Option<(u64, u64)>,
}

/// A storage proof that has passed verification.
pub(super) struct Proof {
    document: Document,
    evidence: ProofEvidence,
}

impl Proof {
    /// Verifies all signatures and the document's claims. If `nonce` is given, the proof must have been
    /// requested with it.
    ///
    /// # Errors
    /// Describes the first inconsistency.
    pub(super) fn verify(document: Value, nonce: Option<&str>) -> anyhow::Result<Self> {
        let document: Document = serde_json::from_value(document)
            .context("the document is not in the format of a storage proof")?;
        let object = &document.object;
        if let Some(nonce) = nonce {
            let same = object.nonce.eq_ignore_ascii_case(nonce.trim());
            ensure!(
                same,
                "the proof was requested with a different nonce, {}",
                object.nonce
            );
        }
        let (mut evidence, mut end) = (ProofEvidence::default(), 0);
        for proved in &document.pages {
            for span in &proved.page.spans {
                ensure!(
                    span.offset == end && span.bytes > 0,
                    "the proof's spans have a gap or an overlap at offset {end}"
                );
                end = end
                    .checked_add(span.bytes)
                    .context("the total length of the proof's spans overflows")?;
            }
            proof_page(object, proved, &mut evidence)?;
        }
        ensure!(
            end == object.bytes,
            "the proof covers {end} bytes, but the object has {}",
            object.bytes
        );
        Ok(Self { document, evidence })
    }

    pub(super) fn object(&self) -> &Object {
        &self.document.object
    }

    /// Returns each vendor's ID and public key.
    pub(super) fn keys(&self) -> impl Iterator<Item = (u64, &str)> {
        let vendors = self.document.pages.iter().flat_map(|proved| &proved.page.vendors);
        vendors.map(|vendor| (vendor.vendor, vendor.public_key.as_str()))
    }

    /// Returns the copies that the proof lists, each with its vendor.
    ///
    /// # Errors
    /// A copy ID is malformed.
    pub(super) fn copies(&self) -> anyhow::Result<BTreeSet<(u64, String)>> {
        let spans = self.document.pages.iter().flat_map(|proved| &proved.page.spans);
        let copies = spans.flat_map(|span| &span.copies).map(|copy| {
            let name = hex::decode(&copy.copy).ok().and_then(|name| name.try_into().ok());
            let name =
                CopyId::from_bytes(&name.with_context(|| format!("{} is not a valid copy ID", copy.copy))?);
            Ok((copy.vendor, name.to_string()))
        });
        copies.collect()
    }

    /// Describes what is and is not proven.
    pub(super) fn summary(&self) -> String {
        self.evidence.summary(&self.document.object)
    }

    /// Compares the file at `path` with the data that the vendors store, and describes the result.
    ///
    /// # Errors
    /// The file differs, or cannot be compared.
    pub(super) fn file_comparison(&self, path: &Path) -> anyhow::Result<String> {
        let spans = self.document.pages.iter().flat_map(|proved| &proved.page.spans);
        let file_comparison =
            contents::compare(path, self.document.object.bytes, spans, &self.document.keys)?;
        Ok(describe_comparison(
            path,
            &file_comparison,
            self.evidence.is_inline,
        ))
    }
}

/// Verifies a page's receipts, and checks its spans against them.
fn proof_page(object: &Object, proved: &ProvenPage, evidence: &mut ProofEvidence) -> anyhow::Result<()> {
    let ProvenPage {
        page: proof_page,
        receipts,
        missing,
    } = proved;
    let nonce = proof_page.commitment(object)?;
    let mut signed = BTreeSet::new();
    for receipt in receipts {
        let vendor = proof_page
            .vendors
            .iter()
            .find(|vendor| vendor.vendor == receipt.vendor);
        let vendor = vendor.with_context(|| {
            format!(
                "the proof has a receipt from vendor {}, but no public key for it",
                receipt.vendor
            )
        })?;
        let receipt = signed::Receipt {
            vendor: &vendor.name,
            key: &vendor.public_key,
            signed: &receipt.signed,
            signature: &receipt.signature,
        };
        let list: StorageList = receipt.verify_and_decode("storage", STORAGE_CONTEXT)?;
        ensure!(
            list.cluster.to_string() == object.cluster && list.vendor.0 == vendor.vendor,
            "{} signed for another cluster or as another vendor",
            vendor.name
        );
        ensure!(
            list.nonce == nonce,
            "{} signed different contents: the receipt belongs to another proof, or the document was modified",
            vendor.name
        );
        let (first, last) = evidence.times.unwrap_or((list.time.0, list.time.0));
        evidence.times = Some((first.min(list.time.0), last.max(list.time.0)));
        for copy in list.copies {
            let digest = hex::encode(copy.digest.0);
            signed.insert((
                vendor.vendor,
                hex::encode(copy.copy.to_bytes()),
                digest,
                copy.stored_bytes,
            ));
        }
    }
    let reason = |vendor: u64, copy: &str| {
        let entry = missing.iter().find(|it| it.vendor == vendor && it.copy == copy);
        entry.map_or("no reason given", |it| it.why.as_str())
    };
    for span in &proof_page.spans {
        if span.inline {
            ensure!(
                span.bytes == object.bytes && span.bytes <= INLINE_BYTES_MAX,
                "the proof claims that the bytes at offset {} are stored inline, but only whole objects of up to {INLINE_BYTES_MAX} bytes can be",
                span.offset
            );
            evidence.is_inline = true;
            continue;
        }
        // Two spans may share a chunk. Each is checked against the receipts, but the chunk counts only once.
        let (name, chunk) = ((span.blob.clone(), span.chunk), Chunk::of(span));
        let known = evidence.chunks.get(&name);
        ensure!(
            known.is_none_or(|known| *known == chunk),
            "the proof has conflicting descriptions of the chunk at offset {}",
            span.offset
        );
        let is_new = known.is_none();
        let layout = Layout::of(span)?;
        for digest in layout.digests() {
            ensure!(
                *evidence
                    .digests
                    .entry(digest.clone())
                    .or_insert_with(|| name.clone())
                    == name,
                "the chunk at offset {} has the same digest as another chunk",
                span.offset
            );
        }
        let (mut holders, mut seen_copies) = (Vec::new(), BTreeSet::new());
        let copies = span.copies.iter();
        for copy in copies.filter(|copy| seen_copies.insert((copy.vendor, &copy.copy))) {
            let vendor = name_of(proof_page, copy.vendor);
            let (digest, stored_bytes) = layout.contents(copy)?;
            let expected = (copy.vendor, copy.copy.clone(), digest.to_owned(), stored_bytes);
            if signed.contains(&expected) {
                holders.push(copy);
                if !is_new {
                    continue;
                }
                let key = proof_page.vendors.iter().find(|it| it.vendor == copy.vendor);
                let key = key.map(|it| it.public_key.clone()).unwrap_or_default();
                evidence.vendors.entry(vendor).or_insert((0, key)).0 += 1;
            } else if is_new {
                let label = format!("{vendor}: {}", reason(copy.vendor, &copy.copy));
                *evidence.unsigned.entry(label).or_default() += 1;
            }
        }
        if let Some(shortfall) = layout.shortfall(&holders) {
            let unsigned = span.copies.iter().filter(|copy| !holders.contains(copy));
            let reasons: Vec<&str> = unsigned.map(|copy| reason(copy.vendor, &copy.copy)).collect();
            bail!("{shortfall} ({})", reasons.join("; "));
        }
        let losses = layout.losses_survived(&holders);
        evidence.losses_survived = Some(evidence.losses_survived.map_or(losses, |known| known.min(losses)));
        if is_new {
            evidence.copies += holders.len() as u64;
            evidence.coded_chunks += u64::from(span.stripe.is_some());
            evidence.chunks.insert(name, chunk);
        }
    }
    Ok(())
}

fn name_of(page: &Page, vendor: u64) -> String {
    let found = page.vendors.iter().find(|it| it.vendor == vendor);
    found.map_or_else(|| format!("vendor {vendor}"), |it| it.name.clone())
}

impl ProofEvidence {
    fn summary(&self, object: &Object) -> String {
        let Object {
            bucket,
            key,
            version,
            etag,
            bytes,
            cluster,
            nonce,
        } = object;
        let key = crate::escape::line(key);
        let mut summary =
            format!("{bucket}/{key}, version {version}, etag {etag}, {bytes} bytes, in cluster {cluster}\n");
        if let Some((first, last)) = self.times {
            let (first, last) = (UnixMs(first).iso8601(), UnixMs(last).iso8601());
            let when = if first == last {
                format!("at {first}")
            } else {
                format!("between {first} and {last}")
            };
            summary.push_str(&format!(
                "Proven: {} read every byte of {} of {} {when} (by their own clocks), after the nonce {nonce} was chosen.\n",
                count(self.vendors.len() as u64, "vendor"),
                count(self.copies, "copy"),
                count(self.chunks.len() as u64, "chunk"),
            ));
            for (name, (chunks, key)) in &self.vendors {
                summary.push_str(&format!(
                    "  {name} signed for {chunks} of them with the key {key}\n"
                ));
            }
        }
        if self.coded_chunks > 0 {
            summary.push_str(&format!(
                "Erasure-coded: {}, whose copies are shards. Only a comparison with a file shows that the shards decode to the object.\n",
                count(self.coded_chunks, "chunk")
            ));
        }
        match self.losses_survived {
            Some(0) => summary.push_str(
                "Redundancy: none is proven; the signed copies may not survive the loss of a vendor.\n",
            ),
            Some(losses) => summary.push_str(&format!(
                "Redundancy: the signed copies survive the loss of any {}.\n",
                count(losses as u64, "vendor")
            )),
            None => {}
        }
        for (reason, copies) in &self.unsigned {
            summary.push_str(&format!("No receipt: {} ({reason})\n", count(*copies, "copy")));
        }
        if self.is_inline {
            summary.push_str(
                "Not proven: the object is small enough to be stored inline in the cluster's metadata, so no vendor has a copy.\n",
            );
        }
        if object.bytes == 0 {
            summary.push_str("The object is empty, so there is nothing to prove.\n");
        }
        summary.push_str(
            "Not verified: that these keys belong to the vendors, and that the cluster stores these bytes under this name.",
        );
        summary
    }
}

fn describe_comparison(path: &Path, comparison: &FileComparison, is_inline: bool) -> String {
    let (path, FileComparison { matched, unchecked }) = (path.display(), comparison);
    let source = if is_inline {
        "the document describes"
    } else {
        "the vendors store"
    };
    if *unchecked == 0 {
        return format!(
            "{path} matches the data that {source}: after encryption with the object's key, all {matched} bytes are the same."
        );
    }
    format!(
        "{matched} bytes of {path} match the data that {source}: after encryption with the object's \
         key, they are the same.\nNot compared: {unchecked} bytes, which are stored in chunks that also \
         contain data of other objects."
    )
}
