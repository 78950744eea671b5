//! Tests that data written by a release can be opened, without loss, by every later release.
//! `integration/tests/released/` holds a data directory for each format level, with the inventory that its
//! own release took of it. The current binary opens the directory, serves requests and upgrades it to the
//! current format level. The inventory must match at every step.
//!
//! If `ULLAGE_RELEASED_BIN` names the binary of a release, the test also checks the rollback to that release,
//! with the data of its format level and of earlier ones.

mod friends;
mod interrupted;
mod inventory;
mod lost_system_disk;
mod make;
mod node;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use inventory::{Bucket, Inventory, User};
use serde::{Deserialize, Serialize};
use ullage_admin_api::upgrade::Upgrade;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::{Client, repository};
use ullage_integration::content::Content;
use ullage_integration::daemon::binary;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{layout, seed, settle};
use ullage_model::codec::OLDEST_SERVED_LEVEL;
use ullage_model::levels::{ERASURE_LEVEL, FEATURES_LEVEL};

/// The prefix of the keys that this test modifies. All other keys must stay unchanged.
const TODAY: &str = "today/";
/// The backup that a store saves in its metadata directory before it raises an old format level.
const BEFORE_UPGRADE: &str = "before-upgrade.ullage-backup";
/// The minimum size of any part except the last.
const PART_BYTES: u64 = 5 << 20;
const SET_CODED_CLASS: [&str; 5] = ["class", "set", "CODED", "--data-shards=2", "--parity-shards=1"];

/// The expected contents of a release's data directory.
#[derive(Serialize, Deserialize)]
struct Golden {
    format_level: u32,
    users: Vec<User>,
    repeated: CompletedUpload,
    inventory: Inventory,
}

/// A multipart upload that was completed shortly before the data was captured. Completing it again must
/// return the same result.
#[derive(Serialize, Deserialize)]
struct CompletedUpload {
    key: String,
    upload: String,
    body: String,
    etag: String,
}

fn run_upgrade(admin: &Admin, command: &str) -> anyhow::Result<Upgrade> {
    let output = admin.run(&["--json", "upgrade", command])?;
    Ok(serde_json::from_str(&output)?)
}

/// The binary of an earlier release.
struct ReleasedBinary {
    binary: PathBuf,
    /// The highest format level that it supports.
    format_level: u32,
}

impl ReleasedBinary {
    async fn from_environment() -> anyhow::Result<Option<Self>> {
        let Some(binary) = std::env::var_os("ULLAGE_RELEASED_BIN").map(PathBuf::from) else {
            return Ok(None);
        };
        let store = Standalone::start(Options {
            binary: Some(binary.clone()),
            ..Options::single()
        })
        .await?;
        // The release that predates the `upgrade` command supports only level 1.
        let format_level =
            run_upgrade(&Admin::for_standalone(&store)?, "status").map_or(1, |upgrade| upgrade.known_by_all);
        Ok(Some(Self { binary, format_level }))
    }

    /// Returns the options that start this binary on `data`.
    fn options(&self, data: &Path) -> Options {
        Options {
            binary: Some(self.binary.clone()),
            ..options(data)
        }
    }
}

/// Uses boto3 to `write` or `read` the features that were added in format level 6, if `format_level` supports
/// them.
async fn exercise_features(store: &Standalone, format_level: u32, verb: &'static str) -> anyhow::Result<()> {
    if format_level < FEATURES_LEVEL {
        return Ok(());
    }
    let Some(python) = Client::for_standalone("the features in released data", "python", store)? else {
        return Ok(());
    };
    let python = python
        .with_env("ULLAGE_BIN", &binary()?.to_string_lossy())
        .with_env(
            "ULLAGE_ADMIN_ENDPOINT",
            &format!("http://{}", store.admin_address()),
        );
    let program = repository().join("integration/tests/clients/features/released.py");
    let work = tempfile::tempdir()?;
    let run = move || python.run(work.path(), &[&program.to_string_lossy(), verb]);
    let printed = tokio::task::spawn_blocking(run).await??;
    ensure!(printed.trim() == "all checks passed", "{printed}");
    Ok(())
}

fn content(key: &str, length: u64) -> Content {
    Content::new(0, key, length)
}

fn options(data: &Path) -> Options {
    Options::default().at(data)
}

