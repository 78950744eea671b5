//! Collects the facts for the health checks from the leader's memory, its clock, its settings and Raft. No lock is held while
//! another is taken.

use super::{classes, full_disks, nodes, off_site, outages};
use crate::history::{GRACE_PERIOD, TIMEOUT};
use crate::leader::leadership::Leadership;
use crate::leader::machines::REPORT_TTL;
use crate::leader::roster::gateway_sessions;
use crate::leader::{disks, empty_vendors, layout};
use crate::node::{DEFAULT_CLASS, Metad};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;
use ullage_metad_health::facts::{Backup, Facts, Gateway, History, HolderLag, Leader, Repair, Seen};
use ullage_model::fat::query::{self, VendorWithSpace};
use ullage_model::fat::rows::MoveReason;
use ullage_model::fat::{cluster_ca, restore};
use ullage_model::store::{Read, StoreError};
use ullage_protocol::condition::Condition;
use ullage_protocol::machine::DiskState;
use ullage_protocol::repair::ShutdownApproval;

/// A rejected clone of a vendor never calls again, so it is reported for this long.
const REJECTION_REPORTED_FOR: Duration = Duration::from_secs(1800);

/// Collects only what the protection report reads, which every status request and metrics scrape needs.
pub(super) fn for_protection<'a>(
    metad: &Metad,
    leadership: &Leadership,
    rows: &'a dyn Read,
    vendors: &'a [VendorWithSpace],
) -> Result<Facts<'a>, StoreError> {
    let seen = |vendor| Seen {
        report: leadership.soft.vendor(vendor),
        ..Seen::default()
    };
    let all = vendors.iter().map(|(row, _)| (row.vendor, seen(row.vendor)));
    Facts::new(rows, vendors, all.collect(), hardware(metad, leadership, rows)?)
}

fn hardware<'a>(metad: &Metad, leadership: &Leadership, rows: &dyn Read) -> Result<Leader<'a>, StoreError> {
    let (config, now) = (metad.config(), metad.clock().now());
    let own_machine = config.surroundings.disks.as_ref().map(|it| it.borrow().clone());
    let key = config.surroundings.key_shares.status.borrow().clone();
    Ok(Leader {
        now,
        stale: Duration::from_millis(config.stale_ms),
        scan: outages::scan(leadership, rows)?,
        uncompared: leadership.uncompared(rows)?,
        machines: leadership.soft.machines.current(now),
        own_machine,
        nodes: nodes::read(metad, leadership),
        mirrors: metad.recovery.mirror_status(),
        key,
        ..Leader::default()
    })
}

/// `vendors` are all vendors in `rows`.
pub(super) fn collect<'a>(
    metad: &Metad,
    leadership: &Leadership,
    rows: &'a dyn Read,
    vendors: &'a [VendorWithSpace],
) -> Result<Facts<'a>, StoreError> {
    let hardware = hardware(metad, leadership, rows)?;
    let (config, now) = (metad.config(), hardware.now);
    let (soft, health) = (&leadership.soft, &leadership.health);
    let mut impaired = Vec::new();
    for (class, outlook) in classes::impaired(metad, leadership, rows)? {
        if class.name == DEFAULT_CLASS || health.is_class_in_use(&rows, &class.name)? {
            impaired.push((class, outlook));
        }
    }
    let disks = disks::list(leadership, rows, vendors, &hardware.machines)?;
    let starting = disks.iter().filter(|it| it.status.state == DiskState::Starting);
    let starting_for = BTreeMap::from_iter(starting.map(|disk| {
        let (machine, path) = (disk.status.machine.clone(), disk.status.path.clone());
        let time = soft.machines.starting_for(&machine, &path, now);
        ((machine, path), time)
    }));
    let members = metad.group.status().members;
    let rotation =
        cluster_ca::get(rows)?.map(|row| leadership.ca_reports.status(row, rows, members, vendors));
    let timeouts = config.vendor_timeouts();
    let damage = leadership.damage_at_friends(rows)?.into_iter();
    let contested_vendor_names = health.name_conflicts.lock().persistent(Instant::now());
    let leader = Leader {
        wall: metad.clock().wall(),
        since: leadership.since,
        address: config.advertise.clone(),
        is_standalone: metad.client().is_none(),
        dead_ms: timeouts.dead_ms,
        declare_lost_ms: timeouts.declare_lost_ms,
        are_audits_off: config.audits_per_day == 0,
        connection_limit: leadership.roster().map(|_| crate::connections::limit()),
        impaired,
        repair: repair(metad, leadership, rows)?,
        contested_vendor_names,
        contested_machine_names: soft.machines.contested_names(now),
        disks,
        starting_for,
        are_data_disks_full: health.are_data_disks_full(),
        gateways: gateways(leadership, rows)?,
        isolated_gateways: soft.reachability.isolated_gateways(now),
        missing_vendors: soft.reachability.missing_vendors(now),
        vendor_ports: soft.reachability.gateway_ports(now).addresses,
        rotation: rotation.transpose()?,
        replicas: replicas(metad),
        history: history(metad, leadership, rows, vendors)?,
        backup: backup(leadership),
        off_site: off_site::status(leadership, rows)?,
        damaged_friends: Vec::from_iter(damage.filter_map(|(friend, damage)| damage?.then_some(friend))),
        ..hardware
    };
    let mut clones = health.rejected_clones.lock().clone();
    clones.retain(|_, (at, _)| now < *at + REJECTION_REPORTED_FOR);
    let mut all = BTreeMap::new();
    for vendor @ (row, _) in vendors {
        let (id, is_disk) = (row.vendor, row.characteristics.disk().is_some());
        let seen = Seen {
            report: soft.vendor(id),
            level: leadership.service_levels.of_vendor(id),
            connection_error: soft.reachability.verdict(row).map(|it| it.error),
            indexing: soft.machines.indexing(id, REPORT_TTL, now),
            has_stopped: soft.shutdowns.last_decision(id) == Some(ShutdownApproval::Now),
            may_hold_quarantined: leadership.may_hold_quarantined(rows, row)?,
            may_hold_unlisted: is_disk && disks::may_hold_unlisted(leadership, rows, row)?,
            is_dispensable: empty_vendors::is_dispensable(leadership, rows, vendor)?,
            is_full_disk: leader.are_data_disks_full && full_disks::is_full_disk(leadership, rows, id)?,
            rejected_clone: clones.remove(&id).map(|(_, address)| address),
        };
        all.insert(id, seen);
    }
    Facts::new(rows, vendors, all, leader)
}

