//! Audits and proofs on real vendors: damage is found that nobody has read, who has its copies never fails, and a proof is
//! checked after the cluster is gone.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tempfile::TempDir;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::faults::ruin;
use ullage_integration::http1::Body;
use ullage_integration::s3::Request;
use ullage_integration::{layout, patient, seed, settle};

const BUCKET: &str = "cellar";
/// A chunk and a bit.
const BYTES: u64 = (4 << 20) + 17;
/// How long a vendor is worked on while it is audited all the time.
const BUSY_FOR: Duration = Duration::from_secs(40);

/// A cluster whose vendors verify nothing by themselves, and are audited as many times a second.
async fn audited(agents: usize, per_second: u32) -> anyhow::Result<Cluster> {
    let agent = AgentPlan {
        settings: "scrub_rate = 0\nurgent_scrub_rate = 0\n".to_owned(),
        ..AgentPlan::default()
    };
    let cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents: vec![agent; agents],
        metad_settings: format!(
            "vendors.heartbeat_ms = 300\nvendors.stale_ms = 1000\nvendors.dead_ms = 10000\n\
             vendors.audits_per_day = {}",
            per_second * 86_400
        ),
        ..Plan::default()
    });
    let cluster = cluster.await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Ok(cluster)
}

/// A vendor's row of `vendor audits`.
fn standing(admin: &Admin, name: &str) -> anyhow::Result<Value> {
    let all: Value = serde_json::from_str(&admin.run(&["--json", "vendor", "audits"])?)?;
    let rows = all.as_array().context("rows")?;
    let row = rows.iter().find(|row| row["name"] == name);
    row.cloned().with_context(|| format!("no {name} in {all}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_that_nobody_has_read_is_found_and_the_vendor_is_emptied() -> anyhow::Result<()> {
    let seed = seed::announce("damage_that_nobody_has_read_is_found_and_the_vendor_is_emptied");
    let cluster = audited(4, 2).await?;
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
            let row = standing(&admin, &vendor.name)?;
            ensure!(row["passed"].as_u64() > Some(0), "{row}");
        }
        Ok(())
    })
    .await?;
    let mut random = seed::generator(seed, 1);
    let ruined = admin.fullest_vendor()?.name;
    for device in cluster.devices(cluster.agent_named(&ruined)?) {
        for segment in layout::segment_files(&device) {
            ruin(&segment, &mut random)?;
        }
    }
    settle::until(settle::deadline(), async || {
        let row = standing(&admin, &ruined)?;
        ensure!(
            row["wrong"].as_u64() >= Some(3) && row["distrusted"] == true,
            "{row}"
        );
        let vendors = admin.vendors()?;
        let emptied = vendors
            .iter()
            .find(|vendor| vendor.name == ruined)
            .context("it is there")?;
        ensure!(emptied.plan == "drain" && emptied.room.used == 0, "{emptied:?}");
        Ok(())
    })
    .await?;
    admin.wait_until_well(settle::deadline()).await?;
    let status = admin.run(&["status"])?;
    ensure!(status.contains(&ruined), "nobody is told: {status}");
    for (key, content) in &stored {
        s3.check(BUCKET, key, *content).await?;
    }
    for other in cluster.agents.iter().filter(|node| node.name != ruined) {
        let row = standing(&admin, &other.name)?;
        ensure!(row["wrong"] == 0 && row["distrusted"] == false, "{row}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn who_has_its_copies_never_fails() -> anyhow::Result<()> {
    let seed = seed::announce("who_has_its_copies_never_fails");
    let mut cluster = audited(4, 20).await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    let end = Instant::now() + BUSY_FOR;
    let writer = tokio::spawn(async move {
        // Small ones are packed, and what is left of them is compacted; large ones come and go.
        let mut number = 0;
        while Instant::now() < end {
            let length = [5000, 20_000, 20_000, 60_000, BYTES][number % 5];
            let key = format!("object-{}", number * 7 % 100);
            let content = Content::new(seed, &format!("{key}#{number}"), length);
            patient::put(&s3, BUCKET, &key, Body::Content(content)).await?;
            number += 1;
        }
        anyhow::Ok(number)
    });
    let mut turn = 0;
    while Instant::now() < end {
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
    println!("{written} objects were written, {turn} vendors restarted or drained");
    // Who holds nothing is not audited, and leases that were taken during a drain do not name the drained vendor.
    admin.run(&["class", "set", "EVERYWHERE", "--copies", "4"])?;
    let (s3, content) = (cluster.s3(0), Content::new(seed, "everywhere", BYTES));
    let headers = [("x-amz-storage-class", "EVERYWHERE")];
    let request = Request::object("PUT", BUCKET, "everywhere").headers(&headers);
    settle::until(settle::deadline(), async || {
        s3.send(&request, Body::Content(content)).await?.expect(200)
    })
    .await?;
    for number in 1..=4 {
        let row = settle::until(ready_deadline(), async || {
            let row = standing(&admin, &format!("vendor-{number}"))?;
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
    let (told, complaint) = (
        String::from_utf8(output.stdout)?,
        String::from_utf8(output.stderr)?,
    );
    Ok(if output.status.success() {
        Ok(told)
    } else {
        Err(complaint)
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proof_is_checked_when_the_cluster_is_gone() -> anyhow::Result<()> {
    let seed = seed::announce("a_proof_is_checked_when_the_cluster_is_gone");
    let cluster = audited(3, 1).await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    let directory = TempDir::new()?;
    let at = |name: &str| directory.path().join(name);
    // More chunks than vendors read at once, a small one, and one that lies in the metadata.
    for (key, bytes) in [("large", 50 << 20), ("small", 20_000), ("inline", 100)] {
        let content = Content::new(seed, key, bytes);
        s3.put(BUCKET, key, Body::Content(content)).await?;
        content.write_file(&at(key))?;
        let proof = admin.run(&["fat", "proof", &format!("{BUCKET}/{key}")])?;
        std::fs::write(at(&format!("{key}.json")), proof)?;
    }
    let nonce = "5".repeat(64);
    let object = format!("{BUCKET}/large");
    let without = admin.run(&["fat", "proof", &object, "--without-key", "--nonce", &nonce])?;
    std::fs::write(at("without.json"), without)?;
    drop(cluster);

    for (key, proven) in [
        ("large", "26 copies of 13 chunks"),
        ("small", "2 copies of 1 chunk,"),
        ("inline", "Not proven"),
    ] {
        let told = verify(&[&at(&format!("{key}.json")), &at(key)])?;
        let told = told.map_err(anyhow::Error::msg).context(key)?;
        ensure!(
            told.contains(proven) && told.contains("are the same"),
            "{key}: {told}"
        );
    }
    // A file that differs in one bit, and one of another object.
    let mut bytes = std::fs::read(at("large"))?;
    bytes[30 << 20] ^= 4;
    std::fs::write(at("changed"), bytes)?;
    for file in ["changed", "small"] {
        let refused = verify(&[&at("large.json"), &at(file)])?;
        ensure!(refused.is_err(), "{file} is taken for the object: {refused:?}");
    }
    // A proof with a changed digit, and one that breaks off.
    let text = std::fs::read_to_string(at("large.json"))?;
    let digest = text.find("\"digest\":\"").context("a digest")? + 10;
    let digit = if &text[digest..=digest] == "0" { "1" } else { "0" };
    let changed = [&text[..digest], digit, &text[digest + 1..]].concat();
    for (name, text) in [
        ("changed.json", changed.as_str()),
        ("cut.json", &text[..text.len() / 2]),
    ] {
        std::fs::write(at(name), text)?;
        let refused = verify(&[&at(name)])?;
        ensure!(refused.is_err(), "{name}: {refused:?}");
    }
    let without = at("without.json");
    ensure!(verify(&[&without, Path::new("--nonce"), Path::new(&nonce)])?.is_ok());
    let other = "6".repeat(64);
    ensure!(verify(&[&without, Path::new("--nonce"), Path::new(&other)])?.is_err());
    let refused = verify(&[&without, &at("large")])?;
    ensure!(
        refused
            .as_ref()
            .is_err_and(|why| why.contains("without the data key")),
        "{refused:?}"
    );
    Ok(())
}
