//! In-memory vendor agents. They store bytes, forward chunks along the route and sign receipts like real
//! agents, and can simulate every failure that the gateway must tolerate.

mod heartbeats;
mod signing;

pub use signing::{DeletionBehaviour, ProofBehaviour};

use super::random::Random;
use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use ullage_gateway_core::cluster::agent_client::{
    AgentClient, ChunkStream, PathMeasurement, ReportStream, StoredStream,
};
use ullage_model::codec;
use ullage_model::ids::{ChunkId, ClusterId, CopyId, DeviceId, Digest, LeaseId, SessionId, VendorId};
use ullage_model::limits::{FRAME_BYTES, FRAME_TAG_BYTES};
use ullage_model::signature::Signature;
use ullage_model::traffic::TrafficReport;
use ullage_model::units::{disk_space, frames, stored_bytes};
use ullage_protocol::chunk::{
    AccessTokenBody, ChunkHeader, ChunkPart, ChunkRejection, Hop, HopReport, PieceReceipt, RECEIPTS_CONTEXT,
    ReadRequest, Receipt, ReceiptList, SignedReceipts, TokenAction,
};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::proof::{ProveReply, ProveRequest};

pub const CLUSTER: ClusterId = ClusterId(77);

/// A fault that a vendor can simulate when it receives a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The receipt contains the wrong digest.
    WrongDigest,
    /// The receipt is signed with the wrong key.
    WrongSignature,
    /// The receipt has no signature, like one for the vendor's own process.
    NoSignature,
    /// The vendor accepts the chunk and never responds.
    Unresponsive,
    /// The report stream ends prematurely.
    TruncatedReports,
    /// The vendor rejects the chunk as overloaded, without storing anything.
    Overloaded,
    /// The vendor reports that it is out of space.
    Full,
    /// The vendor stores the chunk after a delay.
    Slow,
    /// The vendor stores the chunk, but cannot reach the next hop.
    BrokenLink,
    /// The vendor stores the chunk, but forwards corrupted bytes with the original digest.
    AltersBytes,
    /// The vendor stores the chunk, but forwards corrupted bytes with a matching digest.
    AltersBytesAndDigest,
    /// The vendor stores the chunk, but forwards it under a different chunk ID.
    AltersHeader,
    /// The vendor stores the chunk, but tampers with the reports of the next hop.
    AltersReports,
}

pub const WRITE_FAULTS: [Fault; 13] = [
    Fault::WrongDigest,
    Fault::WrongSignature,
    Fault::NoSignature,
    Fault::Unresponsive,
    Fault::TruncatedReports,
    Fault::Overloaded,
    Fault::Full,
    Fault::Slow,
    Fault::BrokenLink,
    Fault::AltersBytes,
    Fault::AltersBytesAndDigest,
    Fault::AltersHeader,
    Fault::AltersReports,
];

#[derive(Debug)]
struct Agent {
    key: SigningKey,
    capacity: u64,
    copies: BTreeMap<CopyId, Bytes>,
    closed: BTreeSet<LeaseId>,
    used: BTreeMap<LeaseId, u64>,
    down: bool,
    traffic: TrafficReport,
    is_uncompared: bool,
    deletion_behaviour: DeletionBehaviour,
    proof_behaviour: ProofBehaviour,
    /// The first storage receipt that this vendor signed.
    first_proof: Option<ProveReply>,
}

#[derive(Debug)]
pub struct Agents {
    agents: Mutex<BTreeMap<VendorId, Agent>>,
    unregistered: Mutex<Vec<Agent>>,
    random: Random,
    /// The percentage of chunk writes that get a fault, and the faults to choose from.
    write_faults: Mutex<(u64, Vec<Fault>)>,
    /// The percentage of reads that get a fault.
    read_faults: Mutex<u64>,
    /// If set, write faults affect only this vendor.
    faulty: Mutex<Option<VendorId>>,
    /// The receiver of each chunk, with the remaining hops of its route.
    sent: Mutex<Vec<(VendorId, ChunkId, Vec<Hop>)>>,
    /// Vendors that neither accept data nor respond, like a suspended process.
    stopped: Mutex<BTreeSet<VendorId>>,
    /// The number of chunk reads.
    reads: AtomicU64,
    /// The vendor and time of each probe received.
    probes: Mutex<Vec<(VendorId, tokio::time::Instant)>>,
}

