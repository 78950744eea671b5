//! Executes actions on a simulated cluster of gateways, a leader and vendors, and checks that the FAT and the
//! vendors stay consistent. Gateways send chunks to vendors before they commit them.

mod checkouts;
pub mod classes;
mod conversion;
pub mod features;
mod leases;
mod ledgers;
mod membership;
mod objects;
mod placement_history;
mod quota;
mod repair;
mod retained;
mod uploads;
mod versions;

use crate::agents::Agent;
use crate::erasure::Coverage;
use crate::support::{World, registration};
use crate::{Action, Rule};
use classes::OFFERS;
use features::Features;
use membership::MembershipModel;
use quota::QuotaCeiling;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use ullage_model::admin::AdminCommand;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::keys::CLOSED_PERIODS;
use ullage_model::fat::query;
use ullage_model::fat::query::DeletionPermit;
use ullage_model::fat::rows::{CopyState, LeaseState, SessionState, StoredChunk, VendorState};
use ullage_model::fat::trust::TrustCommand;
use ullage_model::ids::{BucketId, LeaseId, SessionId, VendorId};
use ullage_model::limits::{CHUNK_BYTES_MIN, OUTCOME_KEPT_MS};
use ullage_model::namespace::keys;
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::namespace::rows::{BucketRow, Quota, ROOT_USER};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::step::{ReadRows, decode_row};
use ullage_model::store::{Column, Direction, KeyRange, Read};
use uploads::Upload;

const CAPACITY: u64 = 5 << 20;
const SESSIONS: usize = 3;
const KEYS: u8 = 5;
const ROOT: Actor = Actor {
    user: ROOT_USER,
    settings_version: 0,
};

/// A simulated gateway, with its view of its leases and the blob that it is building.
#[derive(Debug)]
struct Gateway {
    session: SessionId,
    unresponsive: bool,
    /// Maps (lease, vendor) to (leased, sent), in bytes of disk space.
    leased: BTreeMap<(LeaseId, VendorId), (u64, u64)>,
    chunks: u32,
    blobs: u64,
    /// The number of chunks and bytes committed so far for the building blob.
    building: (u32, u64),
}

/// The simulated cluster.
pub struct Cluster {
    world: World,
    agents: Vec<Agent>,
    gateways: Vec<Gateway>,
    bucket: BucketRef,
    decided: Vec<(Command, Reply)>,
    uploads: Vec<Upload>,
    membership: MembershipModel,
    quota_ceiling: QuotaCeiling,
    features: Features,
    /// The leader's session, under which chunks are re-replicated.
    repair_session: Option<SessionId>,
    pub coverage: Coverage,
}

fn pick<T>(items: &[T], number: u8) -> Option<usize> {
    usize::from(number).checked_rem(items.len())
}

impl Cluster {
    pub fn new(rule: Rule) -> Self {
        let mut world = World::new(1);
        let agents = OFFERS.iter().map(|offer| {
            let mut request = registration(offer.name, offer.zone, offer.reports(CAPACITY));
            request.characteristics.price = offer.price;
            match world.decide(&Command::RegisterVendor(request)) {
                Reply::Vendor(vendor) => Agent::new(vendor, offer, CAPACITY),
                reply => panic!("{reply:?}"),
            }
        });
        let agents = agents.collect();
        let session = world.session();
        let create = SessionCommand::CreateBucket {
            actor: ROOT,
            name: "bucket".to_owned(),
            region: "here".to_owned(),
            access: ullage_model::namespace::rows::BucketAccess::default(),
            now: WallTime(0),
        };
        let bucket = BucketRef {
            bucket: BucketId(0),
            settings_version: 0,
        };
        let (gateways, decided) = (Vec::new(), Vec::new());
        let mut cluster = Self {
            world,
            agents,
            gateways,
            bucket,
            decided,
            uploads: Vec::new(),
            membership: MembershipModel::default(),
            quota_ceiling: QuotaCeiling::default(),
            features: Features::default(),
            repair_session: None,
            coverage: Coverage::default(),
        };
        cluster.set_class(&rule);
        cluster.add_gateway(session);
        let Reply::Bucket(bucket) = cluster.submit(0, create) else {
            panic!("the bucket was not created")
        };
        cluster.bucket = cluster.bucket_ref(bucket);
        cluster
    }

