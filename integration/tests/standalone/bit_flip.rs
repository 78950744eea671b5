//! Tests bit flips in segment files. A read succeeds from the other copy, and the bad copy is reported. If
//! all copies are bad, the read fails without sending any wrong byte.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::ensure;
use rand::seq::SliceRandom as _;
use ullage_integration::admin_json::{Admin, Id};
use ullage_integration::content::Content;
use ullage_integration::faults::{corrupt_all_frames, flip_bit, flip_random_bit, written_blocks};
use ullage_integration::http1::Body;
use ullage_integration::layout;
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{metrics, seed, settle};

const BUCKET: &str = "flipped";
/// Lengths that are stored on vendors. They cover packed and aligned records, and objects of one and of
/// several chunks.
const LENGTHS: [u64; 6] = [20_000, 65_536, 300_000, 4 << 20, (4 << 20) + 1, 13_000_000];
/// The minimum number of bad copies that reads must report.
const MIN_REPORTED: usize = 3;

async fn put_objects(standalone: &Standalone, seed: u64) -> anyhow::Result<(S3, Vec<(String, Content)>)> {
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    let mut objects = Vec::new();
    for length in LENGTHS {
        let key = format!("object-{length}");
        let content = Content::new(seed, &key, length);
        s3.put(BUCKET, &key, Body::Content(content)).await?;
        objects.push((key, content));
    }
    Ok((s3, objects))
}

/// Returns the non-empty segment files of one device.
fn written_segments(directory: &std::path::Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for path in layout::segment_files(directory) {
        if !written_blocks(&path)?.is_empty() {
            found.push(path);
        }
    }
    Ok(found)
}

