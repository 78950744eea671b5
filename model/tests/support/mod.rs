//! An in-memory state machine that runs commands and checks every property that must hold for any command.
//! The tests of `model` share it. It does not include a gateway or a vendor agent.

#![allow(dead_code, reason = "each test binary uses only some of the helpers")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub mod ledger;
pub mod placement_history;
pub mod stripes;

use bytes::Bytes;
use std::collections::BTreeMap;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::{self, decode};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::decide::decide;
use ullage_model::fat::legacy::ClassRow1;
use ullage_model::fat::query;
use ullage_model::fat::query::DeletionPermit;
use ullage_model::fat::rows::{
    Characteristics, ChunkRow, ClassRow, CopyKind, CopyRow, CopyState, DeviceReport, DeviceState, InlineRow,
    PlacementConstraints, SpaceRow,
};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{BlobId, ChunkId, ClusterId, DeviceId, Digest, LeaseId, SessionId, VendorId};
use ullage_model::limits::{CHUNK_BYTES_MIN, COMMAND_BYTES_MAX, LEASE_MS, ROWS_PER_COMMAND};
use ullage_model::namespace::request::SliceCommand;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;
use ullage_model::step::LogPosition;
use ullage_model::store::Memory;
use ullage_model_test_utils::invariants;

/// The device class of vendors created by [`World::vendor`].
pub const HDD: &str = "hdd";
/// The class that every test cluster starts with.
pub const STANDARD: &str = "STANDARD";

/// A single replica of the state machine.
#[derive(Clone, Debug, Default)]
pub struct World {
    pub rows: Memory,
    /// The log index of the last command.
    pub index: u64,
    /// Every command so far, in its encoded form.
    pub log: Vec<(LogPosition, Bytes)>,
    sequences: BTreeMap<SessionId, u64>,
    /// The expected ledger totals, counted since the ledgers were started.
    pub ledger: ledger::ExpectedLedger,
    /// The expected placement history, recorded since the history was started.
    pub history: placement_history::CopySnapshots,
    /// Skips the scans of the whole table that otherwise follow every command.
    pub skip_invariants: bool,
}

/// Returns the `STANDARD` class with the given numbers of copies and zones.
pub fn class(copies: u32, zones: u32) -> ClassRow {
    ClassRow {
        name: STANDARD.to_owned(),
        copies,
        write_quorum: copies / 2 + 1,
        zones,
        device_class: None,
        max_price: None,
        chunk_bytes: CHUNK_BYTES_MIN,
        pieces: 1,
        settings_version: 0,
        bounds: PlacementConstraints::default(),
        data_shards: None,
    }
}

/// Returns the report of a healthy, empty device.
pub fn device(number: u32, class: &str, capacity: u64) -> DeviceReport {
    DeviceReport {
        device: DeviceId(number),
        class: class.to_owned(),
        capacity,
        free: capacity,
        state: DeviceState::Healthy,
    }
}

/// Returns a vendor's registration request. Its key is derived from its name.
pub fn registration(name: &str, zone: &str, devices: Vec<DeviceReport>) -> RegisterRequest {
    RegisterRequest {
        public_key: PublicKey(Digest::of(name.as_bytes()).0),
        name: name.to_owned(),
        characteristics: Characteristics {
            zone: zone.to_owned(),
            ..Characteristics::default()
        },
        devices,
    }
}

impl World {
    /// Creates a cluster whose `STANDARD` class has `copies` copies.
    pub fn new(copies: u32) -> Self {
        Self::with_class(class(copies, 0))
    }

    pub fn with_class(class: ClassRow) -> Self {
        let mut world = Self::default();
        let inline = InlineRow {
            cap_bytes: 4096,
            budget_bytes: 64 * 1024,
            used_bytes: 0,
        };
        let command = Command::Initialise {
            cluster: ClusterId(7),
            classes: vec![ClassRow1::from(&class)],
            inline,
        };
        assert_eq!(world.decide(&command), Reply::Done);
        world
    }

