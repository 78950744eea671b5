//! Stages the disasters that the backup on vendors and the off-site copy protect against, while the clients are active.

use super::{Driver, Scenario};
use crate::cluster::ClusterScenario;
use crate::plan::recovery::{Disaster, OWN};
use crate::plan::{Defect, Event, Fault, Host, METADS};
use crate::progress::{Milestone, Phase};
use crate::traffic::operator::{Job, Objects, PREFIX};
use crate::traffic::{TIMEOUT, fresh_large_value};
use crate::{expected, monitor, system_clock};
use anyhow::{Context, ensure};
use std::cmp::Reverse;
use ullage_metad::backup::vendors::FromVendors;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::restore::{self, RestoreOrigin};
use ullage_model::fat::{off_site, query, retained};

/// The number of objects that a mistake affects.
const OBJECTS: usize = 20;
/// The documented bound of the backup's lag.
const LAG_MS_MAX: u64 = 10_000;
/// A write is recovered if it precedes the requested time by a tick. This allows for the tick's commit.
const PRECISION_MS: u64 = 1_200;
/// A recovery starts this long before the first fault, so that the fault interrupts it.
const HEAD_START_MS: u64 = 600;

impl Driver<'_, ClusterScenario> {
    pub fn run_disaster(&mut self, disaster: Disaster) -> anyhow::Result<()> {
        let result = self.wait_for_protection().and_then(|()| match disaster {
            Disaster::MetadataLoss { disturbs_restore } => self.lose_metadata(disturbs_restore),
            Disaster::Mistake { full_vendors } => self.undo_mistake(full_vendors),
            Disaster::SiteLoss => self.lose_site(),
        });
        self.with_state(result)
    }

    fn wait_for_protection(&mut self) -> anyhow::Result<()> {
        self.run_until("the cluster is ready", ClusterScenario::is_ready)?;
        let progress = self.progress.clone();
        self.run_until("three vendors hold the backup", |_| {
            progress
                .operator()
                .backup
                .as_ref()
                .is_some_and(|backup| backup.domains >= 3)
        })?;
        self.progress.enter(Phase::Faults);
        Ok(())
    }

    fn lose_metadata(&mut self, disturbs_restore: bool) -> anyhow::Result<()> {
        let until = (self.plan.defect == Some(Defect::RestoresOlderState)).then(|| wall_time(self.now()));
        self.store_confirmed_canaries()?;
        self.progress.request_canaries();
        let began = self.run_random_faults()?;
        if disturbs_restore {
            // The restore then needs the files of every leader so far. Otherwise it finds them as the faults have left them.
            self.wait_for_backup(wall_time(self.now()))?;
        }
        let backup = self.progress.operator().backup.clone().context("no backup")?;
        let mut confirmed = backup.time.context("the backup has no time")?;
        let holder = backup.holders.iter().max_by_key(|holder| holder.is_current);
        let vendor = self.vendor_named(&holder.context("the backup has no holder")?.name)?;
        monitor::discard_errors(|error| expected::is_unreachable_chunk(&self.plan, began, error));

        let destroyed = self.history.instant();
        let began = self.sim.elapsed();
        let from = FromVendors {
            until,
            is_off_site: false,
        };
        self.destroy_metadata(from, |number| number != vendor)?;
        self.inject(&Fault::Death(vendor));
        if disturbs_restore {
            self.run_random_faults()?;
        }
        // This only explains errors, because no more events are injected.
        self.plan.events.push(Event {
            at_ms: 0,
            duration_ms: 0,
            fault: Fault::Death(vendor),
        });
        self.run_until("the metadata is restored", |scenario| origin(scenario).is_some())?;
        let origin = origin(&self.scenario).context("the restore is not recorded")?;
        self.log(&format!("confirmed {confirmed:?}, restored {origin:?}"));
        ensure!(!origin.unasked.is_empty(), "the destroyed vendor is not reported");
        // Only a second missing vendor, which the operator is told about, excuses an earlier state.
        if disturbs_restore && origin.unasked.len() > 1 {
            confirmed = confirmed.min(origin.time);
        }
        self.history
            .allow_loss(confirmed.since(wall_time(0)) * 1000, destroyed);
        self.check_recovery(began)?;
        let now = wall_time(self.now());
        self.wait_for_backup(now)?;
        self.retry(|scenario| scenario.check_healed())
    }

    fn lose_site(&mut self) -> anyhow::Result<()> {
        self.store_canaries()?;
        self.wait_until_off_site()?;
        let began = self.run_random_faults()?;
        let has_lost_device = self
            .plan
            .events
            .iter()
            .any(|event| matches!(event.fault, Fault::DeviceLoss(_)));
        // A lost device withdraws the announced time. Half of the other runs restore a time from before or during the faults.
        if self.plan.seed % 4 >= 2 || has_lost_device {
            self.wait_until_off_site()?;
            self.run_for(self.plan.seed.wrapping_mul(1_700) % 15_000)?;
        }
        let announced = self
            .progress
            .operator()
            .announced
            .context("the announced time is withdrawn without a loss")?;
        monitor::discard_errors(|error| expected::is_unreachable_chunk(&self.plan, began, error));

        let (destroyed, began) = (self.history.instant(), self.sim.elapsed());
        let from = FromVendors {
            until: None,
            is_off_site: true,
        };
        self.destroy_metadata(from, |number| !OWN.contains(&number))?;
        for fault in OWN.map(Fault::Death) {
            self.inject(&fault);
            // This only explains errors, because no more events are injected.
            self.plan.events.push(Event {
                at_ms: 0,
                duration_ms: 0,
                fault,
            });
        }
        self.run_until("the metadata is restored", |scenario| origin(scenario).is_some())?;
        self.progress.reach(Milestone::SiteRestored);
        self.log(&format!(
            "announced {announced:?}, restored {:?}",
            origin(&self.scenario)
        ));
        // A read that began before the loss enters the history only when it ends.
        self.run_for(u64::try_from(TIMEOUT.as_millis())?)?;
        let restored = origin(&self.scenario).map_or(wall_time(self.now()), |origin| origin.time);
        self.history
            .expect_loss((restored.since(wall_time(0)) + LAG_MS_MAX) * 1000, destroyed);
        self.history
            .allow_loss(announced.since(wall_time(0)) * 1000, destroyed);
        self.check_recovery(began)?;
        ensure!(
            self.scenario.live_blobs.borrow().confirmed > 0,
            "no chunk was checked"
        );
        let (_, leader) = self.scenario.leading_metad().context("there is no leader")?;
        // A missing device can keep the restore's check open until the operator acts. Nothing may be announced meanwhile.
        if has_lost_device && restore::needs_check(&**leader.rows())? {
            let point = off_site::get(&**leader.rows())?.valid_point();
            ensure!(
                point.is_none(),
                "{point:?} is announced before the check has ended"
            );
            return Ok(());
        }
        self.wait_until_off_site()?;
        self.retry(|scenario| scenario.check_healed())
    }

    fn wait_until_off_site(&mut self) -> anyhow::Result<()> {
        let (progress, now) = (self.progress.clone(), wall_time(self.now()));
        self.run_until("everything is off-site", |_| {
            progress.operator().announced > Some(now)
        })
    }

    fn store_confirmed_canaries(&mut self) -> anyhow::Result<()> {
        self.store_canaries()?;
        let stored = self.now();
        self.wait_for_backup(wall_time(stored))?;
        let lag_ms = self.now() - stored;
        ensure!(
            lag_ms <= LAG_MS_MAX,
            "the backup is {lag_ms} ms behind without any fault"
        );
        Ok(())
    }

    fn wait_for_backup(&mut self, time: WallTime) -> anyhow::Result<()> {
        let progress = self.progress.clone();
        self.run_until("the backup has caught up", |_| {
            progress.operator().confirmed() > Some(time)
        })
    }

    /// Starts the emptied nodes for a preview. The operator accepts it once they and each vendor that `survives` are present.
    fn destroy_metadata(
        &mut self,
        from: FromVendors,
        survives: impl Fn(usize) -> bool,
    ) -> anyhow::Result<()> {
        let hosts: Vec<Host> = (0..METADS).map(Host::Metad).collect();
        self.crash(&hosts);
        for host in &self.scenario.metads {
            host.wipe_for_restore(from)?;
        }
        self.restart(&hosts);
        let vendors = (0..self.plan.shape.vendors()).filter(|number| survives(*number));
        self.progress.operator().awaited = Some(vendors.map(Host::Vendor).chain(hosts).collect());
        self.log("all metadata is destroyed");
        Ok(())
    }

    fn undo_mistake(&mut self, full_vendors: usize) -> anyhow::Result<()> {
        let original = objects(|number| match number % 4 {
            0 => Some(fresh_large_value(&self.history)),
            _ => Some(self.history.fresh_value()),
        });
        let mistaken = objects(|number| number.is_multiple_of(3).then(|| self.history.fresh_value()));
        self.run_job(Job::Write(original.clone()))?;
        self.run_for(PRECISION_MS)?;
        let at = wall_time(self.now());
        self.run_job(Job::Write(mistaken.clone()))?;
        self.fill_vendors(full_vendors, at)?;

        let idle_ms = self.plan.events[0].at_ms.saturating_sub(HEAD_START_MS);
        self.plan
            .events
            .iter_mut()
            .for_each(|event| event.at_ms -= idle_ms);
        self.progress.operator().job = Some(Job::Recover(at));
        let began = self.run_random_faults()?;
        self.progress.set_full_vendors(Vec::new());
        self.wait_for_job()?;
        self.check_recovery(began)?;

        // The first run may have skipped objects whose vendors were offline.
        self.run_job(Job::Recover(at))?;
        self.run_job(Job::Read(original.keys().cloned().collect()))?;
        self.check_recovered(&original, &mistaken, full_vendors)?;
        self.run_job(Job::Recover(at))?;
        let again = self.progress.operator().report.recovered.clone();
        ensure!(again.is_empty(), "a repeated recovery writes {again:?}");
        self.retry(|scenario| scenario.verify().and_then(|()| scenario.check_healed()))
    }

    /// Takes the space of the vendors with the most retained data, and waits until data that was deleted after `at` is reclaimed.
    fn fill_vendors(&mut self, count: usize, at: WallTime) -> anyhow::Result<()> {
        let (_, leader) = self.scenario.leading_metad().context("there is no leader")?;
        // Space counts as retained only after the next garbage collection.
        self.run_until("the deleted data is retained", |_| {
            let state = leader.rows();
            let vendors = query::vendor_rows(&**state, query::Kinds::All).expect("read the vendors");
            vendors
                .iter()
                .flat_map(|row| query::spaces(&**state, row.vendor).expect("read the space"))
                .any(|(_, space)| space.retained > 0)
        })?;
        let state = leader.rows();
        let mut vendors = Vec::new();
        for row in query::vendor_rows(&**state, query::Kinds::All)? {
            let spaces = query::spaces(&**state, row.vendor)?;
            let bytes: u64 = spaces.iter().map(|(_, space)| space.retained).sum();
            vendors.push((Reverse(bytes), self.vendor_named(&row.name)?, row.vendor));
        }
        vendors.sort_unstable();
        let (Reverse(retained_bytes), _, fullest) = vendors[0];
        let is_complete = retained::horizon(&**state)? < Some(at);
        ensure!(
            retained_bytes > 0 && is_complete,
            "deleted data is erased although there is space"
        );
        self.progress
            .set_full_vendors(vendors[..count].iter().map(|(_, number, _)| *number).collect());
        self.run_until("the retained space is reclaimed", |_| {
            let spaces = query::spaces(&**leader.rows(), fullest).expect("read the space");
            spaces.iter().all(|(_, space)| space.retained == 0)
        })
    }

    /// Every object must be back, unless it is listed as skipped and both of its copies can have been reclaimed.
    fn check_recovered(
        &self,
        original: &Objects,
        mistaken: &Objects,
        full_vendors: usize,
    ) -> anyhow::Result<()> {
        let operator = self.progress.operator();
        let skipped = &operator.report.skipped;
        self.log(&format!("skipped: {skipped:?}"));
        let skipped_max = if full_vendors < 2 { 0 } else { OBJECTS - 1 };
        ensure!(
            skipped.len() <= skipped_max,
            "these objects are not recovered: {skipped:?}"
        );
        for key in original.keys() {
            let is_skipped = skipped.iter().any(|(other, ..)| other == key);
            let expected = if is_skipped { mistaken[key] } else { original[key] };
            let found = operator.read[key];
            ensure!(
                found == expected,
                "{key} has {found:?} instead of {expected:?} after the recovery"
            );
        }
        Ok(())
    }

    fn run_job(&mut self, job: Job) -> anyhow::Result<()> {
        self.progress.operator().job = Some(job);
        self.wait_for_job()
    }

    fn wait_for_job(&mut self) -> anyhow::Result<()> {
        let progress = self.progress.clone();
        self.run_until("the operator's job is done", |_| {
            progress.operator().job.is_none()
        })
    }

    fn vendor_named(&self, name: &str) -> anyhow::Result<usize> {
        let number = (0..self.plan.shape.vendors()).find(|&number| Host::Vendor(number).to_string() == name);
        number.with_context(|| format!("there is no vendor {name}"))
    }
}

fn objects(value: impl Fn(usize) -> Option<u64>) -> Objects {
    (0..OBJECTS)
        .map(|number| (format!("{PREFIX}{number}"), value(number)))
        .collect()
}

fn origin(scenario: &ClusterScenario) -> Option<RestoreOrigin> {
    let (_, leader) = scenario.leading_metad()?;
    let row = restore::last(&**leader.rows()).expect("read the record of the restore");
    Some(row?.origin)
}

fn wall_time(elapsed_ms: u64) -> WallTime {
    WallTime(system_clock::EPOCH.as_secs() * 1000 + elapsed_ms)
}
