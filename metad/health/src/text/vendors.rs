//! Findings about vendors and their devices.

use super::{describe_indexing, device, duration, noun, vendor, when};
use crate::commands::{
    APPROVE_PRICE, AUDITS, CANCEL_VENDOR, DRAIN_VENDOR, END_PROBATION, FORGET_DISK, REMOVE_VENDOR,
    REQUIRE_APPROVAL, SCRUB, drain, list,
};
use crate::facts::is_of_standalone_store;
use ullage_model::fat::names::argument;
use ullage_model::fat::prices::PriceIncreaseRow;
use ullage_model::fat::rows::{DeviceReport, DeviceState, VendorRow, VendorState};
use ullage_model::health::{Advice, Code, Finding, Subject::Cluster};
use ullage_model::ids::DeviceId;
use ullage_model::traffic::{TrafficReport, TrafficState};
use ullage_model::units::{count, format_bytes};
use ullage_protocol::device_faults::DeviceFault;
use ullage_protocol::disks::DeviceDisk;
use ullage_protocol::machine::Indexing;
use ullage_protocol::scrub::{DeviceScrub, SCRUB_DAYS_MAX, ScrubAge};

/// The maximum number of addresses that one finding lists.
const PORTS_LISTED_MAX: usize = 3;
const TREATED_AS_OFFLINE: &str =
    "is treated as offline: it gets no new data, and its chunks are eventually re-replicated";

/// When an offline vendor will be declared lost.
pub(crate) struct Deadline {
    pub(crate) remaining_ms: Option<u64>,
    /// The whole timeout.
    pub(crate) offline_ms: u64,
    /// The vendor has its own timeout.
    pub(crate) is_own: bool,
}

