//! The background tasks that keep the stored copies correct: they delete copies and close leases on the
//! leader's orders, verify the devices, compare the local FAT with the FAT, send copies to other vendors, and
//! rebuild shards. Each task has a `run` method that ends only when it is dropped, and keeps its results
//! until a heartbeat has reported them.

mod audits;
pub(crate) mod compare;
mod deletion;
mod lease_closing;
mod leftovers;
mod lost_devices;
mod move_window;
mod offering;
mod offload;
mod orders;
mod quarantine;
mod rebuilding;
mod return_check;
mod scrub;
mod sending;

use crate::config::Config;
use crate::data_path::DataPath;
use crate::environment::Environment;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::storage::Storage;
use audits::{Auditor, Audits};
use compare::Comparer;
use deletion::Deleter;
use lease_closing::LeaseCloser;
use lost_devices::LostDevices;
use move_window::MoveWindow;
use offload::Offload;
use orders::Orders;
use parking_lot::Mutex;
use quarantine::Quarantine;
use rebuilding::Rebuilder;
use return_check::ReturnCheck;
use scrub::{ScrubTiming, Scrubber};
use sending::{PACED_SENDS, SendQueue, Sender};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64};
use std::time::Duration;
use tokio::sync::Notify;

/// The background tasks, and the state that several of them share.
pub(crate) struct Maintenance {
    pub(crate) orders: Arc<Orders>,
    pub(crate) quarantine: Arc<Quarantine>,
    pub(crate) deleter: Deleter,
    pub(crate) lease_closer: LeaseCloser,
    pub(crate) scrubber: Scrubber,
    pub(crate) lost_devices: LostDevices,
    pub(crate) sender: Sender,
    pub(crate) rebuilder: Rebuilder,
    pub(crate) auditor: Auditor,
    pub(crate) offload: Offload,
    pub(crate) comparer: Arc<Comparer>,
    pub(crate) return_check: ReturnCheck,
}

impl Maintenance {
    pub(crate) fn new(
        config: &Config,
        environment: &Environment,
        storage: &Arc<Storage>,
        membership: &Arc<Membership>,
        data_path: &DataPath,
        metrics: &Arc<Metrics>,
        report: &Arc<Notify>,
    ) -> Self {
        let DataPath {
            reader,
            leases,
            intake,
            traffic,
            clients,
            ..
        } = data_path;
        let orders = Arc::new(Orders::new(metrics.deletion_backlog.clone()));
        let quarantine = Arc::new(Quarantine {
            totals: Mutex::default(),
            leftovers: Mutex::default(),
            responses: Default::default(),
            ends: AtomicU16::new(0),
            lost_chunks: AtomicU64::new(0),
            search: Default::default(),
            recount_requested: Notify::new(),
            membership: Arc::clone(membership),
            metad: Arc::clone(&environment.metad),
            metrics: Arc::clone(metrics),
            report: Arc::clone(report),
        });
        let comparer = Arc::new(Comparer {
            delay_ms: Default::default(),
            unindexed: Mutex::new(&storage.devices.offline() - &storage.devices.gone()),
            storage: Arc::clone(storage),
            membership: Arc::clone(membership),
            leases: Arc::clone(leases),
            quarantine: Arc::clone(&quarantine),
            metad: Arc::clone(&environment.metad),
        });
        Self {
            deleter: Deleter {
                orders: Arc::clone(&orders),
                storage: Arc::clone(storage),
                membership: Arc::clone(membership),
                report: Arc::clone(report),
            },
            lease_closer: LeaseCloser {
                orders: Arc::clone(&orders),
                storage: Arc::clone(storage),
                membership: Arc::clone(membership),
                leases: Arc::clone(leases),
                quarantine: Arc::clone(&quarantine),
                report: Arc::clone(report),
            },
            scrubber: Scrubber::load(
                ScrubTiming {
                    periodic_rate: config.scrub_rate,
                    urgent_rate: config.urgent_scrub_rate,
                    pause: Duration::from_secs(config.scrub_pause_s),
                    wall: Arc::clone(&environment.wall),
                },
                storage,
                membership,
                &comparer,
                metrics,
                report,
            ),
            lost_devices: LostDevices {
                state: Mutex::default(),
                storage: Arc::clone(storage),
                membership: Arc::clone(membership),
                reader: Arc::clone(reader),
                lost_after: Duration::from_secs(config.lost_after_s),
            },
            sender: Sender {
                queue: SendQueue::default(),
                window: MoveWindow::new(PACED_SENDS, clients),
                storage: Arc::clone(storage),
                reader: Arc::clone(reader),
                traffic: Arc::clone(traffic),
                clients: Arc::clone(clients),
                peers: Arc::clone(&environment.peers),
                metrics: Arc::clone(metrics),
                report: Arc::clone(report),
            },
            rebuilder: Rebuilder::new(storage, data_path, &environment.peers, metrics, report),
            auditor: Auditor {
                audits: Audits::default(),
                storage: Arc::clone(storage),
                reader: Arc::clone(reader),
                metrics: Arc::clone(metrics),
                report: Arc::clone(report),
            },
            offload: Offload {
                request: Mutex::default(),
                storage: Arc::clone(storage),
                intake: Arc::clone(intake),
                clients: Arc::clone(clients),
                intake_memory: config.intake_memory,
                high_water_percent: config.high_water_percent,
            },
            return_check: ReturnCheck {
                comparer: Arc::clone(&comparer),
                requests: tokio::sync::watch::Sender::new(1),
                report: Arc::clone(report),
            },
            orders,
            quarantine,
            comparer,
        }
    }
}
