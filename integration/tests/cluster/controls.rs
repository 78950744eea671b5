//! `user delete`, `class delete`, `class update`, and what `class set` reports.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::time::Duration;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, Response, S3};
use ullage_integration::settle;

const WITHIN: Duration = Duration::from_secs(90);
const BUCKET: &str = "cellar";
const SECRET: &str = "a-secret-long-enough";

fn split_arguments(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

/// Waits until the command fails with a message that contains `cause`.
pub async fn expect_rejection(admin: &Admin, command: &str, cause: &str) -> anyhow::Result<()> {
    let rejected = settle::until(WITHIN, async || {
        let output = admin.output(&split_arguments(command))?;
        let message = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success() || message.contains(cause),
            "{command}: {message}"
        );
        Ok(!output.status.success())
    });
    ensure!(rejected.await?, "{command} succeeded");
    Ok(())
}

/// Retries a command until it succeeds, and returns its JSON output.
pub async fn succeeds(admin: &Admin, command: &str) -> anyhow::Result<Value> {
    let command = format!("--json {command}");
    let output = settle::until(WITHIN, async || admin.run(&split_arguments(&command))).await?;
    Ok(serde_json::from_str(&output)?)
}

/// Fails unless one line of `log` contains all of `parts`.
pub fn has_line(log: &str, parts: &[&str]) -> anyhow::Result<()> {
    let found = log
        .lines()
        .any(|line| parts.iter().all(|part| line.contains(part)));
    ensure!(found, "no line with {parts:?} in:\n{log}");
    Ok(())
}

async fn send(s3: &S3, request: &Request<'_>) -> anyhow::Result<Response> {
    s3.send(request, Body::Empty).await
}

