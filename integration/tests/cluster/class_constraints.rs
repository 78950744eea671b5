//! Vendors are selected by region, price, latency and availability. Every copy is stored on a vendor that its
//! class allows, `fat why` explains the placement, and `fat what-if` predicts the effect of more data or of
//! removing vendors.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, Response, S3};
use ullage_integration::{seed, settle};

const BUCKET: &str = "cellar";
const MIB: u64 = 1 << 20;
/// The size of each object, which is three chunks in the classes used here.
const BYTES: u64 = 2 * MIB + 17;
/// Number of objects per class. It is large enough that a constraint is unlikely to hold by chance.
const OBJECTS: u32 = 6;

/// Each vendor's region, price, and round-trip time in milliseconds.
const VENDORS: [(&str, u64, u64); 6] = [
    ("eu-west", 1, 0),
    ("eu-west", 2, 0),
    ("eu-north", 1, 150),
    ("us-east", 1, 0),
    ("us-east", 9, 0),
    ("eu-north", 1, 0),
];
/// The index of the vendor that was offline for a while.
const LOW_AVAILABILITY_VENDOR: usize = 5;
const CLEAR_CONSTRAINTS: &str = "--clear=regions,max-price,max-latency,min-availability,zones,device-class";

/// Each class with its constraints as command-line flags, and the vendors that may store its copies.
const CLASSES: [(&str, &[&str], &[usize]); 5] = [
    ("EUROPE", &["--regions", "eu-*"], &[0, 1, 2, 5]),
    ("CHEAP", &["--max-price", "2"], &[0, 1, 2, 3, 5]),
    ("NEAR", &["--max-latency", "75ms"], &[0, 1, 3, 4, 5]),
    ("STEADY", &["--min-availability", "90%"], &[0, 1, 2, 3, 4]),
    (
        "STRICT",
        &[
            "--regions",
            "eu-west,eu-north",
            "--max-price",
            "2",
            "--max-latency",
            "75ms",
            "--min-availability",
            "90%",
        ],
        &[0, 1],
    ),
];

fn plan() -> Plan {
    let agent = |(region, price, ms): (&str, u64, u64)| AgentPlan {
        region: region.to_owned(),
        price,
        round_trip: Duration::from_millis(ms),
        ..AgentPlan::default()
    };
    Plan {
        metads: 1,
        gateways: 1,
        agents: VENDORS.map(agent).into(),
        ..Plan::default()
    }
}

/// Runs an admin command and returns its JSON output.
fn run_json(admin: &Admin, arguments: &[&str]) -> anyhow::Result<Value> {
    let text = admin.run(&[&["--json"], arguments].concat())?;
    serde_json::from_str(&text).with_context(|| format!("{arguments:?}: {text}"))
}

async fn put(s3: &S3, class: &str, key: &str, content: Content) -> anyhow::Result<Response> {
    let headers = [("x-amz-storage-class", class)];
    let request = Request::object("PUT", BUCKET, key).headers(&headers);
    s3.send(&request, Body::Content(content)).await
}

/// The output of `fat why`: which vendors hold copies of an object, and the reasons for each vendor.
struct PlacementExplanation(Value);

impl PlacementExplanation {
    fn of(admin: &Admin, key: &str) -> anyhow::Result<Self> {
        run_json(admin, &["fat", "why", &format!("{BUCKET}/{key}")]).map(Self)
    }

    fn vendors(&self) -> impl Iterator<Item = &Value> {
        self.0["vendors"].as_array().into_iter().flatten()
    }

    fn holders(&self) -> BTreeSet<String> {
        let holders = self.vendors().filter(|it| it["copies"].as_u64() > Some(0));
        holders
            .filter_map(|it| it["name"].as_str().map(str::to_owned))
            .collect()
    }

    /// Returns all reasons given for a vendor.
    fn reasons(&self, name: &str) -> String {
        let found = self.vendors().find(|it| it["name"] == name);
        let why = found.and_then(|it| it["why"].as_array()).into_iter().flatten();
        let why: Vec<&str> = why.filter_map(Value::as_str).collect();
        why.join("; ")
    }