    /// Returns a reference to the bucket with its current settings version.
    fn bucket_ref(&self, bucket: BucketId) -> BucketRef {
        let key = keys::bucket(bucket);
        let row: Option<BucketRow> = self.world.rows.row(Column::Buckets, &key).unwrap();
        BucketRef {
            bucket,
            settings_version: row.unwrap().settings_version,
        }
    }

    fn add_gateway(&mut self, session: SessionId) {
        self.gateways.push(Gateway {
            session,
            unresponsive: false,
            leased: BTreeMap::new(),
            chunks: 0,
            blobs: 0,
            building: (0, 0),
        });
    }

    pub fn act(&mut self, action: &Action) {
        match *action {
            Action::OpenSession if self.gateways.len() < SESSIONS => {
                let session = self.world.session();
                self.add_gateway(session);
            }
            Action::OpenSession => {}
            Action::Tick { ms } => self.tick(ms),
            Action::CloseLedgers { ms } => self.close_ledgers(ms),
            Action::CollectGarbage => {
                assert!(matches!(
                    self.world.decide(&Command::CollectGarbage {
                        permit: DeletionPermit::ALL
                    }),
                    Reply::Progress { .. }
                ));
            }
            Action::VendorWork {
                vendor,
                closes,
                deletions,
            } => {
                let at = pick(&self.agents, vendor).unwrap();
                self.agents[at].work(&mut self.world, closes.into(), deletions.into());
            }
            Action::Damage { vendor, copy } => {
                let at = pick(&self.agents, vendor).unwrap();
                self.agents[at].lose(&mut self.world, copy);
            }
            Action::UpdateDevices { vendor, capacity } => self.devices(vendor, capacity),
            Action::VendorState { vendor, state } => {
                let vendor = self.agents[pick(&self.agents, vendor).unwrap()].vendor;
                let states = [VendorState::Healthy, VendorState::Stale, VendorState::Dead];
                let state = states[pick(&states, state).unwrap()];
                assert_eq!(
                    self.world.decide(&Command::SetVendorState { vendor, state }),
                    Reply::Done
                );
            }
            Action::SetClass { rule } => self.set_class(&rule),
            Action::Repeat { back } => self.repeat(back),
            Action::Invite { number, ttl_ms } => self.membership.invite(&mut self.world, number, ttl_ms),
            Action::Enrol { vendor, invite } => self.membership.enrol(&mut self.world, vendor, invite),
            Action::Revoke { vendor } => self.membership.revoke(&mut self.world, vendor),
            Action::DeletionDelay { choice, number } => self.use_deletion_delay(choice, number),
            Action::RaiseFormat => self.raise_format(),
            Action::MoveDisk { vendor, machine } => self.move_disk(vendor, machine),
            Action::PlanVendor { vendor, choice } => self.plan(vendor, choice),
            Action::Scan => {
                self.scan_step();
            }
            Action::ExpireCheckouts => self.expire_checkouts(),
            Action::Audit {
                vendor,
                copy,
                outcome,
            } => self.audit(vendor, copy, outcome),
            Action::Repair { chunk, crashes } => {
                self.repair_one(chunk, crashes);
            }
            Action::Member { node, leaves } => self.membership.member(&mut self.world, node, leaves),
            ref action => self.act_for_gateway(action),
        }
        self.check_quota();
    }

