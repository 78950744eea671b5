//! Audits and storage proofs with real vendors. Audits find damage that no client has read, a vendor that
//! holds its copies never fails an audit, and a proof can be verified after the cluster has been shut down.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tempfile::TempDir;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::faults::corrupt_all_frames;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::{layout, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

const BUCKET: &str = "cellar";
/// Slightly more than one chunk.
const BYTES: u64 = (4 << 20) + 17;
/// Keeps the writer from using a whole core.
const WRITE_INTERVAL: Duration = Duration::from_millis(30);

/// Plans a cluster in which scrubs are disabled and vendors are audited `per_second` times per second.
fn audited(agents: usize, per_second: u32, stale_ms: u32) -> Plan {
    let agent = AgentPlan {
        settings: "scrub_rate = 0\nurgent_scrub_rate = 0\n".to_owned(),
        ..AgentPlan::default()
    };
    Plan {
        metads: 1,
        gateways: 1,
        agents: vec![agent; agents],
        metad_settings: format!(
            "vendors.heartbeat_ms = 300\nvendors.stale_ms = {stale_ms}\nvendors.dead_ms = 10000\n\
             vendors.audits_per_day = {}",
            per_second * 86_400
        ),
        ..Plan::default()
    }
}

async fn start(plan: Plan) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(plan).await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Ok(cluster)
}

