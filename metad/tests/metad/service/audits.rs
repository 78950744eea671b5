//! Storage audits classify each vendor by its responses. Only vendors that send false proofs or fail
//! repeatedly are drained.

use crate::fakes::{GIB, Gateway, Node, Vendor, device, eventually};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;
use ullage_model::digest_tree::{Excerpt, ExcerptBuilder};
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::query;
use ullage_model::fat::rows::StandingRow;
use ullage_model::ids::{ChunkId, CopyId, Digest, VendorId};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::units::stored_bytes;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply};
use ullage_protocol::audit::{AuditOrder, AuditReadError, AuditResponse};

/// Plaintext size of each chunk. It spans several leaves of the digest tree.
const BYTES: u64 = 100_000;
/// Each vendor is audited 100 times per second.
const PER_DAY: u32 = 8_640_000;

/// How a vendor responds to an audit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AuditBehaviour {
    /// Sends a correct proof.
    Honest,
    /// Sends the correct digests with zeros in place of the data, as if it had discarded the data.
    DigestsOnly,
    /// Sends a different part than the one requested.
    WrongPart,
    /// Replays its first proof for every request.
    ReplayFirst,
    /// Reports that it does not have the copy.
    CopyMissing,
    /// Reports that it cannot read the copy at the moment.
    Unavailable,
    /// Sends heartbeats but no audit responses.
    NoResponse,
}

/// Returns the stored bytes of a chunk.
fn bytes(chunk: ChunkId) -> Vec<u8> {
    let length = stored_bytes(BYTES);
    (0..length)
        .map(|at| (at * 31 % 251).to_le_bytes()[0] ^ chunk.counter.to_le_bytes()[0])
        .collect()
}

fn excerpt(order: &AuditOrder, at: u64) -> Excerpt {
    let mut excerpting = ExcerptBuilder::new(order.stored_bytes, at);
    excerpting.update(&bytes(order.copy.chunk));
    excerpting.finish().unwrap()
}

impl AuditBehaviour {
    fn respond(self, order: &AuditOrder, first: &mut Option<Excerpt>) -> Option<AuditResponse> {
        let whole = excerpt(order, order.at);
        let result = match self {
            Self::Honest => Ok(whole),
            Self::DigestsOnly => Ok(Excerpt {
                bytes: vec![0; whole.bytes.len()].into(),
                ..whole
            }),
            Self::WrongPart => Ok(excerpt(
                order,
                (order.at + order.stored_bytes / 2) % order.stored_bytes,
            )),
            Self::ReplayFirst => Ok(first.get_or_insert(whole).clone()),
            Self::CopyMissing => Err(AuditReadError::NotHere),
            Self::Unavailable => Err(AuditReadError::NotNow),
            Self::NoResponse => return None,
        };
        Some(AuditResponse {
            nonce: order.nonce,
            result,
        })
    }
}

struct AuditedVendor {
    vendor: Arc<Vendor>,
    behaviour: AuditBehaviour,
    first: Option<Excerpt>,
}

impl AuditedVendor {
    /// Sends a heartbeat and returns the audit orders in the reply. The responses are sent with the next
    /// heartbeat.
    async fn report(&mut self, node: &Node) -> Vec<AuditOrder> {
        let reply: HeartbeatReply = self
            .vendor
            .report(node)
            .await
            .expect("the heartbeat should succeed");
        let responses = reply.audits.iter();
        let responses = responses.filter_map(|order| self.behaviour.respond(order, &mut self.first));
        *self.vendor.audits.lock() = Some(responses.collect());
        reply.audits
    }
}

