//! Decides which logged errors are explained by the plan's faults. Any other error fails the seed.

use crate::monitor::LoggedError;
use crate::plan::machines::MachinesPlan;
use crate::plan::{Event, Fault, GATEWAYS, Host, Plan};
use std::time::Duration;

/// Every acknowledged write survives the loss of one vendor, so it takes this many to make a chunk unreadable.
const UNREACHABLE_MIN: usize = 2;
/// How long a fault can still have effects after it ends: dead connections must time out, and vendors must
/// reconnect.
const RECOVERY: Duration = Duration::from_secs(30);
/// How long a leader may need to reconnect to a follower that has restarted.
const RECONNECTION: Duration = Duration::from_secs(5);
/// openraft logs this when a leader that has no quorum rejects a membership change.
const NO_QUORUM_FOR_JOIN: &str = "the first step error: has to forward request to: None, None";
const UNREADABLE_CHUNK: &str = "no copy of a chunk can be read";
/// What a vendor reports about a device that returns errors.
const FAILED_DISK: [&str; 2] = ["mount or replace the devices", "cannot replay device"];
/// What a vendor reports about segments that are damaged, or older than its index.
const DAMAGED_DEVICE: [&str; 3] = [
    "damaged bytes between",
    "is missing or truncated",
    "live pieces that the scan did not find",
];
/// What metadata nodes report about a replica that was rolled back or emptied.
const STALE_REPLICA: [&str; 8] = [
    "the metadata was rolled back",
    "waiting for the other metadata nodes",
    "all metadata nodes are empty",
    "this metadata replica is damaged",
    "this replica's data cannot be trusted",
    "this metadata replica does not vote until it is rebuilt",
    "this node's Raft group has stopped",
    ": raft stopped",
];

