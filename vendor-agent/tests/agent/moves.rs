//! Tests, on real files, for sending copies to other vendors on the leader's orders, and for reconciling the
//! local FAT with the FAT.

use crate::support::*;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use tempfile::TempDir;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::ids::{CopyId, Digest, LeaseId, VendorId};
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection, Hop};
use ullage_protocol::repair::{SendOrder, SendResult};

const BYTES: u64 = 300_000;
/// The lease under which moved copies are placed.
const MOVED: LeaseId = LeaseId(50);

/// Two vendors that can reach each other.
struct VendorPair {
    from: RunningAgent,
    to: RunningAgent,
    directory: TempDir,
}

impl VendorPair {
    async fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let peers = Arc::new(Peers::default());
        let mut running = Vec::new();
        for vendor in [1, 2] {
            let metad = FakeMetad::new(vendor);
            let dir = directory.path().join(vendor.to_string());
            std::fs::create_dir(&dir).unwrap();
            let environment = environment(Arc::clone(&metad), Arc::clone(&peers));
            running.push(start_with(config(&dir, 1), environment, metad, &peers).await);
        }
        let to = running.remove(1);
        let from = running.remove(0);
        Self { from, to, directory }
    }

    fn order(&self, copy: CopyId, digest: Digest, to: VendorId) -> SendOrder {
        let hop = Hop {
            vendor: to,
            lease: MOVED,
            access_token: write_token(to, MOVED),
        };
        SendOrder {
            copy,
            header: ChunkHeader {
                route: vec![hop],
                ..header(to, copy, BYTES, 1)
            },
            digest,
        }
    }

    /// Issues send orders and returns the reported results.
    async fn send(&self, orders: Vec<SendOrder>) -> Vec<SendResult> {
        let count = orders.len();
        self.from.metad.with(|state| state.send = orders);
        self.from.agent.trigger_heartbeat();
        self.from
            .metad
            .until("all send orders have a result", |state| state.sent.len() >= count)
            .await;
        self.from.metad.with(|state| std::mem::take(&mut state.sent))
    }
}