    fn act_for_gateway(&mut self, action: &Action) {
        let gateway = |number: u8| pick(&self.gateways, number).unwrap();
        match *action {
            Action::LoseGateway {
                gateway: number,
                silently,
            } => self.lose_gateway(gateway(number), silently),
            Action::Renew {
                gateway: number,
                acknowledge,
            } => self.renew(gateway(number), acknowledge),
            Action::Abandon { gateway: number } => self.abandon(gateway(number)),
            Action::Resolve {
                gateway: number,
                ahead,
                back,
            } => self.resolve(gateway(number), ahead, back),
            Action::ChooseLease {
                gateway: number,
                bytes,
                min_bytes,
            } => self.choose(gateway(number), bytes, min_bytes),
            Action::Allocate {
                gateway: number,
                vendors,
                bytes,
            } => {
                let request = self.allocate_command(vendors, bytes);
                self.allocate(gateway(number), request);
            }
            Action::RenewLease {
                gateway: number,
                lease,
                duration_ms,
            } => {
                let command = |lease| SessionCommand::RenewLease { lease, duration_ms };
                self.with_lease(gateway(number), lease, command);
            }
            Action::ReturnLease {
                gateway: number,
                lease,
            } => {
                self.with_lease(gateway(number), lease, |lease| SessionCommand::ReturnLease {
                    lease,
                });
            }
            Action::Shrink {
                gateway: number,
                lease,
                vendor,
                bytes,
            } => {
                self.shrink(gateway(number), (lease, vendor), bytes);
            }
            Action::Recall {
                gateway: number,
                lease,
            } => {
                if let Some(lease) = self.lease_of(gateway(number), lease) {
                    assert_eq!(self.world.decide(&Command::RecallLease { lease }), Reply::Done);
                }
            }
            Action::Expire {
                gateway: number,
                lease,
            } => {
                if let Some(lease) = self.lease_of(gateway(number), lease) {
                    self.world.decide(&Command::ExpireLease { lease });
                }
            }
            Action::SendOrphan {
                gateway: number,
                lease,
                vendors,
                bytes,
            } => {
                self.send(gateway(number), (lease, vendors), bytes.min(CHUNK_BYTES_MIN));
            }
            Action::Slice {
                gateway: number,
                lease,
                vendors,
                chunks,
            } => {
                self.slice(gateway(number), (lease, vendors), chunks);
            }
            Action::AbandonBlob { gateway: number } => self.abandon_blob(gateway(number)),
            Action::Finalize {
                gateway: number,
                lease,
                vendors,
                bytes,
                key,
            } => {
                self.finalize(gateway(number), (lease, vendors), bytes, key);
            }
            Action::Inline {
                gateway: number,
                bytes,
                key,
            } => self.inline(gateway(number), bytes.into(), key),
            Action::Copy {
                gateway: number,
                from,
                to,
            } => self.copy(gateway(number), from, to),
            Action::Delete { gateway: number, key } => self.delete(gateway(number), key),
            Action::Tag { gateway: number, key } => self.tag(gateway(number), key),
            Action::Document {
                gateway: number,
                kind,
                bytes,
            } => self.document(gateway(number), kind, bytes),
            Action::DeleteVersion {
                gateway: number,
                key,
                version,
            } => self.delete_version(gateway(number), key, version),
            Action::CheckOut {
                gateway: number,
                key,
                version,
                expired,
            } => self.check_out(gateway(number), (key, version), expired),
            Action::SetQuota {
                gateway: number,
                bytes,
                objects,
            } => self.set_quota(gateway(number), Quota { bytes, objects }),
            Action::SetVersioning {
                gateway: number,
                enabled,
            } => self.set_versioning(gateway(number), enabled),
            Action::CreateUpload { gateway: number, key } => self.create_upload(gateway(number), key),
            Action::Part {
                gateway: number,
                upload,
                part,
                lease,
                vendors,
                bytes,
            } => self.part(gateway(number), (upload, part), (lease, vendors), bytes),
            Action::Complete {
                gateway: number,
                upload,
                parts,
                whole,
            } => self.complete(gateway(number), upload, parts, whole),
            Action::AbortUpload {
                gateway: number,
                upload,
            } => self.abort_upload(gateway(number), upload),
            Action::Feature {
                gateway: number,
                ref feature,
            } => self.use_feature(gateway(number), feature),
            Action::Convert {
                gateway: number,
                chunk,
                lease,
                vendors,
                crashes,
            } => self.convert(gateway(number), chunk, (lease, vendors), crashes),
            ref other => panic!("{other:?} has no handler"),
        }
    }

