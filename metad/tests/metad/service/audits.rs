//! Vendors that are audited: each is told apart by what it shows, and only who lies or fails again and again is emptied.

use crate::fakes::{GIB, Gateway, Node, Vendor, eventually};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;
use ullage_model::digest_tree::{Excerpt, ExcerptBuilder};
use ullage_model::fat::query;
use ullage_model::fat::rows::StandingRow;
use ullage_model::ids::{ChunkId, CopyId, Digest, VendorId};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::units::stored_bytes;
use ullage_protocol::agent::HeartbeatReply;
use ullage_protocol::audit::{AuditOrder, AuditReadError, AuditResponse};

/// Plaintext of each chunk: several parts of a digest tree.
const BYTES: u64 = 100_000;
/// A copy of each vendor is asked for a hundred times a second.
const PER_DAY: u32 = 8_640_000;

/// What a vendor does when it is to show something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shows {
    /// What it has.
    All,
    /// The right digests, and zeros instead of the bytes: it has thrown them away.
    DigestsOnly,
    /// Another part than it was asked for.
    AnotherPart,
    /// What it was asked for the first time, whatever it is asked.
    TheFirstAgain,
    /// That it has no such copy.
    Loss,
    /// An excuse.
    Excuses,
    /// Nothing, though it reports.
    Nothing,
    /// That it knows no audits.
    NoPart,
}

/// The stored bytes of a chunk.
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

impl Shows {
    fn answer(self, order: &AuditOrder, first: &mut Option<Excerpt>) -> Option<AuditResponse> {
        let whole = excerpt(order, order.at);
        let result = match self {
            Self::All => Ok(whole),
            Self::DigestsOnly => Ok(Excerpt {
                bytes: vec![0; whole.bytes.len()].into(),
                ..whole
            }),
            Self::AnotherPart => Ok(excerpt(
                order,
                (order.at + order.stored_bytes / 2) % order.stored_bytes,
            )),
            Self::TheFirstAgain => Ok(first.get_or_insert(whole).clone()),
            Self::Loss => Err(AuditReadError::NotHere),
            Self::Excuses => Err(AuditReadError::NotNow),
            Self::Nothing | Self::NoPart => return None,
        };
        Some(AuditResponse {
            nonce: order.nonce,
            result,
        })
    }
}

/// A vendor with what it shows.
struct Audited {
    vendor: Arc<Vendor>,
    shows: Shows,
    first: Option<Excerpt>,
}

impl Audited {
    /// Reports, and answers with the next report what it is asked, which is returned.
    async fn report(&mut self, node: &Node) -> Vec<AuditOrder> {
        let reply: HeartbeatReply = self.vendor.report(node).await.expect("a reply");
        let answers = reply.audits.iter();
        let answers = answers.filter_map(|order| self.shows.answer(order, &mut self.first));
        let answers = (self.shows != Shows::NoPart).then(|| answers.collect());
        *self.vendor.audits.lock().unwrap() = answers;
        reply.audits
    }
}

/// A node that audits and waits so long for answers, with vendors of which each two have copies of the same chunks.
async fn audited(home: &Path, answer_ms: u64, all: &[Shows]) -> (Node, Vec<Audited>, Arc<Gateway>) {
    let node = Node::start_with(home, |config| {
        config.audits_per_day = PER_DAY;
        config.audit_timeout_ms = answer_ms;
    })
    .await;
    let mut vendors = Vec::new();
    for (number, shows) in all.iter().enumerate() {
        let vendor = Vendor::register(&node, &format!("v{number}"), GIB).await;
        vendor.heartbeat(&node).await;
        vendors.push(Audited {
            vendor,
            shows: *shows,
            first: None,
        });
    }
    let gateway = Gateway::open(&node).await;
    for pair in vendors.chunks(2) {
        let pair: Vec<&Vendor> = pair.iter().map(|audited| &*audited.vendor).collect();
        for number in 0..20 {
            let avoid = vendors.iter().map(|audited| audited.vendor.id);
            let avoid = avoid
                .filter(|id| pair.iter().all(|vendor| vendor.id != *id))
                .collect();
            let asking = ullage_protocol::metad::AllocateRequest {
                avoid,
                ..gateway.asking(1 << 20)
            };
            let fat = node.metad.allocate(asking).await.expect("room");
            let mut chunk = gateway.chunk(fat.lease, BYTES, &pair);
            chunk.digest = Digest::of(&bytes(chunk.chunk));
            let class = gateway.class(&node).await;
            let body = Gateway::body(gateway.blob(), (BYTES, 1 << 20), 0, vec![chunk], class);
            let key = format!("{}-{number}", pair[0].id);
            gateway
                .submit(&node, gateway.finalize(&key, body))
                .await
                .expect("stored");
        }
    }
    (node, vendors, gateway)
}

