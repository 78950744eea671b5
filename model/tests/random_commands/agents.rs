//! Simulated vendor agents, reduced to what the FAT can observe. An agent stores copies under leases that it
//! considers open, checks its copies against the FAT when a lease closes, and carries out deletion orders.

use crate::cluster::classes::Offer;
use crate::support::World;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::command::Command;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::query::{self, CopyVerdict, CopyVerdictRequest, DeletionPermit};
use ullage_model::fat::rows::DeletionReceipt;
use ullage_model::ids::{CopyId, LeaseId, VendorId};
use ullage_model::reply::Reply;
use ullage_model::signature::Signature;

/// One vendor's local FAT.
#[derive(Debug)]
pub struct Agent {
    pub vendor: VendorId,
    /// The disk space of each stored copy.
    pub copies: BTreeMap<CopyId, u64>,
    pub offer: &'static Offer,
    /// The smallest and largest capacity that the vendor has ever offered.
    pub offered: (u64, u64),
    closed: BTreeSet<LeaseId>,
}

impl Agent {
    pub fn new(vendor: VendorId, offer: &'static Offer, capacity: u64) -> Self {
        Self {
            vendor,
            offer,
            copies: BTreeMap::new(),
            offered: (capacity, capacity),
            closed: BTreeSet::new(),
        }
    }

    /// Stores a copy, unless this vendor has closed its lease. Returns whether it was stored.
    pub fn store(&mut self, copy: CopyId, space: u64) -> bool {
        if self.closed.contains(&copy.lease) {
            return false;
        }
        assert!(
            self.copies.insert(copy, space).is_none(),
            "{copy} was stored twice"
        );
        true
    }

    pub fn stored_bytes(&self) -> u64 {
        self.copies.values().sum()
    }

    /// Confirms up to `closes` lease closes and carries out up to `deletions` deletion orders. Returns
    /// whether there was any work.
    pub fn work(&mut self, world: &mut World, closes: usize, deletions: usize) -> bool {
        let leases = query::leases_to_confirm(&world.rows, self.vendor, closes).unwrap();
        for lease in &leases {
            self.close(world, *lease);
        }
        let permit = DeletionPermit {
            below_index: u64::MAX,
            released_before: ClusterTime(0),
        };
        let orders = query::deletion_orders_from(&world.rows, self.vendor, None, &permit, deletions).unwrap();
        let busy = !leases.is_empty() || !orders.is_empty();
        for (_, copy) in &orders {
            self.copies.remove(copy);
        }
        self.acknowledge(world, orders);
        busy
    }

    /// Acknowledges deleted copies. Copies of checked-out objects are acknowledged with one deletion receipt
    /// for the whole batch.
    fn acknowledge(&self, world: &mut World, orders: Vec<(u64, CopyId)>) {
        let vendor = self.vendor;
        let receipt = DeletionReceipt {
            copies: orders.iter().map(|(_, copy)| *copy).collect(),
            signature: Signature(Bytes::from_static(&[8; 64])),
        };
        let (copies, others) = query::partition_by_receipt(&world.rows, vendor, orders).unwrap();
        if !copies.is_empty() {
            let command = Command::AcknowledgeSigned {
                vendor,
                copies,
                receipt,
            };
            assert_eq!(world.decide(&command), Reply::Done);
        }
        let copies = others;
        let command = Command::AcknowledgeDeleted { vendor, copies };
        assert_eq!(world.decide(&command), Reply::Done);
    }

    fn close(&mut self, world: &mut World, lease: LeaseId) {
        self.closed.insert(lease);
        let copies: Vec<CopyId> = self
            .copies
            .keys()
            .filter(|copy| copy.lease == lease)
            .copied()
            .collect();
        let request = CopyVerdictRequest {
            vendor: self.vendor,
            copies,
        };
        let verdicts = query::evaluate_copies(&world.rows, &request).unwrap().verdicts;
        for (copy, verdict) in request.copies.iter().zip(verdicts) {
            match verdict {
                CopyVerdict::Keep => {}
                CopyVerdict::Delete => drop(self.copies.remove(copy)),
                CopyVerdict::Undecided => {
                    panic!("the FAT has no verdict on {copy} although its lease is closing")
                }
            }
        }
        let confirm = Command::ConfirmClose {
            lease,
            vendor: self.vendor,
        };
        assert_eq!(world.decide(&confirm), Reply::Done);
    }

    /// Loses the selected copy and reports the loss.
    pub fn lose(&mut self, world: &mut World, pick: u8) {
        let Some(copy) = self
            .copies
            .keys()
            .nth(usize::from(pick) % self.copies.len().max(1))
            .copied()
        else {
            return;
        };
        self.copies.remove(&copy);
        let copies = vec![DamagedCopy { copy, lost: true }];
        let report = Command::ReportDamaged {
            vendor: self.vendor,
            copies,
        };
        assert_eq!(world.decide(&report), Reply::Done);
    }
}
