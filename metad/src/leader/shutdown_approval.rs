//! Approves vendor shutdowns, so that no two failure zones are offline at the same time.
//!
//! A vendor that receives SIGTERM first requests the leader's approval. It must wait while a vendor of
//! another zone is offline, has been approved or has copies on an offline device, and while any chunk is on
//! its last copy or has no spare shard. The only vendor of a cluster, or a vendor in a cluster without
//! gateways, is approved immediately.
//!
//! The disks of one machine stop together, so they never wait for each other, and the only machine is approved
//! immediately. Machines stop one at a time, also within a zone.
//!
//! This state is not replicated and is lost when the leader changes. An approval expires if the vendor does
//! not shut down.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;
use ullage_protocol::repair::ShutdownApproval;

/// How long a vendor still counts as offline after it has returned, which gives gateways time to reconnect.
const RECONNECT_GRACE: Duration = Duration::from_secs(2);

/// The state of a vendor's shutdown request.
#[derive(Debug)]
enum ShutdownState {
    /// The vendor must wait, for this reason.
    Waiting(String),
    /// The shutdown was approved at this time.
    Approved(MonotonicTime),
    /// The vendor shut down, and returned at this time.
    Returned(MonotonicTime),
}

/// A vendor whose copies count towards redundancy.
#[derive(Clone, Debug)]
pub struct Neighbour {
    pub vendor: VendorId,
    pub name: String,
    /// The region and zone, if copies are spread over zones. Vendors in the same zone may then be offline
    /// together.
    pub zone: Option<(String, String)>,
    /// The vendor has sent no recent heartbeat, does not serve reads yet, or has not compared its copies since it returned.
    pub is_unresponsive: bool,
    /// The vendor cannot read some copies that the FAT counts as good.
    pub has_unreadable_copies: bool,
}

/// The inputs of the decision on a shutdown request.
#[derive(Clone, Debug)]
pub struct ShutdownRequest {
    pub requester: Neighbour,
    /// The vendors on other machines.
    pub others: Vec<Neighbour>,
    /// The other vendors on the requester's machine.
    pub siblings: Vec<VendorId>,
    /// Whether chunks that are being repaired or moved may be unreadable without that machine.
    pub is_machine_needed: bool,
    /// Whether any gateway is connected, and so needs the vendors.
    pub has_gateways: bool,
    /// The number of chunks that are down to their last copy, or to as many shards as a read needs.
    pub last_copies: u64,
    /// How long an approval stays valid if the vendor does not shut down.
    pub approval_ttl: Duration,
}

/// The state of each vendor's shutdown request.
#[derive(Debug, Default)]
pub struct ShutdownApprovals {
    states: Mutex<BTreeMap<VendorId, ShutdownState>>,
}

impl ShutdownApprovals {
    /// Records that `vendor` is online and not shutting down. A vendor that has just returned blocks other
    /// shutdowns for [`RECONNECT_GRACE`].
    pub fn record_online(&self, vendor: VendorId, now: MonotonicTime) {
        let mut states = self.states.lock();
        match states.get(&vendor) {
            Some(ShutdownState::Approved(_)) => {
                states.insert(vendor, ShutdownState::Returned(now));
            }
            Some(ShutdownState::Returned(since)) if now.since(*since) < RECONNECT_GRACE => {}
            Some(_) => {
                states.remove(&vendor);
            }
            None => {}
        }
    }