/// Returns whether `error` is a vendor's report of a device loss that the plan injected.
pub fn is_lost_device(plan: &Plan, error: &LoggedError) -> bool {
    let hit_this_host = |event: &Event| matches!(event.fault, Fault::DeviceLoss(vendor) if error.host == Host::Vendor(vendor).to_string());
    // The simulation always removes the first device.
    error
        .text
        .contains(r#"mount or replace the devices devices="device-1" "#)
        && plan.events.iter().any(hit_this_host)
}

/// Returns whether `error` is a gateway's report of an unreadable chunk, at a time when faults made enough
/// vendors unreachable.
pub fn is_unreachable_chunk(plan: &Plan, faults_began: Duration, error: &LoggedError) -> bool {
    let Some(gateway) = (0..GATEWAYS)
        .map(Host::Gateway)
        .find(|host| host.to_string() == error.host)
    else {
        return false;
    };
    let in_effect = |event: &&Event| {
        let start = faults_began + Duration::from_millis(event.at_ms);
        let end = start + Duration::from_millis(event.duration_ms) + RECOVERY;
        let permanent = matches!(event.fault, Fault::Death(_) | Fault::DeviceLoss(_));
        error.at >= start && (permanent || error.at <= end)
    };
    let unreachable = (0..plan.shape.vendors()).filter(|&vendor| {
        let mut events = plan.events.iter().filter(in_effect);
        let is_damaged = plan
            .storage
            .is_some_and(|storage| storage.damaged_vendor == Some(vendor));
        is_damaged
            || plan.liar() == Some(vendor)
            || events.any(|event| cuts_off(plan, &event.fault, gateway, vendor))
    });
    error.text.contains(UNREADABLE_CHUNK) && unreachable.count() >= UNREACHABLE_MIN
}

/// Returns whether `error` is the leader's rejection of the rebuilt node `joining` while the only other voter is down.
pub fn is_postponed_join(plan: &Plan, faults_began: Duration, joining: usize, error: &LoggedError) -> bool {
    let is_other_voter = |host: &Host| {
        matches!(host, Host::Metad(number) if *number != joining) && host.to_string() != error.host
    };
    let removes_quorum = |event: &Event| {
        let start = faults_began + Duration::from_millis(event.at_ms);
        let end = start + Duration::from_millis(event.duration_ms) + RECONNECTION;
        (start..=end).contains(&error.at)
            && matches!(&event.fault, Fault::Crash(hosts) if hosts.iter().any(is_other_voter))
    };
    error.text.contains(NO_QUORUM_FOR_JOIN) && plan.events.iter().any(removes_quorum)
}

/// Returns whether `error` is the report of metadata node `number` about its own damage.
pub fn is_damaged_replica(number: usize, error: &LoggedError) -> bool {
    // openraft logs each message that arrives between the quarantine and the node's shutdown.
    let reports = [" is damaged: ", ": raft stopped"];
    error.host == Host::Metad(number).to_string() && reports.iter().any(|report| error.text.contains(report))
}

/// Returns whether `error` is the report of vendor `number` about its damaged segments.
pub fn is_damaged_device(number: usize, error: &LoggedError) -> bool {
    error.host == Host::Vendor(number).to_string()
        && DAMAGED_DEVICE.iter().any(|report| error.text.contains(report))
}

/// Returns whether a rollback explains `error`. Older metadata lists chunks that have been deleted since.
pub fn follows_rollback(error: &LoggedError) -> bool {
    error.text.contains("the metadata was rolled back") || error.text.contains(UNREADABLE_CHUNK)
}

/// Returns whether the faults of a run with machines explain `error`. The final loss of disks follows the accidents.
pub fn follows_machine_faults(plan: &MachinesPlan, accidents_began: Duration, error: &LoggedError) -> bool {
    let reports_any = |reports: &[&str]| reports.iter().any(|report| error.text.contains(report));
    if error.at >= accidents_began {
        let stale = plan.accidents.stale();
        let has_stale_system = stale.iter().any(|slot| slot.is_system());
        let has_stale_disk = stale.iter().any(|slot| !slot.is_system());
        return reports_any(&[UNREADABLE_CHUNK, NO_QUORUM_FOR_JOIN])
            || reports_any(&FAILED_DISK)
            || (has_stale_system && reports_any(&STALE_REPLICA))
            || (has_stale_disk && reports_any(&DAMAGED_DEVICE));
    }
    let mut faults = plan.before_snapshot.iter().chain(&plan.after_snapshot);
    faults.any(|event| match event.fault {
        Fault::Disk { machine, .. } if error.host == Host::Machine(machine).to_string() => {
            reports_any(&FAILED_DISK) || reports_any(&[UNREADABLE_CHUNK])
        }
        _ => reports_any(&[UNREADABLE_CHUNK]),
    })
}

fn cuts_off(plan: &Plan, fault: &Fault, gateway: Host, number: usize) -> bool {
    let vendor = Host::Vendor(number);
    match fault {
        // A gateway that has restarted must wait until an outbound-only vendor connects to it.
        Fault::Crash(hosts) => {
            hosts.contains(&vendor) || hosts.contains(&gateway) && plan.connectivity[number].outbound_only
        }
        Fault::Partition(one, other) | Fault::OneWay(one, other) | Fault::Hold(one, other) => {
            one.contains(&gateway) && other.contains(&vendor)
                || one.contains(&vendor) && other.contains(&gateway)
        }
        Fault::Slow(_) | Fault::ClassChange(_) => false,
        Fault::FailingPower(_) | Fault::PowerCut(_) | Fault::Disk { .. } => false,
        Fault::Loss(_) => true,
        Fault::Death(lost) | Fault::DeviceLoss(lost) => *lost == number,
    }
}

#[test]
fn errors_are_expected_only_on_the_affected_host_during_the_fault() {
    let mut plan = Plan::generate(crate::plan::Shape::Cluster, 1, None);
    let event = |fault| Event {
        at_ms: 5_000,
        duration_ms: 1_000,
        fault,
    };
    let vendors = vec![Host::Vendor(0), Host::Vendor(1)];
    plan.events = vec![
        event(Fault::Partition(vec![Host::Gateway(0)], vendors)),
        event(Fault::DeviceLoss(2)),
    ];
    let error = |host: &str, at_s, text: &str| LoggedError {
        host: host.to_owned(),
        at: Duration::from_secs(at_s),
        text: text.to_owned(),
    };
    let is_expected =
        |host, at_s, text| is_unreachable_chunk(&plan, Duration::from_secs(2), &error(host, at_s, text));
    let unreadable = "no copy of a chunk can be read";
    assert!(is_expected("gateway-0", 8, unreadable));
    assert!(!is_expected("gateway-1", 8, unreadable));
    assert!(!is_expected("gateway-0", 6, unreadable));
    assert!(!is_expected("gateway-0", 60, unreadable));
    assert!(!is_expected("gateway-0", 8, "cannot unwrap a stored key"));

    let mut with_crash = plan.clone();
    with_crash.events = vec![event(Fault::Crash(vec![Host::Metad(1)]))];
    let is_postponed = |joining, at_s| {
        let rejection = error("metad-2", at_s, NO_QUORUM_FOR_JOIN);
        is_postponed_join(&with_crash, Duration::from_secs(2), joining, &rejection)
    };
    assert!(is_postponed(0, 8));
    assert!(!is_postponed(1, 8) && !is_postponed(0, 6) && !is_postponed(0, 14));

    let lost = r#"mount or replace the devices devices="device-1" "#;
    assert!(is_lost_device(&plan, &error("vendor-2", 9, lost)));
    assert!(!is_lost_device(&plan, &error("vendor-1", 9, lost)));
}
