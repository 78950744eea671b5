//! The key-encryption key is rotated as docs/using-s3/encryption.md says, at one gateway, while a client writes by the other.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_admin_api::encryption::{GetKek, Kek};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{patient, settle};

const BUCKET: &str = "vault";
/// A user, because its secret is wrapped too.
const ACCESS_KEY: &str = "CLERK";
const SECRET_KEY: &str = "secret of the clerk";
/// In the version's row, in the FAT, at vendors.
const LENGTHS: [u64; 3] = [100, 3000, 70_000];

/// Stores objects of each length and kind of encryption by one gateway, and reads them by the other.
async fn write(cluster: &Cluster, gateway: usize, objects: &mut Vec<Content>) -> anyhow::Result<()> {
    let (writer, reader) = (cluster.s3(gateway), cluster.s3(1 - gateway));
    for length in LENGTHS {
        for kind in ["AES256", "aws:kms"] {
            let key = objects.len().to_string();
            let content = Content::new(0, &key, length);
            let headers = [("x-amz-server-side-encryption", kind)];
            let put = Request::object("PUT", BUCKET, &key).headers(&headers);
            patient::send(&writer, &put, Body::Content(content))
                .await?
                .0
                .expect(200)?;
            read(&reader, &key, content).await?;
            objects.push(content);
        }
    }
    Ok(())
}

async fn read(s3: &S3, key: &str, content: Content) -> anyhow::Result<()> {
    let (answer, _) = patient::send(s3, &Request::object("GET", BUCKET, key), Body::Empty).await?;
    ensure!(
        answer.expect(200)?.body == content.to_vec(),
        "{key} has other bytes"
    );
    Ok(())
}

/// Runs `kek rotate` at the first gateway until the rotation is done. It is refused until both have told of their new key.
async fn rotate_in_use(cluster: &Cluster, objects: &mut Vec<Content>) -> anyhow::Result<Kek> {
    let end = std::time::Instant::now() + settle::deadline();
    loop {
        let admin = cluster.admin(0);
        let rotation = tokio::task::spawn_blocking(move || admin.run(&["kek", "rotate"]));
        while !rotation.is_finished() {
            write(cluster, 1, objects).await?;
        }
        let said = rotation.await?;
        let other = cluster.admin(1);
        let now = settle::until(ready_deadline(), async || other.call(&GetKek {}).await).await?;
        if now.rotation == "done" {
            return Ok(now);
        }
        ensure!(
            said.is_err() && std::time::Instant::now() < end,
            "{now:?} after {said:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_gateways_go_over_to_a_new_kek_while_they_are_used() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        agents: vec![AgentPlan::default(); 2],
        ..Plan::default()
    })
    .await?;
    let admin = cluster.admin(0);
    // Answered once a gateway knows that the new cluster has reached its format level.
    let before = settle::until(ready_deadline(), async || {
        admin.call(&GetKek {}).await?;
        cluster.admin(1).call(&GetKek {}).await
    })
    .await?;
    let keys = ["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY];
    admin.run(&[&["user", "create", "clerk", "--policy", "readonly"], &keys[..]].concat())?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let mut objects = Vec::new();
    write(&cluster, 0, &mut objects).await?;

    // Gateways read the file when they start.
    let (old, new) = (std::fs::read_to_string(cluster.kek())?, "5a".repeat(32));
    std::fs::write(cluster.kek(), format!("{old}\n{new}"))?;
    cluster.gateways[0].stop().await?;
    cluster.gateways[0].restart().await?;
    let refused = admin
        .run(&["kek", "rotate"])
        .err()
        .context("rotated while a gateway lacks the key")?;
    ensure!(refused.to_string().contains("does not hold the new"), "{refused}");
    write(&cluster, 0, &mut objects).await?;

    cluster.gateways[1].stop().await?;
    cluster.gateways[1].restart().await?;
    // With the user's secret and the KMS key.
    let wrapped_before = objects.len() + 2;
    let after = rotate_in_use(&cluster, &mut objects).await?;
    let shown = settle::until(ready_deadline(), async || admin.run(&["--json", "kek", "status"])).await?;
    let shown: Value = serde_json::from_str(&shown)?;
    ensure!(after.kek != before.kek && shown["keys_damaged"] == 0, "{shown}");
    ensure!(after.keys_rewrapped >= wrapped_before as u64, "{after:?}");

    cluster.gateways[1].stop().await?;
    std::fs::write(cluster.kek(), old)?;
    cluster.gateways[1].spawn()?;
    let late = &mut cluster.gateways[1].daemon;
    ensure!(
        !late.wait_exit(ready_deadline()).await?.success(),
        "the old key was taken"
    );
    ensure!(
        late.log()?.contains("add that key as a line"),
        "{}",
        late.log_tail()
    );

    // The first gateway still holds both keys, the second the new one alone.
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