impl Agents {
    pub fn new(vendors: usize, capacity: u64, seed: u64) -> Arc<Self> {
        let agent = |at: usize| Agent {
            key: SigningKey::from_seed(&[at as u8 + 1; 32]),
            capacity,
            copies: BTreeMap::new(),
            closed: BTreeSet::new(),
            used: BTreeMap::new(),
            down: false,
            traffic: TrafficReport::default(),
            is_uncompared: false,
            deletion_behaviour: DeletionBehaviour::default(),
            proof_behaviour: ProofBehaviour::default(),
            first_proof: None,
        };
        Arc::new(Self {
            agents: Mutex::default(),
            unregistered: Mutex::new((0..vendors).map(agent).collect()),
            random: Random::new(seed ^ 0x6167_656e),
            write_faults: Mutex::default(),
            read_faults: Mutex::default(),
            faulty: Mutex::default(),
            sent: Mutex::default(),
            stopped: Mutex::default(),
            reads: AtomicU64::new(0),
            probes: Mutex::default(),
        })
    }

    pub fn vendors(&self) -> Vec<VendorId> {
        self.agents.lock().keys().copied().collect()
    }

    pub fn set_write_faults(&self, percent: u64, faults: &[Fault]) {
        *self.write_faults.lock() = (percent, faults.to_vec());
    }

    pub fn set_read_faults(&self, percent: u64) {
        *self.read_faults.lock() = percent;
    }

    pub fn set_down(&self, vendor: VendorId, down: bool) {
        self.with(vendor, |agent| agent.down = down);
    }

    /// Flips a bit in every copy at `vendor`.
    pub fn damage_all(&self, vendor: VendorId) {
        self.with(vendor, |agent| {
            for bytes in agent.copies.values_mut() {
                let mut changed = BytesMut::from(&bytes[..]);
                let at = changed.len() / 2;
                changed[at] ^= 1;
                *bytes = changed.freeze();
            }
        });
    }

    pub fn take_copy(&self, vendor: VendorId, copy: CopyId) -> Bytes {
        self.with(vendor, |agent| agent.copies.remove(&copy).unwrap())
    }

    pub fn insert_copy(&self, vendor: VendorId, copy: CopyId, stored: Bytes) {
        self.with(vendor, |agent| agent.copies.insert(copy, stored));
    }

    pub fn copies(&self, vendor: VendorId) -> Vec<CopyId> {
        self.with(vendor, |agent| agent.copies.keys().copied().collect())
    }

    fn with<T>(&self, vendor: VendorId, change: impl FnOnce(&mut Agent) -> T) -> T {
        change(self.agents.lock().get_mut(&vendor).unwrap())
    }

    /// Injects `fault` into every chunk that `vendor` receives. Other vendors work normally.
    pub fn set_faulty(&self, vendor: VendorId, fault: Fault) {
        *self.faulty.lock() = Some(vendor);
        self.set_write_faults(100, &[fault]);
    }

    /// Returns every chunk that a vendor stored or rejected, with the remaining hops of its route.
    pub fn sent(&self) -> Vec<(VendorId, ChunkId, Vec<VendorId>)> {
        let sent = self.sent.lock();
        let hops = |route: &[Hop]| route.iter().map(|hop| hop.vendor).collect();
        sent.iter()
            .map(|(vendor, chunk, route)| (*vendor, *chunk, hops(route)))
            .collect()
    }

    /// Returns the number of chunk reads so far.
    pub fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    /// Suspends or resumes `vendor`. While suspended, it neither accepts data nor responds.
    pub fn set_stopped(&self, vendor: VendorId, stopped: bool) {
        let mut all = self.stopped.lock();
        if stopped {
            all.insert(vendor);
        } else {
            all.remove(&vendor);
        }
    }

    /// Returns the times at which `vendor` was probed.
    pub fn probes(&self, vendor: VendorId) -> Vec<tokio::time::Instant> {
        let probes = self.probes.lock();
        let of_vendor = probes.iter().filter(|(probed, _)| *probed == vendor);
        of_vendor.map(|(_, at)| *at).collect()
    }