    /// Decides and applies a command, and checks every property that must hold for any command.
    pub fn decide(&mut self, command: &Command) -> Reply {
        self.index += 1;
        let at = LogPosition {
            index: self.index,
            cluster_time: query::cluster_time(&self.rows).unwrap(),
        };
        let encoded = codec::encode(command);
        assert!(encoded.len() <= COMMAND_BYTES_MAX);
        let decoded: Command = decode(&encoded).unwrap();
        assert_eq!(&decoded, command);
        let decision = decide(&self.rows, at, command).unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let again = decide(&self.rows, at, &decoded).unwrap();
        assert_eq!(
            decision, again,
            "deciding {command:?} twice gave different results"
        );
        assert!(
            decision.changes.len() <= ROWS_PER_COMMAND,
            "{command:?} changes too many rows"
        );
        assert_eq!(
            decode::<Reply>(&codec::encode(&decision.reply)).unwrap(),
            decision.reply
        );
        if matches!(decision.reply, Reply::Refused(_)) {
            let stored = usize::from(matches!(command, Command::InSession { .. }));
            assert!(
                decision.changes.len() <= stored,
                "{command:?} was rejected but changes {:?}",
                decision.changes
            );
        }
        self.rows.apply(decision.changes);
        if !self.skip_invariants {
            self.ledger.count(&self.rows);
            self.history.record(&self.rows);
        }
        self.log.push((at, encoded));
        if !self.skip_invariants {
            self.check(command);
        }
        // The gateway does the same, so that a rejection matches at every format level.
        match decision.reply {
            Reply::Refused(rejection) => Reply::Refused(rejection.rendered()),
            reply => reply,
        }
    }

    /// Returns the table of another replica that applies the same log.
    pub fn replayed(&self) -> Memory {
        let mut rows = Memory::default();
        for (at, encoded) in &self.log {
            let decision = decide(&rows, *at, &decode::<Command>(encoded).unwrap()).unwrap();
            rows.apply(decision.changes);
        }
        rows
    }

    fn check(&self, after: &Command) {
        if let Err(error) = invariants::check(&self.rows) {
            panic!("after {after:?}: {error}");
        }
    }

    /// Decides a command that must be rejected, and returns the rejection.
    pub fn rejected(&mut self, command: &Command) -> Rejection {
        match self.decide(command) {
            Reply::Refused(rejection) => rejection,
            reply => panic!("expected a rejection of {command:?}, got {reply:?}"),
        }
    }

    /// Registers a vendor with one device of `capacity` bytes.
    pub fn vendor(&mut self, name: &str, zone: &str, capacity: u64) -> VendorId {
        let request = registration(name, zone, vec![device(0, HDD, capacity)]);
        match self.decide(&Command::RegisterVendor(request)) {
            Reply::Vendor(vendor) => vendor,
            reply => panic!("registration of {name}: {reply:?}"),
        }
    }

    pub fn session(&mut self) -> SessionId {
        match self.decide(&Command::OpenSession {
            gateway: "gateway".to_owned(),
            instance: 0,
        }) {
            Reply::Session(session) => session,
            reply => panic!("open session: {reply:?}"),
        }
    }

    /// Allocates the next sequence of a session.
    pub fn next_sequence(&mut self, session: SessionId) -> u64 {
        let next = self.sequences.entry(session).or_default();
        *next += 1;
        *next - 1
    }

    /// Decides a command of a session under its next sequence.
    pub fn submit(&mut self, session: SessionId, command: SessionCommand) -> Reply {
        let sequence = self.next_sequence(session);
        self.decide(&Command::InSession {
            session,
            sequence,
            command,
        })
    }

    /// Like [`World::submit`], but the command must be rejected. Returns the rejection.
    pub fn submit_rejected(&mut self, session: SessionId, command: SessionCommand) -> Rejection {
        match self.submit(session, command) {
            Reply::Refused(rejection) => rejection,
            reply => panic!("expected a rejection, got {reply:?}"),
        }
    }

    /// Leases `bytes` at each of `vendors`.
    pub fn lease(&mut self, session: SessionId, vendors: &[VendorId], bytes: u64) -> LeaseId {
        match self.submit(session, allocate(vendors, bytes)) {
            Reply::Lease { lease, .. } => lease,
            reply => panic!("allocate: {reply:?}"),
        }
    }

    /// Advances cluster time.
    pub fn advance_time(&mut self, ms: u64) {
        let to = self.now().plus(ms);
        assert_eq!(self.decide(&Command::Tick { to }), Reply::Done);
    }

    pub fn now(&self) -> ClusterTime {
        query::cluster_time(&self.rows).unwrap()
    }

