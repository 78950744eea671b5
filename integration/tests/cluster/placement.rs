//! Placement by class, on a cluster whose vendors differ in zone, price, device class and number of devices.
//! Every chunk of every object must be stored where the rule of its class allows.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::{FatChunk, Id};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{seed, settle};

const BUCKET: &str = "cellar";
/// Slightly more than one chunk of the default size.
const BYTES: u64 = (4 << 20) + 17;
/// Objects per class. There are enough that a rule which is only satisfied by chance is violated at least
/// once.
const OBJECTS: u32 = 12;

/// Zone, device class, devices, price.
const VENDORS: [(&str, &str, u32, u64); 5] = [
    ("a", "ssd", 2, 1),
    ("a", "ssd", 2, 1),
    ("b", "hdd", 2, 1),
    ("b", "ssd", 1, 9),
    // This vendor has no zone. It may store copies, but they do not count towards any zone.
    ("", "ssd", 2, 1),
];

/// A class's name, its rule as command line arguments, and a predicate for valid placements.
type Class = (
    &'static str,
    &'static [&'static str],
    fn(&[usize], &FatChunk) -> bool,
);

const CLASSES: [Class; 6] = [
    ("SPREAD", &["--copies", "2", "--zones", "2"], |vendors, _| {
        zones(vendors) == 2
    }),
    ("WIDE", &["--copies", "3", "--zones", "2"], |vendors, _| {
        vendors.len() == 3 && zones(vendors) == 2
    }),
    (
        "DISK",
        &["--copies", "1", "--device-class", "hdd"],
        |vendors, _| vendors == [2],
    ),
    ("CHEAP", &["--copies", "2", "--max-price", "5"], |vendors, _| {
        vendors.len() == 2 && !vendors.contains(&3)
    }),
    ("CUT", &["--copies", "2", "--pieces", "2"], |vendors, chunk| {
        let least = if chunk.length > 32 << 10 { 2 } else { 1 };
        vendors.len() == 2 && !vendors.contains(&3) && chunk.copies.iter().all(|copy| copy.pieces >= least)
    }),
    (
        "ALL",
        &[
            "--copies",
            "2",
            "--zones",
            "2",
            "--max-price",
            "5",
            "--pieces",
            "2",
        ],
        |vendors, _| vendors.len() == 2 && vendors.contains(&2) && vendors.iter().any(|at| *at < 2),
    ),
];

/// Returns the number of distinct zones of these vendors.
fn zones(vendors: &[usize]) -> usize {
    let zones = vendors.iter().map(|at| VENDORS[*at].0);
    zones
        .filter(|zone| !zone.is_empty())
        .collect::<BTreeSet<_>>()
        .len()
}

fn plan() -> Plan {
    let agent = |(zone, device_class, devices, price): (&str, &str, u32, u64)| AgentPlan {
        devices,
        device_class: device_class.to_owned(),
        zone: Some(zone.to_owned()),
        price,
        ..AgentPlan::default()
    };
    Plan {
        metads: 1,
        gateways: 1,
        agents: VENDORS.map(agent).into(),
        ..Plan::default()
    }
}

/// Maps each vendor's id to its index in [`VENDORS`].
fn vendor_indexes(cluster: &Cluster) -> anyhow::Result<BTreeMap<Id, usize>> {
    let rows = cluster.admin(0).vendors()?;
    let entry = |(at, node): (usize, &ullage_integration::cluster::Node)| {
        let row = rows.iter().find(|row| row.name == node.name);
        Ok((row.context("a vendor is not listed")?.vendor.clone(), at))
    };
    cluster.agents.iter().enumerate().map(entry).collect()
}