    pub async fn wait_while_stopped(&self, vendor: VendorId) {
        while self.stopped.lock().contains(&vendor) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn write_fault(&self, vendor: VendorId) -> Option<Fault> {
        let faulty = *self.faulty.lock();
        if faulty.is_some_and(|faulty| faulty != vendor) {
            return None;
        }
        let faults = self.write_faults.lock();
        if !self.random.percent(faults.0) {
            return None;
        }
        let at = self.random.below(faults.1.len() as u64) as usize;
        faults.1.get(at).copied()
    }

    /// Stores a complete chunk at `vendor`, then forwards it to the remaining hops.
    fn store_and_forward(
        self: Arc<Self>,
        vendor: VendorId,
        mut header: ChunkHeader,
        parts: Vec<ChunkPart>,
        reports: mpsc::UnboundedSender<HopReport>,
    ) -> BoxFuture<'static, ()> {
        async move {
            self.wait_while_stopped(vendor).await;
            let fault = self.write_fault(vendor);
            let own = header.route.remove(0);
            assert_eq!(
                own.vendor, vendor,
                "the first hop of a route must be its receiver"
            );
            tokio::time::sleep(Duration::from_millis(1 + self.random.below(4))).await;
            match fault {
                Some(Fault::Unresponsive) => std::future::pending().await,
                Some(Fault::TruncatedReports) => return,
                Some(Fault::Slow) => tokio::time::sleep(Duration::from_secs(3)).await,
                _ => {}
            }
            let failed = |vendor, from, refusal| HopReport::Failed {
                vendor,
                from,
                refusal,
            };
            match self.store(vendor, &own.access_token.body, &header, own.lease, &parts, fault) {
                Ok(receipts) => drop(reports.send(HopReport::Stored { vendor, receipts })),
                Err(refusal) => drop(reports.send(failed(vendor, None, refusal))),
            }
            let Some(next) = header.route.first().map(|hop| hop.vendor) else {
                return;
            };
            if fault == Some(Fault::BrokenLink) {
                let refusal = ChunkRejection::Link("broken".to_owned());
                drop(reports.send(failed(next, Some(vendor), refusal)));
                return;
            }
            let (parts, reports) = alter(fault, &mut header, parts, reports);
            Arc::clone(&self)
                .store_and_forward(next, header, parts, reports)
                .await;
        }
        .boxed()
    }

    fn store(
        &self,
        vendor: VendorId,
        grant: &Bytes,
        header: &ChunkHeader,
        lease: LeaseId,
        parts: &[ChunkPart],
        fault: Option<Fault>,
    ) -> Result<SignedReceipts, ChunkRejection> {
        let needed = disk_space(header.plaintext_bytes, header.pieces);
        self.sent
            .lock()
            .push((vendor, header.chunk, header.route.clone()));
        match fault {
            Some(Fault::Overloaded) => return Err(ChunkRejection::Overloaded),
            Some(Fault::Full) => return Err(ChunkRejection::Full { needed }),
            _ => {}
        }
        let grant: AccessTokenBody = codec::decode(grant).unwrap();
        assert_eq!((grant.vendor, grant.session), (vendor, header.owner));
        let TokenAction::Write {
            lease: token_lease,
            bytes: cap,
            ..
        } = grant.action
        else {
            panic!("expected an access token for writing")
        };
        assert_eq!(token_lease, lease);
        let mut stored = BytesMut::new();
        for part in parts {
            match part {
                ChunkPart::Data(bytes) => stored.extend_from_slice(bytes),
                ChunkPart::End(digest) if Digest::of(&stored) != *digest => {
                    return Err(ChunkRejection::Damaged);
                }
                ChunkPart::End(_) => {}
            }
        }
        assert_eq!(stored.len() as u64, stored_bytes(header.plaintext_bytes));
        let stored = stored.freeze();
        let copy = CopyId {
            chunk: header.chunk,
            lease,
        };
        let mut agents = self.agents.lock();
        let agent = agents.get_mut(&vendor).unwrap();
        if agent.down {
            return Err(ChunkRejection::Link("down".to_owned()));
        }
        if agent.closed.contains(&lease) {
            return Err(ChunkRejection::LeaseClosed(lease));
        }
        match agent.copies.get(&copy) {
            // An identical retry gets the same response.
            Some(before) if *before == stored => {}
            Some(_) => {
                return Err(ChunkRejection::Header(
                    "a copy with this ID already exists".to_owned(),
                ));
            }
            None => {
                let used = agent.used.entry(lease).or_default();
                *used += needed;
                assert!(
                    *used <= cap,
                    "the gateway exceeded its access token's limit: {used} of {cap} bytes"
                );
                agent.copies.insert(copy, stored.clone());
            }
        }
        let mut receipt = receipt(copy, &stored, header);
        if fault == Some(Fault::WrongDigest) {
            receipt.digest.0[0] ^= 1;
        }
        let forger = SigningKey::from_seed(&[99; 32]);
        let key = if fault == Some(Fault::WrongSignature) {
            &forger
        } else {
            &agent.key
        };
        let mut signed = sign(key, vendor, header.owner, receipt);
        if fault == Some(Fault::NoSignature) {
            signed.signature.0.clear();
        }
        Ok(signed)
    }