/// Returns the vendor, chunk and lease of each copy that the FAT lists as good.
fn good_copies(admin: &Admin, objects: &[(String, Content)]) -> anyhow::Result<BTreeSet<(Id, Id, Id)>> {
    let mut found = BTreeSet::new();
    for (key, _) in objects {
        for chunk in admin.fat_show(BUCKET, key)?.chunks {
            let good = chunk.copies.into_iter().filter(|copy| copy.state == "good");
            found.extend(good.map(|copy| (copy.vendor, chunk.chunk.clone(), copy.lease)));
        }
    }
    Ok(found)
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_survive_single_bit_flips() -> anyhow::Result<()> {
    let seed = seed::announce("reads_survive_single_bit_flips");
    let rounds = seed::number_from_env("ULLAGE_TEST_FLIP_ROUNDS", seed::ci_or_all(10, 30));
    let standalone = Standalone::start_default().await?;
    let (s3, objects) = put_objects(&standalone, seed).await?;
    let mut random = seed::generator(seed, 1);
    // Damage only one vendor's files, so that the other copy of each chunk stays intact.
    let mut segments = Vec::new();
    for device in Admin::for_standalone(&standalone)?.fullest_vendor()?.devices {
        segments.extend(written_segments(device.path.as_ref())?);
    }
    ensure!(!segments.is_empty(), "the vendor has no data");
    for round in 0..rounds {
        let index = usize::try_from(round)? % segments.len();
        let offset = flip_random_bit(&segments[index], &mut random)?;
        println!(
            "round {round}: flipped a bit in byte {offset} of {}",
            segments[index].display()
        );
        for (key, content) in &objects {
            s3.check(BUCKET, key, *content).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_bypass_corrupt_vendor_and_report_its_copies() -> anyhow::Result<()> {
    let seed = seed::announce("reads_bypass_corrupt_vendor_and_report_its_copies");
    let mut standalone = Standalone::start_default().await?;
    let (s3, mut objects) = put_objects(&standalone, seed).await?;
    // With this many objects, a few have their first copy on the vendor that holds the most.
    for number in 0..60 {
        let key = format!("small-{number}");
        let content = Content::new(seed, &key, 20_000);
        s3.put(BUCKET, &key, Body::Content(content)).await?;
        objects.push((key, content));
    }
    let admin = Admin::for_standalone(&standalone)?;
    let mut random = seed::generator(seed, 2);
    let vendors = admin.vendors()?;
    let stored = good_copies(&admin, &objects)?;
    // A vendor that was slow once is avoided for a minute and may hold almost nothing, so pick the one with
    // the most copies.
    let corrupted = vendors
        .iter()
        .max_by_key(|vendor| stored.iter().filter(|copy| copy.0 == vendor.vendor).count())
        .expect("the store has a vendor");
    for device in &corrupted.devices {
        for segment in layout::segment_files(device.path.as_ref()) {
            corrupt_all_frames(&segment, &mut random)?;
        }
    }
    // The gateway chooses which copy to read first. It always picks the same one among equals, and it avoids
    // a vendor that has failed as long as the others work. A restart clears that state, so read and restart
    // until enough bad copies have been hit.
    let end = std::time::Instant::now() + settle::deadline();
    loop {
        let s3 = standalone.s3()?;
        objects.shuffle(&mut random);
        for (key, content) in &objects {
            s3.check(BUCKET, key, *content).await?;
        }
        // Reports arrive shortly after the read. A reported copy may already have been replaced.
        let reported = settle::until(std::time::Duration::from_secs(3), async || {
            let mut reported = 0;
            for copy in stored.difference(&good_copies(&admin, &objects)?) {
                assert_eq!(
                    copy.0, corrupted.vendor,
                    "{copy:?} was reported, but it is intact"
                );
                reported += 1;
            }
            ensure!(
                reported >= MIN_REPORTED,
                "{reported} copies on {} were reported, expected at least {MIN_REPORTED}",
                corrupted.name
            );
            Ok(())
        });
        match reported.await {
            Err(_) if std::time::Instant::now() < end => {
                standalone.stop().await?;
                standalone.restart().await?;
            }
            reported => return reported,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_is_one_request_and_damage_within_it_is_attributed_to_the_device() -> anyhow::Result<()> {
    let seed = seed::announce("chunk_is_one_request_and_damage_within_it_is_attributed_to_the_device");
    let standalone = Standalone::start(Options::single()).await?;
    let s3 = standalone.s3()?;
    s3.create_bucket(BUCKET).await?;
    let content = Content::new(seed, "large", 16 << 20);
    s3.put(BUCKET, "large", Body::Content(content)).await?;
    let count = async |name, labels| {
        anyhow::Ok(metrics::sum(&standalone.metrics().await?, name, labels).unwrap_or(0.0))
    };
    // On a busy machine, the device may briefly seem too slow for whole chunks.
    settle::until(settle::deadline(), async || {
        let before = count("ullage_agent_reads_total", "").await?;
        s3.check(BUCKET, "large", content)
            .await
            .expect("the object is intact");
        let requests = count("ullage_agent_reads_total", "").await? - before;
        ensure!(
            (4.0..5.0).contains(&requests),
            "{requests} requests for four chunks"
        );
        Ok(())
    })
    .await?;
    let range = Request::object("GET", BUCKET, "large").headers(&[("range", "bytes=70001-9070000")]);
    let body = s3.send(&range, Body::Empty).await?.expect(206)?.body;
    assert_eq!((body.len(), content.check(70_001, &body)), (9_000_000, Ok(())));

    for segment in written_segments(&layout::vendors(standalone.data()))? {
        if segment.metadata()?.len() > 16 << 20 {
            flip_bit(&segment, 6 << 20, 0)?;
        }
    }
    let (mut connection, mut head) = s3
        .open(&Request::object("GET", BUCKET, "large"), Body::Empty)
        .await?;
    let mut sent = 0;
    while head.status == 200
        && let Ok(Some(piece)) = connection.next_piece(&mut head).await
    {
        assert_eq!(content.check(sent, piece), Ok(()), "a wrong byte was sent");
        sent += piece.len() as u64;
    }
    assert!(sent < content.length);
    assert!(count("ullage_agent_device_errors_total", "kind=\"damaged\"").await? > 0.0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn read_fails_without_sending_bad_data_when_all_copies_are_corrupt() -> anyhow::Result<()> {
    let seed = seed::announce("read_fails_without_sending_bad_data_when_all_copies_are_corrupt");
    let standalone = Standalone::start_default().await?;
    let (s3, objects) = put_objects(&standalone, seed).await?;
    let mut random = seed::generator(seed, 3);
    for segment in layout::segment_files(&layout::vendors(standalone.data())) {
        corrupt_all_frames(&segment, &mut random)?;
    }
    for (key, content) in &objects {
        let (mut connection, mut head) = s3.open(&Request::object("GET", BUCKET, key), Body::Empty).await?;
        if head.status != 200 {
            assert!(head.status >= 500, "{key}: status {}", head.status);
            continue;
        }
        let mut sent = 0;
        let truncated = loop {
            match connection.next_piece(&mut head).await {
                Ok(Some(piece)) => {
                    assert_eq!(content.check(sent, piece), Ok(()), "{key}: a wrong byte was sent");
                    sent += piece.len() as u64;
                }
                Ok(None) => break false,
                Err(_) => break true,
            }
        };
        assert!(
            truncated && sent < content.length,
            "{key}: expected a truncated response, got {sent} bytes"
        );
    }
    // Inline objects need no vendor and still work.
    s3.put(BUCKET, "inline", Body::Bytes(b"small")).await?;
    assert_eq!(s3.get(BUCKET, "inline").await?.body, b"small");
    Ok(())
}
