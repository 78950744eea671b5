//! A standalone store is restored from `DIR/vendors` and `DIR/kek`, as itself or as a cluster.

use super::bucket::mark_time;
use super::nodes::{HINT, RESTORE, check, keep_only, write_objects};
use anyhow::{Context as _, ensure};
use std::fs;
use std::path::Path;
use std::time::SystemTime;
use ullage_integration::admin_json::Admin;
use ullage_integration::disks::BUCKET;
use ullage_integration::faults::{build_clock_skew_library, clock_skew_environment};
use ullage_integration::http1::Body;
use ullage_integration::nodes::{NODE_PORT, Nodes};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{layout, preview, seed, settle};
use ullage_s3_protocol::time::UnixMs;

#[tokio::test(flavor = "multi_thread")]
async fn store_is_restored_elsewhere_from_two_vendors_and_its_rotated_key() -> anyhow::Result<()> {
    let seed = seed::announce("store_is_restored_elsewhere_from_two_vendors_and_its_rotated_key");
    let mut old = Standalone::start_default().await?;
    let mut ledger = write_objects(&old.s3()?, seed).await?;
    old.stop().await?;
    let kek = layout::kek(old.data());
    let old_key = fs::read_to_string(&kek)?;
    let new_key = "5a".repeat(32);
    fs::write(&kek, format!("{old_key}\n{new_key}"))?;
    old.restart().await?;
    let admin = Admin::for_standalone(&old)?;
    admin.run(&["kek", "rotate"])?;
    admin.wait_until_replicated(settle::deadline()).await?;
    wait_for_backup(&admin)?;
    // Only the shutdown backs this object up.
    ledger.put(&old.s3()?, 100).await?;
    old.stop().await?;
    fs::remove_dir_all(layout::metad(old.data()))?;
    expect_failure(Options::default().at(old.data()), HINT).await?;

    let data = old.data().with_file_name("moved");
    expect_failure(restoring(&data), "contains no vendor").await?;
    fs::create_dir(&data)?;
    let vendors = layout::vendors(&data);
    fs::rename(layout::vendors(old.data()), &vendors)?;
    fs::remove_dir_all(vendors.join("v3"))?;
    for vendor in ["v1", "v2"] {
        keep_only(&vendors.join(vendor), &["d1", "d2"])?;
    }
    expect_failure(Options::default().at(&data), HINT).await?;
    expect_failure(restoring(&data), "kek is missing").await?;
    fs::rename(&kek, layout::kek(&data))?;
    fs::write(layout::kek(&data), "77".repeat(32))?;
    expect_failure(restoring(&data), "the metadata node failed").await?;
    fs::write(layout::kek(&data), new_key)?;
    let mut store = Standalone::start(restoring(&data)).await?;
    let report = preview::accept(&Admin::for_standalone(&store)?).await?;
    check(&mut ledger, &store.s3()?).await?;
    ensure!(
        report.absent.concat().contains("v3"),
        "the missing vendor is not reported: {report:?}"
    );
    ensure!(
        !vendors.join("v3").exists(),
        "a vendor was created in place of the missing one"
    );

    // A store that has metadata ignores the flag.
    ledger.put(&store.s3()?, 40_000).await?;
    store.kill()?;
    store.restart().await?;
    ledger.check(&store.s3()?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_restores_the_backups_of_the_standalone_store_that_it_grew_from() -> anyhow::Result<()> {
    let seed = seed::announce("cluster_restores_the_backups_of_the_standalone_store_that_it_grew_from");
    let mut store = Standalone::start_default().await?;
    let mut ledger = write_objects(&store.s3()?, seed).await?;
    let admin = Admin::for_standalone(&store)?;
    let external = store.data().with_file_name("external").display().to_string();
    admin.run(&["backup", &external])?;
    wait_for_backup(&admin)?;
    store.kill()?;
    keep_only(store.data(), &["vendors", "kek"])?;

    let mut nodes = Nodes::plan(1, Some(store.data()))?;
    let peers = format!("--peers={}:{NODE_PORT}", nodes.ip(1));
    nodes.machines[0]
        .arguments
        .retain(|it| !it.starts_with("--peers"));
    nodes.machines[0].arguments.push(peers);
    for place in ["vendors", &external] {
        nodes.machines[0]
            .arguments
            .push(format!("--restore-from={place}"));
        nodes.spawn()?;
        let report = preview::accept(&nodes.admin(0)).await?;
        ensure!(!report.needs.without_absent, "{report:?}");
        nodes.start_until_joined(4).await?;
        check(&mut ledger, &nodes.s3(0))
            .await
            .with_context(|| format!("restored from {place}"))?;
        nodes.machines[0].daemon.kill()?;
        nodes.machines[0].arguments.pop();
        fs::remove_dir_all(layout::metad(store.data()))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn start_with_a_wrong_clock_does_not_shorten_a_later_restore() -> anyhow::Result<()> {
    const TEST: &str = "start_with_a_wrong_clock_does_not_shorten_a_later_restore";
    let directory = tempfile::tempdir()?;
    let Some(library) = build_clock_skew_library(directory.path())? else {
        ullage_integration::clients::skip(TEST, "there is no C compiler");
        return Ok(());
    };
    let mut store = Standalone::start(Options::single()).await?;
    wait_for_backup(&Admin::for_standalone(&store)?)?;
    // Signatures tolerate this skew.
    for (bucket, environment) in [
        ("ahead", clock_skew_environment(&library, "800")),
        ("corrected", Vec::new()),
    ] {
        store.stop().await?;
        store.set_environment(environment);
        store.restart().await?;
        store.s3()?.create_bucket(bucket).await?;
        wait_for_backup(&Admin::for_standalone(&store)?)?;
    }
    let mut ledger = write_objects(&store.s3()?, seed::announce(TEST)).await?;
    store.stop().await?;
    let until = UnixMs(SystemTime::UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
    store.restart().await?;
    store.s3()?.put(BUCKET, "later", Body::Bytes(b"")).await?;
    store.stop().await?;

    fs::remove_dir_all(layout::metad(store.data()))?;
    let mut options = Options::single().at(store.data());
    options
        .arguments
        .extend([RESTORE.to_owned(), format!("--restore-until={}", until.iso8601())]);
    let restored = Standalone::start(options).await?;
    preview::accept(&Admin::for_standalone(&restored)?).await?;
    check(&mut ledger, &restored.s3()?).await?;
    restored.s3()?.get(BUCKET, "later").await?.expect(404).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_over_a_replica_recovers_a_vendor_that_has_only_its_devices() -> anyhow::Result<()> {
    let seed = seed::announce("restore_over_a_replica_recovers_a_vendor_that_has_only_its_devices");
    let mut store = Standalone::start(Options::single()).await?;
    let mut ledger = write_objects(&store.s3()?, seed).await?;
    let until = mark_time(&Admin::for_standalone(&store)?).await?;
    store.s3()?.put(BUCKET, "later", Body::Bytes(b"")).await?;
    store.stop().await?;
    keep_only(&layout::vendors(store.data()).join("v1"), &["d1"])?;

    let mut options = Options::single().at(store.data());
    options.arguments = vec![RESTORE.to_owned(), format!("--restore-until={until}")];
    let restored = Standalone::start(options).await?;
    preview::accept(&Admin::for_standalone(&restored)?).await?;
    check(&mut ledger, &restored.s3()?).await
}

fn restoring(data: &Path) -> Options {
    Options {
        arguments: vec![RESTORE.to_owned()],
        ..Options::default().at(data)
    }
}

async fn expect_failure(options: Options, text: &str) -> anyhow::Result<()> {
    let error = Standalone::start(options)
        .await
        .err()
        .with_context(|| format!("expected {text:?}"))?;
    ensure!(
        format!("{error:#}").contains(text),
        "expected {text:?}: {error:#}"
    );
    Ok(())
}