    fn check(&self, name: &str, reasons: &str) -> anyhow::Result<()> {
        ensure!(
            self.reasons(name).contains(reasons),
            "the reasons for {name} should contain {reasons:?}: {}",
            self.0
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn placement_follows_class_constraints_and_is_explained() -> anyhow::Result<()> {
    let seed = seed::announce("placement_follows_class_constraints_and_is_explained");
    let mut cluster = Cluster::start(plan()).await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    let names: Vec<String> = cluster.agents.iter().map(|node| node.name.clone()).collect();
    s3.create_bucket(BUCKET).await?;
    cluster.agents[LOW_AVAILABILITY_VENDOR].kill()?;
    // A vendor's latency is known only after it has been probed, and a delayed probe has to be followed by
    // another.
    settle::until(settle::deadline(), async || {
        let paths = admin.paths()?;
        for vendor in admin.vendors()? {
            let at = cluster.agent_named(&vendor.name)?;
            let path = paths.iter().find(|path| path.vendor == vendor.vendor);
            let is_far = path.and_then(|path| path.rtt_us).map(|us| us > 75_000.0);
            ensure!(
                at == LOW_AVAILABILITY_VENDOR || is_far == Some(VENDORS[at].2 > 0),
                "{}: {path:?}",
                vendor.name
            );
        }
        Ok(())
    })
    .await?;
    for (class, constraints, allowed) in CLASSES {
        if class == "STEADY" {
            restart_after_outage(&mut cluster, &admin).await?;
        }
        let rule = ["class", "set", class, "--copies", "2", "--chunk", "1MiB"];
        admin.run(&[&rule[..], constraints].concat())?;
        let allowed: BTreeSet<String> = allowed.iter().map(|at| names[*at].clone()).collect();
        for number in 0..OBJECTS {
            let key = format!("{class}/{number}");
            let content = Content::new(seed, &key, BYTES);
            put(&s3, class, &key, content).await?.expect(200)?;
            let holders = PlacementExplanation::of(&admin, &key)?.holders();
            ensure!(
                holders.len() >= 2 && holders.is_subset(&allowed),
                "{key} is stored on {holders:?}, expected at least two vendors, all in {allowed:?}"
            );
            s3.check(BUCKET, &key, content).await?;
        }
    }
    let why = PlacementExplanation::of(&admin, "STRICT/0")?;
    println!("{}", admin.run(&["fat", "why", &format!("{BUCKET}/STRICT/0")])?);
    for (at, reason) in [
        (0, "selected: score"),
        (1, "selected: score"),
        (2, "ms round trip, above the class limit of 75 ms"),
        (3, "not in a region that the class allows"),
        (4, "price 9, above the class limit of 2"),
        (LOW_AVAILABILITY_VENDOR, "recent availability of only"),
    ] {
        why.check(&names[at], reason)?;
    }
    check_unsatisfiable_constraints(&s3, &admin, seed).await?;
    check_what_if_predictions(&admin, &names).await
}

/// Waits until the vendor has been offline long enough to keep its availability low for the rest of the test,
/// and restarts it.
async fn restart_after_outage(cluster: &mut Cluster, admin: &Admin) -> anyhow::Result<()> {
    let name = cluster.agents[LOW_AVAILABILITY_VENDOR].name.as_str();
    let check_outage = |ledgers: &Value| {
        let rows = ledgers.as_array().into_iter().flatten();
        let rows = rows.filter(|it| it["name"] == name);
        let missed = rows.filter_map(|it| Some(it["of_ms"].as_u64()? - it["heard_ms"].as_u64()?));
        let missed: u64 = missed.sum();
        ensure!(
            missed > 25_000,
            "{name} has been offline for only {missed} ms: {ledgers}"
        );
        anyhow::Ok(())
    };
    settle::until(settle::deadline(), async || {
        check_outage(&admin.get::<Value>("/v1/settlement")?["accounts"])
    })
    .await?;
    check_outage(&run_json(admin, &["settlement"])?)?;
    cluster.agents[LOW_AVAILABILITY_VENDOR].restart().await?;
    cluster.wait_for_vendors(VENDORS.len()).await
}

/// Checks that a write is rejected if no vendors satisfy the class's constraints, and that the error names
/// the constraint.
async fn check_unsatisfiable_constraints(s3: &S3, admin: &Admin, seed: u64) -> anyhow::Result<()> {
    for (constraints, expected) in [
        (&["--regions", "mars"][..], "mars"),
        (&["--max-price", "0"], "price of at most 0"),
        (
            &["--regions", "eu-north", "--max-latency", "75ms"],
            "farther from this gateway than 75 ms",
        ),
        (
            &["--regions", "eu-north", "--min-availability", "90%"],
            "recent availability of at least 90 %",
        ),
    ] {
        let rule = ["class", "set", "NOWHERE", "--copies", "2"];
        admin.run(&rule)?;
        admin.run(&["class", "update", "NOWHERE", CLEAR_CONSTRAINTS])?;
        admin.run(&[&rule[..], constraints].concat())?;
        // A rejection is cached for half a second, including one that was caused by the previous constraints.
        settle::until(settle::deadline(), async || {
            let response = put(s3, "NOWHERE", "nowhere", Content::new(seed, "nowhere", BYTES)).await?;
            response.ensure_served()?;
            ensure!(
                response.status() == 507 && response.text().contains(expected),
                "{constraints:?}: {}: {}",
                response.status(),
                response.text()
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Checks that `fat what-if` changes nothing, and that its prediction matches what happens afterwards.
async fn check_what_if_predictions(admin: &Admin, names: &[String]) -> anyhow::Result<()> {
    // Moves do not depend on a gateway's location, because a vendor that is far from one gateway may be close
    // to another.
    let near = ["--copies", "2", "--chunk", "1MiB", "--regions", "eu-west"];
    admin.run(&[&["class", "set", "STRICT"][..], &near].concat())?;
    let used = || admin.status().map(|status| status.room.used);
    let (before, classes) = (used()?, run_json(admin, &["class", "list"])?);
    let oversized = ["fat", "what-if", "--class", "STRICT", "--bytes", "10TiB"];
    println!("{}", admin.run(&oversized)?);
    let oversized = run_json(admin, &oversized)?;
    ensure!(
        oversized["short_bytes"].as_u64() > Some(9 << 40) && oversized["month_micro"].as_u64() > Some(0),
        "{oversized}"
    );
    let vendor_field = |name: &str, field: &str, prediction: &Value| {
        let mut vendors = prediction["vendors"].as_array().into_iter().flatten();
        vendors
            .find(|it| it["name"] == name)
            .map_or(Value::Null, |it| it[field].clone())
    };
    for (at, name) in names.iter().enumerate() {
        let space = vendor_field(name, "room", &oversized).as_u64();
        ensure!(
            (space > Some(0)) == (at < 2),
            "{name} would hold {space:?}: {oversized}"
        );
    }
    let departing = names[0].as_str();
    let without = ["fat", "what-if", "--without", departing];
    let vendors = admin.vendors()?;
    let id = vendors.iter().find(|it| it.name == departing);
    let id = id.context("the vendor is not listed")?.vendor.clone();
    let copies = admin.fat_copies(&id)?.len() as u64;
    // No other vendor is eligible for the chunks of STRICT.
    let prediction = run_json(admin, &without)?;
    let short = prediction["moves"]["short"].as_object().into_iter().flatten();
    let short: u64 = short.filter_map(|(_, chunks)| chunks.as_u64()).sum();
    ensure!(
        short == u64::from(3 * OBJECTS) && prediction["moves"]["copies"].as_u64() == Some(copies - short),
        "{copies} copies: {prediction}"
    );
    ensure!(
        (used()?, run_json(admin, &["class", "list"])?) == (before, classes),
        "`fat what-if` changed the cluster's state"
    );

    // With looser constraints, all chunks can be moved, and a real drain confirms it.
    for class in ["STRICT", "NOWHERE"] {
        admin.run(&["class", "update", class, "--chunk", "1MiB", CLEAR_CONSTRAINTS])?;
    }
    println!("{}", admin.run(&without)?);
    let prediction = run_json(admin, &without)?;
    ensure!(
        prediction["moves"]["copies"].as_u64() == Some(copies) && prediction["moves"]["short"] == json!({}),
        "{copies} copies: {prediction}"
    );
    admin.run(&["vendor", "drain", departing])?;
    settle::until(settle::deadline(), async || {
        let left = admin.fat_copies(&id)?.len();
        ensure!(left == 0, "{left} copies remain on {departing}");
        Ok(())
    })
    .await?;
    let mut moved = 0;
    for number in 0..OBJECTS {
        let why = PlacementExplanation::of(admin, &format!("EUROPE/{number}"))?;
        ensure!(!why.holders().contains(departing), "{}", why.0);
        moved += why
            .holders()
            .iter()
            .filter(|name| why.reasons(name).contains("selected for a move: most free space"))
            .count();
    }
    ensure!(moved > 0, "`fat why` does not report a move for any object");
    Ok(())
}