fn moved(copy: CopyId) -> CopyId {
    CopyId { lease: MOVED, ..copy }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_is_sent_to_another_vendor_intact_and_stored_once() {
    let pair = VendorPair::new().await;
    let (name, other) = (copy(1, 7), VendorId(2));
    let receipt = put_ok(&pair.from.agent, name, BYTES, 1).await;
    let results = pair.send(vec![pair.order(name, receipt.digest, other)]).await;
    assert_eq!(results.len(), 1);
    assert_eq!(
        (results[0].copy, results[0].to, results[0].lease),
        (name, other, MOVED)
    );
    assert!(results[0].result.is_ok(), "{:?}", results[0].result);
    let at_target = pair.to.agent.list_copies(None, 10).await.unwrap();
    assert_eq!(at_target.len(), 1);
    assert_eq!(at_target[0].copy, moved(name));
    let frames = ullage_model::units::frames(BYTES) as u32;
    let sent = read(&pair.to.agent, moved(name), 0, frames).await.unwrap();
    assert!(
        sent == read(&pair.from.agent, name, 0, frames).await.unwrap(),
        "the received bytes differ from the source"
    );
    // A repeated order is acknowledged again, but the copy is not stored twice.
    let again = pair.send(vec![pair.order(name, receipt.digest, other)]).await;
    assert!(again[0].result.is_ok(), "{:?}", again[0].result);
    assert_eq!(pair.to.agent.list_copies(None, 10).await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_that_fails_verification_is_not_sent() {
    let pair = VendorPair::new().await;
    let (good, other) = (copy(1, 7), VendorId(2));
    let receipt = put_ok(&pair.from.agent, good, BYTES, 1).await;
    let flipped = copy(1, 8);
    let flipped_digest = put_ok(&pair.from.agent, flipped, BYTES, 1).await.digest;
    let listed = pair.from.agent.list_copies(None, 10).await.unwrap();
    let piece = listed.iter().find(|local| local.copy == flipped).unwrap().pieces[0].clone();
    let segments = pair.directory.path().join("1/device-0/segments");
    let path = segments.join(format!("{:016x}.seg", piece.segment));
    let file = std::fs::File::options()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let at = u64::from(piece.offset) + 50_000;
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();

    let orders = vec![
        // The FAT's digest does not match the stored bytes.
        pair.order(good, Digest::of(b"others"), other),
        pair.order(flipped, flipped_digest, other),
        pair.order(copy(1, 9), receipt.digest, other),
    ];
    let mut results = pair.send(orders).await;
    results.sort_by_key(|sent| sent.copy);
    for (sent, name) in results.iter().zip([good, flipped]) {
        assert_eq!(sent.result, Err(ChunkRejection::CopyDamaged(name)));
    }
    assert_eq!(results[2].result, Err(ChunkRejection::NotFound(copy(1, 9))));
    assert_eq!(pair.to.agent.list_copies(None, 10).await.unwrap(), []);
    let metad = &pair.from.metad;
    metad
        .until("both copies are reported as damaged", |state| {
            [good, flipped].iter().all(|copy| state.damaged.contains(copy))
        })
        .await;
    // Sending to an unreachable vendor fails, but does not mark the copy as damaged.
    let name = copy(1, 10);
    let digest = put_ok(&pair.from.agent, name, BYTES, 1).await.digest;
    let lost = pair.send(vec![pair.order(name, digest, VendorId(3))]).await;
    assert!(
        matches!(lost[0].result, Err(ChunkRejection::Link(_))),
        "{:?}",
        lost[0].result
    );
    assert!(!metad.with(|state| state.damaged.contains(&name)));
}

#[tokio::test(flavor = "multi_thread")]
async fn local_fat_is_reconciled_with_the_fat() {
    let directory = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(directory.path(), 1, &metad).await;
    let lease = LeaseId(1);
    let mut names = Vec::new();
    for counter in 0..40 {
        put_ok(&running.agent, copy(1, counter), 5000, 1).await;
        names.push(copy(1, counter));
    }
    metad.with(|state| state.referenced.extend(&names));
    metad.close_and_wait(&running.agent, lease).await;
    metad.with(|state| {
        state.closed = ClosedLeases {
            mark: LeaseId(100),
            open: vec![],
        };
    });
    running.agent.trigger_heartbeat();
    let same = running.agent.compare_once().await.unwrap().unwrap();
    assert_eq!((same.copies, same.missing, same.deleted), (40, 0, 0));
    // One copy that is no longer referenced, one that is undecided, and one that this vendor never stored.
    let (gone, undecided, missing) = (names[3], names[17], copy(2, 5));
    metad.with(|state| {
        state.referenced.remove(&gone);
        state.referenced.remove(&undecided);
        state.undecided.insert(undecided);
        state.referenced.insert(missing);
    });
    let differs = running.agent.compare_once().await.unwrap().unwrap();
    assert_eq!((differs.copies, differs.missing, differs.deleted), (38, 1, 0));
    assert_eq!(differs.quarantined, 2);
    metad
        .until("the missing copy is reported", |state| {
            state.damaged.contains(&missing)
        })
        .await;
    let stored_ids: Vec<CopyId> = running
        .agent
        .list_copies(None, 100)
        .await
        .unwrap()
        .iter()
        .filter(|local| !local.erased)
        .map(|local| local.copy)
        .collect();
    assert!(stored_ids.contains(&gone) && stored_ids.contains(&undecided));
    assert_eq!(
        metad.with(|state| state.evaluated.iter().filter(|copy| **copy == names[5]).count()),
        1,
        "a matching copy should be evaluated only once, when its lease closes"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_copy_is_reported_even_while_its_lease_is_open() {
    let directory = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(directory.path(), 1, &metad).await;
    let (present_copy, missing) = (copy(1, 1), copy(1, 2));
    put_ok(&running.agent, present_copy, 5000, 1).await;
    metad.with(|state| state.referenced_open.extend([present_copy, missing]));
    let compared = running.agent.compare_once().await.unwrap().unwrap();
    assert_eq!((compared.missing, compared.deleted), (1, 0));
    metad
        .until("the missing copy is reported", |state| {
            state.damaged.contains(&missing)
        })
        .await;
    assert!(metad.with(|state| !state.damaged.contains(&present_copy)));
    running.stop().await;
}
