//! Evaluates the signed copies of one chunk in a storage proof, whether it is replicated or erasure-coded.
//!
//! One signed copy proves a replicated chunk. An erasure-coded chunk with k data shards needs k distinct
//! signed shards, each with the digest and length that the document gives for its index. The digests within a
//! stripe must differ, or else one stored shard could be counted under several indexes.
//!
//! Vendors sign only for shards, so their receipts do not show that the shards decode to the chunk. Given the
//! encrypted chunk, [`Layout::check_shards`] shows this by recomputing every shard, including parity.

use anyhow::{Context as _, bail, ensure};
use std::collections::BTreeSet;
use ullage_model::fat::rows::StripeShape;
use ullage_model::ids::Digest;
use ullage_model::units::{count, stored_bytes};
use ullage_protocol::erasure;
use ullage_protocol::proof_document::{Copy, Span, digest_to_hex};

/// The validated layout of a span's chunk.
pub(super) struct Layout<'a> {
    span: &'a Span,
    /// The shape and the shards' digests, if the chunk is erasure-coded.
    stripe: Option<(StripeShape, &'a [String])>,
}

impl<'a> Layout<'a> {
    /// # Errors
    /// The span's stripe does not fit its chunk, or repeats a digest.
    pub(super) fn of(span: &'a Span) -> anyhow::Result<Self> {
        let Some(stripe) = &span.stripe else {
            return Ok(Self { span, stripe: None });
        };
        let offset = span.offset;
        let shape = stripe
            .shape(span.chunk_length)
            .with_context(|| format!("the proof has an invalid shard layout at offset {offset}"))?;
        ensure!(
            stripe.digests.iter().collect::<BTreeSet<_>>().len() == stripe.digests.len(),
            "two shards of the chunk at offset {offset} have the same digest"
        );
        let stripe = Some((shape, stripe.digests.as_slice()));
        Ok(Self { span, stripe })
    }

    /// Returns the digests of the chunk and of all its shards.
    pub(super) fn digests(&self) -> impl Iterator<Item = &'a String> {
        let shards = self.stripe.into_iter().flat_map(|(_, digests)| digests);
        std::iter::once(&self.span.digest).chain(shards)
    }

    /// Returns the digest and the stored length that the vendor must have signed for `copy`.
    ///
    /// # Errors
    /// The copy's shard index does not fit the layout.
    pub(super) fn contents(&self, copy: &Copy) -> anyhow::Result<(&'a str, u64)> {
        let length = self.span.chunk_length;
        match (self.stripe, copy.shard) {
            (None, None) => Ok((&self.span.digest, stored_bytes(length))),
            (Some((shape, digests)), Some(shard)) if shard < shape.shards() => Ok((
                &digests[usize::from(shard)],
                stored_bytes(shape.shard_plaintext_bytes(length, shard)),
            )),
            _ => bail!(
                "a copy of the chunk at offset {} has an invalid shard index",
                self.span.offset
            ),
        }
    }

    /// Returns the number of distinct shards, or of whole copies, that are needed to read the chunk.
    fn needed(&self) -> usize {
        self.stripe.map_or(1, |(shape, _)| shape.data_shards.into())
    }

    /// Describes what is missing, if the chunk cannot be read from the `signed` copies.
    pub(super) fn shortfall(&self, signed: &[&Copy]) -> Option<String> {
        let distinct: BTreeSet<Option<u8>> = signed.iter().map(|copy| copy.shard).collect();
        let (offset, needed) = (self.span.offset, self.needed());
        match distinct.len() {
            0 => Some(format!("no vendor has signed for the bytes at offset {offset}")),
            found if found < needed => Some(format!(
                "vendors have signed for {} of the chunk at offset {offset}, but {needed} are needed to read it",
                count(found as u64, "distinct shard")
            )),
            _ => None,
        }
    }

    /// Returns a lower bound on the number of vendors that can be lost while the chunk stays readable from
    /// the `signed` copies. Each vendor and each shard counts only once.
    pub(super) fn losses_survived(&self, signed: &[&Copy]) -> usize {
        let (mut vendors, mut shards) = (BTreeSet::new(), BTreeSet::new());
        for copy in signed {
            if !vendors.contains(&copy.vendor) && copy.shard.is_none_or(|shard| shards.insert(shard)) {
                vendors.insert(copy.vendor);
            }
        }
        vendors.len().saturating_sub(self.needed())
    }

    /// Checks that the shards' digests are those of the encrypted chunk `stored`, which must have the span's
    /// chunk length.
    ///
    /// # Errors
    /// A shard's digest differs.
    pub(super) fn check_shards(&self, stored: &[u8]) -> anyhow::Result<()> {
        let Some((shape, expected)) = self.stripe else {
            return Ok(());
        };
        let actual = shard_digests(shape, self.span.chunk_length, stored)?;
        if let Some(shard) = actual.iter().zip(expected).position(|(one, other)| one != other) {
            bail!(
                "shard {shard} of the chunk at offset {} was not computed from the object's bytes",
                self.span.offset
            );
        }
        Ok(())
    }
}

/// Returns the digests of all shards of the encrypted chunk `stored`, which has `length` plaintext bytes.
pub(super) fn shard_digests(shape: StripeShape, length: u64, stored: &[u8]) -> anyhow::Result<Vec<String>> {
    let data = (0..shape.data_shards).map(|shard| stored.get(shape.stored_range(length, shard)));
    let data: Vec<&[u8]> = data
        .collect::<Option<_>>()
        .context("the chunk is shorter than its shards")?;
    let parity_bytes = shape.stored_range(length, 0).len();
    let mut parity = vec![vec![0; parity_bytes]; shape.parity_shards.into()];
    let mut outputs: Vec<&mut [u8]> = parity.iter_mut().map(Vec::as_mut_slice).collect();
    erasure::encode(shape, &data, &mut outputs).context("cannot compute the parity shards")?;
    let shards = data.into_iter().chain(parity.iter().map(Vec::as_slice));
    Ok(shards.map(|shard| digest_to_hex(&Digest::of(shard))).collect())
}