    fn read_frames(&self, vendor: VendorId, request: &ReadRequest) -> Result<Bytes, ChunkRejection> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let grant: AccessTokenBody = codec::decode(&request.access_token.body).unwrap();
        assert_eq!((grant.vendor, grant.session), (vendor, request.session));
        assert_eq!(grant.action, TokenAction::Read);
        self.with(vendor, |agent| {
            if agent.down {
                return Err(ChunkRejection::Link("down".to_owned()));
            }
            let stored = agent
                .copies
                .get(&request.copy)
                .ok_or(ChunkRejection::NotFound(request.copy))?;
            let frame = (FRAME_BYTES + FRAME_TAG_BYTES) as usize;
            let start = request.first_frame as usize * frame;
            let end = (start + request.frames as usize * frame).min(stored.len());
            assert!(request.frames > 0 && start < end);
            Ok(stored.slice(start..end))
        })
    }
}

/// Applies the tampering faults to a chunk that is being forwarded, and to the reports that come back.
fn alter(
    fault: Option<Fault>,
    header: &mut ChunkHeader,
    mut parts: Vec<ChunkPart>,
    reports: mpsc::UnboundedSender<HopReport>,
) -> (Vec<ChunkPart>, mpsc::UnboundedSender<HopReport>) {
    if matches!(fault, Some(Fault::AltersBytes | Fault::AltersBytesAndDigest)) {
        let mut all = BytesMut::new();
        let mut end = None;
        for part in &parts {
            match part {
                ChunkPart::Data(bytes) => all.extend_from_slice(bytes),
                ChunkPart::End(digest) => end = Some(*digest),
            }
        }
        all[0] ^= 1;
        let digest = match fault {
            Some(Fault::AltersBytes) => end.unwrap(),
            _ => Digest::of(&all),
        };
        parts = vec![ChunkPart::Data(all.freeze()), ChunkPart::End(digest)];
    }
    match fault {
        Some(Fault::AltersHeader) => header.chunk.counter ^= 1 << 30,
        Some(Fault::AltersReports) => {
            let (sender, mut receiver) = mpsc::unbounded_channel();
            tokio::spawn(async move {
                while let Some(mut report) = receiver.recv().await {
                    if let HopReport::Stored { receipts, .. } = &mut report {
                        let mut body = BytesMut::from(&receipts.body[..]);
                        let last = body.len() - 1;
                        body[last] ^= 1;
                        receipts.body = body.freeze();
                    }
                    drop(reports.send(report));
                }
            });
            return (parts, sender);
        }
        _ => {}
    }
    (parts, reports)
}

fn receipt(copy: CopyId, stored: &Bytes, header: &ChunkHeader) -> Receipt {
    let frames = u32::try_from(frames(header.plaintext_bytes)).unwrap();
    let count = header.pieces.min(frames);
    let mut pieces = Vec::new();
    let mut first_frame = 0;
    for piece in 0..count {
        let frames = (frames - first_frame) / (count - piece);
        let device = DeviceId(piece % 2);
        pieces.push(PieceReceipt {
            device,
            first_frame,
            frames,
        });
        first_frame += frames;
    }
    Receipt {
        copy,
        digest: Digest::of(stored),
        plaintext_bytes: header.plaintext_bytes,
        pieces,
    }
}

