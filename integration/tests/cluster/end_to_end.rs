//! End-to-end tests on a cluster of separate processes (1 or 3 metadata nodes, 4 vendors with 2 devices each, and
//! 2 gateways), using third-party clients through both gateways. At the end, the FAT, the local FATs and the
//! vendors' disk usage must agree.

use std::collections::BTreeSet;

use anyhow::ensure;
use futures::{StreamExt as _, TryStreamExt as _};
use ullage_integration::admin_json::{Copy, FatObject, Lease, Members, PathRow, Status, Vendor};
use ullage_integration::clients::{repository, skip};
use ullage_integration::cluster::{Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::{seed, settle};

const BUCKET: &str = "cellar";
const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
/// The size of a segment file. Each device may use two segments as overhead.
const SEGMENT_BYTES: u64 = 64 * MIB;
/// An additional allowance per device for garbage and bookkeeping.
const GARBAGE_BYTES: u64 = 64 * MIB;

/// More chunks than one slice commits.
fn largest_bytes() -> u64 {
    seed::number_from_env("ULLAGE_TEST_CLUSTER_LARGE_MIB", 300) * MIB
}

/// Returns sizes around every boundary (inline, frame, chunk, and the AWS CLI's part size), and of several parts.
fn sizes() -> Vec<u64> {
    let around = [4 * KIB, 32 * KIB, 64 * KIB, 4 * MIB, 8 * MIB];
    let around = around
        .into_iter()
        .flat_map(|boundary| [boundary - 1, boundary, boundary + 1]);
    [0, 1, 100]
        .into_iter()
        .chain(around)
        .chain([33 * MIB + 7])
        .chain(seed::ci_or_all(None, Some(largest_bytes())))
        .collect()
}

/// Checks that the vendors' disk usage matches the FAT, within the overhead that each device is allowed.
async fn check_disks(cluster: &Cluster, stored: u64) -> anyhow::Result<()> {
    let devices = (0..cluster.agents.len())
        .map(|agent| cluster.devices(agent).len() as u64)
        .sum::<u64>();
    settle::until(settle::deadline(), async || {
        let Status { room: space, .. } = cluster.admin(0).status()?;
        let disk = cluster.device_bytes();
        let allowed = space.used + devices * (2 * SEGMENT_BYTES + GARBAGE_BYTES);
        ensure!(
            disk <= allowed,
            "{disk} bytes on disk, {} used, {allowed} allowed",
            space.used
        );
        let data = cluster.segment_data_bytes()?;
        ensure!(
            data >= stored && (data <= space.used + 4 * MIB || !cluster.punches_holes()?),
            "segments contain {data} bytes, but {stored} are stored and {} used",
            space.used
        );
        ensure!(
            space.used >= stored,
            "only {} bytes used, but {stored} are stored",
            space.used
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_all_sizes_round_trip_across_gateways() -> anyhow::Result<()> {
    let name = "files_of_all_sizes_round_trip_across_gateways";
    let seed = seed::announce(name);
    // The disks must be empty again at the end.
    let cluster = Cluster::start(
        Plan {
            metads: seed::ci_or_all(1, 3),
            ..Plan::default()
        }
        .without_deletion_delay(),
    )
    .await?;
    let (Some(one), Some(other)) = (cluster.client(name, "aws", 0), cluster.client(name, "aws", 1)) else {
        return Ok(());
    };
    let before = cluster.admin(0).status()?;
    let work = tempfile::tempdir()?;
    let up = work.path().join("up");
    std::fs::create_dir(&up)?;
    let contents: Vec<(String, Content)> = sizes()
        .into_iter()
        .map(|length| {
            (
                format!("{length}"),
                Content::new(seed, &format!("{length}"), length),
            )
        })
        .collect();
    for (key, content) in &contents {
        content.write_file(&up.join(key))?;
    }
    one.run(work.path(), &["s3", "mb", &format!("s3://{BUCKET}")])?;
    let tree = format!("s3://{BUCKET}/tree");
    one.run(
        work.path(),
        &["s3", "cp", "--recursive", "--only-show-errors", "up", &tree],
    )?;
    std::fs::remove_dir_all(&up)?;
    let listed = other.run(work.path(), &["s3", "ls", "--recursive", &tree])?;
    assert_eq!(listed.lines().count(), contents.len(), "{listed}");
    other.run(
        work.path(),
        &["s3", "cp", "--recursive", "--only-show-errors", &tree, "down"],
    )?;
    for (key, content) in &contents {
        content.check_file(&work.path().join("down").join(key))?;
    }
    // Also upload a large object in a single PUT, and read it through the other gateway.
    let largest = Content::new(seed, "whole", largest_bytes());
    cluster.s3(1).put(BUCKET, "whole", Body::Content(largest)).await?;
    cluster.s3(0).check(BUCKET, "whole", largest).await?;

    check_placement(&cluster, "whole", largest.length)?;
    let stored: u64 = contents
        .iter()
        .map(|(_, content)| content.length)
        .filter(|length| *length > 64 * KIB)
        .sum();
    cluster.settle(0).await?;
    check_disks(&cluster, 2 * (stored + largest.length)).await?;

    other.run(
        work.path(),
        &[
            "s3",
            "rm",
            "--recursive",
            "--only-show-errors",
            &format!("s3://{BUCKET}"),
        ],
    )?;
    one.run(work.path(), &["s3", "rb", &format!("s3://{BUCKET}")])?;
    assert_eq!(other.run(work.path(), &["s3", "ls"])?, "");
    settle::until(settle::deadline(), async || {
        let used = cluster.admin(1).status()?.room.used;
        ensure!(
            used == before.room.used,
            "{used} bytes used, {} before",
            before.room.used
        );
        Ok(())
    })
    .await?;
    cluster.settle(1).await?;
    check_disks(&cluster, 0).await
}

/// Checks that each chunk has two copies on different vendors, and that every vendor holds some of the
/// chunks.
fn check_placement(cluster: &Cluster, key: &str, length: u64) -> anyhow::Result<()> {
    let object = cluster.admin(1).fat_show(BUCKET, key)?;
    assert_eq!((object.length, object.inline), (length, false));
    let mut all = BTreeSet::new();
    let mut offset = 0;
    for chunk in &object.chunks {
        assert_eq!(chunk.offset, offset, "chunks must be contiguous");
        offset += chunk.length;
        let vendors: BTreeSet<_> = chunk.copies.iter().map(|copy| copy.vendor.clone()).collect();
        assert_eq!((chunk.copies.len(), vendors.len()), (2, 2), "{chunk:?}");
        assert!(chunk.copies.iter().all(|copy| copy.state == "good"), "{chunk:?}");
        all.extend(vendors);
    }
    assert_eq!(offset, length);
    assert_eq!(
        all.len(),
        cluster.agents.len(),
        "every vendor must hold part of the object"
    );
    Ok(())
}

/// Stores the keys that `boto3_two_gateways.py` lists, half through each gateway. The script stores only
/// every 25th key itself, because a request costs boto3 several times as much as it costs the cluster.
async fn put_most_keys(cluster: &Cluster, keys: u64) -> anyhow::Result<()> {
    let clients = [cluster.s3(0), cluster.s3(1)];
    clients[0].create_bucket("many-keys").await?;
    let numbers = (0..keys).filter(|number| !number.is_multiple_of(25));
    futures::stream::iter(numbers.zip(clients.iter().cycle()))
        .map(Ok)
        .try_for_each_concurrent(32, |(number, s3)| async move {
            let (key, body) = (format!("many/{number:05}"), number.to_string());
            s3.put("many-keys", &key, Body::Bytes(body.as_bytes()))
                .await
                .map(drop)
        })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_through_one_gateway_are_visible_through_the_other() -> anyhow::Result<()> {
    let name = "writes_through_one_gateway_are_visible_through_the_other";
    let cluster = Cluster::start_default().await?;
    let Some(python) = cluster.client(name, "python3", 0) else {
        return Ok(());
    };
    let work = tempfile::tempdir()?;
    if !python
        .output(work.path(), &["-c", "import boto3"])?
        .status
        .success()
    {
        skip(name, "boto3 is not installed (`make test-tools` installs it)");
        return Ok(());
    }
    let script = |name: &str| repository().join("integration/tests/scripts").join(name);
    let endpoints = [0, 1].map(|gateway: usize| format!("http://{}", cluster.gateways[gateway].address));
    let keys = seed::number_from_env("ULLAGE_TEST_CLUSTER_KEYS", seed::ci_or_all(1_100, 10_000));
    put_most_keys(&cluster, keys).await?;
    let keys = keys.to_string();
    let two = script("boto3_two_gateways.py");
    let printed = python.run(
        work.path(),
        &[&two.to_string_lossy(), &endpoints[0], &endpoints[1], &keys],
    )?;
    assert!(printed.trim_end().ends_with("all checks passed"), "{printed}");
    // CI runs this script on a standalone store.
    if seed::ci_or_all(false, true) {
        let basics = script("boto3_basics.py");
        let printed = python.run(work.path(), &[&basics.to_string_lossy()])?;
        assert!(printed.trim_end().ends_with("all checks passed"), "{printed}");
    }
    cluster.settle(0).await
}

/// Other tests read these through the admin API, so this checks that the commands print the same.
async fn check_json_output(cluster: &Cluster) -> anyhow::Result<()> {
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    s3.put(BUCKET, "key", Body::Content(Content::new(1, "key", MIB)))
        .await?;
    let admin = cluster.admin(0);
    let object: FatObject = admin.json(&["fat", "show", &format!("{BUCKET}/key")])?;
    let vendor = &object.chunks[0].copies[0].vendor;
    for [group, command] in [["fat", "copies"], ["vendor", "local-fat"]] {
        let copies: Vec<Copy> = admin.json(&[group, command, &vendor.0])?;
        assert!(
            copies.iter().any(|copy| copy.chunk == object.chunks[0].chunk),
            "{command}: {copies:?}"
        );
    }
    assert!(admin.json::<Status>(&["status"])?.room.used >= MIB);
    assert!(!admin.json::<Vec<Lease>>(&["lease", "list"])?.is_empty());
    assert_eq!(admin.json::<Members>(&["metad", "list"])?.members.len(), 3);
    assert_eq!(admin.json::<Vec<PathRow>>(&["path"])?.len(), 4);
    assert_eq!(
        admin
            .json::<Vec<Vendor>>(&["vendor", "list", "--device-paths=false"])?
            .len(),
        4
    );
    assert_eq!(
        admin.json::<Vec<serde_json::Value>>(&["vendor", "audits"])?.len(),
        4
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_commands_and_metrics_describe_cluster() -> anyhow::Result<()> {
    let cluster = Cluster::start_default().await?;
    for gateway in 0..2 {
        let admin = cluster.admin(gateway);
        let members = admin.members()?;
        assert_eq!(members.members.len(), 3);
        assert!(members.members.iter().all(|member| member.voter) && !members.joint);
        assert_eq!(members.members.iter().filter(|member| member.leads).count(), 1);
        for member in &members.members {
            cluster.metad_index(member)?;
        }
        let vendors = admin.vendors()?;
        assert_eq!(vendors.len(), 4);
        assert!(
            vendors
                .iter()
                .all(|vendor| vendor.state == "alive" && vendor.devices.len() == 2)
        );
        settle::until(settle::deadline(), async || {
            let paths = admin.paths()?;
            ensure!(paths.len() == 4, "{paths:?}");
            let measured = paths
                .iter()
                .all(|path| path.rtt_us.is_some() && path.discarded.is_none());
            ensure!(measured, "not all paths have been measured yet: {paths:?}");
            Ok(())
        })
        .await?;
        for arguments in [
            &["status"][..],
            &["metad", "list"],
            &["vendor", "list"],
            &["path"],
            &["class", "list"],
        ] {
            let table = admin.run(arguments)?;
            assert!(table.lines().count() > 1, "{arguments:?}: {table}");
        }
    }
    for node in cluster
        .metads
        .iter()
        .chain(&cluster.agents)
        .chain(&cluster.gateways)
    {
        let page = node.daemon.metrics().await?;
        assert!(page.contains("# TYPE ullage_"), "{}: {page}", node.name);
    }
    check_json_output(&cluster).await
}