findings! {
    fn offline(row: &VendorRow, deadline: Deadline) -> VendorOffline(vendor(row)) {
        let (title, restart) = (title(row), restart(row));
        let time = match deadline.remaining_ms {
            Some(left) => format!("in {}", duration(left)),
            None => format!("after {} offline", duration(deadline.offline_ms)),
        };
        let meanwhile = when(deadline.is_own, "; until then only chunks on their last copy are re-replicated");
        "{title} is offline: it sends no heartbeats", "{restart} It will be declared lost {time}{meanwhile}."
    }
    fn unready(row: &VendorRow) -> VendorOffline(vendor(row)) {
        let title = title(row);
        "{title} is not ready: it sends heartbeats, but rejects reads and writes",
        "It must reconcile its copies after a start. If this lasts, find the cause in its log."
    }
    fn reconnecting(row: &VendorRow) -> VendorOffline(vendor(row)) {
        let title = title(row);
        "{title} is reconnecting: it sends heartbeats, but is not in service yet",
        "Wait a minute. If no gateway can reach it, it will be reported as unreachable."
    }
    fn indexing(row: &VendorRow, indexing: &Indexing) -> VendorOffline(vendor(row)) {
        let (title, progress) = (title(row), describe_indexing(indexing));
        "{title} is starting: {progress}", "Wait, and keep the other vendors online. It is not declared lost while it makes progress."
    }
    fn lost(row: &VendorRow) -> VendorLost(vendor(row)) {
        let (title, restart) = (title(row), restart(row));
        "{title} was declared lost, so its chunks are re-replicated to other vendors", "{restart}"
    }
    fn in_maintenance(row: &VendorRow, left_ms: u64) -> VendorInMaintenance(vendor(row)) {
        let (title, left, cancel) = (title(row), duration(left_ms), CANCEL_VENDOR.of(row));
        "{title} is offline for planned maintenance, which ends in {left}",
        "Bring it back when the work is done. Its chunks are not re-replicated until the maintenance ends or you run {cancel}.",
        cancel
    }
    fn drained(row: &VendorRow) -> VendorDrained(vendor(row)) {
        let (title, remove) = (title(row), REMOVE_VENDOR.of(row));
        "{title} is drained and empty", "Stop its agent, and run {remove}.", remove
    }
    fn distrusted(row: &VendorRow) -> VendorDistrusted(vendor(row)) {
        let (title, noun) = (title(row), noun([row], &[]));
        let remove = row.characteristics.disk().map_or(REMOVE_VENDOR, |_| FORGET_DISK).of(row);
        "{title} failed repeated storage audits",
        "Check its hardware ({AUDITS} shows the failures). Its copies are moved to other {noun}s where the classes allow it. When it is \
         empty, run {remove}."
    }
    fn release_too_old(row: &VendorRow) -> ReleaseTooOld(vendor(row)) {
        let (title, release) = (title(row), env!("CARGO_PKG_VERSION"));
        "{title} runs a release that is too old for this store",
        "Install Ullage {release} on its machine, or have its owner do so. Its data stays on its disk meanwhile."
    }
    fn unreachable(row: &VendorRow, error: &str, noun: &str) -> VendorUnreachable(vendor(row)) {
        let (title, address) = (title(row), &row.characteristics.address);
        "{title} sends heartbeats, but no gateway can connect to it at {address}: {error}",
        "Allow TCP connections from gateways and other {noun}s to that address, or correct the {noun}'s `advertise` setting. Until then it \
         {TREATED_AS_OFFLINE}."
    }
    fn not_connected(row: &VendorRow, ports: &[String]) -> VendorUnreachable(vendor(row)) {
        let (name, ports) = (&row.name, ports[..ports.len().min(PORTS_LISTED_MAX)].join(", "));
        let (cause, next_step) = match ports.is_empty() {
            true => ("no gateway has a vendor port".to_owned(),
                "The store's operator must set `vendor_listen` and `vendor_advertise` on every gateway."),
            false => (format!("it has no connection to any gateway's vendor port ({ports})"),
                "Allow TCP connections from the vendor to these addresses, or correct the gateways' `vendor_advertise` settings. The \
                 vendor's log shows the error."),
        };
        "vendor {name} is outbound-only and sends heartbeats, but {cause}", "{next_step} Until then the vendor {TREATED_AS_OFFLINE}."
    }
    fn cloned(row: &VendorRow, address: &str) -> VendorCloned(vendor(row)) {
        let (title, original) = (title(row), &row.characteristics.address);
        "a second agent ({address}) with the key of {title} ({original}) was rejected, because one is a clone of the other",
        "Start the clone with an empty data directory, empty devices and its own name. If the rejected agent is the original, follow the \
         steps in its log. Either may have copies that the other lacks, so erase no device unless the cluster is still healthy a minute later."
    }
    /// The subject is not the vendor, whose owner would be shown the finding but cannot act on it.
    fn name_conflict(row: &VendorRow) -> VendorNameConflict(Cluster) {
        let (name, remove) = (&row.name, REMOVE_VENDOR.of(row));
        let next_step = match row.state {
            VendorState::Healthy => "Start the new vendor with another `--name`.".to_owned(),
            _ => format!("If these are two machines, start the new one with another `--name`. If it is the same machine, mount its disks. \
                Only if they are permanently lost, run {remove}."),
        };
        "a new vendor was just rejected, because another vendor has the name {name}", "{next_step}"
    }
    fn left_over(names: &[&str]) -> StandaloneVendorRemains(Cluster) {
        let names = names.join(", ");
        "vendors of the former standalone store remain ({names}), so all copies of a chunk may be on its machine",
        "Start the other nodes. Run {DRAIN_VENDOR} for all of these vendors, and {REMOVE_VENDOR} when they are empty."
    }
    fn leaving(row: &VendorRow) -> VendorLeaving(vendor(row)) {
        let name = &row.name;
        "vendor {name} is being drained because its owner asked to leave", "No action is needed. It is removed automatically when it is empty."
    }
    fn cannot_leave(row: &VendorRow) -> VendorLeaving(vendor(row)) {
        let (name, drain) = (&row.name, DRAIN_VENDOR.of(row));
        "the owner of vendor {name} asked to leave, but a storage class cannot do without it",
        "Add a vendor, and the drain starts automatically. {drain} names the class."
    }
    fn price_requested(row: &VendorRow, increase: &PriceIncreaseRow) -> VendorPriceIncrease(vendor(row)) {
        let (name, (prices, approve), drain) = (&row.name, price_change(row, increase), DRAIN_VENDOR.of(row));
        "Vendor {name} requests a price increase {prices}; the old price applies until the increase is approved",
        "Approve it with {approve}, or move its data away with {drain}.",
        approve
    }
    fn price_raised(row: &VendorRow, increase: &PriceIncreaseRow) -> VendorPriceIncrease(vendor(row)) {
        let (name, (prices, approve)) = (&row.name, price_change(row, increase));
        "Vendor {name} raised its price {prices}, and the increase was accepted automatically",
        "Confirm it with {approve}. To make future increases wait for approval, run {REQUIRE_APPROVAL}.",
        approve
    }
    fn probation_stalled(row: &VendorRow) -> ProbationStalled(vendor(row)) {
        let (name, end) = (&row.name, END_PROBATION.of(row));
        "vendor {name} is on probation, which cannot end because audits are turned off",
        "Set `vendors.audits_per_day` on the metadata nodes, or end the probation with {end}.",
        end
    }
    fn offline_copies(row: &VendorRow, copies: u64) -> DataUnderReplicated(vendor(row)) {
        let (title, copies, noun) = (title(row), count(copies, "copy"), noun([row], &[]));
        "{title} has {copies} on offline or removed devices",
        "Bring the devices back, and take no other {noun} offline. Repair starts after the agent's `lost_after_s`, or when a device is \
         removed from its settings."
    }
    fn shortage(row: &VendorRow, error: &str) -> VendorResourceShortage(vendor(row)) {
        let title = title(row);
        "{title} ran out of file descriptors or memory in the last minute: {error}",
        "It recovers automatically. If this recurs, raise its limit on open files to 65536 (`LimitNOFILE` or `ulimit -Hn`), or give it more \
         memory."
    }
    fn index_damaged(row: &VendorRow, error: &str) -> VendorIndexDamaged(vendor(row)) {
        let title = title(row);
        "{title} has a damaged index: {error}",
        "Check the disk of its `data` directory, and restart it. It then rebuilds the index from its devices."
    }
    fn device_failed(row: &VendorRow, report: &DeviceReport, fault: Option<&DeviceFault>) -> DeviceFailed(device(row, report.device)) {
        let (title, detail) = (device_title(row, report.device), fault_detail(row, fault));
        let state = if report.state == DeviceState::Gone { "is missing or unresponsive" } else { "accepts no writes" };
        let next_step = match is_of_standalone_store(row) {
            true => "the store's log. If the disk is lost, its copies are re-replicated to other devices; to replace it, see \
                docs/runbooks/VendorDead.md",
            false => "the agent's log. To replace the device, configure an empty directory at another path and send the agent SIGHUP",
        };
        "{title} {state}{detail}", "Check the disk, its mount and {next_step}."
    }
    fn cannot_wipe(row: &VendorRow, id: DeviceId, fault: Option<&DeviceFault>) -> DeviceDamaged(device(row, id)) {
        let (title, detail, noun) = (device_title(row, id), fault_detail(row, fault), noun([row], &[]));
        let (drain, list) = (drain(row), list(noun));
        "{title} cannot sign deletion receipts{detail}",
        "Check the disk and the kernel log. To end the waiting checkouts without its receipts, run {drain}. That drain does not end, so take \
         the {noun} out once {list} shows no data on it. See docs/runbooks/CopiesDamaged.md."
    }
    fn damaged(row: &VendorRow, scrub: &DeviceScrub) -> DeviceDamaged(device(row, scrub.device)) {
        let (title, noun, drain) = (device_title(row, scrub.device), noun([row], &[]), drain(row));
        let (read, total) = (format_bytes(scrub.bytes), format_bytes(scrub.total_bytes.max(scrub.bytes)));
        let (found, waits) = (scrub.damaged, when(scrub.offline, ", and waits for the device to return"));
        "{title} has damaged copies; its urgent scrub has read {read} of {total} and found {found} so far{waits}",
        "Damaged copies are repaired automatically. Keep the other {noun}s online until the scrub has ended, and check the disk and the \
         kernel log. If the damage recurs, run {drain} and replace the disk."
    }
    fn scrub_overdue(row: &VendorRow, age: &ScrubAge) -> ScrubOverdue(device(row, age.device)) {
        let (title, scrub) = (device_title(row, age.device), SCRUB.of(row));
        let history = match age.age_s / 86_400 {
            _ if age.is_late => format!("has not completed its scrub within {SCRUB_DAYS_MAX} days"),
            days if age.was_scrubbed => format!("was last scrubbed {days} days ago"),
            days => format!("has stored data for {days} days and was never scrubbed"),
        };
        "{title} {history}, so bit rot may be undetected",
        "Run {scrub}. Then check that its `scrub_rate` and `scrub_pause_s` allow a complete scrub every two weeks in the hours that it is \
         running, and that the disk is not overloaded.",
        (!age.is_late).then_some(scrub)
    }
    fn below_keep_free(row: &VendorRow, disk: &DeviceDisk) -> DeviceBelowKeepFree(device(row, disk.device)) {
        let title = device_title(row, disk.device);
        let (free, keep_free) = (format_bytes(disk.file_system_free), format_bytes(disk.keep_free));
        "the file system of {title} has {free} free and keep_free is {keep_free}, so the device accepts no data",
        "Its copies move to other file systems until the free space is 25 % above keep_free. If this finding persists, add storage, free \
         space on the file system, or lower the device's `keep_free`."
    }
}