/// Starts a node with the given audit timeout, and one vendor for each behaviour. Each consecutive pair of
/// vendors stores copies of the same chunks.
async fn start_audited_cluster(
    data_dir: &Path,
    timeout_ms: u64,
    behaviours: &[AuditBehaviour],
) -> (Node, Vec<AuditedVendor>, Arc<Gateway>) {
    let node = Node::start_with(data_dir, |config| {
        config.audits_per_day = PER_DAY;
        config.audit_timeout_ms = timeout_ms;
    })
    .await;
    let mut vendors = Vec::new();
    for (number, behaviour) in behaviours.iter().enumerate() {
        let vendor = Vendor::register(&node, &format!("v{number}"), GIB).await;
        vendor.heartbeat(&node).await;
        vendors.push(AuditedVendor {
            vendor,
            behaviour: *behaviour,
            first: None,
        });
    }
    let gateway = Gateway::open(&node).await;
    for pair in vendors.chunks(2) {
        let pair: Vec<&Vendor> = pair
            .iter()
            .map(|start_audited_cluster| &*start_audited_cluster.vendor)
            .collect();
        for number in 0..20 {
            let avoid = vendors
                .iter()
                .map(|start_audited_cluster| start_audited_cluster.vendor.id);
            let avoid = avoid
                .filter(|id| pair.iter().all(|vendor| vendor.id != *id))
                .collect();
            let request = ullage_protocol::metad::AllocateRequest {
                avoid,
                ..gateway.allocate_request(1 << 20)
            };
            let fat = node
                .metad
                .allocate(request)
                .await
                .expect("space should be available");
            let mut chunk = gateway.chunk(fat.lease, BYTES, &pair);
            chunk.digest = Digest::of(&bytes(chunk.chunk));
            let class = gateway.class(&node).await;
            let body = Gateway::body(gateway.blob(), (BYTES, 1 << 20), 0, vec![chunk], class);
            let key = format!("{}-{number}", pair[0].id);
            gateway
                .submit(&node, gateway.finalize(&key, body))
                .await
                .expect("the object should be stored");
        }
    }
    (node, vendors, gateway)
}

