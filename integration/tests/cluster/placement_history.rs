//! Placement history: an operator can see where an object's copies were stored before they were moved, and
//! what happened to them.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use ullage_admin_api::settlement::ListSettlement;
use ullage_integration::admin_json::{Admin, FatObject, Id};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan, SHORT_VENDOR_TIMEOUTS};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{seed, settle};
use ullage_s3_protocol::time::UnixMs;

const BUCKET: &str = "past";
const OBJECT: &str = "past/wine";
/// Two chunks.
const BYTES: u64 = (4 << 20) + 17;
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Deserialize)]
struct Event {
    at: String,
    event: String,
    from: String,
    to: String,
    reason: String,
}

/// Runs `fat show` on the test object with these options, such as `--at`.
fn fat_show(admin: &Admin, options: &[&str]) -> anyhow::Result<FatObject> {
    let text = admin.run(&[&["--json", "fat", "show", OBJECT], options].concat())?;
    serde_json::from_str(&text).with_context(|| text)
}

fn history(admin: &Admin) -> anyhow::Result<Vec<Event>> {
    let text = admin.run(&["--json", "fat", "history", OBJECT])?;
    serde_json::from_str(&text).with_context(|| text)
}

/// Returns the chunk, vendor and state of each copy.
fn copies(object: &FatObject) -> BTreeSet<(Id, Id, String)> {
    let chunks = object.chunks.iter();
    chunks
        .flat_map(|chunk| {
            let copies = chunk.copies.iter();
            copies.map(|copy| (chunk.chunk.clone(), copy.vendor.clone(), copy.state.clone()))
        })
        .collect()
}

/// Returns the current time in ISO 8601. Waits for the next millisecond, so that everything that follows has
/// a later timestamp.
fn now() -> anyhow::Result<String> {
    let ms = || anyhow::Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis());
    let now = ms()?;
    while ms()? == now {
        std::hint::spin_loop();
    }
    Ok(UnixMs(u64::try_from(now)?).iso8601())
}

/// Returns a time that separates earlier changes from later ones on both the local clock and the cluster's. The
/// cluster's clock timestamps the changes to copies. It advances in ticks, and may be slightly behind or ahead.
async fn now_after_cluster_clock(admin: &Admin) -> anyhow::Result<String> {
    let clocks = async || {
        // An open ledger entry ends at the current cluster time.
        let ledgers = admin.call(&ListSettlement::default()).await?.accounts;
        let cluster = ledgers.into_iter().map(|it| it.to).max();
        anyhow::Ok((cluster.context("there is no ledger yet")?, now()?))
    };
    let (cluster, local) = settle::until(TIMEOUT, async || clocks().await).await?;
    let time = cluster.max(local);
    settle::until(TIMEOUT, async || {
        let (cluster, local) = clocks().await?;
        ensure!(
            cluster > time && local > time,
            "cluster time {cluster} or local time {local} has not passed {time}"
        );
        Ok(())
    })
    .await?;
    Ok(time)
}

/// Returns the error message of a `fat show` that must fail.
fn fat_show_error(admin: &Admin, options: &[&str]) -> anyhow::Result<String> {
    match fat_show(admin, options) {
        Ok(object) => anyhow::bail!("{options:?} should fail, but returned {object:?}"),
        Err(error) => Ok(format!("{error:#}")),
    }
}

