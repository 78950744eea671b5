//! Crashes hosts at chosen steps of rebuilds and conversions. Randomly timed faults rarely hit a step that
//! lasts a few milliseconds, so the driver stops the clients, starts a job, and waits until a vendor's device
//! reports the step. A job that never reaches its step fails the run.

use super::{Driver, QUIET_MS, Scenario};
use crate::plan::erasure::{ErasurePlan, Interruption, Job, Victim};
use crate::plan::{Fault, GATEWAYS, Host};
use crate::progress::Phase;
use anyhow::Context;

impl<S: Scenario> Driver<'_, S> {
    pub(super) fn run_interruptions(&mut self, plan: &ErasurePlan) -> anyhow::Result<()> {
        self.progress.enter(Phase::Interruptions);
        self.progress.want_layout(plan.before_interruptions);
        // Requests that are in flight may still store chunks.
        self.run_for(QUIET_MS)?;
        self.wait_until_idle()?;
        for interruption in plan.interruptions {
            self.interrupt(interruption)
                .and_then(|()| self.wait_until_idle())
                .with_context(|| format!("{interruption:?}"))?;
        }
        Ok(())
    }

    fn interrupt(&mut self, interruption: Interruption) -> anyhow::Result<()> {
        self.inject(&match interruption.job {
            Job::Rebuild(vendor) => Fault::Death(vendor),
            Job::Convert(layout) => Fault::ClassChange(layout),
        });
        // Audits also read from devices, so steps count only once the FAT has queued the job.
        self.run_until("the job is queued", S::has_queued_job)?;
        self.progress.forget_steps();
        let (progress, step) = (self.progress.clone(), interruption.step);
        self.run_until("the job has reached the step", |_| {
            progress.first_at(step).is_some()
        })?;
        self.run_for(interruption.delay_ms)?;
        let victims = match interruption.victim {
            Victim::Vendor => Vec::from_iter(progress.first_at(step).map(Host::Vendor)),
            Victim::Leader => Vec::from_iter(self.scenario.leader()),
            Victim::Gateways => (0..GATEWAYS).map(Host::Gateway).collect(),
        };
        let crash = Fault::Crash(victims);
        self.inject(&crash);
        self.run_for(interruption.down_ms)?;
        self.clear(&crash);
        Ok(())
    }

    fn wait_until_idle(&mut self) -> anyhow::Result<()> {
        self.retry(|scenario| scenario.check_idle())?;
        self.log("rebuilds and conversions have finished");
        Ok(())
    }
}