    /// Checks that the vendors store every good copy and no more bytes than they offered.
    pub fn check(&self) {
        self.membership.check(&self.world);
        for agent in &self.agents {
            let (smallest, largest) = agent.offered;
            if smallest == largest {
                assert!(
                    agent.stored_bytes() <= largest,
                    "{} stores {} bytes but offered only {largest}",
                    agent.vendor,
                    agent.stored_bytes()
                );
            }
        }
        let all = KeyRange::all();
        let check = &mut |_: &[u8], value: &[u8]| {
            let chunk = decode_row::<StoredChunk>(Column::Chunks, value).unwrap().row;
            let is_good = |copy: &&ullage_model::fat::rows::CopyRow| {
                !matches!(copy.state, CopyState::Damaged | CopyState::Deleting)
            };
            for copy in chunk.copies.iter().filter(is_good) {
                let agent = self
                    .agents
                    .iter()
                    .find(|agent| agent.vendor == copy.vendor)
                    .unwrap();
                let name = chunk.copy_id(copy);
                assert!(
                    agent.copies.contains_key(&name),
                    "{} does not store the good copy {name}",
                    agent.vendor
                );
            }
            ControlFlow::Continue(())
        };
        self.world
            .rows
            .scan(Column::Chunks, &all, Direction::Forward, check)
            .unwrap();
    }

    /// Ends every session and lets all background work finish. At that point only live objects may use space,
    /// and the FAT and the vendors must agree on every copy. Then deletes the objects and checks that nothing
    /// is left.
    pub fn close_everything(mut self) {
        self.check_ledgers();
        let cleanup_session = self.world.session();
        let sessions = query::sessions(&self.world.rows).unwrap();
        for session in sessions
            .into_iter()
            .map(|row| row.session)
            .filter(|id| *id != cleanup_session)
        {
            assert_eq!(self.world.decide(&Command::EndSession { session }), Reply::Done);
            self.world.abandon(session);
        }
        self.repair_session = None;
        self.quiesce();
        self.repair_all();
        for agent in &self.agents {
            let space = self.space_of(agent);
            assert_eq!((space.leased, space.deleting), (0, 0), "{}", agent.vendor);
            let known = self.copies_of(agent.vendor);
            let all_known = agent.copies.keys().all(|copy| known.contains_key(copy));
            assert!(all_known, "{} stores a copy that is not in the FAT", agent.vendor);
        }
        self.abort_uploads(cleanup_session);
        self.delete_all_versions(cleanup_session);
        self.expire_all_retained();
        self.quiesce();
        self.assert_all_space_is_free(cleanup_session);
        self.assert_nothing_is_left(cleanup_session);
        assert!(
            self.world.replayed() == self.world.rows,
            "replaying the log produced a different table"
        );
    }

    fn quiesce(&mut self) {
        self.world.collect_garbage();
        for agent in &mut self.agents {
            while agent.work(&mut self.world, usize::MAX, 100) {}
        }
        self.check();
    }

    /// Checks that all offered space can be leased, so that no vendor wrongly appears full.
    fn assert_all_space_is_free(&mut self, session: SessionId) {
        self.set_class(&Rule::plain(1));
        for at in 0..self.agents.len() {
            let (vendor, state) = (self.agents[at].vendor, VendorState::Healthy);
            assert_eq!(
                self.world.decide(&Command::SetVendorState { vendor, state }),
                Reply::Done
            );
            let cancel_drain = Command::DrainVendor {
                vendor,
                drain: false,
                forced: false,
            };
            self.world.decide(&cancel_drain);
            // A vendor on probation cannot store chunks of a single-copy class.
            if query::probation(&self.world.rows, vendor).unwrap().is_some() {
                let end = AdminCommand::Trust(TrustCommand::SetProbation(vendor, None));
                self.world.submit(session, SessionCommand::Admin(Box::new(end)));
            }
            let space = self.space_of(&self.agents[at]);
            assert_eq!((space.leased, space.used, space.deleting), (0, 0, 0));
            if space.capacity > 0 {
                let all = self.allocate_command(1 << at, space.capacity);
                let reply = self.world.submit(session, all);
                let Reply::Lease { lease, .. } = reply else {
                    panic!("{reply:?}")
                };
                let return_lease = SessionCommand::ReturnLease { lease };
                assert_eq!(self.world.submit(session, return_lease), Reply::Done);
                self.world.confirm_closes(vendor);
            }
        }
    }

