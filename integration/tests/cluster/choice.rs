//! Vendors are chosen by what they are: where, how dear, how far, how steady. Each copy lies where its class allows, the store
//! tells why, and tells beforehand what would come of more bytes or of vendors that leave.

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
/// Of each object: three chunks of the classes here.
const BYTES: u64 = 2 * MIB + 17;
/// Objects of each class: enough that a rule which is kept by chance only is broken once.
const OBJECTS: u32 = 6;

/// Region, price, ms there and back.
const VENDORS: [(&str, u64, u64); 6] = [
    ("eu-west", 1, 0),
    ("eu-west", 2, 0),
    ("eu-north", 1, 150),
    ("us-east", 1, 0),
    ("us-east", 9, 0),
    ("eu-north", 1, 0),
];
/// It was away for a while.
const UNSTEADY: usize = 5;

/// A class, its bounds as the command line has them, and the vendors that may have its copies.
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

/// What a command answers to programs.
fn ask(admin: &Admin, arguments: &[&str]) -> anyhow::Result<Value> {
    let text = admin.run(&[&["--json"], arguments].concat())?;
    serde_json::from_str(&text).with_context(|| format!("{arguments:?}: {text}"))
}

async fn put(s3: &S3, class: &str, key: &str, content: Content) -> anyhow::Result<Response> {
    let headers = [("x-amz-storage-class", class)];
    let request = Request::object("PUT", BUCKET, key).headers(&headers);
    s3.send(&request, Body::Content(content)).await
}

/// Names of vendors that have copies of an object, and what is said of each vendor.
struct Why(Value);

