//! Tests uploads that are interrupted midway or rejected at the end. Once their leases have closed, the space
//! is free again in the FAT and on disk, and the vendors' local FATs match the FAT copy for copy.

use anyhow::ensure;
use rand::RngExt as _;
use ullage_integration::admin_json::{Admin, Status};
use ullage_integration::content::Content;
use ullage_integration::http1::{Body, Connection};
use ullage_integration::layout;
use ullage_integration::process::disk_bytes;
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{seed, settle};

const BUCKET: &str = "cut";
const MIB: u64 = 1 << 20;
/// The size of a segment file.
const SEGMENT_BYTES: u64 = 64 * MIB;
/// The space that a vendor's index and garbage may use, in addition to two segments per device.
const INDEX_BYTES: u64 = 64 * MIB;
/// CI starts no further upload after this many bytes, which are enough to reveal a leak on disk.
const CI_SENT_BYTES: u64 = 448 * MIB;

/// Sends the headers and part of the body, then disconnects with either a reset or a normal close.
async fn interrupt_upload(
    s3: &S3,
    key: &str,
    content: Content,
    sent: u64,
    reset: bool,
) -> anyhow::Result<()> {
    let mut connection = Connection::open(s3.address()).await?;
    connection
        .send_raw(&s3.head_bytes(&Request::object("PUT", BUCKET, key), content.length))
        .await?;
    let mut offset = 0;
    while offset < sent {
        let limit = usize::try_from((sent - offset).min(MIB))?;
        let slice = content.slice(offset, limit);
        connection.send_raw(slice).await?;
        offset += slice.len() as u64;
    }
    if reset {
        connection.reset();
    }
    Ok(())
}

