//! Gateways request leases, either as the leader would choose them or on arbitrary vendors, and renew, shrink
//! and return them.

use super::{Cluster, pick};
use crate::agents::Agent;
use crate::support::STANDARD;
use ullage_model::command::SessionCommand;
use ullage_model::fat::choice::{SpaceRequest, VendorLoad, choose_rows};
use ullage_model::ids::LeaseId;
use ullage_model::limits::LEASE_MS;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;

impl Cluster {
    pub(super) fn lease_of(&self, at: usize, number: u8) -> Option<LeaseId> {
        let mut leases: Vec<LeaseId> = self.gateways[at].leased.keys().map(|key| key.0).collect();
        leases.dedup();
        pick(&leases, number).map(|at| leases[at])
    }

    /// Returns the first lease, starting from the selected one, that has space for enough copies. Falls back
    /// to the selected lease.
    pub(super) fn lease_with_space(
        &self,
        at: usize,
        number: u8,
        (copies, needed): (usize, u64),
    ) -> Option<LeaseId> {
        let leased = &self.gateways[at].leased;
        let has_space = |lease: &LeaseId| {
            let rows = leased.iter().filter(|((id, _), _)| id == lease);
            rows.filter(|(_, (leased_bytes, sent))| sent + needed <= *leased_bytes)
                .count()
                >= copies
        };
        let candidates = (0..=u8::MAX).filter_map(|offset| self.lease_of(at, number.wrapping_add(offset)));
        candidates
            .take(leased.len())
            .find(has_space)
            .or_else(|| self.lease_of(at, number))
    }

    pub(super) fn with_lease(&mut self, at: usize, number: u8, command: impl Fn(LeaseId) -> SessionCommand) {
        if let Some(lease) = self.lease_of(at, number) {
            self.submit(at, command(lease));
        }
    }

    pub(super) fn choose(&mut self, at: usize, bytes: u64, min_bytes: u64) {
        let choice = SpaceRequest {
            class: STANDARD,
            bytes,
            min_bytes,
            avoid: &[],
            for_moves: false,
        };
        let load = |vendor| {
            let agent = self.agents.iter().find(|agent| agent.vendor == vendor);
            let free = agent.map_or(0, |agent| agent.offered.1.saturating_sub(agent.stored_bytes()));
            VendorLoad {
                reported_free: agent
                    .map(|agent| (agent.offer.device_class.to_owned(), free))
                    .into_iter()
                    .collect(),
                in_flight_bytes: 0,
                near_traffic_limit: false,
            }
        };
        if let Ok(rows) = choose_rows(&self.world.rows, &choice, &load).unwrap() {
            let class = STANDARD.to_owned();
            self.allocate(
                at,
                SessionCommand::Allocate {
                    class,
                    rows,
                    duration_ms: LEASE_MS,
                },
            );
        }
    }

    /// Builds a request for `bytes` at each vendor in the bit mask.
    pub(super) fn allocate_command(&self, mask: u8, bytes: u64) -> SessionCommand {
        let selected = self
            .agents
            .iter()
            .enumerate()
            .filter(|(at, _)| mask & (1 << at) != 0);
        let row = |(_, agent): (usize, &Agent)| (agent.vendor, agent.offer.device_class.to_owned(), bytes);
        SessionCommand::Allocate {
            class: STANDARD.to_owned(),
            rows: selected.map(row).collect(),
            duration_ms: LEASE_MS,
        }
    }

    pub(super) fn allocate(&mut self, at: usize, command: SessionCommand) {
        let SessionCommand::Allocate { rows, .. } = command.clone() else {
            panic!("expected an `Allocate` command")
        };
        let free: Vec<u64> = rows
            .iter()
            .map(|row| self.space_of(self.agent(row.0)).writable())
            .collect();
        match self.submit(at, command) {
            Reply::Lease { lease, .. } => {
                let leased = rows
                    .into_iter()
                    .map(|(vendor, _, bytes)| ((lease, vendor), (bytes, 0)));
                self.gateways[at].leased.extend(leased);
            }
            Reply::Refused(Rejection::NoSpace {
                vendor,
                free: reported_free,
                requested,
            }) => {
                let row_index = rows.iter().position(|row| row.0 == vendor).unwrap();
                assert_eq!((reported_free, requested), (free[row_index], rows[row_index].2));
                assert!(
                    requested > reported_free,
                    "rejected for lack of space although enough is free"
                );
            }
            Reply::Refused(
                Rejection::Placement(_)
                | Rejection::SessionGone
                | Rejection::WindowFull
                | Rejection::SequenceAbandoned(_),
            ) => {}
            reply => panic!("allocate: {reply:?}"),
        }
    }

    pub(super) fn shrink(&mut self, at: usize, (lease, vendor): (u8, u8), bytes: u64) {
        let Some(lease) = self.lease_of(at, lease) else {
            return;
        };
        let vendor = self.agents[pick(&self.agents, vendor).unwrap()].vendor;
        let Some((leased_bytes, sent)) = self.gateways[at].leased.get(&(lease, vendor)).copied() else {
            return;
        };
        let bytes = bytes.min(leased_bytes - sent);
        let rows = vec![(vendor, bytes)];
        if self.submit(at, SessionCommand::ShrinkLease { lease, rows }) == Reply::Done {
            self.gateways[at]
                .leased
                .insert((lease, vendor), (leased_bytes - bytes, sent));
        }
    }
}
