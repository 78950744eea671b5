//! Rotates the key-encryption key at one gateway as docs/using-s3/encryption.md describes, while a client writes
//! through the other gateway.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_admin_api::encryption::{GetKek, Kek};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::settle;

const BUCKET: &str = "vault";
/// The test creates a user because user secrets are also wrapped with the key.
const ACCESS_KEY: &str = "CLERK";
const SECRET_KEY: &str = "secret of the clerk";
/// Object sizes that are stored in the version's row, inline in the FAT, and on vendors.
const LENGTHS: [u64; 3] = [100, 3000, 70_000];

/// Writes objects of each size and encryption type through one gateway, and reads them through the other.
async fn write(cluster: &Cluster, gateway: usize, objects: &mut Vec<Content>) -> anyhow::Result<()> {
    let (writer, reader) = (cluster.s3(gateway), cluster.s3(1 - gateway));
    for length in LENGTHS {
        for kind in ["AES256", "aws:kms"] {
            let key = objects.len().to_string();
            let content = Content::new(0, &key, length);
            let headers = [("x-amz-server-side-encryption", kind)];
            let put = Request::object("PUT", BUCKET, &key).headers(&headers);
            writer.send(&put, Body::Content(content)).await?.expect(200)?;
            read(&reader, &key, content).await?;
            objects.push(content);
        }
    }
    Ok(())
}

async fn read(s3: &S3, key: &str, content: Content) -> anyhow::Result<()> {
    let response = s3.send(&Request::object("GET", BUCKET, key), Body::Empty).await?;
    ensure!(
        response.expect(200)?.body == content.to_vec(),
        "{key} has the wrong content"
    );
    Ok(())
}

/// Runs `kek rotate` at the first gateway, with concurrent writes, until the rotation is done. The command is
/// rejected until both gateways have reported their new key.
async fn rotate_under_load(cluster: &Cluster, objects: &mut Vec<Content>) -> anyhow::Result<Kek> {
    let end = std::time::Instant::now() + settle::deadline();
    loop {
        let admin = cluster.admin(0);
        let rotation = tokio::task::spawn_blocking(move || admin.run(&["kek", "rotate"]));
        while !rotation.is_finished() {
            write(cluster, 1, objects).await?;
        }
        let result = rotation.await?;
        let other = cluster.admin(1);
        let now = settle::until(ready_deadline(), async || other.call(&GetKek {}).await).await?;
        if now.rotation == "done" {
            return Ok(now);
        }
        ensure!(
            result.is_err() && std::time::Instant::now() < end,
            "{now:?} after {result:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rotates_kek_on_two_gateways_under_load() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        agents: vec![AgentPlan::default(); 2],
        ..Plan::default()
    })
    .await?;
    let admin = cluster.admin(0);
    admin.call(&GetKek {}).await?;
    let before = cluster.admin(1).call(&GetKek {}).await?;
    let keys = ["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY];
    admin.run(&[&["user", "create", "clerk", "--policy", "readonly"], &keys[..]].concat())?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let mut objects = Vec::new();
    write(&cluster, 0, &mut objects).await?;

    // Gateways read the key file at startup.
    let (old, new) = (std::fs::read_to_string(cluster.kek())?, "5a".repeat(32));
    std::fs::write(cluster.kek(), format!("{old}\n{new}"))?;
    cluster.gateways[0].stop().await?;
    cluster.gateways[0].restart().await?;
    let error = admin
        .run(&["kek", "rotate"])
        .err()
        .context("the rotation succeeded although a gateway lacks the new key")?;
    ensure!(
        error
            .to_string()
            .contains("does not have the new key-encryption key"),
        "{error}"
    );
    write(&cluster, 0, &mut objects).await?;

    cluster.gateways[1].stop().await?;
    cluster.gateways[1].restart().await?;
    // Add 2 for the user's secret and the KMS key.
    let wrapped_before = objects.len() + 2;
    let after = rotate_under_load(&cluster, &mut objects).await?;
    let status = settle::until(ready_deadline(), async || admin.run(&["--json", "kek", "status"])).await?;
    let status: Value = serde_json::from_str(&status)?;
    ensure!(after.kek != before.kek && status["keys_damaged"] == 0, "{status}");
    ensure!(after.keys_rewrapped >= wrapped_before as u64, "{after:?}");

    cluster.gateways[1].stop().await?;
    std::fs::write(cluster.kek(), old)?;
    cluster.gateways[1].spawn()?;
    let late = &mut cluster.gateways[1].daemon;
    ensure!(
        !late.wait_exit(ready_deadline()).await?.success(),
        "the gateway started with only the old key"
    );
    ensure!(
        late.log()?.contains("add that key as a line"),
        "{}",
        late.log_tail()
    );

    // The first gateway still has both keys, and the second has only the new one.
    std::fs::write(cluster.kek(), new)?;
    cluster.gateways[1].restart().await?;
    write(&cluster, 0, &mut objects).await?;
    let keys = Credentials {
        access_key: ACCESS_KEY.to_owned(),
        secret_key: SECRET_KEY.to_owned(),
    };
    let clerk = S3::new(cluster.gateways[1].address, keys);
    for (key, content) in objects.into_iter().enumerate() {
        read(&clerk, &key.to_string(), content).await?;
    }
    Ok(())
}