/// Interrupts many concurrent uploads. Returns the total number of bytes sent.
async fn interrupt_many_uploads(s3: &S3, seed: u64, uploads: u64, largest: u64) -> anyhow::Result<u64> {
    let mut random = seed::generator(seed, 3);
    let mut total = 0;
    let mut tasks = tokio::task::JoinSet::new();
    for index in 0..uploads {
        if total >= seed::ci_or_all(CI_SENT_BYTES, u64::MAX) {
            break;
        }
        let length = random.random_range(5 * MIB..largest);
        let sent = random.random_range(1..length);
        let key = format!("cut/{index}");
        let content = Content::new(seed, &key, length);
        let (s3, reset) = (s3.clone(), random.random());
        tasks.spawn(async move { interrupt_upload(&s3, &key, content, sent, reset).await });
        total += sent;
        if tasks.len() >= 8
            && let Some(done) = tasks.join_next().await
        {
            done??;
        }
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(total)
}

/// Sends complete bodies, of one chunk and of several, that do not match their Content-MD5. The vendors have
/// already stored them when they are rejected.
async fn send_rejected_uploads(s3: &S3, seed: u64) -> anyhow::Result<()> {
    for (index, length) in (0..).zip([100_000, MIB, 3 * MIB, 9 * MIB]) {
        let key = format!("refused/{index}");
        let content = Content::new(seed, &key, length);
        // The MD5 of an empty body.
        let headers = [("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")];
        let request = Request::object("PUT", BUCKET, &key).headers(&headers);
        let response = s3.send(&request, Body::Content(content)).await?.expect(400)?;
        ensure!(response.text().contains("BadDigest"), "{}", response.text());
    }
    Ok(())
}

/// Waits until the used space in the FAT is back at its earlier value and no deletion is pending.
async fn wait_for_reclaimed_space(admin: &Admin, before: &Status) -> anyhow::Result<Status> {
    settle::until(settle::deadline(), async || {
        let now = admin.status()?;
        let reclaimed = now.room.used == before.room.used && now.room.erasing == 0 && now.release_queue == 0;
        ensure!(
            reclaimed,
            "space was {:?} and is now {:?}, with {} entries in the garbage queue",
            before.room,
            now.room,
            now.release_queue
        );
        Ok(now)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn space_and_local_fats_are_consistent_after_interrupted_uploads() -> anyhow::Result<()> {
    let seed = seed::announce("space_and_local_fats_are_consistent_after_interrupted_uploads");
    // With the defaults, the capacity would depend on the free space of a disk that other tests write to.
    let options = Options {
        device_capacity: Some(1 << 30),
        arguments: vec!["--keep-free=0".to_owned()],
        ..Options::default()
    };
    let standalone = Standalone::start(options).await?;
    let (s3, admin) = (standalone.s3()?, Admin::for_standalone(&standalone)?);
    s3.create_bucket(BUCKET).await?;
    let kept = Content::new(seed, "kept", 20 * MIB);
    s3.put(BUCKET, "kept", Body::Content(kept)).await?;
    let before = wait_for_reclaimed_space(&admin, &admin.status()?).await?;
    let total = before.room.free + before.room.leased + before.room.used + before.room.erasing;

    interrupt_many_uploads(&s3, seed, seed::ci_or_all(12, 30), 40 * MIB).await?;
    send_rejected_uploads(&s3, seed).await?;
    let upload = s3.create_upload(BUCKET, "aborted").await?;
    for number in 1..=3 {
        s3.put_part(BUCKET, "aborted", &upload, number, kept.part(0, 6 * MIB))
            .await?;
    }
    let query = [("uploadId", upload.as_str())];
    s3.send(
        &Request::object("DELETE", BUCKET, "aborted").query(&query),
        Body::Empty,
    )
    .await?
    .expect(204)?;

    let after = wait_for_reclaimed_space(&admin, &before).await?;
    assert_eq!(
        after.room.free + after.room.leased + after.room.used + after.room.erasing,
        total,
        "no space may be leaked"
    );
    settle::until(settle::deadline(), async || admin.compare_local_fats()).await?;
    assert_eq!(s3.list_keys(BUCKET, "").await?, ["kept"]);
    s3.check(BUCKET, "kept", kept).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_space_is_reclaimed_after_interrupted_uploads() -> anyhow::Result<()> {
    let seed = seed::announce("disk_space_is_reclaimed_after_interrupted_uploads");
    let standalone = Standalone::start(Options::single()).await?;
    let (s3, admin) = (standalone.s3()?, Admin::for_standalone(&standalone)?);
    s3.create_bucket(BUCKET).await?;
    let before = admin.status()?;
    let vendors = layout::vendors(standalone.data());
    let disk_before = disk_bytes(&vendors);
    let sent = interrupt_many_uploads(&s3, seed, 40, 80 * MIB).await?;
    // Allow for two segments on the single device, the index and the garbage limit.
    let allowed = disk_before + 2 * SEGMENT_BYTES + INDEX_BYTES;
    assert!(
        sent > 2 * (allowed - disk_before),
        "only {sent} bytes were sent, which is too few to reveal a leak"
    );
    wait_for_reclaimed_space(&admin, &before).await?;
    settle::until(settle::deadline(), async || {
        let disk = disk_bytes(&vendors);
        ensure!(
            disk <= allowed,
            "{disk} bytes on disk, {allowed} allowed, {disk_before} before"
        );
        Ok(())
    })
    .await?;
    // The last lease may still be closing, and its leftover copies are not included in any space counter.
    settle::until(settle::deadline(), async || admin.compare_local_fats()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn space_is_reclaimed_after_deletes_and_overwrites() -> anyhow::Result<()> {
    let seed = seed::announce("space_is_reclaimed_after_deletes_and_overwrites");
    let standalone = Standalone::start(Options::default().without_deletion_delay()).await?;
    let (s3, admin) = (standalone.s3()?, Admin::for_standalone(&standalone)?);
    s3.create_bucket(BUCKET).await?;
    let before = admin.status()?;
    for index in 0..20 {
        let content = Content::new(seed, &format!("{index}"), 5 * MIB + index);
        s3.put(BUCKET, &format!("key-{}", index % 10), Body::Content(content))
            .await?;
    }
    let one_each = admin.status()?;
    assert!(one_each.room.used > before.room.used);
    for index in 0..10 {
        s3.delete(BUCKET, &format!("key-{index}")).await?;
    }
    wait_for_reclaimed_space(&admin, &before).await?;
    settle::until(settle::deadline(), async || admin.compare_local_fats()).await
}
