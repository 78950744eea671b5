//! Deleted data is kept, repaired and drained until its delay has passed or its space is needed.

use anyhow::{Context as _, ensure};
use std::time::Duration;
use ullage_admin_api::deletion_delay::{DeletionDelay, GetDeletionDelay};
use ullage_admin_api::status::GetStatus;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::s3::Request;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

const MIB: u64 = 1 << 20;
const BUCKET: &str = "cellar";
const TIMEOUT: Duration = Duration::from_secs(120);

fn show(admin: &Admin) -> anyhow::Result<DeletionDelay> {
    admin.json(&["deletion-delay", "show"])
}

/// Waits until the vendors store nothing except retained data.
async fn wait_until_collected(admin: &Admin) -> anyhow::Result<DeletionDelay> {
    settle::until(TIMEOUT, async || {
        let status = admin.status()?;
        ensure!(
            status.room.used + status.room.erasing + status.release_queue == 0,
            "{status:?}"
        );
        show(admin)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn new_store_retains_deleted_data_and_reclaims_it_for_writes_and_reservations() -> anyhow::Result<()> {
    // The smallest device offers about half of its size.
    const CAPACITY: u64 = 128 * MIB;
    const OBJECT_BYTES: u64 = 8 * MIB;
    let seed = seed::announce("new_store_retains_deleted_data_and_reclaims_it_for_writes_and_reservations");
    let store = Standalone::start(Options {
        device_capacity: Some(2 * CAPACITY),
        ..Options::single()
    })
    .await?;
    let s3 = store.s3()?;
    let admin = Admin::for_standalone(&store)?;
    s3.create_bucket(BUCKET).await?;
    let content = |number: u64| Content::new(seed, &number.to_string(), OBJECT_BYTES);
    s3.put(BUCKET, "key", Body::Content(content(0))).await?;
    for invalid in ["24", "31d"] {
        ensure!(
            admin.run(&["deletion-delay", "set", invalid]).is_err(),
            "{invalid} was accepted"
        );
    }
    let initial = show(&admin)?.total;
    ensure!(
        initial.delay_ms == 14 * 24 * 3_600_000 && initial.complete_since_ms == Some(0),
        "{initial:?}"
    );
    let oldest_ms = wait_for_backup(&admin)?["oldest_ms"].as_u64();
    let undo = admin.call(&GetStatus {}).await?.undo.context("no undo")?;
    ensure!(
        undo.limited_by == "history" && undo.since_ms == oldest_ms,
        "{undo:?}"
    );

    // This client does not retry, so any 507 or 503 fails the test.
    let last = 3 * CAPACITY / OBJECT_BYTES;
    for number in 1..=last {
        s3.put(BUCKET, "key", Body::Content(content(number))).await?;
    }
    s3.check(BUCKET, "key", content(last)).await?;
    s3.delete(BUCKET, "key").await?;
    let kept = wait_until_collected(&admin).await?.total;
    ensure!(
        kept.retained_bytes > CAPACITY / 4,
        "too much was reclaimed: {kept:?}"
    );
    ensure!(kept.complete_since_ms > Some(0), "{kept:?}");
    let status = admin.status()?;
    ensure!(
        status.room.free + status.room.leased + kept.retained_bytes > CAPACITY,
        "retained space is not free: {status:?}"
    );
    ensure!(
        status.healthy && status.finding("deleted_data_erased_early").is_some(),
        "{status:?}"
    );
    let undo = admin.call(&GetStatus {}).await?.undo.context("no undo")?;
    ensure!(
        undo.limited_by == "erasure" && undo.since_ms >= kept.complete_since_ms,
        "{undo:?}"
    );
    let text = advice::run(&admin, Code::DeletedDataErasedEarly, commands::STATUS, &[]).await?;
    ensure!(
        text.contains("Deleted data:") && text.contains(" of 14 d, back to "),
        "{text}"
    );
    ensure!(store.metrics().await?.contains("ullage_metad_retained_bytes{"));

    let reservation = admin.reservation(&["reserve", "create", "--size", "48MiB", "--for", "1h"])?;
    let headers = [("x-ullage-reservation", reservation.reservation.as_str())];
    let request = Request::object("PUT", BUCKET, "reserved").headers(&headers);
    let reserved = Content::new(seed, "reserved", 48 * MIB);
    s3.send(&request, Body::Content(reserved)).await?.expect(200)?;
    s3.check(BUCKET, "reserved", reserved).await
}

#[tokio::test(flavor = "multi_thread")]
async fn retained_data_survives_a_lost_vendor_and_drains_until_it_expires() -> anyhow::Result<()> {
    let seed = seed::announce("retained_data_survives_a_lost_vendor_and_drains_until_it_expires");
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        metad_settings: "vendors.stale_ms = 8000\nvendors.dead_ms = 10000\nvendors.lost_after_ms = 10000"
            .to_owned(),
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    let admin = cluster.admin(0);
    admin.run(&["deletion-delay", "set", "--yes", "1h"])?;
    s3.create_bucket(BUCKET).await?;
    for _ in 0..12 {
        s3.put(BUCKET, "key", Body::Content(Content::new(seed, "key", 100_000)))
            .await?;
    }
    s3.delete(BUCKET, "key").await?;
    let kept = wait_until_collected(&admin).await?.total;
    ensure!(kept.retained_bytes >= 2 * 12 * 100_000, "{kept:?}");

    s3.put_multipart(BUCKET, "parts", Content::new(seed, "parts", 6 * MIB), 5 * MIB)
        .await?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("parts").display().to_string();
    let endpoint = format!("http://{}", s3.address());
    admin.run(&["checkout", "cellar/parts", &file, "--s3", &endpoint])?;
    ensure!(
        wait_until_collected(&admin).await?.total == kept,
        "the checkout was delayed"
    );

    let holder = || -> anyhow::Result<String> {
        Ok(show(&admin)?
            .vendors
            .pop()
            .context("no vendor retains data")?
            .name)
    };
    let wait_until_moved = async |from: &str, bytes: u64| {
        settle::until(TIMEOUT, async || {
            let chunks = admin.status()?.chunks.context("no chunk counts")?;
            assert_eq!(
                chunks.degraded + chunks.last + chunks.lost + chunks.unreadable,
                0,
                "{chunks:?}"
            );
            let now = admin.call(&GetDeletionDelay {}).await?;
            ensure!(now.vendors.iter().all(|vendor| vendor.name != from), "{now:?}");
            ensure!(
                now.total.retained_bytes == bytes && now.total.complete_since_ms == Some(0),
                "{now:?}"
            );
            Ok(())
        })
        .await
    };
    let lost = holder()?;
    let agent = cluster.agent_named(&lost)?;
    cluster.agents[agent].kill()?;
    wait_until_moved(&lost, kept.retained_bytes).await?;
    let drained = holder()?;
    admin.run(&["vendor", "drain", &drained])?;
    wait_until_moved(&drained, kept.retained_bytes).await?;
    // The only other vendor has a copy of everything, so these copies cannot move.
    let stuck = holder()?;
    admin.run(&["vendor", "drain", &stuck, "--force"])?;
    wait_until_moved(&stuck, kept.retained_bytes / 2).await?;

    admin.run(&["deletion-delay", "set", "--yes", "1s"])?;
    settle::until(TIMEOUT, async || {
        let now = admin.call(&GetDeletionDelay {}).await?.total;
        ensure!(
            now.retained_bytes == 0 && now.complete_since_ms > Some(0),
            "{now:?}"
        );
        for vendor in admin.vendors()?.iter().filter(|vendor| vendor.name != lost) {
            ensure!(vendor.room.erasing == 0, "{vendor:?}");
        }
        Ok(())
    })
    .await
}