async fn standings(node: &Node) -> BTreeMap<VendorId, StandingRow> {
    match node.ask(Query::Standings).await {
        QueryResponse::Standings(rows) => rows.into_iter().collect(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_lacks_the_bytes_fails_whatever_it_says_and_the_others_do_not() {
    let home = TempDir::new().unwrap();
    let all = [
        Shows::All,
        Shows::DigestsOnly,
        Shows::All,
        Shows::AnotherPart,
        Shows::All,
        Shows::TheFirstAgain,
        Shows::All,
        Shows::Loss,
    ];
    let (node, mut vendors, _gateway) = audited(home.path(), 60_000, &all).await;
    eventually("liars are distrusted", async || {
        for vendor in &mut vendors {
            vendor.report(&node).await;
        }
        let standings = standings(&node).await;
        let of = |audited: &Audited| standings.get(&audited.vendor.id).copied().unwrap_or_default();
        vendors.iter().all(|audited| match audited.shows {
            Shows::All => of(audited).audits.passed >= 20,
            _ => of(audited).distrusted.is_some(),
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
        let is_honest = audited.shows == Shows::All;
        assert_eq!(is_drained, !is_honest, "{:?}: {standing:?}", audited.shows);
        let failed = audits.wrong + audits.slow + audits.cannot_tell + audits.offline;
        assert_eq!(failed == 0, is_honest, "{:?}: {standing:?}", audited.shows);
    }
    drop(rows);
    node.stop(home.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_slow_and_excuses_are_told_apart_and_harm_no_copy() {
    let home = TempDir::new().unwrap();
    let all = [Shows::All, Shows::Nothing, Shows::All, Shows::Excuses];
    let (node, mut vendors, _gateway) = audited(home.path(), 400, &all).await;
    eventually("each has failed in its way", async || {
        for vendor in &mut vendors {
            vendor.report(&node).await;
        }
        let standings = standings(&node).await;
        let of = |at: usize| standings.get(&vendors[at].vendor.id).copied().unwrap_or_default();
        of(1).audits.slow > 0 && of(3).audits.cannot_tell > 0 && of(0).audits.passed > 0
    })
    .await;
    let silent = vendors.remove(2);
    // Its clock goes on by more than a vendor may be silent; the others go on reporting.
    node.clock.forward(node.metad.config().stale_ms + 1);
    eventually("the silent one counts as offline", async || {
        for vendor in &mut vendors {
            vendor.report(&node).await;
        }
        let standings = standings(&node).await;
        let standing = standings.get(&silent.vendor.id).copied().unwrap_or_default();
        standing.audits.offline > 0
    })
    .await;
    for (vendor, StandingRow { audits, .. }) in standings(&node).await {
        assert_eq!(audits.wrong, 0, "{vendor}");
    }
    let counts = query::chunk_counts(&**node.metad.rows()).unwrap();
    assert_eq!((counts.last, counts.lost), (0, 0), "{counts:?}");
    node.stop(home.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_does_not_show_a_copy_is_asked_for_it_until_it_does() {
    let home = TempDir::new().unwrap();
    for excuse in [Shows::Excuses, Shows::Nothing] {
        let home = home.path().join(format!("{excuse:?}"));
        let (node, mut vendors, _gateway) = audited(&home, 50, &[Shows::All, excuse]).await;
        // Orders in the order that they came in. What became of the very first may be unknown, and then another copy is asked for.
        let mut asked: Vec<(u64, CopyId)> = Vec::new();
        let again = |asked: &[(u64, CopyId)]| {
            let last: BTreeSet<CopyId> = asked.iter().rev().take(4).map(|(_, copy)| *copy).collect();
            (asked.len() >= 4 && last.len() == 1)
                .then(|| last.into_iter().next())
                .flatten()
        };
        eventually("it is asked for one copy again and again", async || {
            vendors[0].report(&node).await;
            let orders = vendors[1].report(&node).await;
            let known = |nonce| asked.iter().any(|(known, _)| *known == nonce);
            let new: Vec<_> = orders.iter().filter(|order| !known(order.nonce)).collect();
            asked.extend(new.iter().map(|order| (order.nonce, order.copy)));
            again(&asked).is_some()
        })
        .await;
        let owed = again(&asked);
        vendors[1].shows = Shows::All;
        eventually("it is asked for others", async || {
            vendors[0].report(&node).await;
            let orders = vendors[1].report(&node).await;
            orders.iter().any(|order| Some(order.copy) != owed)
        })
        .await;
        node.stop(&home).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_knows_no_audits_is_named() {
    let home = TempDir::new().unwrap();
    let all = [Shows::All, Shows::NoPart];
    let (node, mut vendors, _gateway) = audited(home.path(), 60_000, &all).await;
    for answers_now in [false, true] {
        if answers_now {
            vendors[1].shows = Shows::All;
        }
        eventually("it is known who takes part", async || {
            for vendor in &mut vendors {
                vendor.report(&node).await;
            }
            let standings = standings(&node).await;
            let of = |at: usize| standings.get(&vendors[at].vendor.id).copied().unwrap_or_default();
            let (first, second) = (of(0), of(1));
            first.no_part.is_none()
                && second.no_part.is_none() == answers_now
                && first.audits.passed > 0
                && (second.audits.passed > 0) == answers_now
        })
        .await;
    }
    node.stop(home.path()).await;
}