impl Why {
    fn of(admin: &Admin, key: &str) -> anyhow::Result<Self> {
        ask(admin, &["fat", "why", &format!("{BUCKET}/{key}")]).map(Self)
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

    /// All that is said of a vendor.
    fn words(&self, name: &str) -> String {
        let found = self.vendors().find(|it| it["name"] == name);
        let why = found.and_then(|it| it["why"].as_array()).into_iter().flatten();
        let why: Vec<&str> = why.filter_map(Value::as_str).collect();
        why.join("; ")
    }

    fn check(&self, name: &str, words: &str) -> anyhow::Result<()> {
        ensure!(
            self.words(name).contains(words),
            "{name} is to be {words:?}: {}",
            self.0
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_lie_where_their_class_allows_and_the_store_says_why() -> anyhow::Result<()> {
    let seed = seed::announce("copies_lie_where_their_class_allows_and_the_store_says_why");
    let mut cluster = Cluster::start(plan()).await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    let names: Vec<String> = cluster.agents.iter().map(|node| node.name.clone()).collect();
    s3.create_bucket(BUCKET).await?;
    cluster.agents[UNSTEADY].kill()?;
    // How far vendors are is known when they have been probed, and more than once if a probe was held up.
    settle::until(settle::deadline(), async || {
        let paths = admin.paths()?;
        for vendor in admin.vendors()? {
            let at = cluster.agent_named(&vendor.name)?;
            let path = paths.iter().find(|path| path.vendor == vendor.vendor);
            let is_far = path.and_then(|path| path.rtt_us).map(|us| us > 75_000.0);
            ensure!(
                at == UNSTEADY || is_far == Some(VENDORS[at].2 > 0),
                "{}: {path:?}",
                vendor.name
            );
        }
        Ok(())
    })
    .await?;
    for (class, bounds, allowed) in CLASSES {
        if class == "STEADY" {
            bring_back(&mut cluster, &admin).await?;
        }
        let rule = ["class", "set", class, "--copies", "2", "--chunk", "1MiB"];
        admin.run(&[&rule[..], bounds].concat())?;
        let allowed: BTreeSet<String> = allowed.iter().map(|at| names[*at].clone()).collect();
        for number in 0..OBJECTS {
            let key = format!("{class}/{number}");
            let content = Content::new(seed, &key, BYTES);
            put(&s3, class, &key, content).await?.expect(200)?;
            let holders = Why::of(&admin, &key)?.holders();
            ensure!(
                holders.len() >= 2 && holders.is_subset(&allowed),
                "{key} lies with {holders:?}, not only with {allowed:?}"
            );
            s3.check(BUCKET, &key, content).await?;
        }
    }
    let why = Why::of(&admin, "STRICT/0")?;
    println!("{}", admin.run(&["fat", "why", &format!("{BUCKET}/STRICT/0")])?);
    for (at, words) in [
        (0, "selected: score"),
        (1, "selected: score"),
        (2, "ms there and back, more than the 75 ms of the class"),
        (3, "in no region of the class"),
        (4, "price 9, above the 2 of the class"),
        (UNSTEADY, "of the last days"),
    ] {
        why.check(&names[at], words)?;
    }
    impossible(&s3, &admin, seed).await?;
    beforehand_as_it_comes(&admin, &names).await
}

/// Waits until a vendor has been away for so long that it shows in its record to the end of the test, and starts it again.
async fn bring_back(cluster: &mut Cluster, admin: &Admin) -> anyhow::Result<()> {
    let name = cluster.agents[UNSTEADY].name.as_str();
    settle::until(settle::deadline(), async || {
        let accounts = ask(admin, &["settlement"])?;
        let of_it = accounts.as_array().into_iter().flatten();
        let of_it = of_it.filter(|it| it["name"] == name);
        let missed = of_it.filter_map(|it| Some(it["of_ms"].as_u64()? - it["heard_ms"].as_u64()?));
        let missed: u64 = missed.sum();
        ensure!(missed > 25_000, "{name} was away for {missed} ms: {accounts}");
        Ok(())
    })
    .await?;
    cluster.agents[UNSTEADY].restart().await?;
    cluster.wait_for_vendors(VENDORS.len()).await
}

/// Bounds that no vendors keep are refused by their names.
async fn impossible(s3: &S3, admin: &Admin, seed: u64) -> anyhow::Result<()> {
    for (bounds, named) in [
        (&["--regions", "mars"][..], "mars"),
        (&["--max-price", "0"], "price of at most 0"),
        (
            &["--regions", "eu-north", "--max-latency", "75ms"],
            "farther from this gateway than 75 ms",
        ),
        (
            &["--regions", "eu-north", "--min-availability", "90%"],
            "there for 90 % of the last days",
        ),
    ] {
        let rule = ["class", "set", "NOWHERE", "--copies", "2"];
        admin.run(&[&rule[..], bounds].concat())?;
        // A refusal holds for half a second, also that under the bounds before.
        settle::until(settle::deadline(), async || {
            let answer = put(s3, "NOWHERE", "nowhere", Content::new(seed, "nowhere", BYTES)).await?;
            ensure!(
                answer.status() == 507 && answer.text().contains(named),
                "{bounds:?}: {}: {}",
                answer.status(),
                answer.text()
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// What would be is told without doing it, and is what comes of it then.
async fn beforehand_as_it_comes(admin: &Admin, names: &[String]) -> anyhow::Result<()> {
    // Copies are moved wherever gateways are: what is far from one of them is not far from all.
    let near = ["--copies", "2", "--chunk", "1MiB", "--regions", "eu-west"];
    admin.run(&[&["class", "set", "STRICT"][..], &near].concat())?;
    let used = || admin.status().map(|status| status.room.used);
    let (before, classes) = (used()?, ask(admin, &["class", "list"])?);
    let much = ["fat", "what-if", "--class", "STRICT", "--bytes", "10TiB"];
    println!("{}", admin.run(&much)?);
    let much = ask(admin, &much)?;
    ensure!(
        much["short_bytes"].as_u64() > Some(9 << 40) && much["month_micro"].as_u64() > Some(0),
        "{much}"
    );
    let holds = |name: &str, field: &str, told: &Value| {
        let mut vendors = told["vendors"].as_array().into_iter().flatten();
        vendors
            .find(|it| it["name"] == name)
            .map_or(Value::Null, |it| it[field].clone())
    };
    for (at, name) in names.iter().enumerate() {
        let room = holds(name, "room", &much).as_u64();
        ensure!((room > Some(0)) == (at < 2), "{name} would hold {room:?}: {much}");
    }
    let leaver = names[0].as_str();
    let without = ["fat", "what-if", "--without", leaver];
    let vendors = admin.vendors()?;
    let id = vendors.iter().find(|it| it.name == leaver);
    let id = id.context("a vendor that is not listed")?.vendor.clone();
    let copies = admin.fat_copies(&id)?.len() as u64;
    // Chunks of STRICT can lie nowhere else.
    let told = ask(admin, &without)?;
    let short = told["moves"]["short"].as_object().into_iter().flatten();
    let short: u64 = short.filter_map(|(_, chunks)| chunks.as_u64()).sum();
    ensure!(
        short == u64::from(3 * OBJECTS) && told["moves"]["copies"].as_u64() == Some(copies - short),
        "{copies} copies: {told}"
    );
    ensure!(
        (used()?, ask(admin, &["class", "list"])?) == (before, classes),
        "a question has changed something"
    );

    // With looser bounds all of them can, and so it comes.
    for class in ["STRICT", "NOWHERE"] {
        admin.run(&["class", "set", class, "--copies", "2", "--chunk", "1MiB"])?;
    }
    println!("{}", admin.run(&without)?);
    let told = ask(admin, &without)?;
    ensure!(
        told["moves"]["copies"].as_u64() == Some(copies) && told["moves"]["short"] == json!({}),
        "{copies} copies: {told}"
    );
    admin.run(&["vendor", "drain", leaver])?;
    settle::until(settle::deadline(), async || {
        let left = admin.fat_copies(&id)?.len();
        ensure!(left == 0, "{left} copies are left at {leaver}");
        Ok(())
    })
    .await?;
    let mut moved = 0;
    for number in 0..OBJECTS {
        let why = Why::of(admin, &format!("EUROPE/{number}"))?;
        ensure!(!why.holders().contains(leaver), "{}", why.0);
        moved += why
            .holders()
            .iter()
            .filter(|name| why.words(name).contains("a move brought it: most room"))
            .count();
    }
    ensure!(moved > 0, "no object tells of a move");
    Ok(())
}