fn repair(metad: &Metad, leadership: &Leadership, rows: &dyn Read) -> Result<Repair, StoreError> {
    let (counts, mut done) = (query::chunk_counts(rows)?, leadership.moves.done().into_iter());
    let moves = leadership.moves.lock();
    Ok(Repair {
        waiting: moves.waiting.clone(),
        postponed: moves.postponed,
        time_left_ms: moves.time_left_ms(&counts, metad.clock().now()),
        is_in_flight: done.any(|it| it.reason == MoveReason::Repair && it.in_flight > 0),
    })
}

/// The upper half of a gateway's instance number is stored in its data directory, so a clone has the same. A rebooted gateway shares
/// it with its earlier session too, but never renews that session again.
fn gateways(leadership: &Leadership, rows: &dyn Read) -> Result<Vec<Gateway>, StoreError> {
    let (mut sessions, now) = (gateway_sessions(rows)?, query::cluster_time(rows)?);
    sessions.sort_by_key(|row| (row.instance >> 32, row.session));
    let known = leadership.health.superseded_sessions.lock().clone();
    let (mut gateways, mut superseded) = (Vec::new(), BTreeMap::new());
    for (index, row) in sessions.iter().enumerate() {
        let (stored_id, last) = (row.instance >> 32, leadership.renewals.last(row));
        let newer = sessions.get(index + 1);
        let newer = newer.filter(|it| stored_id != 0 && it.instance >> 32 == stored_id);
        let renewed = known.get(&row.session).copied().unwrap_or(last);
        superseded.extend(newer.map(|_| (row.session, renewed)));
        gateways.push(Gateway {
            name: row.gateway.clone(),
            instance: row.instance,
            silent_ms: now.since(last),
            log_problem: leadership.soft.traces.lock().log_problem(row.instance),
            clone: newer.filter(|_| last > renewed).map(|it| it.gateway.clone()),
        });
    }
    *leadership.health.superseded_sessions.lock() = superseded;
    Ok(gateways)
}

fn replicas(metad: &Metad) -> Vec<Condition> {
    let named = |condition: Condition| Condition {
        address: nodes::name(condition.address),
        ..condition
    };
    metad.group.conditions().into_iter().map(named).collect()
}

fn history(
    metad: &Metad,
    leadership: &Leadership,
    rows: &dyn Read,
    vendors: &[VendorWithSpace],
) -> Result<History, StoreError> {
    let restore_stage = *leadership.restore_stage.lock();
    let mut unchecked = BTreeSet::new();
    if restore::needs_check(rows)? {
        let awaited = leadership.unchecked_vendors(rows, vendors, restore_stage.search())?;
        unchecked.extend(awaited.iter().map(|row| row.vendor));
    }
    let adaptation = layout::adaptation(metad.config(), leadership, rows, metad.clock().now())?;
    // Requests wait for that long without failing.
    let is_unconfirmed = !metad.is_witnessed() && leadership.health.started.elapsed() > 2 * GRACE_PERIOD;
    let (rollback, newer_backup) = (metad.rollback()?, metad.newer_backup()?);
    let has_secret = metad.issuing().is_some() || !metad.config().surroundings.kek_keys.is_empty();
    let mut lost_cluster_backups = BTreeMap::<_, BTreeSet<String>>::new();
    for (source, name) in metad.vendor_backups.lost_cluster.lock().values().cloned() {
        lost_cluster_backups.entry(source).or_default().insert(name);
    }
    let witnesses = leadership.witnesses.lock();
    Ok(History {
        rollback,
        witnesses: witnesses.vendors.clone(),
        disputes: witnesses.disputing.clone(),
        newest_lost_index: witnesses.newest_lost_index(),
        has_secret,
        lost_cluster_backups,
        unconfirmed_timeout: is_unconfirmed.then_some(TIMEOUT),
        newer_backup: newer_backup.map(|it| (it.vendor, it.name)),
        restore_stage,
        unchecked,
        adaptation,
    })
}

fn backup(leadership: &Leadership) -> Backup {
    let state = leadership.backup.lock();
    let behind = state.holders.chosen.iter().filter_map(|vendor| {
        let copy = state.copies.get(vendor)?;
        let lag = match &copy.failure {
            _ if !copy.is_online => HolderLag::Offline,
            _ if copy.loses_data => HolderLag::StillDamaged,
            Some(failure) => HolderLag::Failing(failure.reason.clone()),
            None if copy.is_suspect => HolderLag::Verifying,
            None => HolderLag::Receiving,
        };
        Some((*vendor, (copy.behind_since?.elapsed(), lag)))
    });
    let failures = state.failures.iter();
    let failures = failures.map(|(activity, it)| (it.since.elapsed(), *activity, it.reason.clone()));
    Backup {
        running_for: state.started.map(|it| it.elapsed()).unwrap_or_default(),
        covered: state.covered.map(|it| it.time),
        restorable: state.restorable_time(),
        behind: behind.collect(),
        failures: failures.collect(),
    }
}
