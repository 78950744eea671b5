//! Audits can be turned off, and vendors that do not prove a copy are treated as docs/using-s3/proofs.md describes.
//!
//! No setting shortens the 12 hours after which an unproven copy counts as wrong, or the many minutes after which a
//! slow vendor is distrusted. model/tests/fat/audits.rs checks both.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{AgentPlan, Cluster};
use ullage_integration::settle;
use ullage_protocol::audit::{AuditOrder, AuditReadError, AuditResponse};

use super::fixture::{Fixture, TIMEOUT, plan};
use super::mock_vendor::{self, MockVendor};

/// The leader then audits each vendor about once a second.
const FREQUENT: &str = "vendors.audits_per_day = 864000";

#[tokio::test(flavor = "multi_thread")]
async fn zero_audits_per_day_turns_audits_off() -> anyhow::Result<()> {
    let settings = format!("vendors.heartbeat_ms = 300\nvendors.stale_ms = 3000\n{FREQUENT}");
    let mut cluster = Cluster::prepare(plan(vec![AgentPlan::default(); 2], &settings))?;
    cluster.metads[0].arguments = vec!["--vendors-audits-per-day=0".to_owned()];
    cluster.start_all().await?;
    let mut store = Fixture::of("audits_off", cluster).await?;
    store.store(1).await?;

    // The leader needs three seconds to notice this, which is time for several audits of each vendor.
    store.cluster.agents[1].kill()?;
    store
        .wait_for_vendor("vendor-2", |row| row.state != "alive")
        .await?;
    for name in ["vendor-1", "vendor-2"] {
        let row = settle::until(TIMEOUT, async || store.audits(name)).await?;
        ensure!(row["passed"] == 0 && row["offline"] == 0, "{row}");
    }

    let metad = &mut store.cluster.metads[0];
    metad.kill()?;
    metad.arguments.clear();
    metad.restart().await?;
    settle::until(TIMEOUT, async || {
        let row = store.audits("vendor-1")?;
        ensure!(row["passed"].as_u64() > Some(0), "{row}");
        Ok(())
    })
    .await
}

/// This test is idle for a minute, because no setting shortens the audit timeout.
#[tokio::test(flavor = "multi_thread")]
async fn slow_vendor_is_audited_for_the_same_copy_until_it_proves_it() -> anyhow::Result<()> {
    let mut store = Fixture::start("slow_audits", mock_vendor::plan(FREQUENT)).await?;
    store.store(8).await?;
    let [slow, _] = MockVendor::replace_agents(&mut store, 1)?;

    // The open audit may have begun at any time, and the killed agent may have responded to it. The next one
    // begins after `started`.
    let started = Instant::now();
    let open = next_audit(&slow, None, false).await?;
    let ignored = next_audit(&slow, Some(open), true).await?;
    let mut audit = next_audit(&slow, Some(ignored), false).await?;
    let waited = started.elapsed();
    ensure!(
        waited >= Duration::from_secs(60),
        "the audit timed out after {waited:?}"
    );

    // More than twelve failed audits do not make the copy wrong before twelve hours have passed.
    let mut copies = BTreeSet::from([ignored.copy, audit.copy]);
    for _ in 0..13 {
        audit = next_audit(&slow, Some(audit), true).await?;
        copies.insert(audit.copy);
    }
    ensure!(copies.len() == 1, "different copies were audited: {copies:?}");
    let passed = settle::until(TIMEOUT, async || {
        let row = store.audits("vendor-1")?;
        let (slow, excused) = (row["slow"].as_u64(), row["cannot_tell"].as_u64());
        ensure!(slow >= Some(1) && excused >= Some(13), "{row}");
        ensure!(row["wrong"] == 0 && row["distrusted"] == false, "{row}");
        Ok(row["passed"].as_u64())
    })
    .await?;
    store.wait_for_holders(|holders| holders.len() == 2).await?;

    store.cluster.restart_all().await?;
    settle::until(TIMEOUT, async || {
        let row = store.audits("vendor-1")?;
        ensure!(row["passed"].as_u64() > passed && row["wrong"] == 0, "{row}");
        Ok(())
    })
    .await
}

/// Sends heartbeats until the leader starts an audit other than `open`. With `excuse`, the vendor responds to
/// `open` that it cannot read the copy now. Otherwise it does not respond.
async fn next_audit(
    vendor: &MockVendor,
    open: Option<AuditOrder>,
    excuse: bool,
) -> anyhow::Result<AuditOrder> {
    let response = open.filter(|_| excuse).map(|open| AuditResponse {
        nonce: open.nonce,
        result: Err(AuditReadError::NotNow),
    });
    settle::until(TIMEOUT, async || {
        let audit = vendor.heartbeat(response.iter().cloned().collect()).await?;
        audit.filter(|audit| Some(*audit) != open).context("no new audit")
    })
    .await
}