async fn standings(node: &Node) -> BTreeMap<VendorId, StandingRow> {
    match node.query(Query::Standings).await {
        QueryResponse::Standings(rows) => rows.into_iter().collect(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_vendors_without_the_data_fail_audits_whatever_they_send() {
    let data_dir = TempDir::new().unwrap();
    let behaviours = [
        AuditBehaviour::Honest,
        AuditBehaviour::DigestsOnly,
        AuditBehaviour::Honest,
        AuditBehaviour::WrongPart,
        AuditBehaviour::Honest,
        AuditBehaviour::ReplayFirst,
        AuditBehaviour::Honest,
        AuditBehaviour::CopyMissing,
    ];
    let (node, mut vendors, _gateway) = start_audited_cluster(data_dir.path(), 60_000, &behaviours).await;
    eventually("the dishonest vendors are distrusted", async || {
        for vendor in &mut vendors {
            vendor.report(&node).await;
        }
        let standings = standings(&node).await;
        let standing_of =
            |audited: &AuditedVendor| standings.get(&audited.vendor.id).copied().unwrap_or_default();
        vendors.iter().all(|audited| match audited.behaviour {
            AuditBehaviour::Honest => standing_of(audited).audits.passed >= 20,
            _ => standing_of(audited).distrusted.is_some(),
        })
    })
    .await;
    let rows = node.metad.rows();
    for (vendor, standing) in standings(&node).await {
        let audited = vendors
            .iter()
            .find(|audited| audited.vendor.id == vendor)
            .unwrap();
        let audits = standing.audits;
        let is_drained = query::vendor_plan(&**rows, vendor).unwrap().drain.is_some();
        let is_honest = audited.behaviour == AuditBehaviour::Honest;
        assert_eq!(is_drained, !is_honest, "{:?}: {standing:?}", audited.behaviour);
        let failed = audits.wrong + audits.slow + audits.cannot_tell + audits.offline;
        assert_eq!(failed == 0, is_honest, "{:?}: {standing:?}", audited.behaviour);
    }
    drop(rows);
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn distinguishes_offline_slow_and_inconclusive_audits_and_keeps_the_copies() {
    let data_dir = TempDir::new().unwrap();
    let behaviours = [
        AuditBehaviour::Honest,
        AuditBehaviour::NoResponse,
        AuditBehaviour::Honest,
        AuditBehaviour::Unavailable,
    ];
    let (node, mut vendors, _gateway) = start_audited_cluster(data_dir.path(), 400, &behaviours).await;
    eventually("each vendor has its expected audit result", async || {
        for vendor in &mut vendors {
            vendor.report(&node).await;
        }
        let standings = standings(&node).await;
        let standing_of = |at: usize| standings.get(&vendors[at].vendor.id).copied().unwrap_or_default();
        standing_of(1).audits.slow > 0
            && standing_of(3).audits.cannot_tell > 0
            && standing_of(0).audits.passed > 0
    })
    .await;
    let unresponsive = vendors.remove(2);
    // Advance the clock past the heartbeat timeout. The other vendors keep sending heartbeats.
    node.clock.advance(node.metad.config().stale_ms + 1);
    eventually("the unresponsive vendor is counted as offline", async || {
        for vendor in &mut vendors {
            vendor.report(&node).await;
        }
        let standings = standings(&node).await;
        let standing = standings
            .get(&unresponsive.vendor.id)
            .copied()
            .unwrap_or_default();
        standing.audits.offline > 0
    })
    .await;
    for (vendor, StandingRow { audits, .. }) in standings(&node).await {
        assert_eq!(audits.wrong, 0, "{vendor}");
    }
    let counts = query::chunk_counts(&**node.metad.rows()).unwrap();
    assert_eq!((counts.last, counts.lost), (0, 0), "{counts:?}");
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_of_a_copy_is_repeated_until_the_vendor_proves_it() {
    let data_dir = TempDir::new().unwrap();
    for behaviour in [AuditBehaviour::Unavailable, AuditBehaviour::NoResponse] {
        let data_dir = data_dir.path().join(format!("{behaviour:?}"));
        let (node, mut vendors, _gateway) =
            start_audited_cluster(&data_dir, 50, &[AuditBehaviour::Honest, behaviour]).await;
        // The audit orders, as they arrived. The outcome of the very first may be unknown, in which case the
        // leader audits a different copy next.
        let mut audited_copies: Vec<(u64, CopyId)> = Vec::new();
        let repeated_copy = |audited_copies: &[(u64, CopyId)]| {
            let last: BTreeSet<CopyId> = audited_copies
                .iter()
                .rev()
                .take(4)
                .map(|(_, copy)| *copy)
                .collect();
            (audited_copies.len() >= 4 && last.len() == 1)
                .then(|| last.into_iter().next())
                .flatten()
        };
        eventually("the same copy is audited repeatedly", async || {
            vendors[0].report(&node).await;
            let orders = vendors[1].report(&node).await;
            let known = |nonce| audited_copies.iter().any(|(known, _)| *known == nonce);
            let new: Vec<_> = orders.iter().filter(|order| !known(order.nonce)).collect();
            audited_copies.extend(new.iter().map(|order| (order.nonce, order.copy)));
            repeated_copy(&audited_copies).is_some()
        })
        .await;
        let owed = repeated_copy(&audited_copies);
        vendors[1].behaviour = AuditBehaviour::Honest;
        eventually("other copies are audited", async || {
            vendors[0].report(&node).await;
            let orders = vendors[1].report(&node).await;
            orders.iter().any(|order| Some(order.copy) != owed)
        })
        .await;
        node.stop(&data_dir).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_is_recorded_before_repair_can_remove_the_copy_that_it_found_damaged() {
    for (lost, responds, wrong, points) in [(false, false, 1, 50), (true, true, 1, 50), (true, false, 0, 13)]
    {
        let data_dir = TempDir::new().unwrap();
        let behaviours = [AuditBehaviour::NoResponse; 2];
        let (node, mut vendors, _gateway) = start_audited_cluster(data_dir.path(), 60_000, &behaviours).await;
        let mut orders = Vec::new();
        eventually("the vendor is challenged", async || {
            orders = vendors[0].report(&node).await;
            !orders.is_empty()
        })
        .await;
        let (vendor, copy) = (vendors[0].vendor.id, orders[0].copy);
        let response = AuditBehaviour::CopyMissing.respond(&orders[0], &mut None);
        let heartbeat = Heartbeat {
            damaged: vec![DamagedCopy { copy, lost }],
            audits: Some(Vec::from_iter(response.filter(|_| responds))),
            ..Heartbeat::new(vendor, vec![device(GIB)])
        };
        node.metad.heartbeat(heartbeat).await.unwrap();
        let standing = standings(&node).await.remove(&vendor).unwrap_or_default();
        assert_eq!(
            (standing.audits.wrong, standing.points),
            (wrong, points),
            "{standing:?}"
        );
        node.stop(data_dir.path()).await;
    }
}