fn sign(key: &SigningKey, vendor: VendorId, session: SessionId, receipt: Receipt) -> SignedReceipts {
    let body = codec::encode(&ReceiptList {
        cluster: CLUSTER,
        vendor,
        session,
        receipts: vec![receipt],
    });
    SignedReceipts {
        signature: signed(key, RECEIPTS_CONTEXT, &body),
        body,
    }
}

fn signed(key: &SigningKey, context: &[u8], body: &[u8]) -> Signature {
    key.sign(&[context, body].concat())
}

/// The gateway's client for the in-memory agents.
#[derive(Debug)]
pub struct MockAgentClient(pub Arc<Agents>);

impl AgentClient for MockAgentClient {
    fn prove(
        &self,
        to: VendorId,
        request: ProveRequest,
    ) -> BoxFuture<'static, Result<ProveReply, ChunkRejection>> {
        std::future::ready(self.0.sign_storage_receipt(to, &request)).boxed()
    }

    fn probe(&self, to: VendorId) -> Option<BoxFuture<'static, Result<PathMeasurement, ChunkRejection>>> {
        let agents = Arc::clone(&self.0);
        let probe = async move {
            agents.probes.lock().push((to, tokio::time::Instant::now()));
            if agents.with(to, |agent| agent.down) {
                tokio::time::sleep(Duration::from_secs(4)).await;
                return Err(ChunkRejection::Link("down".to_owned()));
            }
            tokio::time::sleep(Duration::from_millis(to.0)).await;
            Ok(PathMeasurement {
                round_trip: Duration::from_millis(to.0),
                hops: Some(u8::try_from(to.0).unwrap()),
                lost: 0,
            })
        };
        Some(probe.boxed())
    }

    fn put_chunk(
        &self,
        to: VendorId,
        header: ChunkHeader,
        mut parts: ChunkStream,
    ) -> BoxFuture<'static, Result<ReportStream, ChunkRejection>> {
        let agents = Arc::clone(&self.0);
        async move {
            if agents.with(to, |agent| agent.down) {
                return Err(ChunkRejection::Link("down".to_owned()));
            }
            let mut received = Vec::new();
            agents.wait_while_stopped(to).await;
            while let Some(part) = parts.next().await {
                agents.wait_while_stopped(to).await;
                received.push(part?);
            }
            let (sender, receiver) = mpsc::unbounded_channel();
            // Continues even if the gateway has aborted the request, as a real agent may.
            tokio::spawn(agents.store_and_forward(to, header, received, sender));
            let reports = stream::unfold(receiver, |mut receiver| async move {
                receiver.recv().await.map(|report| (report, receiver))
            });
            Ok(reports.boxed())
        }
        .boxed()
    }

    fn read(
        &self,
        to: VendorId,
        request: ReadRequest,
    ) -> BoxFuture<'static, Result<StoredStream, ChunkRejection>> {
        let agents = Arc::clone(&self.0);
        async move {
            agents.wait_while_stopped(to).await;
            tokio::time::sleep(Duration::from_millis(agents.random.below(3))).await;
            let mut bytes = agents.read_frames(to, &request)?;
            let faults = *agents.read_faults.lock();
            if agents.random.percent(faults) {
                match agents.random.below(5) {
                    0 => return Err(ChunkRejection::NotReady),
                    1 => std::future::pending().await,
                    2 => bytes = bytes.slice(..bytes.len() / 2),
                    3 => tokio::time::sleep(Duration::from_secs(2)).await,
                    _ => {
                        let mut changed = BytesMut::from(&bytes[..]);
                        let at = agents.random.below(changed.len() as u64) as usize;
                        changed[at] ^= 4;
                        bytes = changed.freeze();
                    }
                }
            }
            let step = 1 + agents.random.below(80_000) as usize;
            let pieces: Vec<_> = (0..bytes.len().div_ceil(step))
                .map(|at| Ok(bytes.slice(at * step..bytes.len().min((at + 1) * step))))
                .collect();
            Ok(stream::iter(pieces).boxed())
        }
        .boxed()
    }
}
