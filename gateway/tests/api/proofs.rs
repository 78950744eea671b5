//! Tests for storage proofs. The gateway checks each vendor's receipt against its request, and rejects a
//! receipt that signs anything else.

use super::Gateway;
use crate::support::agents::ProofBehaviour;
use crate::support::metad::holders;
use std::collections::BTreeSet;
use ullage_admin_api::fat::ProofPage;
use ullage_model::codec;
use ullage_model::fat::rows::CopyState;
use ullage_model::fat::{chunks, query};
use ullage_model::ids::VendorId;
use ullage_model::signature::PublicKey;
use ullage_protocol::proof::{STORAGE_CONTEXT, StorageList};
use ullage_protocol::proof_document::is_signed;

const MIB: usize = 1 << 20;

/// Starts a store that holds one object of eight chunks.
async fn start_with_object() -> Gateway {
    let gateway = Gateway::start().await;
    let client = gateway.client();
    client.send("PUT", "/cellar", &[], b"").await.expect(200);
    let bytes: Vec<u8> = (0..8 * MIB).map(|at| (at % 251) as u8).collect();
    client.send("PUT", "/cellar/key", &[], &bytes).await.expect(200);
    gateway
}

async fn proof(gateway: &Gateway, nonce: u8) -> ProofPage {
    let nonce = hex::encode([nonce; 32]);
    let target = format!("/v1/fat/proof?bucket=cellar&key=key&nonce={nonce}");
    let response = gateway
        .admin_client()
        .send("GET", &target, &[], b"")
        .await
        .expect(200);
    serde_json::from_slice(&response.body).expect("invalid proof page")
}

/// Returns the copies that the proof lists at `vendor`.
fn copies_at(response: &ProofPage, vendor: VendorId) -> BTreeSet<String> {
    let copies = response.proved.page.spans.iter().flat_map(|span| &span.copies);
    let at_vendor = copies.filter(|copy| copy.vendor == vendor.0);
    at_vendor.map(|copy| copy.copy.clone()).collect()
}

/// Returns the copies that `vendor` did not sign for, and the reasons.
fn missing_at(response: &ProofPage, vendor: VendorId) -> (BTreeSet<String>, BTreeSet<&str>) {
    let missing = response.proved.missing.iter().filter(|it| it.vendor == vendor.0);
    missing
        .map(|missing| (missing.copy.clone(), missing.why.as_str()))
        .unzip()
}

/// Returns the vendor of each copy that the FAT marks as damaged.
fn vendors_of_damaged_copies(gateway: &Gateway) -> Vec<VendorId> {
    gateway.metad.read(|rows| {
        let mut found = Vec::new();
        for vendor in gateway.agents.vendors() {
            for (copy, place) in query::copies(rows, vendor, None, 1000).unwrap().0 {
                let chunk = chunks::get(rows, place).unwrap().unwrap().row;
                let rows_at_vendor = chunk.copies.into_iter();
                let rows_at_vendor =
                    rows_at_vendor.filter(|row| row.vendor == vendor && row.lease == copy.lease);
                found.extend(
                    rows_at_vendor.filter_map(|row| (row.state == CopyState::Damaged).then_some(vendor)),
                );
            }
        }
        found
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_vendor_signs_its_copies_with_the_nonce_of_the_proof() {
    let gateway = start_with_object().await;
    let response = proof(&gateway, 7).await;
    let page = &response.proved.page;
    assert_eq!((page.spans.len(), response.next), (8, None));
    assert!(response.proved.missing.is_empty() && response.keys.is_empty());
    let nonce = page.commitment(&response.object).unwrap();
    let mut signed = BTreeSet::new();
    for receipt in &response.proved.receipts {
        let vendor = page
            .vendors
            .iter()
            .find(|it| it.vendor == receipt.vendor)
            .unwrap();
        let key = hex::decode(&vendor.public_key).unwrap().try_into().unwrap();
        let covered = hex::decode(&receipt.signed).unwrap();
        let signature = hex::decode(&receipt.signature).unwrap();
        assert!(is_signed(&PublicKey(key), &covered, &signature));
        let list: StorageList = codec::decode(covered.strip_prefix(STORAGE_CONTEXT).unwrap()).unwrap();
        assert_eq!((list.nonce, list.vendor.0), (nonce, receipt.vendor));
        signed.extend(
            list.copies
                .iter()
                .map(|it| (receipt.vendor, hex::encode(it.copy.to_bytes()))),
        );
    }
    let spans = page.spans.iter().flat_map(|span| &span.copies);
    let listed_copies: BTreeSet<_> = spans.map(|copy| (copy.vendor, copy.copy.clone())).collect();
    assert_eq!(
        (signed, listed_copies.len()),
        (listed_copies.clone(), 16),
        "expected two signed copies of each chunk"
    );
    // A different nonce produces a different commitment.
    let other = proof(&gateway, 8).await;
    assert_ne!(other.proved.page.commitment(&other.object).unwrap(), nonce);
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_receipt_that_does_not_match_the_request() {
    let gateway = start_with_object().await;
    let dishonest = holders(&gateway.metad)[0];
    // Gives every vendor an old receipt that it can replay.
    proof(&gateway, 1).await;
    for behaviour in [
        ProofBehaviour::Replayed,
        ProofBehaviour::OtherNonce,
        ProofBehaviour::OtherCluster,
        ProofBehaviour::OtherVendor,
        ProofBehaviour::OtherKey,
    ] {
        gateway.agents.set_proof_behaviour(dishonest, behaviour);
        let response = proof(&gateway, 2).await;
        let (missing, reasons) = missing_at(&response, dishonest);
        assert_eq!(missing, copies_at(&response, dishonest), "{behaviour:?}");
        assert!(!missing.is_empty());
        let expected_reason = "the vendor's receipt is invalid or does not match the request";
        assert_eq!(reasons, BTreeSet::from([expected_reason]), "{behaviour:?}");
        let receipts = &response.proved.receipts;
        assert!(
            receipts.iter().all(|receipt| receipt.vendor != dishonest.0),
            "{behaviour:?}"
        );
        assert_eq!(
            response.proved.missing.len(),
            missing.len(),
            "only the dishonest vendor's copies should be missing"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_with_wrong_digest_is_reported_as_damaged_but_offline_copy_is_not() {
    let gateway = start_with_object().await;
    let dishonest = holders(&gateway.metad)[0];
    gateway.agents.set_down(dishonest, true);
    let response = proof(&gateway, 1).await;
    assert_eq!(
        missing_at(&response, dishonest).0,
        copies_at(&response, dishonest)
    );
    gateway.agents.set_down(dishonest, false);
    let response = proof(&gateway, 2).await;
    assert!(
        response.proved.missing.is_empty(),
        "copies must not be lost because their vendor was offline"
    );
    gateway
        .agents
        .set_proof_behaviour(dishonest, ProofBehaviour::WrongDigest);
    let response = proof(&gateway, 3).await;
    let (missing, reasons) = missing_at(&response, dishonest);
    assert_eq!(missing, copies_at(&response, dishonest));
    assert_eq!(
        reasons,
        BTreeSet::from(["the vendor's copy differs from the data that was stored"])
    );
    // Damage reports arrive asynchronously.
    for _ in 0..200 {
        if vendors_of_damaged_copies(&gateway).len() == missing.len() {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    assert_eq!(
        vendors_of_damaged_copies(&gateway),
        vec![dishonest; missing.len()]
    );
}
