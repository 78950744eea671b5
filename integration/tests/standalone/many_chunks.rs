//! Tests sizes that break a naive design: an object with very many chunks is deleted while other clients
//! write, and a listing stays fast after mass deletes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use ullage_integration::admin_json::{Admin, DEFAULT_CLASS};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::latencies::Latencies;
use ullage_integration::s3::{Request, S3, content_md5};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{metrics, seed, settle};

const BUCKET: &str = "many";
const MIB: u64 = 1 << 20;
/// The maximum size of a Raft entry.
const ENTRY_BYTES: &str = "1048576";
/// The factor by which other PUTs may slow down while a large object is garbage collected.
const SLOWDOWN: u32 = 4;

/// Sends small PUTs sequentially until the returned flag is set. The task returns their latencies.
fn steady_puts(
    s3: &S3,
    name: &'static str,
    seed: u64,
) -> (
    Arc<AtomicBool>,
    tokio::task::JoinHandle<anyhow::Result<Latencies>>,
) {
    let stop = Arc::new(AtomicBool::new(false));
    let (s3, stopped) = (s3.clone(), Arc::clone(&stop));
    let task = tokio::spawn(async move {
        let mut latencies = Latencies::default();
        let mut number = 0;
        while !stopped.load(Ordering::Relaxed) {
            let content = Content::new(seed, name, 10_000);
            let started = Instant::now();
            s3.put(BUCKET, &format!("{name}/{number}"), Body::Content(content))
                .await?;
            latencies.record(started.elapsed());
            number += 1;
        }
        Ok(latencies)
    });
    (stop, task)
}

async fn measure_puts_during(
    s3: &S3,
    name: &'static str,
    seed: u64,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<Duration> {
    let (stop, task) = steady_puts(s3, name, seed);
    let done = work.await;
    stop.store(true, Ordering::Relaxed);
    let latencies = task.await??;
    done?;
    Ok(latencies.quantile(0.9))
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_object_with_many_chunks_is_fast_and_blocks_no_writes() -> anyhow::Result<()> {
    let seed = seed::announce("deleting_object_with_many_chunks_is_fast_and_blocks_no_writes");
    // Use 10,000 before a release. Fewer chunks show the same behaviour in less time.
    let chunks = seed::number_from_env("ULLAGE_TEST_CHUNKS", seed::ci_or_all(300, 1_000));
    // The measurement includes erasing the chunks.
    let standalone = Standalone::start(Options::single().without_deletion_delay()).await?;
    let (s3, admin) = (standalone.s3()?, Admin::for_standalone(&standalone)?);
    admin.run(&[
        "class",
        "set",
        DEFAULT_CLASS,
        "--copies",
        "1",
        "--chunk",
        &MIB.to_string(),
    ])?;
    s3.create_bucket(BUCKET).await?;
    let before = admin.status()?;
    let content = Content::new(seed, "large", chunks * MIB);
    s3.put_multipart(BUCKET, "large", content, 100 * MIB).await?;
    assert_eq!(admin.fat_show(BUCKET, "large")?.chunks.len() as u64, chunks);

    // The load on the machine varies, so the baseline is a second store, without garbage collection, measured
    // at the same time.
    let other = Standalone::start(Options::single()).await?;
    other.s3()?.create_bucket(BUCKET).await?;
    let (stop, baseline) = steady_puts(&other.s3()?, "calm", seed);
    let during = measure_puts_during(&s3, "during", seed, async {
        let started = Instant::now();
        s3.delete(BUCKET, "large").await?;
        ensure!(
            started.elapsed() < Duration::from_secs(10),
            "the DELETE took {:?}",
            started.elapsed()
        );
        settle::until(settle::deadline(), async || {
            let status = admin.status()?;
            ensure!(
                status.release_queue == 0 && status.room.erasing == 0,
                "garbage collection is still running: {status:?}"
            );
            Ok(())
        })
        .await
    })
    .await?;
    stop.store(true, Ordering::Relaxed);
    let baseline = baseline.await??.quantile(0.9);
    println!("p90 PUT latency: {baseline:?} for the baseline, {during:?} during garbage collection");
    // Any latency below 100 ms is acceptable regardless of the ratio, because other load on the machine
    // distorts such small figures.
    assert!(during <= baseline * SLOWDOWN || during < Duration::from_millis(100));
    let page = standalone.metrics().await?;
    let above = metrics::above(&page, "ullage_metad_raft_entry_bytes", ENTRY_BYTES);
    assert_eq!(above, Some(0.0), "no Raft entry may exceed 1 MiB");
    assert!(admin.status()?.room.used >= before.room.used);
    Ok(())
}

async fn delete_many(s3: &S3, keys: impl Iterator<Item = String>) -> anyhow::Result<()> {
    let keys: Vec<String> = keys.collect();
    for batch in keys.chunks(1_000) {
        let mut xml = String::from("<Delete><Quiet>true</Quiet>");
        for key in batch {
            xml.push_str(&format!("<Object><Key>{key}</Key></Object>"));
        }
        xml.push_str("</Delete>");
        let md5 = content_md5(xml.as_bytes());
        let headers = [("content-md5", md5.as_str())];
        let request = Request::object("POST", BUCKET, "")
            .query(&[("delete", "")])
            .headers(&headers);
        let response = s3
            .send(&request, Body::Bytes(xml.as_bytes()))
            .await?
            .expect(200)?;
        ensure!(
            response.element("Error").is_none() && response.element("Code").is_none(),
            "{}",
            response.text()
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn listing_ten_keys_is_fast_after_masses_were_deleted() -> anyhow::Result<()> {
    // Use a million for the long test run.
    let keys = seed::number_from_env("ULLAGE_TEST_KEYS", 20_000);
    let writers = 32;
    let standalone = Standalone::start(Options::single()).await?;
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    let mut tasks = Vec::new();
    for writer in 0..writers {
        let s3 = s3.clone();
        tasks.push(tokio::spawn(async move {
            for number in (writer..keys).step_by(usize::try_from(writers)?) {
                s3.put(BUCKET, &format!("mass/{number:08}"), Body::Bytes(b"x"))
                    .await?;
            }
            anyhow::Ok(())
        }));
    }
    for task in tasks {
        task.await??;
    }
    let remaining: Vec<String> = (0..10)
        .map(|index| format!("mass/{:08}", index * keys / 10 + keys / 20))
        .collect();
    delete_many(
        &s3,
        (0..keys)
            .map(|number| format!("mass/{number:08}"))
            .filter(|key| !remaining.contains(key)),
    )
    .await?;
    let mut times = Vec::new();
    for _ in 0..9 {
        let started = Instant::now();
        assert_eq!(s3.list_keys(BUCKET, "mass/").await?, remaining);
        times.push(started.elapsed());
    }
    times.sort();
    println!("LIST of the 10 keys remaining out of {keys}: {times:?}");
    // Use the median, because other load on the machine delays individual requests. If the listing scanned
    // the deleted keys, every request would be slow.
    assert!(times[4] < Duration::from_millis(500), "LIST took {times:?}");
    Ok(())
}
