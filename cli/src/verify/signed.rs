//! Signature verification that is shared by all kinds of receipts.

use anyhow::{Context as _, ensure};
use ullage_model::codec::{self, Versioned};
use ullage_model::signature::PublicKey;
use ullage_protocol::proof_document::is_signed;

/// A receipt as it appears in documents. The key, the signed bytes and the signature are hex-encoded.
pub(super) struct Receipt<'a> {
    /// The name of the vendor that supposedly signed it.
    pub(super) vendor: &'a str,
    /// The vendor's public key.
    pub(super) key: &'a str,
    /// The bytes that the signature covers.
    pub(super) signed: &'a str,
    pub(super) signature: &'a str,
}

impl Receipt<'_> {
    /// Verifies the signature and decodes the signed body. The signed bytes must be `context` followed by an
    /// encoded `T`. `kind` names the type of receipt in errors.
    ///
    /// # Errors
    /// The key or the signature is invalid, or the signed bytes are not such a receipt.
    pub(super) fn verify_and_decode<T: Versioned>(&self, kind: &str, context: &[u8]) -> anyhow::Result<T> {
        let vendor = self.vendor;
        let key = hex::decode(self.key).ok().and_then(|key| key.try_into().ok());
        let key = PublicKey(key.with_context(|| format!("the public key of {vendor} is malformed"))?);
        let invalid_signature = || format!("a receipt from {vendor} has an invalid signature");
        let signed = hex::decode(self.signed).with_context(invalid_signature)?;
        let signature = hex::decode(self.signature).with_context(invalid_signature)?;
        ensure!(is_signed(&key, &signed, &signature), invalid_signature());
        let body = signed.strip_prefix(context);
        let body =
            body.with_context(|| format!("the message that {vendor} signed is not a {kind} receipt"))?;
        codec::decode(body).with_context(|| format!("cannot decode a receipt from {vendor}"))
    }
}
