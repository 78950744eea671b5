//! Storage proofs of old versions, and of objects whose vendors are offline.

use std::path::Path;
use std::process::Output;

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::AgentPlan;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{output_within, ullage};
use ullage_integration::http1::Body;
use ullage_integration::s3::Request;
use ullage_integration::settle;

use super::fixture::{BUCKET, Fixture, TIMEOUT, plan};

const KEY: &str = "proven";
const VERSIONING: &[u8] = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

#[tokio::test(flavor = "multi_thread")]
async fn old_version_is_proven_as_long_as_one_vendor_signs() -> anyhow::Result<()> {
    let mut store = Fixture::start("proofs", plan(vec![AgentPlan::default(); 2], "")).await?;
    let request = Request::object("PUT", BUCKET, "").query(&[("versioning", "")]);
    store
        .s3
        .send(&request, Body::Bytes(VERSIONING))
        .await?
        .expect(200)?;
    let directory = tempfile::tempdir()?;
    let [old, new, proof] = ["old", "new", "proof.json"].map(|name| directory.path().join(name));
    let mut versions = Vec::new();
    for (name, path) in [("old", &old), ("new", &new)] {
        let content = store.content(name);
        content.write_file(path)?;
        let response = store.s3.put(BUCKET, KEY, Body::Content(content)).await?;
        versions.push(
            response
                .head
                .header("x-amz-version-id")
                .context("no version")?
                .to_owned(),
        );
    }
    let object = format!("{BUCKET}/{KEY}");
    let command = ["fat", "proof", &object, "--version", &versions[0]];
    let admin = store.admin.clone();
    let prove = async || {
        let document = settle::until(TIMEOUT, async || admin.run(&command)).await?;
        anyhow::Ok(std::fs::write(&proof, document)?)
    };

    prove().await?;
    let (with_old, with_new) = (verify(&proof, &old)?, verify(&proof, &new)?);
    ensure!(with_old.status.success(), "{with_old:?}");
    ensure!(with_new.status.code() == Some(1), "{with_new:?}");

    // The document contains the data key, so only the root user may request it.
    let user = store
        .run(&["user", "create", "alice", "--policy=readwrite"])
        .await?;
    let field = |name: &str| user[name].as_str().map(str::to_owned).context("no key");
    let alice = Credentials {
        access_key: field("access_key")?,
        secret_key: field("secret_key")?,
    };
    let as_alice = Admin::new(store.cluster.admin_address(0), alice);
    settle::until(TIMEOUT, async || as_alice.run(&["fat", "list"])).await?;
    ensure!(
        as_alice.run(&command).is_err(),
        "an ordinary user obtained a proof"
    );

    store.cluster.agents[0].kill()?;
    settle::until(TIMEOUT, async || {
        prove().await?;
        let output = verify(&proof, &old)?;
        let report = String::from_utf8_lossy(&output.stdout);
        let named = report.contains("No receipt: 1 copy (vendor-1");
        ensure!(output.status.success() && named, "{output:?}");
        Ok(())
    })
    .await?;

    store.cluster.agents[1].kill()?;
    prove().await?;
    let output = verify(&proof, &old)?;
    ensure!(output.status.code() == Some(1), "{output:?}");
    Ok(())
}

fn verify(proof: &Path, file: &Path) -> anyhow::Result<Output> {
    output_within(ullage(&[])?.arg("verify").arg(proof).arg(file), TIMEOUT)
}
