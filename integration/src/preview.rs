//! Waits for the preview of a restore, and accepts it with `ullage admin restore accept`.
//!
//! As in [`crate::admin_json`], the structs deliberately duplicate the schema of the JSON response.

use crate::admin_json::Admin;
use crate::daemon::{output_within, ready_deadline};
use crate::http1::http_status;
use crate::settle;
use anyhow::{Context as _, bail, ensure};
use serde::Deserialize;
use std::process::Output;
use std::time::{Duration, Instant};

/// How long the list of absent vendors and peers must stay the same before [`accept`] continues without them.
const CONNECT_TIME: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Each vendor that connects late can replace the preview.
const ACCEPT_ATTEMPTS: usize = 5;

/// The output of `restore status`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Report {
    /// `none`, `loading`, `preview` or `accepting`.
    pub state: String,
    /// In the state `none`, the ID of the preview that was accepted last.
    pub id: Option<String>,
    /// What a loading node waits for, or why the last acceptance failed.
    pub message: Option<String>,
    pub source: Option<String>,
    pub time_ms: Option<u64>,
    /// `None` while the objects are being counted.
    pub objects: Option<u64>,
    pub unreadable_objects: Option<u64>,
    pub absent: Vec<String>,
    /// What accepting would discard.
    pub later: Vec<String>,
    pub access: Vec<String>,
    pub needs: Needs,
}

/// The flags that `restore accept` requires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Needs {
    pub discard_later: bool,
    pub without_absent: bool,
    pub widen_access: bool,
}

pub async fn status(admin: &Admin) -> anyhow::Result<Report> {
    admin.get("/v1/restore")
}

/// Waits until the store is a preview, and its objects are counted.
pub async fn wait(admin: &Admin) -> anyhow::Result<Report> {
    settle::until(settle::deadline(), async || {
        let report = status(admin).await?;
        ensure!(
            report.state == "preview" && report.objects.is_some(),
            "there is no complete preview: {report:?}"
        );
        Ok(report)
    })
    .await
}

/// Accepts the preview with all flags that it needs, waits until the gateway serves the restored store, and returns the accepted report.
///
/// # Errors
/// Fails if no preview appears, or if the command fails although the preview has not changed.
pub async fn accept(admin: &Admin) -> anyhow::Result<Report> {
    for _ in 0..ACCEPT_ATTEMPTS {
        let report = wait_for_vendors(admin).await?;
        let output = run_accept(admin, &report).await?;
        if output.status.success() {
            wait_until_serving(admin, &report).await?;
            return Ok(report);
        }
        let failure = || format!("cannot accept {report:?}: {output:?}");
        let current = status(admin).await.with_context(failure)?;
        ensure!(
            current.id != report.id || current.needs != report.needs,
            "{}",
            failure()
        );
    }
    bail!("the preview was replaced during each of {ACCEPT_ATTEMPTS} attempts to accept it")
}

/// Waits until nothing is absent, or the same vendors and peers have been absent for [`CONNECT_TIME`].
async fn wait_for_vendors(admin: &Admin) -> anyhow::Result<Report> {
    let started = Instant::now();
    let mut report = wait(admin).await?;
    let mut changed = Instant::now();
    while !report.absent.is_empty() && changed.elapsed() < CONNECT_TIME {
        ensure!(
            started.elapsed() < settle::deadline(),
            "the list of absent vendors and peers keeps changing: {report:?}"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = wait(admin).await?;
        if current.absent != report.absent {
            changed = Instant::now();
        }
        report = current;
    }
    Ok(report)
}

async fn run_accept(admin: &Admin, report: &Report) -> anyhow::Result<Output> {
    let id = report.id.as_deref().context("the preview has no ID")?;
    let mut command = admin.command(&["restore", "accept", id, "--yes"])?;
    command.args(report.needs.discard_later.then_some("--discard-later"));
    command.args(report.needs.without_absent.then_some("--without-absent"));
    command.args(report.needs.widen_access.then_some("--widen-access"));
    // The test's own tasks, such as proxies, must keep running meanwhile.
    tokio::task::spawn_blocking(move || output_within(&mut command, settle::deadline())).await?
}

async fn wait_until_serving(admin: &Admin, accepted: &Report) -> anyhow::Result<()> {
    settle::until(ready_deadline(), async || {
        let report = status(admin).await?;
        ensure!(report.state == "none" && report.id == accepted.id, "{report:?}");
        let health = admin.status()?;
        ensure!(health.finding("restore_preview").is_none(), "{health:?}");
        let readiness = http_status(admin.address(), "/health/ready").await?;
        ensure!(readiness == 200, "/health/ready returned {readiness}");
        Ok(())
    })
    .await
}
