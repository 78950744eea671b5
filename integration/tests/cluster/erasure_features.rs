//! Audits, scrubs, storage proofs, checkouts, settlement, placement history and restores on erasure-coded
//! objects.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tempfile::TempDir;
use ullage_admin_api::history::{GetHistory, HistoryEntry};
use ullage_integration::admin_json::{Admin, Id};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::faults::{flip_bit, written_blocks};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::{layout, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;
use ullage_model::units::stored_bytes;
use ullage_s3_protocol::time::UnixMs;

use crate::backup::{accept_without_stopped_vendors, start_and_accept, wait_for_complete_preview};
use crate::health::advice;

const BUCKET: &str = "cellar";
const KEY: &str = "wine";
const OBJECT: &str = "cellar/wine";
const CLASS: &str = "CODED";
/// One chunk, whose second data shard is shorter than the first.
const BYTES: u64 = 600_017;
/// Two data shards and one parity shard.
const SHARDS: usize = 3;

/// A cluster that stores one erasure-coded object.
struct Fixture {
    cluster: Cluster,
    admin: Admin,
    content: Content,
    directory: TempDir,
}

impl Fixture {
    /// Background scrubs are disabled, so that only the feature under test can find damage.
    async fn start(test: &str, vendors: usize, audits_per_second: u32) -> anyhow::Result<Self> {
        let content = Content::new(seed::announce(test), KEY, BYTES);
        let agent = AgentPlan {
            devices: 1,
            settings: "scrub_rate = 0\n".to_owned(),
            ..AgentPlan::default()
        };
        let cluster = Cluster::start(Plan {
            metads: 1,
            gateways: 1,
            agents: vec![agent; vendors],
            metad_settings: format!(
                "vendors.heartbeat_ms = 300\nvendors.audits_per_day = {}",
                audits_per_second * 86_400
            ),
            ..Plan::default()
        })
        .await?;
        let (s3, admin) = (cluster.s3(0), cluster.admin(0));
        s3.create_bucket(BUCKET).await?;
        admin.run(&[
            "class",
            "set",
            CLASS,
            "--data-shards",
            "2",
            "--parity-shards",
            "1",
        ])?;
        let headers = [("x-amz-storage-class", CLASS)];
        let request = Request::object("PUT", BUCKET, KEY).headers(&headers);
        settle::until(ready_deadline(), async || {
            s3.send(&request, Body::Content(content)).await?.expect(200)
        })
        .await?;
        admin.wait_until_converted(settle::deadline()).await?;
        let fixture = Self {
            cluster,
            admin,
            content,
            directory: TempDir::new()?,
        };
        let holders = fixture.holders()?;
        ensure!(holders.len() == SHARDS, "{holders:?}");
        Ok(fixture)
    }

    fn json(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        let text = self.admin.run(&[&["--json"], arguments].concat())?;
        serde_json::from_str(&text).with_context(|| text)
    }

    fn rows(&self, arguments: &[&str]) -> anyhow::Result<Vec<Value>> {
        Ok(serde_json::from_value(self.json(arguments)?)?)
    }

    /// Returns the names of the vendors that have a good copy.
    fn holders(&self) -> anyhow::Result<Vec<String>> {
        let chunks = self.admin.fat_show(BUCKET, KEY)?.chunks.into_iter();
        let good = chunks
            .flat_map(|chunk| chunk.copies)
            .filter(|copy| copy.state == "good");
        let ids: BTreeSet<Id> = good.map(|copy| copy.vendor).collect();
        let vendors = self.admin.vendors()?.into_iter();
        Ok(vendors
            .filter(|it| ids.contains(&it.vendor))
            .map(|it| it.name)
            .collect())
    }

    /// Flips one bit in the middle of the only shard that `vendor` stores.
    fn flip_bit_on(&self, vendor: &str) -> anyhow::Result<()> {
        let device = self.cluster.devices(self.cluster.agent_named(vendor)?).remove(0);
        let mut segments = Vec::new();
        for segment in layout::segment_files(&device) {
            segments.push((written_blocks(&segment)?, segment));
        }
        let fullest = segments.into_iter().max_by_key(|(blocks, _)| blocks.len());
        let (blocks, segment) = fullest.context("the vendor has no segment")?;
        flip_bit(&segment, blocks[blocks.len() / 2] + 1000, 0)
    }

    /// Saves a new storage proof, and returns its path.
    fn proof(&self) -> anyhow::Result<std::path::PathBuf> {
        let path = self.directory.path().join("proof.json");
        fs::write(&path, self.admin.run(&["fat", "proof", OBJECT])?)?;
        Ok(path)
    }

    async fn history(&self) -> anyhow::Result<Vec<HistoryEntry>> {
        let request = GetHistory {
            bucket: BUCKET.to_owned(),
            key: KEY.to_owned(),
            version: None,
        };
        self.admin.call(&request).await
    }

    /// Waits until the object's history has an event of this type whose `from` is `vendor`.
    async fn wait_for_event(&self, event: &str, vendor: &str) -> anyhow::Result<()> {
        settle::until(settle::deadline(), async || {
            let events = self.history().await?;
            let is_match = |it: &HistoryEntry| it.event == event && it.from == vendor;
            ensure!(events.iter().any(is_match), "{events:?}");
            Ok(())
        })
        .await
    }

    /// Changes the layout of `class`, and waits until `key` has only the `copies` of the new one.
    async fn convert(&self, class: &str, key: &str, layout: &str, copies: usize) -> anyhow::Result<()> {
        let command = format!("class update {class} {layout}");
        self.admin.run(&command.split(' ').collect::<Vec<_>>())?;
        // The old copies are listed until their vendors have deleted them.
        settle::until(settle::deadline(), async || {
            let listed = self.admin.fat_show(BUCKET, key)?.chunks.remove(0).copies;
            let is_done = listed.len() == copies && listed.iter().all(|copy| copy.state == "good");
            ensure!(is_done, "{listed:?}");
            Ok(())
        })
        .await
    }

    /// Returns the path of a new backup.
    fn backup(&self) -> anyhow::Result<String> {
        let path = self.directory.path().join("backup").display().to_string();
        self.admin.run(&["backup", &path])?;
        Ok(path)
    }

    /// Loses the metadata, and starts a preview of `backup`.
    fn start_preview(&mut self, backup: String) -> anyhow::Result<()> {
        let metad = &mut self.cluster.metads[0];
        metad.kill()?;
        fs::remove_dir_all(metad.data())?;
        metad.environment = vec![("ULLAGE_RESTORE_FROM".to_owned(), backup)];
        metad.spawn()
    }

    async fn wait_for_vendors(&self) -> anyhow::Result<()> {
        self.cluster.wait_for_vendors(self.cluster.agents.len()).await
    }
}

/// Runs `ullage verify`, and returns its output, or its error message as the error.
fn verify(arguments: &[&Path]) -> anyhow::Result<String> {
    let output = output_within(ullage(&[])?.arg("verify").args(arguments), ready_deadline())?;
    ensure!(output.status.success(), "{}", String::from_utf8(output.stderr)?);
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn audits_pass_on_shards_and_catch_a_deleted_shard() -> anyhow::Result<()> {
    let fixture = Fixture::start("audits_pass_on_shards_and_catch_a_deleted_shard", SHARDS, 5).await?;
    settle::until(ready_deadline(), async || {
        let records: Vec<Value> = fixture.admin.get("/v1/audits")?;
        let has_passed = |row: &Value| row["passed"].as_u64() >= Some(3) && row["wrong"] == 0;
        ensure!(
            records.len() == SHARDS && records.iter().all(has_passed),
            "{records:?}"
        );
        Ok(())
    })
    .await?;
    // The agent keeps its segments open, so the shard is zeroed instead of unlinked.
    let victim = fixture.cluster.agents[0].name.clone();
    for segment in layout::segment_files(&fixture.cluster.devices(0)[0]) {
        let file = fs::File::options().write(true).open(&segment)?;
        for block in written_blocks(&segment)? {
            std::os::unix::fs::FileExt::write_all_at(&file, &[0; 4096], block)?;
        }
    }
    settle::until(ready_deadline(), async || {
        for row in fixture.rows(&["vendor", "audits"])? {
            ensure!((row["wrong"] != 0) == (row["name"] == victim.as_str()), "{row}");
        }
        Ok(())
    })
    .await?;
    fixture.cluster.s3(0).check(BUCKET, KEY, fixture.content).await
}

#[tokio::test(flavor = "multi_thread")]
async fn scrub_finds_a_flipped_bit_in_a_shard() -> anyhow::Result<()> {
    let fixture = Fixture::start("scrub_finds_a_flipped_bit_in_a_shard", SHARDS, 0).await?;
    let holders = fixture.holders()?;
    fixture.flip_bit_on(&holders[2])?;
    for (vendor, damaged) in holders.iter().zip([0, 0, 1]) {
        let result = fixture
            .admin
            .output(&["--json", "vendor", "scrub", vendor, "--wait"])?;
        let report: Value = serde_json::from_slice(&result.stdout).with_context(|| format!("{result:?}"))?;
        let device = &report["devices"][0];
        ensure!(
            device["state"] == "finished" && device["damaged"] == damaged,
            "{report}"
        );
    }
    fixture.wait_for_event("damaged", &holders[2]).await?;
    fixture.cluster.s3(0).check(BUCKET, KEY, fixture.content).await
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_proof_needs_as_many_shards_as_a_read() -> anyhow::Result<()> {
    let mut fixture = Fixture::start("storage_proof_needs_as_many_shards_as_a_read", SHARDS, 0).await?;
    let file = fixture.directory.path().join(KEY);
    fixture.content.write_file(&file)?;
    for (vendor, redundancy) in ["survive the loss of any 1 vendor", "none is proven"]
        .iter()
        .enumerate()
    {
        let printed = verify(&[&fixture.proof()?, &file])?;
        ensure!(
            printed.contains("Erasure-coded: 1 chunk")
                && printed.contains(redundancy)
                && printed.contains("are the same"),
            "{printed}"
        );
        fixture.cluster.agents[vendor].kill()?;
    }
    let error = verify(&[&fixture.proof()?])
        .err()
        .context("one shard was accepted as a proof")?;
    ensure!(
        error.to_string().contains("1 distinct shard of the chunk"),
        "{error}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_collects_a_receipt_for_every_shard() -> anyhow::Result<()> {
    let fixture = Fixture::start("checkout_collects_a_receipt_for_every_shard", SHARDS, 0).await?;
    let (proof, file) = (fixture.proof()?, fixture.directory.path().join(KEY));
    let s3 = format!("http://{}", fixture.cluster.gateways[0].address);
    let path = file.display().to_string();
    fixture
        .admin
        .run(&["checkout", OBJECT, &path, "--s3", &s3, "--wait"])?;
    fixture.content.check_file(&file)?;
    let printed = verify(&[&file.with_extension("receipts.json"), &proof])?;
    ensure!(
        printed.contains("lists 3 copies, and 3 of them have deletion receipts"),
        "{printed}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn settlement_bills_each_vendor_for_its_shard() -> anyhow::Result<()> {
    let fixture = Fixture::start("settlement_bills_each_vendor_for_its_shard", SHARDS, 0).await?;
    // A shard is about half of the chunk.
    let shard = stored_bytes(BYTES) * 4 / 10..stored_bytes(BYTES) * 6 / 10;
    for vendor in fixture.admin.vendors()? {
        ensure!(shard.contains(&vendor.room.used), "{vendor:?}");
    }
    let total = |vendor: &str, field: &str| -> anyhow::Result<u64> {
        let entries = fixture
            .rows(&["settlement"])?
            .into_iter()
            .filter(|it| it["name"] == vendor);
        let numbers = entries.map(|it| it[field].to_string().trim_matches('"').parse::<u64>());
        Ok(numbers.sum::<Result<u64, _>>()?)
    };
    for vendor in fixture.admin.vendors()? {
        // The ledger grows by the shard's space in every millisecond.
        settle::until(ready_deadline(), async || {
            let byte_ms = total(&vendor.name, "byte_ms")?;
            ensure!(
                byte_ms > 0 && byte_ms % vendor.room.used == 0,
                "{byte_ms} for {vendor:?}"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_adopts_a_shard_that_moved_after_the_backup() -> anyhow::Result<()> {
    let test = "restore_adopts_a_shard_that_moved_after_the_backup";
    let mut fixture = Fixture::start(test, SHARDS + 1, 0).await?;
    let backup = fixture.backup()?;
    let drained = fixture.holders()?.remove(0);
    fixture.admin.run(&["vendor", "drain", &drained])?;
    fixture.wait_for_event("copied", &drained).await?;
    fixture.wait_for_event("erased", &drained).await?;
    let holders = fixture.holders()?;
    // Without this vendor, the moved shard cannot be rebuilt, and is needed to read the object.
    let before: Vec<Value> = fixture.rows(&["fat", "history", OBJECT])?;
    let target = before
        .iter()
        .find(|it| it["event"] == "copied")
        .context("a move")?["to"]
        .clone();
    let unmoved = holders
        .iter()
        .find(|name| target != name.as_str())
        .context("another holder")?;
    let unmoved = fixture.cluster.agent_named(unmoved)?;
    fixture.cluster.agents.remove(unmoved).kill()?;

    fixture.start_preview(backup)?;
    accept_without_stopped_vendors(&fixture.cluster).await?;
    fixture.wait_for_vendors().await?;
    settle::during(Fault::Restore, settle::deadline(), async || {
        let events = fixture.history().await?;
        ensure!(
            events
                .iter()
                .any(|it| it.event == "found" && target == it.to.as_str()),
            "{events:?}"
        );
        fixture.cluster.s3(0).check(BUCKET, KEY, fixture.content).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_recovers_objects_that_were_converted_after_the_backup() -> anyhow::Result<()> {
    let test = "restore_recovers_objects_that_were_converted_after_the_backup";
    let mut fixture = Fixture::start(test, 5, 0).await?;
    let (s3, content) = (fixture.cluster.s3(0), fixture.content);
    s3.put(BUCKET, "copied", Body::Content(content)).await?;
    // The restore brings the pause back, which holds its check at the last stage.
    fixture.admin.run(&["conversion", "pause"])?;
    let backup = fixture.backup()?;
    fixture.admin.run(&["conversion", "resume"])?;
    for (class, key, layout, copies) in [
        (CLASS, KEY, "--data-shards 3 --parity-shards 1", 4),
        (CLASS, KEY, "--copies 2", 2),
        ("STANDARD", "copied", "--data-shards 3 --parity-shards 2", 5),
    ] {
        fixture.convert(class, key, layout, copies).await?;
    }

    fixture.start_preview(backup)?;
    start_and_accept(&mut fixture.cluster).await?;
    fixture.wait_for_vendors().await?;
    let progress = advice::run(
        &fixture.admin,
        Code::RestoreChecking,
        commands::CONVERSION_STATUS,
        &[],
    )
    .await?;
    ensure!(progress.contains("Conversion is paused"), "{progress}");
    advice::run(
        &fixture.admin,
        Code::ConversionPaused,
        commands::RESUME_CONVERSION,
        &[],
    )
    .await?;
    let check = async || {
        s3.check(BUCKET, KEY, content).await?;
        s3.check(BUCKET, "copied", content).await
    };
    settle::until(settle::deadline(), async || {
        let status = fixture.admin.status()?;
        assert!(status.finding("data_lost").is_none(), "{status:?}");
        ensure!(status.healthy, "{status:?}");
        Ok(())
    })
    .await?;
    settle::during(Fault::Restore, settle::deadline(), &check).await?;
    settle::until(settle::deadline(), async || {
        fixture.admin.run(&["vendor", "delete-quarantined", "--yes"])?;
        for vendor in fixture.rows(&["vendor", "list"])? {
            ensure!(vendor["quarantined_bytes"] == 0, "{vendor}");
        }
        Ok(())
    })
    .await?;
    fixture.admin.wait_until_replicated(settle::deadline()).await?;
    check().await
}

#[tokio::test(flavor = "multi_thread")]
async fn quarantined_shards_are_protected_while_a_former_vendor_hides_the_loss_of_their_chunk()
-> anyhow::Result<()> {
    let mut fixture = Fixture::start("quarantined_shards_are_protected", 5, 0).await?;
    fixture.convert(CLASS, KEY, "--copies 2", 2).await?;
    let (holders, backup) = (fixture.holders()?, fixture.backup()?);
    fixture
        .convert(CLASS, KEY, "--data-shards 3 --parity-shards 2", 5)
        .await?;
    fixture.start_preview(backup)?;
    wait_for_complete_preview(&fixture.admin).await?;
    // The vendor fails too late to be declared lost by the acceptance, and too early to compare its copies.
    let former = fixture.cluster.agent_named(&holders[0])?;
    fixture.cluster.agents[former].pause()?;
    let accept = ["restore", "accept", "--yes", "--discard-later", "--widen-access"];
    fixture.admin.run(&accept)?;
    fixture.cluster.agents.remove(former).kill()?;
    fixture.wait_for_vendors().await?;

    let only_quarantine = settle::until(settle::deadline(), async || {
        let mut vendors: Vec<Value> = fixture.admin.get("/v1/vendors")?;
        vendors.retain(|it| it["quarantined_bytes"] != 0 && it["name"] != holders[1].as_str());
        ensure!(vendors.len() == 3, "{vendors:?}");
        Ok(vendors[0]["vendor"].to_string())
    })
    .await?;
    for (command, reason) in [
        (["vendor", "delete-quarantined", "--yes"], "not known yet"),
        (["vendor", "remove", &only_quarantine], "has quarantined copies"),
    ] {
        let rejection = fixture.admin.run(&command).err();
        let rejection = rejection.with_context(|| format!("{command:?} was accepted"))?;
        ensure!(format!("{rejection:#}").contains(reason), "{rejection:#}");
    }

    let mut removal = advice::paste(
        &fixture.admin,
        Code::RestoreChecking,
        commands::FORCE_REMOVE_VENDOR,
        &[],
    )
    .await?;
    // It cannot be undone, so it prompts the operator. Without a terminal, `--yes` confirms it.
    let unconfirmed = removal.output()?;
    ensure!(
        String::from_utf8_lossy(&unconfirmed.stderr).contains("confirmation is required"),
        "{unconfirmed:?}"
    );
    removal.line += " --yes";
    removal.run()?;
    let s3 = fixture.cluster.s3(0);
    settle::during(Fault::Restore, settle::deadline(), async || {
        fixture.admin.run(&["vendor", "delete-quarantined", "--yes"])?;
        s3.check(BUCKET, KEY, fixture.content).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_after_a_conversion_waits_for_a_superseded_shard() -> anyhow::Result<()> {
    let test = "checkout_after_a_conversion_waits_for_a_superseded_shard";
    let mut fixture = Fixture::start(test, SHARDS, 0).await?;
    fixture.cluster.agents[0].kill()?;
    fixture.admin.run(&["class", "update", CLASS, "--copies", "2"])?;
    fixture.wait_for_event("converted", "").await?;
    let (proof, file) = (fixture.proof()?, fixture.directory.path().join(KEY));
    let s3 = format!("http://{}", fixture.cluster.gateways[0].address);
    let (admin, path) = (fixture.cluster.admin(0), file.display().to_string());
    let checkout =
        tokio::task::spawn_blocking(move || admin.run(&["checkout", OBJECT, &path, "--s3", &s3, "--wait"]));
    settle::until(ready_deadline(), async || {
        let mut vendors = fixture.admin.vendors()?;
        vendors.retain(|it| it.room.used + it.room.erasing > 0);
        ensure!(vendors.len() == 1, "{vendors:?}");
        Ok(())
    })
    .await?;
    ensure!(!checkout.is_finished(), "an offline vendor still has a shard");
    fixture.cluster.agents[0].restart().await?;
    checkout.await??;
    let printed = verify(&[&file.with_extension("receipts.json"), &proof])?;
    ensure!(
        printed.contains("lists 2 copies, and 2 of them have deletion receipts"),
        "{printed}"
    );
    fixture.content.check_file(&file)
}

#[tokio::test(flavor = "multi_thread")]
async fn history_shows_the_layout_before_a_conversion() -> anyhow::Result<()> {
    let fixture = Fixture::start("history_shows_the_layout_before_a_conversion", SHARDS, 0).await?;
    let chunk_at = |options: &[&str]| -> anyhow::Result<Value> {
        let object = fixture.json(&[&["fat", "show", OBJECT], options].concat())?;
        Ok(object["chunks"][0].clone())
    };
    let coded = chunk_at(&[])?;
    let before = UnixMs(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)?
            .as_millis()
            .try_into()?,
    )
    .iso8601();
    // Events are dated by the cluster's clock, which lags. An open ledger entry ends at its current time.
    settle::until(ready_deadline(), async || {
        let entries = fixture.rows(&["settlement"])?;
        let is_later = |entry: &Value| entry["to"].as_str() > Some(before.as_str());
        ensure!(entries.iter().any(is_later), "{entries:?}");
        Ok(())
    })
    .await?;
    fixture.admin.run(&["class", "update", CLASS, "--copies", "2"])?;
    fixture.wait_for_event("converted", "").await?;

    let (past, present) = (chunk_at(&["--at", &before])?, chunk_at(&[])?);
    ensure!(
        present["stripe"].is_null() && present["chunk"] != coded["chunk"],
        "{present}"
    );
    ensure!(
        past["stripe"] == coded["stripe"] && past["chunk"] == coded["chunk"],
        "{past}"
    );
    // The superseded shards are not part of a proof.
    let printed = verify(&[&fixture.proof()?])?;
    ensure!(printed.contains("2 copies of 1 chunk "), "{printed}");
    Ok(())
}
