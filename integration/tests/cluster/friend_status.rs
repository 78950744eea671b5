//! What a friend's commands report about the owner's server, and what the server reports about the friend.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_admin_api::off_site::GetOffSite;
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::friend::Friend;
use ullage_integration::http1::Body;
use ullage_integration::single_server::SingleServer;
use ullage_integration::{seed, settle};

const BUCKET: &str = "photos";
const OBJECT_BYTES: u64 = 3 << 20;

/// Returns everything that a failing `ullage vendor` command prints.
fn failure_of(friend: &Friend, arguments: &[&str]) -> anyhow::Result<String> {
    let output = output_within(&mut friend.command(arguments)?, ready_deadline())?;
    ensure!(output.status.code() == Some(1), "{output:?}");
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

#[tokio::test(flavor = "multi_thread")]
async fn friend_sees_its_own_figures_and_a_warning_after_the_server_is_destroyed() -> anyhow::Result<()> {
    let mut server = SingleServer::start(&[]).await?;
    let admin = server.admin();
    let token = admin.run(&["invite", "vendor", "--owner", "anna", "--off-site"])?;
    let mut friend = Friend::join("anna", server.spare_ip(2), token.trim(), &["--capacity", "1GiB"]).await?;
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    let s3 = server.s3();
    s3.create_bucket(BUCKET).await?;
    let content = Content::new(seed::announce("friend_status"), "cat", OBJECT_BYTES);
    s3.put(BUCKET, "cat", Body::Content(content)).await?;
    let holds_object = |status: &Value| status["space"]["used_bytes"].as_u64() >= Some(OBJECT_BYTES);
    friend.wait_for_status(holds_object).await?;
    server.daemon_mut().kill()?;

    let warning = format!("Do not delete {}", friend.disk.canonicalize()?.display());
    let owner = format!("for the cluster at {}", server.address());
    let warns = |printed: &str| printed.contains(&warning) && printed.contains(&owner);
    for is_running in [true, false] {
        if !is_running {
            friend.daemon.kill()?;
        }
        let printed = failure_of(&friend, &["status"])?;
        ensure!(warns(&printed) && !printed.contains(" 0 B used"), "{printed}");
        let printed = failure_of(&friend, &["status", "--json"])?;
        let mut documents = serde_json::Deserializer::from_str(&printed).into_iter::<Value>();
        let status = documents.next().context("nothing was printed")??;
        ensure!(
            holds_object(&status) && status["must_keep"] == true && status["agent_running"] == is_running,
            "{status:#}"
        );
    }
    let printed = failure_of(&friend, &["leave"])?;
    ensure!(warns(&printed), "{printed}");

    std::fs::remove_file(friend.disk.join("last-status.json"))?;
    let printed = failure_of(&friend, &["status"])?;
    ensure!(warns(&printed), "{printed}");
    friend.run(&[])?;
    let printed = friend.wait_for_output(&warning).await?;
    ensure!(warns(&printed), "{printed}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn friend_is_not_online_after_a_restart_until_it_has_reported() -> anyhow::Result<()> {
    let mut server = SingleServer::start(&[]).await?;
    let admin = server.admin();
    let token = admin.run(&["invite", "vendor", "--owner", "anna", "--off-site"])?;
    let mut friend = Friend::join("anna", server.spare_ip(2), token.trim(), &["--capacity", "1GiB"]).await?;
    let is_online = async || {
        let status = admin.call(&GetOffSite {}).await?;
        anyhow::Ok(status.friends.iter().any(|friend| friend.online))
    };
    let wait_until_online = async || {
        settle::until(settle::deadline(), async || {
            ensure!(is_online().await?, "the friend is offline");
            Ok(())
        })
        .await
    };
    wait_until_online().await?;
    server.daemon_mut().kill()?;
    friend.daemon.kill()?;
    server.restart().await?;
    ensure!(!is_online().await?, "the friend is online without a report");
    friend.run(&[])?;
    wait_until_online().await
}
