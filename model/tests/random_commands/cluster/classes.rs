//! The vendors' offers, and a class whose rule can change at any time. An independent implementation of the
//! placement rules checks each committed or rejected chunk against the rule that was in force.

use super::Cluster;
use crate::Rule;
use crate::agents::Agent;
use crate::support::{HDD, STANDARD, device};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::admin::AdminCommand;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::query;
use ullage_model::fat::rows::{
    ChunkRow, ClassRow, CopyState, DeviceReport, Health, PlacementConstraints, SpaceRow, StoredChunk,
    default_write_quorum,
};
use ullage_model::ids::VendorId;
use ullage_model::limits::CHUNK_BYTES_MIN;
use ullage_model::namespace::request::Body;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::step::ReadRows as _;
use ullage_model::store::{Column, KeyRange};
use ullage_model::units::frames;

/// A vendor's characteristics, except for its capacity.
#[derive(Debug)]
pub struct Offer {
    pub name: &'static str,
    /// Empty if the vendor has no zone.
    pub zone: &'static str,
    pub price: u64,
    pub device_class: &'static str,
    pub devices: u32,
}

const fn offer(
    name: &'static str,
    zone: &'static str,
    price: u64,
    device_class: &'static str,
    devices: u32,
) -> Offer {
    Offer {
        name,
        zone,
        price,
        device_class,
        devices,
    }
}

pub const OFFERS: [Offer; 5] = [
    offer("a", "x", 1, HDD, 2),
    offer("b", "x", 2, HDD, 2),
    offer("c", "y", 1, "ssd", 2),
    offer("d", "z", 3, HDD, 1),
    offer("e", "", 1, HDD, 2),
];

impl Offer {
    /// Returns the vendor's devices, with `capacity` bytes divided among them.
    pub fn reports(&self, capacity: u64) -> Vec<DeviceReport> {
        let capacity_of = |number: u32| {
            let (number, devices) = (u64::from(number), u64::from(self.devices));
            capacity * (number + 1) / devices - capacity * number / devices
        };
        let report = |number| device(number, self.device_class, capacity_of(number));
        (0..self.devices).map(report).collect()
    }
}

impl Rule {
    fn row(&self) -> ClassRow {
        let device_class = |ssd| if ssd { "ssd" } else { HDD }.to_owned();
        ClassRow {
            name: STANDARD.to_owned(),
            copies: self.copies,
            write_quorum: default_write_quorum(self.copies, self.data_shards),
            zones: self.zones.min(self.copies),
            device_class: self.ssd.map(device_class),
            max_price: self.max_price,
            chunk_bytes: CHUNK_BYTES_MIN,
            pieces: self.pieces,
            settings_version: 0,
            bounds: PlacementConstraints::default(),
            data_shards: self.data_shards,
        }
    }
}

impl Cluster {
    pub(super) fn set_class(&mut self, rule: &Rule) {
        if rule.data_shards.is_some() || self.class().data_shards.is_some() {
            let session = self.world.session();
            let set = AdminCommand::SetClass(Box::new(rule.row()));
            assert_eq!(
                self.world.submit(session, SessionCommand::Admin(Box::new(set))),
                Reply::Done
            );
            assert_eq!(self.world.decide(&Command::EndSession { session }), Reply::Done);
            self.world.abandon(session);
            return;
        }
        let command = Command::SetClass((&rule.row()).into());
        assert_eq!(self.world.decide(&command), Reply::Done);
    }

    pub(super) fn class(&self) -> ClassRow {
        query::class(&self.world.rows, STANDARD).unwrap().unwrap()
    }

    /// Returns the space row of the device class that the vendor offers.
    pub(super) fn space_of(&self, agent: &Agent) -> SpaceRow {
        let spaces = query::spaces(&self.world.rows, agent.vendor).unwrap();
        let is_offered = |space: &(String, SpaceRow)| space.0 == agent.offer.device_class;
        spaces
            .into_iter()
            .find(is_offered)
            .map_or_else(SpaceRow::default, |space| space.1)
    }

    pub(super) fn agent(&self, vendor: VendorId) -> &Agent {
        self.agents.iter().find(|agent| agent.vendor == vendor).unwrap()
    }

