//! Tests that memory use is bounded: with many concurrent large uploads, with slow senders, and on an idle
//! server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ullage_integration::content::Content;
use ullage_integration::http1::{Body, Connection};
use ullage_integration::process::anonymous_bytes;
use ullage_integration::s3::{Request, S3};
use ullage_integration::seed;
use ullage_integration::standalone::{Options, Standalone};

const BUCKET: &str = "memory";
const MIB: u64 = 1 << 20;
/// The memory limit of an idle standalone process.
const IDLE_BYTES: u64 = 150 * MIB;
/// The additional memory allowed under load.
const ABOVE_IDLE_BYTES: u64 = 512 * MIB;

/// Samples a process's anonymous memory until the returned flag is set. The task returns the peak.
fn track_peak_memory(pid: u32) -> (Arc<AtomicBool>, tokio::task::JoinHandle<u64>) {
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = Arc::clone(&stop);
    let task = tokio::spawn(async move {
        let mut peak = 0;
        while !stopped.load(Ordering::Relaxed) {
            peak = peak.max(anonymous_bytes(pid).unwrap_or(0));
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        peak
    });
    (stop, task)
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_large_uploads_stay_within_memory_limit() -> anyhow::Result<()> {
    let seed = seed::announce("concurrent_large_uploads_stay_within_memory_limit");
    // Use 256 for the long test run. The memory in use at any one time does not depend on the upload size.
    let upload_mib = seed::number_from_env("ULLAGE_TEST_UPLOAD_MIB", seed::ci_or_all(16, 32));
    let capacity = (64 * upload_mib * MIB * 5 / 4).max(4 << 30);
    let options = Options {
        device_capacity: Some(capacity),
        // The default is higher on a large machine.
        arguments: vec!["--upload-memory=256MiB".to_owned()],
        ..Options::single()
    };
    let standalone = Standalone::start(options).await?;
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let idle = anonymous_bytes(standalone.pid()?)?;
    assert!(idle <= IDLE_BYTES, "{idle} bytes when idle");

    let (stop, watcher) = track_peak_memory(standalone.pid()?);
    let mut uploads = Vec::new();
    for index in 0..64 {
        let s3 = s3.clone();
        uploads.push(tokio::spawn(async move {
            let key = format!("large/{index}");
            let content = Content::new(seed, &key, upload_mib * MIB);
            // A rejection for lack of memory is a valid response, and the client retries.
            for _ in 0..600 {
                let response = s3
                    .send(&Request::object("PUT", BUCKET, &key), Body::Content(content))
                    .await?;
                if response.status() == 503 {
                    assert_eq!(response.element("Code").as_deref(), Some("SlowDown"));
                    tokio::time::sleep(Duration::from_millis(500)).await;
                    continue;
                }
                response.expect(200)?;
                return anyhow::Ok((key, content));
            }
            anyhow::bail!("{key} was rejected on every attempt")
        }));
    }
    let mut stored = Vec::new();
    for upload in uploads {
        stored.push(upload.await??);
    }
    stop.store(true, Ordering::Relaxed);
    let peak = watcher.await?;
    println!("idle {} MiB, peak {} MiB", idle / MIB, peak / MIB);
    assert!(
        peak <= idle + ABOVE_IDLE_BYTES,
        "{peak} bytes under load, {idle} when idle"
    );
    for (key, content) in stored.iter().step_by(8) {
        s3.check(BUCKET, key, *content).await?;
    }
    Ok(())
}

/// Sends a PUT as the SDKs do: on SlowDown it retries with increasing delays, for up to five attempts in
/// total.
async fn put_with_retries(s3: &S3, key: &str, content: Content) -> anyhow::Result<()> {
    let request = Request::object("PUT", BUCKET, key);
    for attempt in 1..5 {
        let response = s3.send(&request, Body::Content(content)).await?;
        if response.status() != 503 {
            return response.expect(200).map(|_| ());
        }
        assert_eq!(response.element("Code").as_deref(), Some("SlowDown"));
        tokio::time::sleep(Duration::from_millis(200 << attempt)).await;
    }
    s3.put(BUCKET, key, Body::Content(content)).await.map(|_| ())
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_senders_and_idle_connections_do_not_block_other_clients() -> anyhow::Result<()> {
    let seed = seed::announce("slow_senders_and_idle_connections_do_not_block_other_clients");
    let standalone = Standalone::start_default().await?;
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    let idle = anonymous_bytes(standalone.pid()?)?;
    let content = Content::new(seed, "slow", 64 * MIB);
    let mut connections = Vec::new();
    for index in 0..300 {
        let mut connection = Connection::open(s3.address()).await?;
        if index % 3 != 0 {
            let head = s3.head_bytes(
                &Request::object("PUT", BUCKET, &format!("slow/{index}")),
                content.length,
            );
            connection.send_raw(&head).await?;
            // The server closes the connection of a rejected upload, which is also acceptable.
            let _ = connection.send_raw(content.slice(0, 10_000)).await;
        }
        connections.push(connection);
    }
    let started = std::time::Instant::now();
    for index in 0..20 {
        let content = Content::new(seed, "quick", 100_000);
        put_with_retries(&s3, &format!("quick/{index}"), content).await?;
    }
    // This is far less than the time that a single slow sender is allowed to take.
    assert!(
        started.elapsed() < Duration::from_secs(30),
        "the other PUTs took {:?}",
        started.elapsed()
    );
    let now = anonymous_bytes(standalone.pid()?)?;
    assert!(
        now <= idle + ABOVE_IDLE_BYTES,
        "{now} bytes with {} slow senders",
        connections.len()
    );
    Ok(())
}