/// Returns the directories of all releases whose data is checked in, or only the one that `ULLAGE_TEST_RELEASE` names.
fn releases() -> anyhow::Result<Vec<PathBuf>> {
    let all = repository().join("integration/tests/released");
    if let Some(name) = std::env::var_os("ULLAGE_TEST_RELEASE") {
        return Ok(vec![all.join(name)]);
    }
    let entries = std::fs::read_dir(&all).with_context(|| format!("read {}", all.display()))?;
    let mut found: Vec<_> = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .collect();
    found.sort();
    ensure!(!found.is_empty(), "no released data was found");
    Ok(found)
}

fn unpack(release: &Path, into: &Path) -> anyhow::Result<()> {
    let archive = release.join("data.tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf"])
        .arg(&archive)
        .arg("-C")
        .arg(into);
    ensure!(
        tar.status().context("run tar")?.success(),
        "cannot unpack {}",
        archive.display()
    );
    Ok(())
}

/// Uses the current binary to finish the uploads that were started under the old release. One is completed as
/// it is, one is completed with a new part ahead of the existing one, and one is aborted.
async fn finish_uploads(s3: &S3, golden: &Golden) -> anyhow::Result<()> {
    for upload in &golden.inventory.buckets["parts"].uploads {
        let [_, _, etag, length] = upload.parts.first().context("the upload has no parts")?;
        let (key, etag, length) = (
            upload.key.as_str(),
            etag.trim_matches('"').to_owned(),
            length.parse()?,
        );
        let old = content(key, length);
        match key {
            "today/whole" => {
                s3.complete_upload("parts", key, &upload.upload, &[etag]).await?;
                s3.check("parts", key, old).await?;
            }
            "today/half" => {
                let new = content("new", PART_BYTES);
                let first = s3.put_part("parts", key, &upload.upload, 1, new).await?;
                s3.complete_upload("parts", key, &upload.upload, &[first, etag])
                    .await?;
                let body = s3.get("parts", key).await?.expect(200)?.body;
                ensure!(
                    body == [new.to_vec(), old.to_vec()].concat(),
                    "{key} has the wrong content"
                );
            }
            "today/aborted" => {
                let query = [("uploadId", upload.upload.as_str())];
                let abort = Request::object("DELETE", "parts", key).query(&query);
                s3.send(&abort, Body::Empty).await?.expect(204)?;
            }
            _ => {}
        }
    }
    let query = [("uploadId", golden.repeated.upload.as_str())];
    let again = Request::object("POST", "parts", &golden.repeated.key).query(&query);
    let response = s3
        .send(&again, Body::Bytes(golden.repeated.body.as_bytes()))
        .await?
        .expect(200)?;
    ensure!(
        response.element("ETag").as_ref() == Some(&golden.repeated.etag),
        "{}",
        response.text()
    );
    Ok(())
}

/// Writes, overwrites, copies and deletes objects alongside the old ones. Returns the resulting inventory.
async fn modify_objects(store: &Standalone, golden: &Golden) -> anyhow::Result<Inventory> {
    let s3 = store.s3()?;
    for (key, length) in [
        ("today/fat", 45_000),
        ("today/vendors", 400),
        ("today/new", 70_000),
    ] {
        let written = content(&format!("new {key}"), length);
        s3.put("plain", key, Body::Content(written)).await?;
        s3.check("plain", key, written).await?;
    }
    s3.delete("plain", "today/vendors").await?;
    ensure!(
        s3.get("plain", "today/vendors").await?.status() == 404,
        "a deleted object is still readable"
    );

    // Add a delete marker and remove it again, then delete the key's oldest version. Each call removes one
    // more old version.
    let key = "today/versions";
    let newest = content("newest", 6000);
    s3.put("versions", key, Body::Content(newest)).await?;
    let marker = s3.delete("versions", key).await?;
    ensure!(
        s3.get("versions", key).await?.status() == 404,
        "the delete marker does not hide the object"
    );
    let marker = marker
        .head
        .header("x-amz-version-id")
        .context("the delete marker has no version ID")?;
    let bucket = Bucket::take(&s3, "versions").await?;
    let oldest = bucket.versions.iter().rfind(|version| version.key == key);
    let oldest = &oldest.context("the key has no old version")?.version;
    for version in [marker, oldest] {
        let query = [("versionId", version)];
        let delete = Request::object("DELETE", "versions", key).query(&query);
        s3.send(&delete, Body::Empty).await?.expect(204)?;
    }
    s3.check("versions", key, newest).await?;

    for (source, length) in [("plain/lengths/40000", 40_000), ("plain/lengths/512", 512)] {
        let headers = [("x-amz-copy-source", source)];
        let copy = Request::object("PUT", "plain", "today/copy").headers(&headers);
        s3.send(&copy, Body::Empty).await?.expect(200)?;
        let source = source.trim_start_matches("plain/");
        s3.check("plain", "today/copy", content(source, length)).await?;
    }
    let now = Inventory::take(store, &golden.users).await?;
    golden
        .inventory
        .without(TODAY)
        .assert_matches(&now.without(TODAY), "after new writes")?;
    Ok(now)
}

