//! The idle CPU time of a vendor with as many segments as a full 2 TB device, beside one with a single segment.
//!
//! The segments are written here, each with one valid record that the vendor must keep: a tombstone that refers to the first segment.
//! This measures CPU time, so it needs no modelled disk.

use super::idle::CpuTime;
use super::objects::{BUCKET, Objects};
use super::subjects::{plan, segment_files};
use super::{MIB, Options, Product, TIMEOUT, report};
use anyhow::ensure;
use std::time::Duration;
use ullage_integration::cluster::Cluster;

const SEGMENTS: u16 = 30_000;

pub async fn measure(options: &Options) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(plan(2)).await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Objects::new(cluster.s3(0), MIB, MIB).load().await?;
    for agent in &mut cluster.agents {
        // A start seals the active segment, which must happen before it gets successors.
        agent.stop().await?;
        agent.restart().await?;
    }
    cluster.agents[0].stop().await?;
    let directory = cluster.devices(0)[0].join("segments");
    for segment in 1..=SEGMENTS {
        let path = directory.join(format!("{segment:016x}.seg"));
        if !path.exists() {
            std::fs::write(path, tombstone_record(segment))?;
        }
    }
    rustix::fs::syncfs(std::fs::File::open(&directory)?)?;
    cluster.agents[0].spawn()?;
    cluster.agents[0].wait_ready(TIMEOUT).await?;
    tokio::time::sleep(options.settle_time()).await;
    let many = CpuTime::now(cluster.agents[0].daemon.pid()?)?;
    let one = CpuTime::now(cluster.agents[1].daemon.pid()?)?;
    tokio::time::sleep(Duration::from_secs(options.idle_seconds)).await;
    let many = many.elapsed()?;
    let one = one.elapsed()?;
    let left = segment_files(&directory).len();
    ensure!(
        left >= usize::from(SEGMENTS / 100 * 99),
        "compaction left only {left} segments"
    );
    let log = cluster.agents[0].daemon.log()?;
    ensure!(
        !log.contains("ERROR"),
        "the vendor logged an error, so the generated segments may be invalid"
    );
    let details = format!("{many:.1?} and {one:.1?} in {} s", options.idle_seconds);
    report(
        "idle CPU of a vendor with 30,000 segments, over one with 1",
        Product::Ullage,
        many.div_duration_f64(one),
        &details,
    );
    Ok(())
}

/// Encodes record format 1, which is described in the vendor agent's `storage/device/record.rs`.
fn tombstone_record(segment: u16) -> Vec<u8> {
    let [low, high] = segment.to_le_bytes();
    // Postcard for one tombstone. Its chunk counter is a varint that differs in each segment and is too high for a real chunk.
    let counter = [low | 0x80, high | 0x80, 1 + (low >> 7)];
    let mut payload = [&[1, 1][..], &counter, &[1, 1, 1, 1]].concat();
    payload.extend(crc32c(&payload).to_le_bytes());
    let mut record = vec![0; 112];
    record[..6].copy_from_slice(b"ULGR\x01\x02");
    record[12..16].copy_from_slice(&payload.len().to_le_bytes()[..4]);
    record[16..18].copy_from_slice(&[low, high]);
    let checksum = crc32c(&[&record[..8], &record[12..]].concat());
    record[8..12].copy_from_slice(&checksum.to_le_bytes());
    record.extend(payload);
    record.resize(record.len().next_multiple_of(8), 0);
    record
}

fn crc32c(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |crc, &byte| {
        (0..8).fold(crc ^ u32::from(byte), |crc, _| {
            (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78)
        })
    })
}
