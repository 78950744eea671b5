//! Verifies deletion receipts: checks the lists that vendors signed after a checkout against the claims in
//! the document.

use super::signed;
use super::storage::Proof;
use anyhow::{Context as _, ensure};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::units::count;
use ullage_protocol::agent::{DELETION_CONTEXT, DeletedCopies};

/// Explains what a vendor's signature guarantees.
const SIGNATURE_MEANING: &str = "A vendor signs once it no longer serves a copy, even after a restart. The encrypted bytes may remain on its disk until the space is reused.\n";

/// The fields of the document that are checked.
#[derive(Debug, Deserialize)]
struct Document {
    cluster: String,
    bucket: String,
    key: String,
    version_id: Option<String>,
    etag: String,
    bytes: u64,
    bytes_that_stay: u64,
    released: String,
    /// `done` once all receipts have arrived.
    state: Option<String>,
    vendors: Vec<Vendor>,
    receipts: Vec<Receipt>,
    next: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Vendor {
    vendor: u64,
    name: Option<String>,
    public_key: Option<String>,
    copies: u64,
    signed: u64,
    waiting: u64,
    not_asked: u64,
    asked_again: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Receipt {
    vendor: u64,
    copies: Vec<String>,
    signed: String,
    signature: String,
}

impl Vendor {
    fn name(&self) -> String {
        let number = || format!("vendor {}", self.vendor);
        self.name.clone().unwrap_or_else(number)
    }
}

/// A document of deletion receipts that has passed verification.
pub(super) struct DeletionReceipts {
    document: Document,
    /// The IDs of the copies that each vendor has signed for.
    deleted: BTreeMap<u64, BTreeSet<String>>,
}

impl DeletionReceipts {
    /// Verifies all signatures and the document's claims.
    ///
    /// # Errors
    /// Describes the first inconsistency.
    pub(super) fn verify(document: Value) -> anyhow::Result<Self> {
        let document: Document = serde_json::from_value(document)
            .context("the document is not in the format of deletion receipts")?;
        ensure!(
            document.next.is_none(),
            "this is only the first page of a longer document: `ullage admin release status` fetches all of it"
        );
        let deleted = deleted_copies(&document)?;
        Ok(Self { document, deleted })
    }

    /// Describes what the document proves.
    pub(super) fn summary(&self) -> String {
        summarize(&self.document)
    }

    /// Like [`Self::summary`], but also recommends a comparison if there are receipts to compare.
    pub(super) fn summary_without_proof(&self) -> String {
        let mut text = self.summary();
        if !self.deleted.is_empty() {
            text.push_str(
                " If you have an earlier storage proof (`ullage admin fat proof`), compare the two with \
                 `ullage verify RECEIPTS PROOF`.",
            );
        }
        text
    }

    /// Compares the deleted copies with those listed in a storage proof from before the deletion.
    ///
    /// # Errors
    /// The documents disagree on the cluster or a vendor's key, or have no copy in common.
    pub(super) fn compare(&self, proof: &Proof) -> anyhow::Result<String> {
        let object = proof.object();
        let name = format!("{}/{}", object.bucket, object.key);
        ensure!(
            object.cluster == self.document.cluster,
            "the storage proof is from another cluster"
        );
        for (vendor, key) in proof.keys() {
            let mut known = self.document.vendors.iter().filter(|it| it.vendor == vendor);
            let known = known.next().and_then(|it| it.public_key.as_deref());
            ensure!(
                known.is_none_or(|known| known == key),
                "vendor {vendor} has a different key in the receipts than in the storage proof"
            );
        }
        let listed = proof.copies()?;
        let is_deleted = |(vendor, copy): &&(u64, String)| {
            let of_vendor = self.deleted.get(vendor);
            of_vendor.is_some_and(|deleted| deleted.contains(copy))
        };
        let (all, deleted) = (listed.len(), listed.iter().filter(is_deleted).count());
        ensure!(
            deleted > 0,
            "the storage proof of {name} lists other copies: none of them appears in the receipts"
        );
        let others = match all - deleted {
            0 => String::new(),
            others => format!(
                " There is no receipt for {others} of them: they were moved to other vendors or converted before the checkout, or their receipts are still pending."
            ),
        };
        Ok(format!(
            "The storage proof of {name} lists {all} copies, and {deleted} of them have deletion receipts signed with the same keys.{others}"
        ))
    }
}

/// Verifies every receipt, and returns the copies that each vendor has signed for.
fn deleted_copies(document: &Document) -> anyhow::Result<BTreeMap<u64, BTreeSet<String>>> {
    let mut deleted_copies: BTreeMap<u64, BTreeSet<String>> = BTreeMap::new();
    for receipt in &document.receipts {
        let vendor = document
            .vendors
            .iter()
            .find(|vendor| vendor.vendor == receipt.vendor);
        let vendor = vendor.with_context(|| {
            format!(
                "the document has a receipt from vendor {}, which held no copy",
                receipt.vendor
            )
        })?;
        let signed = signed::Receipt {
            vendor: &vendor.name(),
            key: vendor.public_key.as_deref().unwrap_or_default(),
            signed: &receipt.signed,
            signature: &receipt.signature,
        };
        let list: DeletedCopies = signed.verify_and_decode("deletion", DELETION_CONTEXT)?;
        ensure!(
            list.cluster.to_string() == document.cluster && list.vendor.0 == vendor.vendor,
            "{} signed for another cluster or as another vendor",
            vendor.name()
        );
        let listed: BTreeSet<String> = list.copies.iter().map(ToString::to_string).collect();
        for copy in &receipt.copies {
            ensure!(
                listed.contains(copy),
                "{} has not signed for {copy}, although the document lists that copy under its receipt",
                vendor.name()
            );
            let is_new = deleted_copies
                .entry(vendor.vendor)
                .or_default()
                .insert(copy.clone());
            ensure!(
                is_new,
                "the document claims that {} deleted {copy} twice",
                vendor.name()
            );
        }
    }
    for vendor in &document.vendors {
        let signed = deleted_copies.get(&vendor.vendor).map_or(0, BTreeSet::len) as u64;
        ensure!(
            signed == vendor.signed,
            "the document claims that {} signed for {} copies, but there are receipts for {signed}",
            vendor.name(),
            vendor.signed
        );
        ensure!(
            vendor.asked_again.as_deref() != Some("still there"),
            "{} signed that its copies were deleted, but still had one when it was checked again",
            vendor.name()
        );
    }
    Ok(deleted_copies)
}

fn summarize(document: &Document) -> String {
    let Document {
        cluster,
        bucket,
        key,
        etag,
        bytes,
        released,
        ..
    } = document;
    let version = document
        .version_id
        .as_ref()
        .map(|id| format!(", version {id}"))
        .unwrap_or_default();
    let key = crate::escape::line(key);
    let mut text = format!(
        "{bucket}/{key}{version}, etag {etag}, {bytes} bytes, checked out of cluster {cluster} at {released}\n"
    );
    let sum = |of: fn(&Vendor) -> u64| document.vendors.iter().map(of).fold(0, u64::saturating_add);
    let (copies, signed) = (sum(|it| it.copies), sum(|it| it.signed));
    if copies == 0 && document.state.as_deref().is_some_and(|state| state != "done") {
        text.push_str(
            "Proven: nothing yet. The object's copies are still waiting to be deleted: `ullage admin release status RECEIPTS` fetches newer receipts.",
        );
        return text;
    }
    text.push_str(&match (signed, copies) {
        (0, 0) => "Proven: nothing. The store reports that no vendor held a copy that had to be deleted.\n"
            .to_owned(),
        (0, _) => "Proven: nothing. No vendor has signed yet.\n".to_owned(),
        _ => format!(
            "Proven: vendors have signed that they deleted {}.\n",
            count(signed, "copy")
        ),
    });
    for vendor in &document.vendors {
        let name = vendor.name();
        let key = vendor.public_key.as_deref().unwrap_or("unknown");
        text.push_str(&format!(
            "  {name} signed for {} copies with the key {key}\n",
            vendor.signed
        ));
        if vendor.waiting > 0 {
            text.push_str(&format!(
                "  {name} has not yet signed for {} copies\n",
                vendor.waiting
            ));
        }
        if vendor.not_asked > 0 {
            text.push_str(&format!(
                "  {name} was removed from the store, so there will be no receipts for {} copies\n",
                vendor.not_asked
            ));
        }
    }
    if document.bytes_that_stay > 0 {
        text.push_str(&format!(
            "Not deleted: {} bytes, because copies of the object still refer to them.\n",
            document.bytes_that_stay
        ));
    }
    if signed > 0 {
        text.push_str(SIGNATURE_MEANING);
    }
    text.push_str(&format!(
        "Not verified: that these keys belong to the vendors, and that the object had {} of chunks, \
         including these.",
        count(copies, "copy")
    ));
    text
}

#[cfg(test)]
mod tests {
    use super::DeletionReceipts;
    use serde_json::{Value, json};
    use ullage_model::codec;
    use ullage_model::ids::{ChunkId, ClusterId, CopyId, LeaseId, VendorId};
    use ullage_protocol::agent::{DELETION_CONTEXT, DeletedCopies};
    use ullage_protocol::ed25519::SigningKey;

    fn copy(counter: u32) -> CopyId {
        let lease = LeaseId(7);
        CopyId {
            chunk: ChunkId { lease, counter },
            lease,
        }
    }

    /// Vendor 3 has deleted copies 0 and 1, of which copy 1 belongs to the object.
    fn document() -> Value {
        let key = SigningKey::from_seed(&[7; 32]);
        let list = DeletedCopies {
            cluster: ClusterId(1),
            vendor: VendorId(3),
            copies: vec![copy(0), copy(1)],
        };
        let signed = [DELETION_CONTEXT, &codec::encode(&list)].concat();
        json!({
            "ullage": "erasure receipts", "version": 1, "cluster": ClusterId(1).to_string(),
            "release": "0", "bucket": "cellar", "key": "wine", "version_id": null, "etag": "e", "bytes": 5,
            "bytes_that_stay": 0, "released": "2026-12-22T08:00:00.000Z", "state": "done", "about": "",
            "vendors": [{ "vendor": 3, "name": "v3", "public_key": hex::encode(key.public_key().0), "copies": 1, "signed": 1,
                          "waiting": 0, "not_asked": 0, "asked_again": "gone" }],
            "receipts": [{ "vendor": 3, "copies": [copy(1).to_string()], "signature": hex::encode(key.sign(&signed).0),
                           "signed": hex::encode(signed) }],
            "next": null,
        })
    }

    #[test]
    fn distinguishes_pending_deletion_from_nothing_to_delete() {
        let mut early = document();
        early["vendors"] = json!([]);
        early["receipts"] = json!([]);
        let no_copies = DeletionReceipts::verify(early.clone()).unwrap().summary();
        assert!(no_copies.contains("no vendor held a copy"), "{no_copies}");
        early["state"] = json!("erasing");
        let summary = DeletionReceipts::verify(early).unwrap().summary();
        assert!(
            summary.contains("nothing yet") && !summary.contains("0 copies"),
            "{summary}"
        );
    }

    #[test]
    fn accepts_valid_receipts_and_rejects_tampered_documents() {
        let summary = DeletionReceipts::verify(document()).unwrap().summary();
        assert!(
            summary.contains("deleted 1 copy") && summary.contains("v3 signed for 1"),
            "{summary}"
        );
        let changes: [(&str, Value, &str); 9] = [
            ("/cluster", json!("0"), "another cluster"),
            ("/vendors/0/public_key", json!("00".repeat(32)), "signature"),
            ("/vendors/0/public_key", json!("x"), "key"),
            ("/vendors/0/signed", json!(2), "receipts for 1"),
            ("/vendors/0/vendor", json!(4), "held no copy"),
            ("/vendors/0/asked_again", json!("still there"), "still had one"),
            (
                "/receipts/0/copies/0",
                json!(copy(2).to_string()),
                "has not signed for",
            ),
            ("/receipts/0/signature", json!("00".repeat(64)), "signature"),
            ("/next", json!("12"), "longer document"),
        ];
        for (at, value, expected) in changes {
            let mut changed = document();
            *changed.pointer_mut(at).unwrap() = value;
            let error = format!("{:#}", DeletionReceipts::verify(changed).err().unwrap());
            assert!(error.contains(expected), "{at}: {error}");
        }
    }

    #[test]
    fn total_number_of_copies_is_reported_as_unverified() {
        // The holder of a document can omit a vendor that has not signed, or add one.
        let mut with_another = document();
        let mut another = with_another["vendors"][0].clone();
        another["vendor"] = json!(4);
        for (field, value) in [("copies", 2), ("signed", 0), ("waiting", 2)] {
            another[field] = json!(value);
        }
        with_another["vendors"].as_array_mut().unwrap().push(another);
        for (document, all) in [(document(), "had 1 copy of"), (with_another, "had 3 copies")] {
            let summary = DeletionReceipts::verify(document).unwrap().summary();
            let (proven, trusted) = summary.split_once("Not verified").unwrap();
            assert!(trusted.contains(all) && !proven.contains("of the"), "{summary}");
        }
    }
}