/// Waits until the request fails with the S3 error `code`.
async fn fails_with(s3: &S3, request: &Request<'_>, code: &str) -> anyhow::Result<()> {
    settle::until(WITHIN, async || {
        let response = send(s3, request).await?;
        response.ensure_served()?;
        ensure!(
            response.element("Code").as_deref() == Some(code),
            "{}",
            response.text()
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_can_delete_users_and_update_and_delete_classes() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        agents: vec![AgentPlan::default()],
        copies: 1,
        ..Plan::default()
    })
    .await?;
    send(&cluster.s3(0), &Request::object("PUT", BUCKET, ""))
        .await?
        .expect(200)?;
    deletes_users(&cluster).await.context("user delete")?;
    updates_classes(&cluster).await.context("class update")?;
    deletes_classes(&mut cluster).await.context("class delete")?;
    let log = cluster.gateways[0].daemon.log()?;
    has_line(&log, &["user deletion", "\"ann\"", "\"done\""])?;
    has_line(&log, &["class update", "Pieces(2)", "\"done\""])?;
    has_line(&log, &["class deletion", "COLD"])
}

async fn deletes_users(cluster: &Cluster) -> anyhow::Result<()> {
    let admin = cluster.admin(0);
    expect_rejection(&admin, "user delete root", "a root user cannot be deleted").await?;
    succeeds(&admin, "account create acme").await?;
    expect_rejection(
        &admin,
        "user delete 000000000001/root",
        "a root user cannot be deleted",
    )
    .await?;
    for (name, account) in [("ann", "root"), ("000000000001/ann", "acme")] {
        let create = format!(
            "user create ann --policy readwrite --account {account} --access-key ANNKEY --secret-key {SECRET}"
        );
        succeeds(&admin, &create).await?;
        let keys = Credentials {
            access_key: "ANNKEY".to_owned(),
            secret_key: SECRET.to_owned(),
        };
        let ann = S3::new(cluster.gateways[1].address, keys);
        send(&ann, &Request::object("PUT", "hers", ""))
            .await?
            .expect(200)?;
        let reserved = succeeds(
            &admin,
            &format!("reserve create --size 1MiB --for 1h --user {name}"),
        )
        .await?;
        let reservation = reserved["reservation"].as_str().context("no reservation")?;

        let delete = format!("user delete {name}");
        expect_rejection(&admin, &delete, "owns 1 bucket, such as hers").await?;
        send(&ann, &Request::object("DELETE", "hers", ""))
            .await?
            .expect(204)?;
        expect_rejection(&admin, &delete, "owns 1 active reservation").await?;
        succeeds(&admin, &format!("reserve return {reservation}")).await?;
        succeeds(&admin, &delete).await?;

        // The other gateway has the key in its cache.
        let late = send(&ann, &Request::object("PUT", "late", "")).await?;
        ensure!(late.status() == 403, "{}", late.text());
        fails_with(&ann, &Request::list_buckets(), "InvalidAccessKeyId").await?;
        expect_rejection(&admin, &delete, "there is no user").await?;
    }
    Ok(())
}

async fn updates_classes(cluster: &Cluster) -> anyhow::Result<()> {
    let admin = cluster.admin(0);
    succeeds(
        &admin,
        "class set EU --copies 3 --regions eu-* --max-price 9 --max-latency 40ms",
    )
    .await?;
    // Concurrent updates through both gateways.
    let updates = [
        "--pieces 2",
        "--zones 2",
        "--chunk 2MiB",
        "--clear max-price,max-latency",
    ];
    let updating = updates.into_iter().enumerate().map(|(number, flags)| {
        let (admin, command) = (cluster.admin(number % 2), format!("class update EU {flags}"));
        tokio::task::spawn_blocking(move || admin.run(&split_arguments(&command)))
    });
    for update in updating.collect::<Vec<_>>() {
        update.await??;
    }
    let mut class = succeeds(&admin, "class update EU --min-availability 50%").await?;
    class
        .as_object_mut()
        .context("no class")?
        .remove("settings_version");
    let expected = json!({
        "name": "EU", "copies": 3, "least": 2, "zones": 2, "device_class": null, "max_price": null, "pieces": 2,
        "chunk_bytes": 2 << 20, "regions": ["eu-*"], "max_latency_ms": null, "min_availability": 0.5,
        "max_copies_per_owner": null,
    });
    ensure!(class == expected, "{class}");
    expect_rejection(&admin, "class update EU", "nothing to update").await?;
    expect_rejection(
        &admin,
        "class update EU --regions us --clear regions",
        "either set it or clear it",
    )
    .await?;
    expect_rejection(
        &admin,
        "class update EU --copies 1 --yes",
        "the write quorum must be",
    )
    .await?;
    expect_rejection(
        &admin,
        "class update NONE --copies 1",
        "no storage class named NONE",
    )
    .await?;
    expect_rejection(&admin, "class set EU --zones 1", "--copies").await?;

    for command in ["class update EU", "class set EU --copies 3 --zones 2"] {
        let output = admin.output(&split_arguments(&format!("{command} --regions eu-*")))?;
        has_line(&String::from_utf8_lossy(&output.stderr), &["inline_bytes = 0"])?;
    }
    let output = admin.output(&split_arguments("class set EU --copies 2"))?;
    let notes = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() && !notes.contains("--zones from"),
        "{notes}"
    );
    let class = succeeds(&admin, "class show EU").await?;
    for field in ["zones", "pieces", "chunk_bytes", "regions", "min_availability"] {
        ensure!(class[field] == expected[field], "{field} was not kept: {class}");
    }
    has_line(&notes, &["Changed --copies from 3 to 2"])
}

async fn deletes_classes(cluster: &mut Cluster) -> anyhow::Result<()> {
    let (admin, s3) = (cluster.admin(0), cluster.s3(1));
    expect_rejection(&admin, "class delete STANDARD", "default class").await?;
    succeeds(&admin, "class set COLD --copies 1").await?;
    let put = Request::object("PUT", BUCKET, "frozen").headers(&[("x-amz-storage-class", "COLD")]);
    let content = Content::new(1, "frozen", 100_000);
    settle::until(WITHIN, async || {
        s3.send(&put, Body::Content(content)).await?.expect(200)
    })
    .await?;
    expect_rejection(&admin, "class delete COLD", "object cellar/frozen").await?;
    s3.check(BUCKET, "frozen", content).await?;

    send(&s3, &Request::object("DELETE", BUCKET, "frozen"))
        .await?
        .expect(204)?;
    // A gateway that stops returns its leases.
    cluster.gateways[1].stop().await?;
    cluster.gateways[1].restart().await?;
    succeeds(&admin, "class delete COLD").await?;
    fails_with(&cluster.s3(1), &put, "InvalidStorageClass").await?;
    let classes = succeeds(&cluster.admin(1), "class list").await?.to_string();
    ensure!(!classes.contains("COLD") && classes.contains("EU"), "{classes}");
    Ok(())
}