/// Opens the data with the earlier release's binary and modifies it there.
async fn roll_back(released: &Options, golden: &Golden, now: &Inventory) -> anyhow::Result<Inventory> {
    let mut released = Standalone::start(released.clone()).await?;
    now.assert_matches(
        &Inventory::take(&released, &golden.users).await?,
        "after rolling back to the earlier release",
    )?;
    let now = modify_objects(&released, golden).await?;
    released.stop().await?;
    Ok(now)
}

/// Waits until no deletion is pending and each vendor holds exactly the copies that the FAT lists.
async fn wait_for_consistency(store: &Standalone) -> anyhow::Result<()> {
    let admin = Admin::for_standalone(store)?;
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        ensure!(
            status.release_queue == 0 && status.room.erasing == 0,
            "{status:?}"
        );
        admin.compare_local_fats()
    })
    .await
}

async fn check_release(release: &Path, released: Option<&ReleasedBinary>) -> anyhow::Result<()> {
    let golden = std::fs::read(release.join("inventory.json")).context("read the expected inventory")?;
    let golden: Golden = serde_json::from_slice(&golden)?;
    let directory = tempfile::tempdir()?;
    unpack(release, directory.path())?;
    let data = directory.path().join("data");
    let users = &golden.users;

    let mut store = Standalone::start(options(&data)).await?;
    let admin = Admin::for_standalone(&store)?;
    golden
        .inventory
        .assert_matches(&Inventory::take(&store, users).await?, "at the first start")?;
    exercise_features(&store, golden.format_level, "read").await?;
    finish_uploads(&store.s3()?, &golden).await?;
    let mut now = modify_objects(&store, &golden).await?;
    store.stop().await?;
    if let Some(released) = released {
        now = roll_back(&released.options(&data), &golden, &now).await?;
    }
    store.restart().await?;
    now.assert_matches(&Inventory::take(&store, users).await?, "after a restart")?;

    let upgrade = run_upgrade(&admin, "status")?;
    ensure!(
        upgrade.format_level == OLDEST_SERVED_LEVEL,
        "without `upgrade finalize`, the level must be that of the previous release: {upgrade:?}"
    );
    let backup = layout::metad(&data).join(BEFORE_UPGRADE);
    assert_eq!(backup.exists(), golden.format_level < OLDEST_SERVED_LEVEL);
    let finalized = run_upgrade(&admin, "finalize")?;
    settle::until(settle::deadline(), async || {
        ensure!(!backup.exists(), "finalizing has left the backup");
        Ok(())
    })
    .await?;
    ensure!(
        finalized.format_level == upgrade.known_by_all,
        "`upgrade finalize` did not raise the format level"
    );
    now.assert_matches(&Inventory::take(&store, users).await?, "at the new format level")?;
    let now = modify_objects(&store, &golden).await?;
    store.kill()?;
    if let Some(released) = released.filter(|it| it.format_level < finalized.format_level) {
        // The earlier release must refuse to start, without damaging the data.
        let error = Standalone::start(released.options(&data)).await.err();
        let error = error.context("the earlier release opened data of a later format level")?;
        ensure!(format!("{error:#}").contains("format level"), "{error:#}");
    }
    store.restart().await?;
    // An inventory is expensive, and the last one repeats this comparison for every release.
    if seed::ci_or_all(golden.format_level >= ERASURE_LEVEL, true) {
        now.assert_matches(
            &Inventory::take(&store, users).await?,
            "after a crash at the new format level",
        )?;
    }
    wait_for_consistency(&store).await?;
    exercise_features(&store, golden.format_level, "read").await?;
    now.assert_matches(&Inventory::take(&store, users).await?, "at the end")
}

#[tokio::test(flavor = "multi_thread")]
async fn opens_data_of_every_release_without_loss() -> anyhow::Result<()> {
    let released = ReleasedBinary::from_environment().await?;
    // Run concurrently, because each one spends most of its time waiting for its killed session to expire.
    let opened = releases()?.into_iter().map(async |release| {
        check_release(&release, released.as_ref())
            .await
            .with_context(|| format!("{}", release.display()))
    });
    futures::future::try_join_all(opened).await?;
    Ok(())
}
