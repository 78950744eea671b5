//! Findings about gateways and their work, clocks, upgrades and the cluster secret.

use super::{duration, names, when};
use crate::commands::{
    CANCEL_IMPORT, CONFIRM_DATE, FINALIZE, FINISH_IMPORT, IMPORT_PROBLEMS, PATHS, REPLICATION_STATUS,
    RESUME_IMPORT, RESYNC, RETIRE_SECRET, ROTATE_SECRET, SECRET_STATUS, TARGETS, VERIFY_IMPORT,
};
use crate::facts::MissingVendors;
use ullage_model::health::Subject::{Cluster, Import, Target};
use ullage_model::units::count;
use ullage_protocol::cluster_ca::{RotationStatus, ServiceStatus};
use ullage_protocol::reachability::FailedChecks;

findings! {
    fn no_gateway() -> NoGateway(Cluster) {
        "no gateway is connected to the metadata service, so no S3 request is served",
        "Start a gateway. If one is running, check its log and its connection to the metadata nodes."
    }
    fn isolated(gateways: usize, example: &FailedChecks, noun: &str) -> GatewayIsolated(Cluster) {
        let (gateways, FailedChecks { address, error, .. }) = (count(gateways, "gateway"), example);
        "{gateways} cannot connect to any {noun}, for example to {address}: {error}",
        "Allow TCP connections from the gateways to the {noun}s, or correct the {noun}s' `advertise` settings. {PATHS} shows the connections \
         of the gateway that it is run against."
    }
    fn lacks_vendors(gateway: &str, example: &str, missing: &MissingVendors) -> GatewayLacksVendors(Cluster) {
        let (cause, next_step) = match &missing.vendor_port {
            None => ("it has no vendor port".to_owned(), "Set `vendor_listen` and `vendor_advertise` on this gateway.".to_owned()),
            Some(port) if missing.port_is_shared => (format!("another gateway also announces its vendor port {port}"),
                "Give each gateway a `vendor_advertise` address that leads only to it.".to_owned()),
            Some(port) => (format!("no connection arrives at its vendor port {port}"),
                format!("Allow TCP connections from vendors to {port}, or correct this gateway's `vendor_advertise` setting.")),
        };
        let vendors = count(missing.vendors.len(), "outbound-only vendor");
        "gateway {gateway} cannot reach {vendors}, such as {example}: {cause}",
        "{next_step} Until then, it cannot read objects whose copies are all on such vendors."
    }
    fn cloned(older: &str, newer: &str) -> GatewayCloned(Cluster) {
        "the gateways \"{older}\" and \"{newer}\" run on copies of one data directory",
        "Both serve requests. If the clone is a node, follow the steps that its vendor has logged. Otherwise delete the file `instance` in \
         its data directory, and restart it."
    }
    fn log_incomplete(gateway: &str, problem: &str) -> RequestLogIncomplete(Cluster) {
        "the request log of gateway {gateway} is losing records: {problem}",
        "Check the free space, permissions and speed of the destination in `request_log`."
    }
    fn clock_ahead(ms: u64, is_finalized: bool) -> LifecycleClockUnconfirmed(Cluster) {
        let (time, next_step) = (duration(ms), check_date(is_finalized));
        "the store was stopped for {time} in all, or its clock has jumped ahead that far, so lifecycle rules run late", "{next_step}"
    }
    fn clock_behind(ms: u64) -> LifecycleClockUnconfirmed(Cluster) {
        let (time, next_step) = (duration(ms), check_date(true));
        "the store's clock has gone back by {time}, so lifecycle rules run late", "{next_step}"
    }
    fn clock_set_back(ms: u64) -> ClockSetBack(Cluster) {
        let (time, next_step) = (duration(ms), check_date(false));
        "the store's clock has gone back by {time}, so objects cannot be written safely to buckets with lifecycle rules", "{next_step}"
    }
    /// The cause lists what a store lacks below `FORMAT_LEVEL`.
    fn unfinalized() -> UpgradeUnfinalized(Cluster) {
        "until the upgrade is finalized, undo reaches back one day by default instead of 14, a wrong clock can make lifecycle rules delete \
         objects early, new storage classes and transitioned objects may have no off-site copy, and vendors on one Kubernetes host may hold \
         all copies of an object",
        "When all machines run this release and you no longer need to go back, run {FINALIZE}."
    }
    /// Without an `error`, the queue is full.
    fn delivery_failing(name: &str, error: Option<&str>) -> DeliveryFailing(Target(name.to_owned())) {
        let cause = match error {
            Some(error) => format!("deliveries to target {name} fail: {error}"),
            None => format!("the queue of target {name} is full"),
        };
        "{cause}", "Check that the target is running and accepts its credentials. {TARGETS} shows its queue and its last error."
    }
    fn replication_failed(bucket: &str) -> ReplicationFailed(Target(bucket.to_owned())) {
        let (status, resync) = (REPLICATION_STATUS.with(&[bucket]), RESYNC.with(&[bucket]));
        "some versions in bucket {bucket} could not be replicated", "Fix the last failure that {status} shows, and run {resync}."
    }
    fn inventory_failing(name: &str, reason: &str) -> InventoryFailing(Target(name.to_owned())) {
        "inventory {name} failed: {reason}",
        "Check its destination bucket and that bucket's policy. The inventory is retried automatically."
    }
    fn import_failing(name: &str, error: &str) -> ImportFailing(Import(name.to_owned())) {
        let resume = RESUME_IMPORT.with(&[name]);
        "import {name} cannot proceed: {error}",
        "Remove the cause; the import is retried automatically. If the source needs new keys, run {resume}."
    }
    fn import_incomplete(name: &str, problems: u64) -> ImportIncomplete(Import(name.to_owned())) {
        let (problems, list) = (count(problems, "problem"), IMPORT_PROBLEMS.with(&[name]));
        "import {name} has {problems} with versions or settings that it cannot copy", "{list} lists them with their reasons."
    }
    fn import_active(name: &str, is_paused: bool, is_restored: bool) -> ImportActive(Import(name.to_owned())) {
        let state = if is_paused { "paused" } else { "not finished" };
        let [cancel, verify, finish] = [CANCEL_IMPORT, VERIFY_IMPORT, FINISH_IMPORT].map(|it| it.with(&[name]));
        let next_step = match is_restored {
            true => format!("The metadata was restored, so the import may have ended before, and its source may have been emptied or reused. \
                Run {cancel} to keep what was copied and accept writes. Continue the import only if the source is intact; {verify} lists the \
                differences."),
            false => format!("When writes to the source have stopped, run {finish}."),
        };
        "import {name} is {state}, so its buckets are read-only", "{next_step}"
    }
    fn secret_needed(services: String) -> SecretRotationUnfinished(Cluster) {
        "the old cluster secret is still accepted, and these services have not reported the new CA: {services}",
        "Check them with {SECRET_STATUS}. When they are ready, run {RETIRE_SECRET}."
    }
    fn secret_unneeded() -> SecretRotationUnfinished(Cluster) {
        "the old cluster secret is still accepted, although no service needs it", "Run {RETIRE_SECRET}.", RETIRE_SECRET.with(&[])
    }
    fn retirement_unconfirmed(vendors: String, noun: &str) -> SecretRotationUnfinished(Cluster) {
        "these {noun}s have not confirmed the retirement of the old cluster secret, and may still accept it: {vendors}",
        "If this lasts more than a few minutes, check their logs, and that their data directories are writable."
    }
    fn retired_secret_in_file(services: String) -> SecretRotationUnfinished(Cluster) {
        "these services were started with a cluster secret that is now retired: {services}",
        "Remove the old secret from their files, and restart them one at a time."
    }
    fn second_secret(services: String) -> SecretRotationUnfinished(Cluster) {
        "these services accept a second cluster secret, but no rotation is in progress: {services}",
        "Run {ROTATE_SECRET} once all metadata nodes and gateways have it, or remove it and restart them."
    }
}

/// Names the first few services that match `filter`. Returns `None` if there are none.
pub fn service_names(status: &RotationStatus, filter: impl Fn(&ServiceStatus) -> bool) -> Option<String> {
    let services = status.services.iter().filter(|it| filter(it));
    let services = Vec::from_iter(services.map(|it| format!("{} {}", it.kind.name(), it.name)));
    (!services.is_empty()).then(|| names(&services))
}

fn check_date(is_finalized: bool) -> String {
    let finalize = when(!is_finalized, "finalize the upgrade, and ");
    format!(
        "Check the date on the server with `date`, and correct it if it is wrong. If it is right, {finalize}run {CONFIRM_DATE} with today's \
         date; see docs/using-s3/lifecycle.md#clocks."
    )
}