    /// Decides whether the requesting vendor may shut down now. Concurrent requests are serialized.
    pub fn decide(&self, request: &ShutdownRequest, now: MonotonicTime) -> ShutdownApproval {
        let requester = &request.requester;
        let mut states = self.states.lock();
        let is_valid = |since: MonotonicTime| now.since(since) < request.approval_ttl;
        if matches!(states.get(&requester.vendor), Some(ShutdownState::Approved(since)) if is_valid(*since)) {
            return ShutdownApproval::Now;
        }
        let is_offline = |other: &&Neighbour| {
            other.is_unresponsive
                || match states.get(&other.vendor) {
                    Some(ShutdownState::Approved(since)) => is_valid(*since),
                    Some(ShutdownState::Returned(since)) => now.since(*since) < RECONNECT_GRACE,
                    Some(ShutdownState::Waiting(_)) | None => false,
                }
        };
        let is_same_zone = |other: &&Neighbour| other.zone.is_some() && other.zone == requester.zone;
        let offline = request
            .others
            .iter()
            .find(|other| is_offline(other) && !is_same_zone(other));
        let impaired = request
            .others
            .iter()
            .find(|other| other.has_unreadable_copies && !is_same_zone(other));
        // The first disk that stops changes the chunk counts, which must not hold up the rest of its machine.
        let is_machine_stopping = (request.siblings.iter()).any(
            |sibling| matches!(states.get(sibling), Some(ShutdownState::Approved(since)) if is_valid(*since)),
        );
        let reason = if request.others.is_empty() || !request.has_gateways {
            None
        } else if let Some(offline) = offline {
            Some(format!("{} is offline", offline.name))
        } else if let Some(impaired) = impaired {
            Some(format!("{} cannot read some of its copies", impaired.name))
        } else if is_machine_stopping {
            None
        } else if request.last_copies > 0 {
            Some(format!(
                "{} chunks have no spare copy or shard and are being repaired",
                request.last_copies
            ))
        } else if request.is_machine_needed {
            Some("chunks that await repair or a move may be unreadable without this machine".to_owned())
        } else {
            None
        };
        match reason {
            Some(reason) => {
                states.insert(requester.vendor, ShutdownState::Waiting(reason.clone()));
                ShutdownApproval::NotYet(reason)
            }
            None => {
                states.insert(requester.vendor, ShutdownState::Approved(now));
                ShutdownApproval::Now
            }
        }
    }

