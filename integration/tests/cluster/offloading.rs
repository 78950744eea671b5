//! Vendors move copies off devices that are fuller than `high_water_percent`.

use anyhow::ensure;
use serde_json::Value;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::settle;

const MIB: u64 = 1 << 20;
const BUCKET: &str = "offloading";

#[tokio::test(flavor = "multi_thread")]
async fn full_vendors_offload_to_one_that_has_only_one_full_device() -> anyhow::Result<()> {
    // A device of 192 MiB, which is the minimum, offers about 60 MiB. The large vendor's first device reaches its mark after a few copies.
    let small = AgentPlan {
        devices: 1,
        device_capacity: 192 * MIB,
        ..AgentPlan::default()
    };
    let large = AgentPlan {
        settings: "high_water_percent = 5".to_owned(),
        ..AgentPlan::default()
    };
    let plan = Plan {
        metads: 1,
        gateways: 1,
        agents: vec![small.clone(), small, large],
        ..Plan::default()
    };
    let mut cluster = Cluster::prepare(plan)?;
    let devices = cluster.devices(2).into_iter().zip(["192MiB", "2GiB"]);
    let flags = devices.map(|(path, capacity)| format!("--device={},capacity={capacity}", path.display()));
    cluster.agents[2].arguments = flags.collect();
    cluster.start_all().await?;
    let (s3, admin) = (cluster.s3(0).retrying(Fault::FullDisk), cluster.admin(0));
    let large = &cluster.agents[2].name;
    settle::until(settle::deadline(), async || admin.run(&["rebalance", "pause"])).await?;
    s3.create_bucket(BUCKET).await?;
    let content = |number: u64| Content::new(0, &number.to_string(), MIB);

    // These copies cannot move, because every vendor has one. The large vendor's first device therefore stays above its mark.
    admin.run(&["class", "set", "STANDARD_IA", "--copies=3"])?;
    for number in 0..12 {
        let key = format!("everywhere-{number}");
        let request = Request::object("PUT", BUCKET, &key).headers(&[("x-amz-storage-class", "STANDARD_IA")]);
        s3.send(&request, Body::Content(content(number)))
            .await?
            .expect(200)?;
    }
    admin.wait_until_replicated(settle::deadline()).await?;
    settle::until(settle::deadline(), async || {
        let output = admin.run(&["--json", "vendor", "maintenance", large, "--for=1h"])?;
        let vendor: Value = serde_json::from_str(&output)?;
        ensure!(vendor["strain"] == "full", "{vendor}");
        Ok(())
    })
    .await?;

    let put = async |number: u64| {
        let key = number.to_string();
        s3.send(
            &Request::object("PUT", BUCKET, &key),
            Body::Content(content(number)),
        )
        .await
    };
    let mut stored = 0;
    loop {
        let response = put(stored).await?;
        if response.status() == 507 {
            break;
        }
        response.expect(200)?;
        stored += 1;
    }
    ensure!(stored > 32, "only {stored} objects fit");

    // Each further object needs space on a small vendor. The large one must take their copies, although its first device is full.
    admin.run(&["vendor", "cancel", large])?;
    let total = stored + stored / 2;
    for number in stored..total {
        settle::until(settle::deadline(), async || put(number).await?.expect(200)).await?;
    }
    for number in 0..total {
        s3.check(BUCKET, &number.to_string(), content(number)).await?;
    }
    Ok(())
}