    fn assert_nothing_is_left(&mut self, last: SessionId) {
        assert_eq!(
            self.world.decide(&Command::EndSession { session: last }),
            Reply::Done
        );
        self.world.abandon(last);
        for _ in 0..20 {
            self.world.advance_time(OUTCOME_KEPT_MS);
        }
        self.expire_placement_history();
        self.assert_all_checkouts_expire();
        self.finish_lifecycle();
        let emptied = [
            Column::Leases,
            Column::DeletionOrders,
            Column::Copies,
            Column::Chunks,
            Column::Blobs,
            Column::GarbageQueue,
            Column::Live,
            Column::Versions,
            Column::Manifests,
            Column::Inline,
            Column::Sessions,
            Column::Outcomes,
        ];
        for column in emptied {
            let mut left = 0;
            let count = &mut |key: &[u8], _: &[u8]| {
                // Closed ledger periods are kept.
                let is_ledger = column == Column::Blobs && key.starts_with(CLOSED_PERIODS);
                left += usize::from(!is_ledger);
                ControlFlow::Continue(())
            };
            self.world
                .rows
                .scan(column, &KeyRange::all(), Direction::Forward, count)
                .unwrap();
            assert_eq!(left, 0, "rows left in {}", column.name());
        }
        assert_eq!(query::inline(&self.world.rows).unwrap().used_bytes, 0);
        self.assert_completed_uploads_expire();
    }

    fn copies_of(&self, vendor: VendorId) -> BTreeMap<ullage_model::ids::CopyId, ()> {
        let mut found = BTreeMap::new();
        let collect = &mut |_: &[u8], value: &[u8]| {
            let chunk = decode_row::<StoredChunk>(Column::Chunks, value).unwrap().row;
            let here = chunk.copies.iter().filter(|copy| copy.vendor == vendor);
            found.extend(here.map(|copy| (chunk.copy_id(copy), ())));
            ControlFlow::Continue(())
        };
        self.world
            .rows
            .scan(Column::Chunks, &KeyRange::all(), Direction::Forward, collect)
            .unwrap();
        found
    }

    fn submit(&mut self, at: usize, command: SessionCommand) -> Reply {
        let session = self.gateways[at].session;
        let sequence = self.world.next_sequence(session);
        let command = Command::InSession {
            session,
            sequence,
            command,
        };
        let reply = self.world.decide(&command);
        if let Command::InSession { command, .. } = &command {
            self.check_placement(command, &reply);
        }
        self.decided.push((command, reply.clone()));
        reply
    }

    fn repeat(&mut self, back: u8) {
        let Some(at) = self.decided.len().checked_sub(1 + usize::from(back)) else {
            return;
        };
        let (command, first) = self.decided[at].clone();
        let before = self.world.rows.clone();
        match self.world.decide(&command) {
            Reply::Refused(Rejection::SequenceForgotten(_) | Rejection::SessionGone) => {}
            again => assert_eq!(again, first, "resending {command:?} returned a different reply"),
        }
        assert!(
            self.world.rows == before,
            "resending {command:?} changed the table"
        );
    }