pub(crate) fn traffic(row: &VendorRow, report: &TrafficReport) -> Finding {
    let (code, effect) = match report.state() {
        TrafficState::Exhausted => (Code::VendorAtTrafficLimit, "serves only audits"),
        TrafficState::AtLimit => (Code::VendorAtTrafficLimit, "serves only audits and urgent repair"),
        _ => (Code::VendorNearTrafficLimit, "takes no new data and is read last"),
    };
    let (name, used) = (&row.name, format_bytes(report.used_bytes()));
    let limit = format_bytes(report.monthly_limit.unwrap_or_default());
    let cause =
        format!("vendor {name} has used {used} of its monthly traffic limit of {limit}, so it {effect}");
    let next_step = "The count restarts on the first day of the next month (UTC). To end this earlier, the vendor's owner can raise \
        `monthly_traffic` and restart the agent.";
    Finding::new(code, vendor(row), cause, next_step)
}

/// Returns `disk NAME` or `vendor NAME`.
fn title(row: &VendorRow) -> String {
    format!("{} {}", noun([row], &[]), row.name)
}

/// A disk has only one device.
fn device_title(row: &VendorRow, device: DeviceId) -> String {
    match row.characteristics.disk() {
        Some(_) => title(row),
        None => format!("device {} of {}", device.0, title(row)),
    }
}