    /// Checks that committed chunks satisfy their class, and that chunks rejected for their placement do not.
    pub(super) fn check_placement(&self, command: &SessionCommand, reply: &Reply) {
        let body = match command {
            SessionCommand::Slice(slice) => Some((&slice.class, &slice.chunks)),
            SessionCommand::FinalizeObject(finalize) => placed_chunks(&finalize.body),
            SessionCommand::FinalizePart(finalize) => placed_chunks(&finalize.body),
            _ => None,
        };
        let Some((class_ref, chunks)) = body else { return };
        let class = self.class();
        let is_satisfied = chunks
            .iter()
            .all(|chunk| self.satisfies_class(&class.rule_for(chunk.shape()), chunk));
        match reply {
            Reply::Done | Reply::Stored { .. } => {
                assert!(is_satisfied, "{chunks:?} was committed under {class:?}");
                assert_eq!(
                    class_ref.1, class.settings_version,
                    "committed under an outdated version of the class"
                );
            }
            Reply::Refused(Rejection::Placement(reason)) => {
                assert!(!is_satisfied, "{chunks:?} was wrongly rejected: {reason}")
            }
            _ => {}
        }
    }

    fn satisfies_class(&self, class: &ClassRow, chunk: &ChunkRow) -> bool {
        let (mut vendors, mut zones) = (BTreeSet::new(), BTreeMap::new());
        for copy in &chunk.copies {
            let offer = self.agent(copy.vendor).offer;
            let pieces = u64::from(class.pieces).min(frames(chunk.contents(copy).plaintext_bytes));
            let good = class.max_price.is_none_or(|most| offer.price <= most)
                && class
                    .device_class
                    .as_ref()
                    .is_none_or(|wanted| wanted == offer.device_class)
                && u64::from(copy.pieces) >= pieces;
            if !good {
                return false;
            }
            vendors.insert(copy.vendor);
            if !offer.zone.is_empty() {
                *zones.entry(offer.zone).or_insert(0_u32) += 1;
            }
        }
        // Each missing copy excuses one missing zone.
        let missing = (class.copies as usize).saturating_sub(vendors.len());
        let wanted = (class.zones as usize).saturating_sub(missing);
        let write_quorum = if self.is_repair_enabled() {
            class.write_quorum
        } else {
            class.copies
        };
        let per_zone = match class.data_shards {
            Some(data) if class.zones != 1 => class.copies - data,
            _ => u32::MAX,
        };
        let spread =
            (wanted < 2 || zones.len() >= wanted) && zones.values().all(|shards| *shards <= per_zone);
        vendors.len() >= write_quorum as usize
            && vendors.len() == chunk.copies.len()
            && spread
            && self.satisfies_trust_limits(class, &vendors)
    }

    /// Returns whether copies at `vendors` are within the limit per owner and the probation limit.
    fn satisfies_trust_limits(&self, class: &ClassRow, vendors: &BTreeSet<VendorId>) -> bool {
        let (mut owners, mut on_probation) = (BTreeMap::new(), 0);
        for vendor in vendors {
            let trust = query::vendor_trust(&self.world.rows, *vendor).unwrap();
            let row = query::vendor(&self.world.rows, *vendor).unwrap().unwrap();
            let owner = trust.owner_assigned.then_some(row.characteristics.owner);
            *owners.entry(owner).or_insert(0) += 1;
            on_probation += usize::from(trust.probation.is_some());
        }
        let limit = class.bounds.max_copies_per_owner.unwrap_or(u32::MAX);
        owners.values().all(|copies| *copies <= limit)
            && on_probation <= usize::from(vendors.len() > 1 && class.copies > 1)
    }

    /// Checks that every chunk with full health is within the trust limits. This holds only after all scans
    /// have finished.
    pub(super) fn check_complete_chunks(&self) {
        let all = self
            .world
            .rows
            .rows::<StoredChunk>(Column::Chunks, &KeyRange::all(), usize::MAX);
        for (_, chunk) in all.unwrap().iter().filter(|(_, it)| it.health == Health::Full) {
            let class = query::class(&self.world.rows, &chunk.class).unwrap().unwrap();
            let good = chunk
                .row
                .copies
                .iter()
                .filter(|copy| copy.state == CopyState::Good);
            assert!(
                self.satisfies_trust_limits(&class, &good.map(|copy| copy.vendor).collect()),
                "{chunk:?}"
            );
        }
    }
}

fn placed_chunks(body: &Body) -> Option<(&(String, u64), &Vec<ChunkRow>)> {
    match body {
        Body::Chunks { class, chunks, .. } | Body::NotedChunks { class, chunks, .. } => Some((class, chunks)),
        Body::Empty | Body::Inline { .. } => None,
    }
}
