//! Copies move when a class or a vendor changes, as `fat what-if` predicts.

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::AgentPlan;
use ullage_integration::retry::Fault;
use ullage_integration::settle;

use super::fixture::{Fixture, TIMEOUT, json, plan};

/// Region, price and device class.
const VENDORS: [(&str, u64, &str); 4] = [
    ("eu-west", 10_000, "ssd"),
    ("eu-west", 14_000, "ssd"),
    ("eu-north", 9_000, "hdd"),
    ("us-east", 6_000, "hdd"),
];
const OBJECTS: usize = 3;

/// Successive constraints of the class, the only two vendors that satisfy them, and the copies of each object that must move.
const CHANGES: [(&str, [&str; 2], usize); 4] = [
    ("--regions eu-* --max-price 12000", ["vendor-1", "vendor-3"], 1),
    (
        "--regions EU-*,us-east --max-price 12000 --device-class hdd",
        ["vendor-3", "vendor-4"],
        1,
    ),
    (
        "--regions eu-west --max-price 14000 --device-class ssd",
        ["vendor-1", "vendor-2"],
        2,
    ),
    // These two only constrain new copies.
    (
        "--regions eu-west --max-latency 1ms --min-availability 100%",
        ["vendor-1", "vendor-2"],
        0,
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn copies_move_after_a_class_change_as_what_if_predicts() -> anyhow::Result<()> {
    let agent = |(region, price, device_class): (&str, u64, &str)| AgentPlan {
        region: region.to_owned(),
        price,
        device_class: device_class.to_owned(),
        ..AgentPlan::default()
    };
    let mut store = Fixture::start("class_changes", plan(VENDORS.map(agent).into(), "")).await?;
    let set_class = ["class", "set", "STANDARD", "--copies", "2"];
    let in_the_west = [&set_class[..], &["--regions", "eu-west"]].concat();
    store.run(&in_the_west).await?;
    store.store(OBJECTS).await?;

    for (constraints, vendors, moved) in CHANGES {
        let options: Vec<&str> = constraints.split(' ').collect();
        let what_if = ["fat", "what-if", "--rate", "1000B/s"];
        // The prediction excludes a vendor while its heartbeat is late.
        settle::until(TIMEOUT, async || {
            let prediction = json(&store.admin, &[&what_if[..], &options].concat())?;
            let moves = &prediction["moves"];
            let seconds = moves["bytes"].as_u64().map(|bytes| bytes / 1000);
            ensure!(
                moves["copies"] == moved * OBJECTS
                    && moves["short"] == serde_json::json!({})
                    && moves["seconds"].as_u64() == seconds,
                "{constraints}: {prediction}"
            );
            let rows = prediction["vendors"].as_array().context("no vendors")?;
            let targets: Vec<_> = rows.iter().filter(|row| row["moved"] != 0).collect();
            let is_eligible = |name: &str| vendors.contains(&name);
            ensure!(
                targets.len() == moved
                    && targets
                        .iter()
                        .all(|row| row["name"].as_str().is_some_and(is_eligible)),
                "{constraints}: {prediction}"
            );
            Ok(())
        })
        .await?;

        store.run(&[&set_class[..], &options].concat()).await?;
        store
            .wait_for_holders(|holders| holders.iter().eq(vendors))
            .await
            .context(constraints)?;
        store.admin.wait_until_replicated(TIMEOUT).await?;
        // A vendor that is still deleting its copy of a chunk is not eligible for a new one.
        store.cluster.settle(0).await?;
    }

    // One vendor leaves the region of the class, and another enters it.
    let constraints = "max-price,device-class,max-latency,min-availability";
    store
        .run(&["class", "update", "STANDARD", "--clear", constraints])
        .await?;
    for (index, from, to) in [(1, "eu-west", "uk-south"), (3, "us-east", "eu-west")] {
        let agent = &mut store.cluster.agents[index];
        agent.kill()?;
        agent.edit_settings(from, to)?;
        agent.restart().await?;
    }
    store
        .wait_for_holders(|holders| holders.iter().eq(["vendor-1", "vendor-4"]))
        .await?;
    store.read_all_during(Fault::Restart).await
}