async fn put(s3: &S3, class: &str, key: &str, content: Content) -> anyhow::Result<()> {
    let headers = [("x-amz-storage-class", class)];
    let request = Request::object("PUT", BUCKET, key).headers(&headers);
    s3.send(&request, Body::Content(content)).await?.expect(200)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_chunk_is_placed_according_to_its_class() -> anyhow::Result<()> {
    let seed = seed::announce("every_chunk_is_placed_according_to_its_class");
    let cluster = Cluster::start(plan()).await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    let indexes = vendor_indexes(&cluster)?;
    s3.create_bucket(BUCKET).await?.expect(200)?;
    let chunk_mib: u64 = seed::ci_or_all(1, 4);
    let chunk_size = format!("--chunk={chunk_mib}MiB");
    for (class, rule, is_valid_placement) in CLASSES {
        admin.run(&[&["class", "set", class, chunk_size.as_str()], rule].concat())?;
        for number in 0..OBJECTS {
            let key = format!("{class}-{number}");
            let content = Content::new(seed, &key, (chunk_mib << 20) + 17);
            put(&s3, class, &key, content).await?;
            s3.check(BUCKET, &key, content).await?;
            let object = admin.fat_show(BUCKET, &key)?;
            ensure!(object.class == class && object.chunks.len() == 2, "{object:?}");
            for chunk in &object.chunks {
                let copies = chunk.copies.iter();
                let vendors: Option<Vec<usize>> =
                    copies.map(|copy| indexes.get(&copy.vendor).copied()).collect();
                let vendors = vendors.context("a copy is at an unknown vendor")?;
                ensure!(
                    is_valid_placement(&vendors, chunk),
                    "{class}: {chunk:?} is stored at {vendors:?}"
                );
            }
        }
    }
    Ok(())
}

/// The class requires two zones and one is offline. Writes are rejected, and the gateway's log names the
/// class. They succeed again when the zone returns.
#[tokio::test(flavor = "multi_thread")]
async fn writes_are_rejected_while_required_zone_is_offline() -> anyhow::Result<()> {
    let seed = seed::announce("writes_are_rejected_while_required_zone_is_offline");
    let mut cluster = Cluster::start(plan()).await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    s3.create_bucket(BUCKET).await?.expect(200)?;
    admin.run(&["class", "set", "SPREAD", "--copies", "2", "--zones", "2"])?;
    let content = |key: &str| Content::new(seed, key, BYTES);
    put(&s3, "SPREAD", "before", content("before")).await?;
    for at in [2, 3] {
        cluster.agents[at].kill()?;
    }
    let rejected = settle::during(Fault::Kill, settle::deadline(), async || {
        let headers = [("x-amz-storage-class", "SPREAD")];
        let request = Request::object("PUT", BUCKET, "during").headers(&headers);
        let response = s3.send(&request, Body::Content(content("during"))).await?;
        ensure!(response.status() != 200, "the object was stored in only one zone");
        ensure!(
            response.status() == 503,
            "{}: {}",
            response.status(),
            response.text()
        );
        let log = cluster.gateways[0].daemon.log()?;
        ensure!(
            log.contains("2 vendors offline, too few left for class SPREAD"),
            "{log}"
        );
        Ok(())
    });
    rejected.await?;
    for at in [2, 3] {
        cluster.agents[at].restart().await?;
    }
    settle::during(Fault::Restart, settle::deadline(), async || {
        put(&s3, "SPREAD", "after", content("after")).await
    })
    .await?;
    for key in ["before", "after"] {
        s3.check(BUCKET, key, content(key)).await?;
    }
    Ok(())
}

/// The vendors are configured as the Helm chart's Pods are: without zones, and with their host as `machine`.
#[tokio::test(flavor = "multi_thread")]
async fn vendors_on_one_host_report_it_and_spread_to_a_second() -> anyhow::Result<()> {
    let seed = seed::announce("vendors_on_one_host_report_it_and_spread_to_a_second");
    let pod = |host: &str| AgentPlan {
        devices: 1,
        zone: Some(String::new()),
        settings: format!("machine = \"{host}\"\n"),
        ..AgentPlan::default()
    };
    let mut cluster = Cluster::start(Plan {
        agents: vec![pod("a"); 3],
        ..plan()
    })
    .await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    s3.create_bucket(BUCKET).await?.expect(200)?;
    let keys = Vec::from_iter((0..OBJECTS).map(|number| number.to_string()));
    let content = |key: &str| Content::new(seed, key, 1 << 20);
    let (early, late) = keys.split_at(4);
    for key in early {
        put(&s3, "STANDARD", key, content(key)).await?;
    }
    settle::until(settle::deadline(), async || {
        let status = String::from_utf8(admin.output(&["status"])?.stdout)?;
        let note = "tolerates at most 1 failed vendor, and no failed host: the store has 3 vendors on 1 host";
        ensure!(status.contains(note), "{status}");
        Ok(())
    })
    .await?;

    let second = cluster.add_agent(&pod("b"))?;
    cluster.agents[second].restart().await?;
    cluster.wait_for_vendors(4).await?;
    let indexes = vendor_indexes(&cluster)?;
    let check_spread = |key: &String| -> anyhow::Result<()> {
        let object = admin.fat_show(BUCKET, key)?;
        let is_spread = |chunk: &FatChunk| {
            let mut copies = chunk.copies.iter();
            copies.any(|copy| indexes.get(&copy.vendor) == Some(&second))
        };
        ensure!(
            !object.inline && object.chunks.iter().all(is_spread),
            "{object:?}"
        );
        Ok(())
    };
    settle::until(settle::deadline(), async || {
        let findings = admin.findings()?;
        ensure!(
            findings.iter().all(|it| it.code != "too_few_hosts"),
            "{findings:?}"
        );
        early.iter().try_for_each(check_spread)
    })
    .await?;
    for key in late {
        put(&s3, "STANDARD", key, content(key)).await?;
    }
    settle::until(settle::deadline(), async || {
        late.iter().try_for_each(check_spread)
    })
    .await?;

    for agent in &mut cluster.agents[..second] {
        agent.kill()?;
    }
    for key in &keys {
        s3.check(BUCKET, key, content(key)).await?;
    }
    Ok(())
}