    /// Returns the last decision for `vendor`, if it requested a shutdown and has not returned yet.
    #[must_use]
    pub fn last_decision(&self, vendor: VendorId) -> Option<ShutdownApproval> {
        match self.states.lock().get(&vendor)? {
            ShutdownState::Waiting(reason) => Some(ShutdownApproval::NotYet(reason.clone())),
            ShutdownState::Approved(_) => Some(ShutdownApproval::Now),
            ShutdownState::Returned(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Neighbour, RECONNECT_GRACE, ShutdownApproval, ShutdownApprovals, ShutdownRequest};
    use std::time::Duration;
    use ullage_model::cluster_time::MonotonicTime;
    use ullage_model::ids::VendorId;

    fn neighbour(number: u64, zone: &str) -> Neighbour {
        Neighbour {
            vendor: VendorId(number),
            name: format!("v{number}"),
            zone: (!zone.is_empty()).then(|| (String::new(), zone.to_owned())),
            is_unresponsive: false,
            has_unreadable_copies: false,
        }
    }

    /// Returns a request by vendor `requester`, with vendors 1 to 4 in the given zones.
    fn shutdown_request(zones: [&str; 4], requester: u64) -> ShutdownRequest {
        let mut others: Vec<Neighbour> = (1..)
            .zip(zones)
            .map(|(number, zone)| neighbour(number, zone))
            .collect();
        ShutdownRequest {
            requester: others.remove(usize::try_from(requester).unwrap_or_default() - 1),
            others,
            siblings: Vec::new(),
            is_machine_needed: false,
            has_gateways: true,
            last_copies: 0,
            approval_ttl: Duration::from_secs(60),
        }
    }

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime::from_secs(seconds)
    }

    fn assert_waits(decision: &ShutdownApproval, reason: &str) {
        assert_eq!(*decision, ShutdownApproval::NotYet(reason.to_owned()));
    }

    #[test]
    fn approves_one_shutdown_at_a_time_until_the_vendor_returns() {
        let approvals = ShutdownApprovals::default();
        let of = |requester| shutdown_request(["", "", "", ""], requester);
        assert_eq!(approvals.decide(&of(1), at(0)), ShutdownApproval::Now);
        assert_eq!(
            approvals.decide(&of(1), at(1)),
            ShutdownApproval::Now,
            "the approval is still valid"
        );
        assert_waits(&approvals.decide(&of(2), at(1)), "v1 is offline");
        assert_eq!(approvals.last_decision(VendorId(1)), Some(ShutdownApproval::Now));
        assert_waits(&approvals.last_decision(VendorId(2)).unwrap(), "v1 is offline");
        approvals.record_online(VendorId(1), at(5));
        assert_eq!(approvals.last_decision(VendorId(1)), None);
        assert_waits(&approvals.decide(&of(2), at(5)), "v1 is offline");
        approvals.record_online(VendorId(1), at(5) + RECONNECT_GRACE);
        assert_eq!(
            approvals.decide(&of(2), at(5) + RECONNECT_GRACE),
            ShutdownApproval::Now
        );
        assert_waits(&approvals.decide(&of(1), at(8)), "v2 is offline");
    }

    #[test]
    fn vendors_in_one_zone_may_shut_down_together() {
        let approvals = ShutdownApprovals::default();
        let of = |requester| shutdown_request(["a", "a", "b", ""], requester);
        assert_eq!(approvals.decide(&of(1), at(0)), ShutdownApproval::Now);
        assert_eq!(approvals.decide(&of(2), at(0)), ShutdownApproval::Now);
        assert_waits(&approvals.decide(&of(3), at(0)), "v1 is offline");
        assert_waits(&approvals.decide(&of(4), at(0)), "v1 is offline");
    }

    #[test]
    fn machine_waits_for_repair_unless_one_of_its_disks_was_approved() {
        let approvals = ShutdownApprovals::default();
        let disk = |number, is_machine_needed| ShutdownRequest {
            others: vec![neighbour(3, "")],
            siblings: vec![VendorId(3 - number)],
            is_machine_needed,
            ..shutdown_request([""; 4], number)
        };
        assert_ne!(approvals.decide(&disk(1, true), at(0)), ShutdownApproval::Now);
        assert_eq!(approvals.decide(&disk(1, false), at(1)), ShutdownApproval::Now);
        assert_eq!(approvals.decide(&disk(2, true), at(1)), ShutdownApproval::Now);
    }

    #[test]
    fn approval_expires_if_vendor_does_not_shut_down() {
        let approvals = ShutdownApprovals::default();
        let of = |requester| shutdown_request(["", "", "", ""], requester);
        assert_eq!(approvals.decide(&of(1), at(0)), ShutdownApproval::Now);
        assert_eq!(approvals.decide(&of(2), at(60)), ShutdownApproval::Now);
        assert_waits(&approvals.decide(&of(1), at(61)), "v2 is offline");
    }

    #[test]
    fn unresponsive_vendor_counts_as_offline_without_a_request() {
        let approvals = ShutdownApprovals::default();
        let mut request = shutdown_request(["", "", "", ""], 2);
        request.others[2].is_unresponsive = true;
        assert_waits(&approvals.decide(&request, at(0)), "v4 is offline");
        request.has_gateways = false;
        assert_eq!(
            approvals.decide(&request, at(0)),
            ShutdownApproval::Now,
            "no gateway needs the vendor"
        );
    }

    #[test]
    fn last_copy_chunks_block_shutdown_unless_there_is_only_one_vendor() {
        let approvals = ShutdownApprovals::default();
        let mut request = shutdown_request(["", "", "", ""], 1);
        request.last_copies = 7;
        assert_waits(
            &approvals.decide(&request, at(0)),
            "7 chunks have no spare copy or shard and are being repaired",
        );
        request.others.clear();
        assert_eq!(approvals.decide(&request, at(0)), ShutdownApproval::Now);
    }
}