/// Returns a vendor's row in `vendor audits`.
fn audit_record(admin: &Admin, name: &str) -> anyhow::Result<Value> {
    let all: Value = admin.get("/v1/audits")?;
    let rows = all.as_array().context("rows")?;
    let row = rows.iter().find(|row| row["name"] == name);
    row.cloned()
        .with_context(|| format!("{name} is not listed in {all}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn audits_detect_unread_damage_and_drain_vendor() -> anyhow::Result<()> {
    let seed = seed::announce("audits_detect_unread_damage_and_drain_vendor");
    let cluster = start(audited(4, 2, 9000)).await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    let mut stored = Vec::new();
    for number in 0..10 {
        let key = format!("object-{number}");
        let content = Content::new(seed, &key, BYTES);
        s3.put(BUCKET, &key, Body::Content(content)).await?;
        stored.push((key, content));
    }
    settle::until(ready_deadline(), async || {
        for vendor in admin.vendors()?.iter().filter(|vendor| vendor.room.used > 0) {
            let row = audit_record(&admin, &vendor.name)?;
            ensure!(row["passed"].as_u64() > Some(0), "{row}");
        }
        Ok(())
    })
    .await?;
    let mut random = seed::generator(seed, 1);
    let damaged = admin.fullest_vendor()?.name;
    for device in cluster.devices(cluster.agent_named(&damaged)?) {
        for segment in layout::segment_files(&device) {
            corrupt_all_frames(&segment, &mut random)?;
        }
    }
    settle::until(settle::deadline(), async || {
        let row = audit_record(&admin, &damaged)?;
        ensure!(
            row["wrong"].as_u64() >= Some(3) && row["distrusted"] == true,
            "{row}"
        );
        let vendors = admin.vendors()?;
        let drained = vendors
            .iter()
            .find(|vendor| vendor.name == damaged)
            .context("the damaged vendor is not listed")?;
        ensure!(drained.plan == "drain" && drained.room.used == 0, "{drained:?}");
        Ok(())
    })
    .await?;
    admin.wait_until_replicated(settle::deadline()).await?;
    let status = admin.run(&["status"])?;
    ensure!(
        status.contains(&damaged),
        "status does not mention the damaged vendor: {status}"
    );
    let audits = advice::run(&admin, Code::VendorDistrusted, commands::AUDITS, &[]).await?;
    ensure!(audits.contains(&damaged), "{audits}");
    for (key, content) in &stored {
        s3.check(BUCKET, key, *content).await?;
    }
    for other in cluster.agents.iter().filter(|node| node.name != damaged) {
        let row = audit_record(&admin, &other.name)?;
        ensure!(row["wrong"] == 0 && row["distrusted"] == false, "{row}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_with_intact_copies_never_fails_audit() -> anyhow::Result<()> {
    let seed = seed::announce("vendor_with_intact_copies_never_fails_audit");
    // Audits must race with erasure and compaction.
    let mut cluster = start(audited(4, 20, 1000).without_deletion_delay()).await?;
    let (s3, admin) = (cluster.s3(0).retrying(Fault::Restart), cluster.admin(0));
    let end = Instant::now() + Duration::from_secs(seed::ci_or_all(20, 40));
    let writer = tokio::spawn(async move {
        // Small objects are packed, and the packs are compacted as they are overwritten. Large objects are
        // written and deleted.
        let mut number = 0;
        while Instant::now() < end {
            let length = [5000, 20_000, 20_000, 60_000, BYTES][number % 5];
            let key = format!("object-{}", number * 7 % 100);
            let content = Content::new(seed, &format!("{key}#{number}"), length);
            s3.put(BUCKET, &key, Body::Content(content)).await?;
            number += 1;
            tokio::time::sleep(WRITE_INTERVAL).await;
        }
        anyhow::Ok(number)
    });
    let mut turn = 0;
    while turn < 3 || Instant::now() < end {
        let at = turn % 4;
        let name = format!("vendor-{}", at + 1);
        match turn % 3 {
            0 => {
                cluster.agents[at].kill()?;
                cluster.agents[at].restart().await?;
            }
            1 => {
                admin.run(&["vendor", "drain", &name])?;
                tokio::time::sleep(Duration::from_secs(3)).await;
                admin.run(&["vendor", "cancel", &name])?;
            }
            _ => {
                cluster.agents[at].stop().await?;
                cluster.agents[at].restart().await?;
            }
        }
        cluster.wait_for_vendors(4).await?;
        turn += 1;
    }
    let written = writer.await??;
    println!("wrote {written} objects, and restarted or drained vendors {turn} times");
    // An empty vendor is not audited, and leases taken during a drain do not include the drained vendor. So
    // store an object on every vendor.
    admin.run(&["class", "set", "EVERYWHERE", "--copies", "4"])?;
    let (s3, content) = (cluster.s3(0), Content::new(seed, "everywhere", BYTES));
    let headers = [("x-amz-storage-class", "EVERYWHERE")];
    let request = Request::object("PUT", BUCKET, "everywhere").headers(&headers);
    settle::during(Fault::Restart, settle::deadline(), async || {
        s3.send(&request, Body::Content(content)).await?.expect(200)
    })
    .await?;
    for number in 1..=4 {
        let row = settle::until(ready_deadline(), async || {
            let row = audit_record(&admin, &format!("vendor-{number}"))?;
            ensure!(row["passed"].as_u64() > Some(50), "{row}");
            Ok(row)
        })
        .await?;
        println!("{row}");
        ensure!(row["wrong"] == 0 && row["distrusted"] == false, "{row}");
    }
    Ok(())
}

fn verify(arguments: &[&Path]) -> anyhow::Result<Result<String, String>> {
    let output = output_within(ullage(&[])?.arg("verify").args(arguments), ready_deadline())?;
    let (stdout, stderr) = (
        String::from_utf8(output.stdout)?,
        String::from_utf8(output.stderr)?,
    );
    Ok(if output.status.success() {
        Ok(stdout)
    } else {
        Err(stderr)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_proof_verifies_without_cluster() -> anyhow::Result<()> {
    let seed = seed::announce("storage_proof_verifies_without_cluster");
    let cluster = start(audited(3, 1, 9000)).await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    let directory = TempDir::new()?;
    let path_of = |name: &str| directory.path().join(name);
    // An object with more chunks than the vendors read at once, a small object, and an inline object.
    for (key, bytes) in [("large", 50 << 20), ("small", 20_000), ("inline", 100)] {
        let content = Content::new(seed, key, bytes);
        s3.put(BUCKET, key, Body::Content(content)).await?;
        content.write_file(&path_of(key))?;
        let proof = admin.run(&["fat", "proof", &format!("{BUCKET}/{key}")])?;
        std::fs::write(path_of(&format!("{key}.json")), proof)?;
    }
    let nonce = "5".repeat(64);
    let object = format!("{BUCKET}/large");
    let keyless_proof = admin.run(&["fat", "proof", &object, "--without-key", "--nonce", &nonce])?;
    std::fs::write(path_of("without.json"), keyless_proof)?;
    drop(cluster);

    for (key, proven) in [
        ("large", "26 copies of 13 chunks"),
        ("small", "2 copies of 1 chunk "),
        ("inline", "Not proven"),
    ] {
        let printed = verify(&[&path_of(&format!("{key}.json")), &path_of(key)])?;
        let printed = printed.map_err(anyhow::Error::msg).context(key)?;
        ensure!(
            printed.contains(proven) && printed.contains("are the same"),
            "{key}: {printed}"
        );
    }
    // Verification must fail for a file that differs in one bit, and for the file of another object.
    let mut bytes = std::fs::read(path_of("large"))?;
    bytes[30 << 20] ^= 4;
    std::fs::write(path_of("changed"), bytes)?;
    for file in ["changed", "small"] {
        let rejection = verify(&[&path_of("large.json"), &path_of(file)])?;
        ensure!(
            rejection.is_err(),
            "{file} was accepted as the object: {rejection:?}"
        );
    }
    // Verification must fail for a proof with a changed digit, and for a truncated proof.
    let text = std::fs::read_to_string(path_of("large.json"))?;
    let digest = text
        .find("\"digest\":\"")
        .context("the proof contains no digest")?
        + 10;
    let digit = if &text[digest..=digest] == "0" { "1" } else { "0" };
    let changed = [&text[..digest], digit, &text[digest + 1..]].concat();
    for (name, text) in [
        ("changed.json", changed.as_str()),
        ("cut.json", &text[..text.len() / 2]),
    ] {
        std::fs::write(path_of(name), text)?;
        let rejection = verify(&[&path_of(name)])?;
        ensure!(
            rejection.is_err(),
            "the invalid proof {name} was accepted: {rejection:?}"
        );
    }
    let keyless_proof = path_of("without.json");
    ensure!(verify(&[&keyless_proof, Path::new("--nonce"), Path::new(&nonce)])?.is_ok());
    let other = "6".repeat(64);
    ensure!(verify(&[&keyless_proof, Path::new("--nonce"), Path::new(&other)])?.is_err());
    let rejection = verify(&[&keyless_proof, &path_of("large")])?;
    ensure!(
        rejection
            .as_ref()
            .is_err_and(|error| error.contains("without the data key")),
        "{rejection:?}"
    );
    Ok(())
}
