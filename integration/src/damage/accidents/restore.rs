//! The operator's previews: those that are accepted, and rehearsals that are thrown away.

use super::machines::Machines;
use super::plan::{Plan, Slots};
use crate::admin_json::Admin;
use crate::damage::files;
use crate::damage::ledger::{Ledger, check_read_only};
use crate::damage::outcome::Violation;
use crate::preview::{self, Needs, Report};
use crate::retry::Fault;
use crate::settle;
use anyhow::{Context as _, ensure};
use std::collections::BTreeSet;
use std::path::PathBuf;
use tokio::time::sleep;
use ullage_admin_api::restore::{AcceptRestore, RestoreAcceptance};

/// A backup is dated a moment after its state is fixed.
const PRECISION_MS: u64 = 1_000;

/// The files of a disk that nothing may change.
pub(super) struct Untouched {
    pub(super) path: PathBuf,
    digests: BTreeSet<(PathBuf, Vec<u8>)>,
}

impl Untouched {
    pub(super) fn read(path: PathBuf) -> anyhow::Result<Self> {
        let digests = files::digests(&path)?;
        Ok(Self { path, digests })
    }

    pub(super) fn check(&self) -> anyhow::Result<()> {
        let changed = &self.digests ^ &files::digests(&self.path)?;
        let names = BTreeSet::from_iter(changed.iter().map(|it| &it.0));
        ensure!(
            names.is_empty(),
            Violation::EvidenceDestroyed.with(format!("{} has changed: {names:?}", self.path.display()))
        );
        Ok(())
    }
}

/// Returns the Unix time before which the preview has every acknowledged write, according to its report.
pub(super) fn reported_ms(report: &Report) -> anyhow::Result<u64> {
    let time_ms = report.time_ms.context("the report has no time")?;
    Ok(time_ms.saturating_sub(PRECISION_MS))
}

impl Machines {
    /// Runs a preview with `flags` on the stopped machines, reads it, and throws it away. No disk may change.
    pub(super) async fn rehearse(
        &mut self,
        omitted: &Slots,
        flags: &[String],
        ledger: &Ledger,
    ) -> anyhow::Result<()> {
        let mut disks = Vec::new();
        for slot in self.slots(&self.all()).into_iter().filter(|it| !it.is_system()) {
            disks.push(Untouched::read(self.disk(slot).path().to_owned())?);
        }
        self.spawn_elsewhere(omitted, flags)?;
        let report = preview::wait(&self.store.admin(0)).await?;
        let earlier = ledger.as_of(reported_ms(&report)?);
        let s3 = self.store.s3(0);
        // The vendors may still be connecting.
        settle::during(Fault::Restore, settle::deadline(), async || {
            earlier.check_except(&s3, |_| !omitted.is_empty()).await
        })
        .await
        .with_context(|| format!("read {report:?}"))?;
        check_read_only(&s3).await?;
        self.kill_all().await?;
        disks.iter().try_for_each(Untouched::check)
    }

    /// Accepts the preview once nothing is absent, and waits until all machines have left it. Returns the accepted report.
    pub(super) async fn accept(&mut self, plan: &Plan) -> anyhow::Result<Report> {
        let admin = self.store.admin(0);
        let mut report = wait_until_complete(&admin, None).await?;
        if let Some(delay) = plan.acceptance_cut {
            request_acceptance(&admin, &report).await?;
            sleep(delay).await;
            // Mounting a worn disk again would take it off its drive.
            match plan.wear {
                Some(_) => self.kill_all().await?,
                None => self.cut_power(&self.all()).await?,
            }
            self.spawn()?;
            let resumed = wait_until_complete(&admin, report.id.as_deref()).await;
            if resumed.context("after a power cut")?.state == "preview" {
                report = preview::accept(&admin).await?;
            }
        } else {
            report = preview::accept(&admin).await?;
        }
        for machine in self.all() {
            let accepted = self.store.wait_for_no_preview(machine).await?;
            ensure!(
                accepted == report.id,
                "{accepted:?} was accepted instead of {report:?}"
            );
        }
        Ok(report)
    }
}

/// Waits for a preview from which nothing is absent, or until the one with the ID `requested` has become the store.
async fn wait_until_complete(admin: &Admin, requested: Option<&str>) -> anyhow::Result<Report> {
    settle::until(settle::deadline(), async || {
        let report = preview::status(admin).await?;
        let is_complete =
            report.state == "preview" && !report.needs.without_absent && report.objects.is_some();
        let is_accepted = report.state == "none" && requested.is_some() && report.id.as_deref() == requested;
        ensure!(is_complete || is_accepted, "{report:?}");
        Ok(report)
    })
    .await
}

/// Returns without waiting for the result.
async fn request_acceptance(admin: &Admin, report: &Report) -> anyhow::Result<()> {
    let Needs {
        discard_later,
        widen_access,
        ..
    } = report.needs;
    let body = RestoreAcceptance {
        id: report.id.clone().context("the preview has no ID")?,
        discard_later,
        without_absent: false,
        widen_access,
    };
    // The last vendor to arrive may just have replaced the preview. The acceptance is then repeated after the power cut.
    if let Err(error) = admin.call(&AcceptRestore { body }).await {
        println!("cannot request the acceptance of {:?}: {error:#}", report.id);
    }
    Ok(())
}