    /// Returns the space row of a vendor's [`HDD`] devices.
    pub fn space(&self, vendor: VendorId) -> SpaceRow {
        let spaces = query::spaces(&self.rows, vendor).unwrap();
        spaces
            .into_iter()
            .find(|(class, _)| class == HDD)
            .map(|(_, row)| row)
            .unwrap_or_default()
    }

    /// Returns the name and settings version of `STANDARD`.
    pub fn class_ref(&self) -> (String, u64) {
        let row = query::class(&self.rows, STANDARD).unwrap().unwrap();
        (row.name, row.settings_version)
    }

    /// Builds a command that commits `chunks` to `blob`, starting at chunk index `first`.
    pub fn slice(&self, blob: BlobId, first: u32, chunks: Vec<ChunkRow>) -> SessionCommand {
        let class = self.class_ref();
        SessionCommand::Slice(SliceCommand {
            blob,
            first,
            chunk_bytes: CHUNK_BYTES_MIN,
            chunks,
            class,
        })
    }

    /// Runs garbage collection until its queue is empty.
    pub fn collect_garbage(&mut self) {
        for _ in 0..10_000 {
            match self.decide(&Command::CollectGarbage {
                permit: DeletionPermit::ALL,
            }) {
                Reply::Progress { more: true } => {}
                Reply::Progress { more: false } => return,
                reply => panic!("garbage collection: {reply:?}"),
            }
        }
        panic!("garbage collection did not finish");
    }

    /// Abandons an ended session's blobs and leases.
    pub fn abandon(&mut self, session: SessionId) {
        for _ in 0..10_000 {
            match self.decide(&Command::AbandonStep { session }) {
                Reply::Progress { more: true } => {}
                Reply::Progress { more: false } => return,
                reply => panic!("abandon: {reply:?}"),
            }
        }
        panic!("the cleanup of the session did not finish");
    }

    /// Acknowledges all of a vendor's deletion orders.
    pub fn acknowledge_deletions(&mut self, vendor: VendorId) {
        let permit = query::DeletionPermit {
            below_index: u64::MAX,
            released_before: ClusterTime::default(),
        };
        loop {
            let copies = query::deletion_orders_from(&self.rows, vendor, None, &permit, 512).unwrap();
            if copies.is_empty() {
                return;
            }
            assert_eq!(
                self.decide(&Command::AcknowledgeDeleted { vendor, copies }),
                Reply::Done
            );
        }
    }

    /// Confirms every lease close that is waiting for a vendor.
    pub fn confirm_closes(&mut self, vendor: VendorId) {
        for lease in query::leases_to_confirm(&self.rows, vendor, usize::MAX).unwrap() {
            assert_eq!(self.decide(&Command::ConfirmClose { lease, vendor }), Reply::Done);
        }
    }
}

/// Builds a request for a `STANDARD` lease of `bytes` at each of `vendors`.
pub fn allocate(vendors: &[VendorId], bytes: u64) -> SessionCommand {
    SessionCommand::Allocate {
        class: STANDARD.to_owned(),
        rows: vendors
            .iter()
            .map(|vendor| (*vendor, HDD.to_owned(), bytes))
            .collect(),
        duration_ms: LEASE_MS,
    }
}

/// Returns a chunk placed under `lease` at each of `vendors`, in one piece each.
pub fn chunk(lease: LeaseId, counter: u32, plaintext_bytes: u64, vendors: &[VendorId]) -> ChunkRow {
    let copy = |vendor: &VendorId| CopyRow {
        vendor: *vendor,
        lease,
        device_class: HDD.to_owned(),
        pieces: 1,
        score: 500,
        state: CopyState::Good,
        kind: CopyKind::Whole,
    };
    ChunkRow {
        chunk: ChunkId { lease, counter },
        plaintext_bytes,
        digest: Digest::of(&counter.to_be_bytes()),
        copies: vendors.iter().map(copy).collect(),
        stripe: None,
    }
}

/// Returns the id of a session's blob number `counter`.
pub fn blob(session: SessionId, counter: u64) -> BlobId {
    BlobId { session, counter }
}

/// Returns `len` bytes that stand in for encrypted data.
pub fn sealed(len: u64) -> Bytes {
    Bytes::from(vec![7; usize::try_from(len).unwrap()])
}