fn fault_detail(row: &VendorRow, fault: Option<&DeviceFault>) -> String {
    let machine = match row.characteristics.address.rsplit_once(':') {
        Some((host, _)) if !row.characteristics.is_outbound_only() => format!(" on {host}"),
        _ => String::new(),
    };
    fault.map_or_else(String::new, |it| format!(" ({}{machine}): {}", it.path, it.cause))
}

fn restart(row: &VendorRow) -> String {
    let (name, remove) = (argument(row.vendor, &row.name), REMOVE_VENDOR.of(row));
    let start = match is_of_standalone_store(row) {
        true => format!(
            "Check that vendors/{name} in the data directory is mounted and intact. If the vendor does not start then, restart the store or node."
        ),
        false => "Start its agent or its server.".to_owned(),
    };
    format!(
        "{start} If it is gone for good, run {remove} once its data has been rebuilt, which may need another vendor."
    )
}

/// Returns the two prices as a phrase, and the command that approves the new one.
fn price_change(row: &VendorRow, increase: &PriceIncreaseRow) -> (String, Advice) {
    let (previous, requested) = (increase.previous, increase.requested.to_string());
    let prices = format!("from {previous} to {requested} (millionths per GiB and month)");
    (
        prices,
        APPROVE_PRICE.with(&[&argument(row.vendor, &row.name), &requested]),
    )
}