    fn resolve(&mut self, at: usize, ahead: u8, back: u8) {
        let session = self.gateways[at].session;
        let next = self.world.next_sequence(session);
        let sequence = (next + u64::from(ahead)).saturating_sub(u64::from(back % 4));
        let recorded = self.decided.iter().find(|(command, _)| {
            matches!(command, Command::InSession { session: s, sequence: n, .. } if *s == session && *n == sequence)
        });
        let recorded = recorded.map(|(_, reply)| reply.clone());
        match (
            self.world.decide(&Command::Resolve { session, sequence }),
            recorded,
        ) {
            (Reply::Refused(Rejection::SequenceForgotten(_) | Rejection::SessionGone), _)
            | (Reply::Abandoned, None) => {}
            (Reply::Abandoned, Some(Reply::Refused(reason))) => {
                // The command never ran, because its session had ended or its sequence had already been
                // resolved.
                assert!(matches!(
                    reason,
                    Rejection::SessionGone | Rejection::SequenceAbandoned(_)
                ));
            }
            (reply, recorded) => assert_eq!(Some(reply), recorded),
        }
    }

    fn renew(&mut self, at: usize, acknowledge: u8) {
        let gateway = &self.gateways[at];
        let Some(row) = query::session(&self.world.rows, gateway.session).unwrap() else {
            return;
        };
        let decided = self.decided.iter().filter_map(|(command, _)| match command {
            Command::InSession {
                session, sequence, ..
            } if *session == gateway.session => Some(*sequence + 1),
            _ => None,
        });
        let acknowledged_below = decided
            .max()
            .unwrap_or(0)
            .min(row.window_start + u64::from(acknowledge));
        let observed_index = self.world.index;
        let session = gateway.session;
        let reply = self.world.decide(&Command::RenewSession {
            session,
            acknowledged_below,
            observed_index,
        });
        let live = row.state == SessionState::Live;
        assert_eq!(reply == Reply::Done, live, "{reply:?}");
    }

    fn lose_gateway(&mut self, at: usize, silently: bool) {
        if self.gateways.len() == 1 {
            return;
        }
        self.gateways[at].unresponsive = true;
        if !silently {
            let session = self.gateways[at].session;
            self.world.decide(&Command::EndSession { session });
        }
    }

    fn abandon(&mut self, at: usize) {
        let session = self.gateways[at].session;
        let row = query::session(&self.world.rows, session).unwrap();
        let reply = self.world.decide(&Command::AbandonStep { session });
        match row.map(|row| row.state) {
            Some(SessionState::Live) => assert!(matches!(reply, Reply::Refused(Rejection::Invalid(_)))),
            _ => assert_eq!(reply, Reply::Progress { more: false }),
        }
        if self.gateways[at].unresponsive
            && self.gateways.len() > 1
            && reply == (Reply::Progress { more: false })
        {
            self.gateways.remove(at);
        }
    }

    /// Advances time. Responsive gateways renew their sessions.
    fn tick(&mut self, ms: u64) {
        self.world.advance_time(ms);
        for at in 0..self.gateways.len() {
            if !self.gateways[at].unresponsive {
                self.renew(at, 3);
            }
        }
        let now = self.world.now();
        let overdue = query::open_leases(&self.world.rows, |row| row.deadline <= now, 1).unwrap();
        assert!(overdue.is_empty(), "{overdue:?}");
        let open = |row: &ullage_model::fat::rows::LeaseRow| row.state == LeaseState::Open;
        assert!(
            query::leases(&self.world.rows)
                .unwrap()
                .iter()
                .all(|(row, _)| !open(row) || row.deadline > now)
        );
    }

    fn devices(&mut self, vendor: u8, capacity: u64) {
        let at = pick(&self.agents, vendor).unwrap();
        let agent = &mut self.agents[at];
        agent.offered = (agent.offered.0.min(capacity), agent.offered.1.max(capacity));
        let devices = if capacity < 1000 {
            Vec::new()
        } else {
            agent.offer.reports(capacity)
        };
        let command = Command::UpdateDevices {
            vendor: agent.vendor,
            devices,
        };
        assert_eq!(self.world.decide(&command), Reply::Done);
    }
}
