//! `ullage vendor run --cluster-address`: an outbound-only vendor follows a restored server, or is carried to another network.

use super::nodes::RESTORE;
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::io::InspectReader;
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::friend::Friend;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::single_server::SingleServer;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{preview, settle};

const BUCKET: &str = "photos";
const OBJECT_BYTES: u64 = 600_000;
const UNREACHABLE: &str = "Cannot reach the cluster yet";
/// The distance from the port in `--address` to the gateway's vendor port.
const VENDOR_PORT_OFFSET: u16 = 20;

fn content(key: &str) -> Content {
    Content::new(1, key, OBJECT_BYTES)
}

/// Starts a store that keeps a copy of every chunk at its friend, and writes the object `old`.
async fn start() -> anyhow::Result<(SingleServer, Friend)> {
    let server = SingleServer::start(&[]).await?;
    let admin = server.admin();
    let token = admin.run(&["invite", "vendor", "--owner=anna"])?;
    let friend = Friend::join("anna", server.spare_ip(1), token.trim(), &["--capacity=2GiB"]).await?;
    friend
        .wait_for_output("outbound-only, because no gateway")
        .await?;
    admin.run(&["class", "set", "STANDARD", "--copies=2", "--zones=2"])?;
    server.s3().create_bucket(BUCKET).await?;
    put(&server, &friend, "old", Fault::VendorOutage).await?;
    Ok((server, friend))
}

/// Writes an object, and returns the friend's status once it has a copy.
async fn put(server: &SingleServer, friend: &Friend, key: &str, fault: Fault) -> anyhow::Result<Value> {
    let used = |status: &Value| status["space"]["used_bytes"].as_u64();
    let before = friend.wait_for_status(|it| it["state"] == "online").await?;
    let expected = used(&before).context("no used_bytes")? + OBJECT_BYTES;
    let put = async || server.s3().put(BUCKET, key, Body::Content(content(key))).await;
    settle::during(fault, settle::deadline(), put).await?;
    friend.wait_for_status(|it| used(it) >= Some(expected)).await
}

/// Forwards a port as a router does, and counts the bytes that `to` sends.
async fn forward(from: SocketAddr, to: SocketAddr) -> anyhow::Result<Arc<AtomicU64>> {
    let listener = TcpListener::bind(from).await?;
    let total = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&total);
    tokio::spawn(async move {
        while let Ok((mut outside, _)) = listener.accept().await {
            let counter = Arc::clone(&counter);
            tokio::spawn(async move {
                let (reader, writer) = TcpStream::connect(to).await?.into_split();
                let reader = InspectReader::new(reader, |bytes| {
                    counter.fetch_add(bytes.len() as u64, Ordering::Relaxed);
                });
                copy_bidirectional(&mut outside, &mut tokio::io::join(reader, writer)).await
            });
        }
    });
    Ok(total)
}

#[tokio::test(flavor = "multi_thread")]
async fn destroyed_server_is_restored_from_a_friend_at_a_new_address() -> anyhow::Result<()> {
    let (mut server, mut friend) = start().await?;
    settle::until(settle::deadline(), async || {
        let backup = wait_for_backup(&server.admin())?;
        ensure!(backup["holders"].to_string().contains("anna"), "{backup}");
        Ok(())
    })
    .await?;
    server.replace_at_new_address(&[RESTORE, "--vendors-dead-ms=10000"])?;
    settle::until(ready_deadline(), async || {
        ensure!(server.daemon().log()?.contains("--cluster-address"));
        Ok(())
    })
    .await?;

    friend.run(&["--cluster-address", &server.address().to_string()])?;
    preview::accept(&server.admin()).await?;
    friend.wait_for_output("Offering").await?;
    // Only the friend has this object.
    let get = async || server.s3().check(BUCKET, "old", content("old")).await;
    settle::during(Fault::Restore, settle::deadline(), get).await?;
    put(&server, &friend, "new", Fault::Restore).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_directory_keeps_its_copies_and_uses_forwarded_ports() -> anyhow::Result<()> {
    let (mut server, mut friend) = start().await?;
    let before = friend.wait_for_status(|_| true).await?;
    server
        .admin()
        .run(&["vendor", "maintenance", "anna", "--for", "7d"])?;
    friend.daemon.stop().await?;
    friend.move_disk("carried")?;

    let (lan, public) = (server.address(), SocketAddr::from((server.spare_ip(2), 18310)));
    let vendor_port = |it: SocketAddr| SocketAddr::new(it.ip(), it.port() + VENDOR_PORT_OFFSET);
    let metadata_bytes = forward(public, lan).await?;
    let chunk_bytes = forward(vendor_port(public), vendor_port(lan)).await?;
    friend.run(&["--cluster-address", &public.to_string()])?;
    friend.wait_for_output("Offering").await?;
    server.admin().run(&["vendor", "cancel", "anna"])?;
    let after = friend.wait_for_status(|it| it["state"] == "online").await?;
    ensure!(
        after["name"] == before["name"] && after["space"]["used_bytes"] == before["space"]["used_bytes"],
        "{before:#}\n{after:#}"
    );
    ensure!(
        chunk_bytes.load(Ordering::Relaxed) < OBJECT_BYTES,
        "the copy was sent again"
    );

    // The address is remembered, although the server advertises its LAN address.
    friend.daemon.stop().await?;
    friend.run(&[])?;
    friend.wait_for_output("Offering").await?;
    put(&server, &friend, "new", Fault::VendorOutage).await?;
    ensure!(chunk_bytes.load(Ordering::Relaxed) >= OBJECT_BYTES);
    // Each of these waits needs another heartbeat.
    for _ in 0..3 {
        let seen = metadata_bytes.load(Ordering::Relaxed);
        settle::until(settle::deadline(), async || {
            ensure!(metadata_bytes.load(Ordering::Relaxed) > seen);
            Ok(())
        })
        .await?;
    }

    // Destroying the server's disks shows that the moved copies are readable.
    wait_for_backup(&server.admin())?;
    server.replace_at_new_address(&[RESTORE, "--vendors-dead-ms=10000"])?;
    friend.run(&["--cluster-address", &server.address().to_string()])?;
    preview::accept(&server.admin()).await?;
    let get = async || server.s3().check(BUCKET, "old", content("old")).await;
    settle::during(Fault::Restore, settle::deadline(), get).await
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_cluster_address_is_explained_and_can_be_removed() -> anyhow::Result<()> {
    let (server, mut friend) = start().await?;
    let other = SingleServer::start(&[]).await?;
    let mut invalid = friend.command(&["run", "--cluster-address", "home:port"])?;
    let output = output_within(&mut invalid, ready_deadline())?;
    ensure!(output.status.code() == Some(2), "{output:?}");

    let closed = SocketAddr::from((server.spare_ip(2), 18310));
    for (address, cause) in [
        (closed, "refused"),
        (other.address(), "may belong to another cluster"),
    ] {
        let address = address.to_string();
        friend.run(&["--outbound-only", "--cluster-address", &address])?;
        let line = friend.wait_for_output(UNREACHABLE).await?;
        println!("{line}");
        ensure!(line.contains(&address) && line.contains(cause), "{line}");
        friend.wait_for_output("--cluster-address HOST").await?;
    }
    friend.run(&["--cluster-address", ""])?;
    friend.wait_for_output("Offering").await?;
    put(&server, &friend, "new", Fault::VendorOutage).await.map(drop)
}