/// Waits until `vendor` holds no copy of the object.
async fn wait_until_moved_off(admin: &Admin, vendor: &Id) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let current = copies(&admin.fat_show(BUCKET, "wine")?);
        ensure!(current.iter().all(|(_, at, _)| at != vendor), "{current:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn placement_history_shows_copies_before_drain_and_vendor_loss() -> anyhow::Result<()> {
    let seed = seed::announce("placement_history_shows_copies_before_drain_and_vendor_loss");
    let mut cluster = Cluster::start(Plan {
        gateways: 1,
        agents: vec![AgentPlan::default(); 4],
        metad_settings: SHORT_VENDOR_TIMEOUTS.to_owned(),
        ..Plan::default()
    })
    .await?;
    let admin = cluster.admin(0);
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    // Let the history start before the first time that is queried.
    now_after_cluster_clock(&admin).await?;
    let before = now_after_cluster_clock(&admin).await?;
    s3.put(BUCKET, "wine", Body::Content(Content::new(seed, "one", BYTES)))
        .await?;
    let initial_copies = copies(&fat_show(&admin, &[])?);
    ensure!(
        initial_copies.len() == 4,
        "expected two chunks with two copies each: {initial_copies:?}"
    );
    let first = now_after_cluster_clock(&admin).await?;

    // One vendor is drained.
    let vendors = admin.vendors()?;
    let index_of = |id: &Id| vendors.iter().position(|row| row.vendor == *id);
    let drained = initial_copies.first().context("no copy")?.1.clone();
    let drained_index = index_of(&drained).context("no such vendor")?;
    admin.run(&["vendor", "drain", &vendors[drained_index].name])?;
    wait_until_moved_off(&admin, &drained).await?;
    let after_drain = copies(&fat_show(&admin, &[])?);
    let second = now_after_cluster_clock(&admin).await?;

    // Another vendor is lost permanently. Then the leader that observed all of this is killed.
    let lost = after_drain.first().context("no copy")?.1.clone();
    let lost_index = index_of(&lost).context("no such vendor")?;
    let agent = cluster
        .agents
        .iter()
        .position(|agent| agent.name == vendors[lost_index].name);
    cluster.agents[agent.context("no such agent")?].kill()?;
    settle::until(TIMEOUT, async || {
        let now = copies(&admin.fat_show(BUCKET, "wine")?);
        let good = now
            .iter()
            .filter(|(_, vendor, state)| state == "good" && *vendor != lost);
        ensure!(good.count() == 4, "{now:?}");
        Ok(())
    })
    .await?;
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].kill()?;
    cluster.wait_for_leader(0).await?;
    for (time, expected) in [(&first, &initial_copies), (&second, &after_drain)] {
        let reported = copies(&fat_show(&admin, &["--at", time])?);
        ensure!(
            reported == *expected,
            "at {time}: got {reported:?}, expected {expected:?}"
        );
    }
    ensure!(copies(&fat_show(&admin, &["--at", "0s"])?) == copies(&fat_show(&admin, &[])?));

    // A copy is deleted only after the gateway has confirmed, with its next session renewal, that it has
    // stopped reading it.
    let reported = settle::until(TIMEOUT, async || {
        let reported = history(&admin)?;
        let is_deletion = |it: &Event| it.event == "erased" && it.from == vendors[drained_index].name;
        ensure!(reported.iter().any(is_deletion), "{reported:?}");
        Ok(reported)
    })
    .await?;
    let has_event = |event: &str, from: &str, reason: &str| {
        let mut events = reported.iter();
        events.any(|it| it.event == event && (from.is_empty() || it.from == from) && it.reason == reason)
    };
    let (drained, lost) = (&vendors[drained_index].name, &vendors[lost_index].name);
    ensure!(has_event("leaving", drained, ""), "{reported:?}");
    ensure!(
        has_event("copied", "", "drain")
            && has_event("dropped", drained, "")
            && has_event("erased", drained, ""),
        "{reported:?}"
    );
    ensure!(
        has_event("given up", lost, "") && has_event("copied", "", "repair"),
        "{reported:?}"
    );
    ensure!(
        reported
            .iter()
            .filter(|it| it.event == "copied")
            .all(|it| !it.to.is_empty())
    );
    ensure!(
        reported.is_sorted_by_key(|it| it.at.clone()) && reported[0].at > first,
        "{reported:?}"
    );

    // Times for which there is no history are rejected with an explanation.
    let early = fat_show_error(&admin, &["--at", "2020-01-01 12:00"])?;
    ensure!(
        early.contains("before the start of the placement history"),
        "{early}"
    );
    let late = fat_show_error(&admin, &["--at", "9998-01-01"])?;
    ensure!(late.contains("is in the future"), "{late}");
    let none = fat_show_error(&admin, &["--at", &before])?;
    ensure!(none.contains("is still stored"), "{none}");
    s3.put(BUCKET, "wine", Body::Content(Content::new(seed, "two", BYTES)))
        .await?;
    let replaced = fat_show_error(&admin, &["--at", &second])?;
    ensure!(replaced.contains("is still stored"), "{replaced}");
    check_versioned_bucket(&admin, &s3, seed).await
}

/// In a versioned bucket, `--at` shows the version that was current at that time.
async fn check_versioned_bucket(admin: &Admin, s3: &S3, seed: u64) -> anyhow::Result<()> {
    let request = Request::object("PUT", BUCKET, "").query(&[("versioning", "")]);
    let enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    s3.send(&request, Body::Bytes(enabled)).await?.expect(200)?;
    let old = fat_show(admin, &[])?;
    let then = now()?;
    s3.put(BUCKET, "wine", Body::Content(Content::new(seed, "three", BYTES)))
        .await?;
    let new = fat_show(admin, &[])?;
    ensure!(copies(&old) != copies(&new));
    ensure!(copies(&fat_show(admin, &["--at", &then])?) == copies(&old));
    let after = now()?;
    s3.delete(BUCKET, "wine").await?;
    ensure!(copies(&fat_show(admin, &["--at", &after])?) == copies(&new));
    let deleted = fat_show_error(admin, &["--at", &now()?])?;
    ensure!(deleted.contains("was deleted at"), "{deleted}");
    Ok(())
}
