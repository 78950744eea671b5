//! Tests of the life cycle of leases and of the space taken from them.

use super::{LeaseAction, LeasePool, Now};
use crate::error::Error;
use crate::limits::DIRTY_LEASE_TIMEOUT;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::fat::rows::ClassRow;
use ullage_model::ids::{LeaseId, VendorId};
use ullage_model::signature::{PublicKey, Signature};
use ullage_protocol::chunk::AccessToken;
use ullage_protocol::metad::{ProvisionalFat, ProvisionalRow};

fn now(seconds: u64) -> Now {
    Now {
        local: MonotonicTime::from_secs(seconds),
        cluster: ClusterTime(seconds * 1000),
    }
}

fn pool(bytes: u64) -> Arc<LeasePool> {
    let pool = Arc::new(LeasePool::default());
    let token = AccessToken {
        body: Bytes::new(),
        issuer: PublicKey::default(),
        signature: Signature(Bytes::new()),
    };
    let row = |vendor| ProvisionalRow {
        vendor: VendorId(vendor),
        device_class: "ssd".to_owned(),
        bytes,
        access_token: token.clone(),
    };
    let fat = ProvisionalFat {
        lease: LeaseId(1),
        class: "A".to_owned(),
        deadline: ClusterTime(60_000),
        rows: vec![row(1), row(2)],
    };
    assert!(pool.begin_request("A", now(0)).is_some());
    assert!(
        pool.begin_request("A", now(0)).is_none(),
        "only one lease request runs at a time"
    );
    pool.finish_request("A", now(0), Ok(fat));
    pool
}

/// Returns a class named `A`.
fn class(device_class: Option<&str>) -> ClassRow {
    ClassRow {
        name: "A".to_owned(),
        copies: 1,
        write_quorum: 1,
        zones: 0,
        device_class: device_class.map(str::to_owned),
        max_price: None,
        chunk_bytes: 1 << 20,
        pieces: 1,
        settings_version: 1,
        bounds: ullage_model::fat::rows::PlacementConstraints::default(),
        data_shards: None,
    }
}

#[test]
fn leased_space_is_usable_only_if_the_changed_class_allows_it() {
    let pool = pool(100_000);
    assert_eq!(pool.vendors(&class(Some("ssd")), 1000, now(1)).len(), 2);
    let other = class(Some("hdd"));
    assert!(pool.vendors(&other, 1000, now(1)).is_empty());
    assert!(pool.take(&other, VendorId(1), 1000, now(1)).is_none());
    assert!(pool.take(&class(None), VendorId(1), 1000, now(1)).is_some());
}

#[test]
fn unsent_space_is_reused_but_sent_space_is_not() {
    let pool = pool(100_000);
    let placement = pool.take(&class(None), VendorId(1), 60_000, now(1)).unwrap();
    assert!(pool.take(&class(None), VendorId(1), 60_000, now(1)).is_none());
    drop(placement);
    let mut placement = pool.take(&class(None), VendorId(1), 60_000, now(1)).unwrap();
    placement.sent(MonotonicTime::from_secs(1));
    drop(placement);
    assert!(pool.take(&class(None), VendorId(1), 60_000, now(1)).is_none());
    assert!(pool.due_actions(now(2)).is_empty());
    let later = now(2 + DIRTY_LEASE_TIMEOUT.as_secs());
    assert_eq!(
        pool.due_actions(later),
        [
            LeaseAction::Request("A".to_owned()),
            LeaseAction::Return(LeaseId(1))
        ]
    );
}

#[test]
fn lease_with_uncommitted_chunks_is_renewed_instead_of_returned() {
    let pool = pool(100_000);
    let mut placement = pool.take(&class(None), VendorId(1), 60_000, now(1)).unwrap();
    placement.sent(MonotonicTime::from_secs(1));
    let actions = pool.due_actions(now(50));
    assert_eq!(
        actions,
        [
            LeaseAction::Request("A".to_owned()),
            LeaseAction::Renew(LeaseId(1))
        ]
    );
    assert!(
        pool.take(&class(None), VendorId(2), 1000, now(50)).is_none(),
        "the lease's access tokens are about to expire"
    );
    placement.committed(50_000);
    drop(placement);
    assert!(
        pool.due_actions(now(51))
            .contains(&LeaseAction::Return(LeaseId(1)))
    );
}

#[test]
fn rejection_is_cached_briefly() {
    let pool = LeasePool::default();
    assert!(pool.begin_request("A", now(0)).is_some());
    pool.finish_request(
        "A",
        now(0),
        Err((Duration::from_millis(500), Error::NoSpace("full".to_owned()))),
    );
    assert_eq!(
        pool.cached_rejection("A", MonotonicTime::from_millis(499)),
        Some(Error::NoSpace("full".to_owned()))
    );
    assert!(pool.begin_request("A", now(0)).is_none());
    assert_eq!(pool.cached_rejection("A", MonotonicTime::from_millis(500)), None);
    assert!(pool.begin_request("A", now(1)).is_some());
}

#[test]
fn recalled_lease_releases_unused_space() {
    let pool = pool(100_000);
    let _taken = pool.take(&class(None), VendorId(1), 60_000, now(1)).unwrap();
    assert_eq!(
        pool.recall(LeaseId(1)),
        [(VendorId(1), 40_000), (VendorId(2), 100_000)]
    );
    assert!(pool.vendors(&class(None), 1, now(1)).is_empty());
}
