//! The end-to-end smoke test: writes objects to a temporary bucket, reads them back, compares and deletes
//! them. The bucket is deleted afterwards, however the test ends.

use super::Report;
use super::fault::Fault;
use super::s3::{RequestFailure, S3};
use super::store::StoreInfo;
use crate::admin::client::Client;
use crate::admin::interrupt::Interrupts;
use anyhow::bail;
use bytes::Bytes;
use reqwest::{Method, StatusCode};
use std::time::{Duration, Instant};
use ullage_admin_api::buckets::ListBuckets;
use ullage_s3_client::{Payload, Request};

/// A test bucket's name is this prefix followed by 16 hexadecimal digits.
const PREFIX: &str = "ullage-doctor-";
const SUFFIX_DIGITS: usize = 16;
const TEST_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// A test bucket older than this cannot belong to a test that is still running.
const ABANDONED_AFTER_MS: u64 = 10 * 60 * 1000;
/// The key and size of an object that is small enough to be stored inline in the metadata.
const SMALL: &str = "small";
const SMALL_BYTES: u64 = 1000;
/// The key of the object that spans several chunks.
const LARGE: &str = "large";
/// The maximum number of cleanup attempts. An interrupted PUT may still create its object after the first
/// attempt.
const CLEANUP_ATTEMPTS: u32 = 5;
const CLEANUP_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Runs the smoke test and cleans up, including buckets left by earlier runs.
pub(super) async fn run(
    client: &Client,
    s3: &S3,
    store_info: &StoreInfo,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut interrupts = Interrupts::listen()?;
    let name: [u8; SUFFIX_DIGITS / 2] = rand::random();
    let bucket = format!("{PREFIX}{}", hex::encode(name));
    let outcome = tokio::select! {
        outcome = tokio::time::timeout(TEST_TIMEOUT, test_objects(s3, &bucket, store_info, report)) => Some(outcome),
        () = interrupts.next() => None,
    };
    // Always clean up, regardless of the outcome. A second interrupt skips the cleanup.
    let cleaned = tokio::select! {
        cleaned = clean(s3, &bucket) => cleaned,
        () = interrupts.next() => Err(Fault::new("interrupted again", "")),
    };
    let bucket_created = match outcome {
        None if cleaned.is_ok() => bail!("interrupted"),
        None => bail!("interrupted; if bucket {bucket} was left behind, a later run will delete it"),
        Some(Ok(outcome)) => outcome?,
        Some(Err(_)) => {
            report.fail(&Fault::new(
                format!("the S3 smoke test timed out after {} minutes", TEST_TIMEOUT.as_secs() / 60),
                "run `ullage admin path` to see the latency from the gateway to each vendor, and check the gateway's log for what it is waiting on",
            ))?;
            true
        }
    };
    match cleaned {
        // Cleanup ran in case the bucket was created despite the error. That error has already been reported.
        _ if !bucket_created => Ok(()),
        Ok(()) => delete_abandoned_buckets(client, s3, store_info, report).await,
        Err(Fault { problem, remedy }) => report.fail(&Fault::new(
            format!("{problem}; bucket {bucket} was left behind, and a later run will delete it"),
            remedy,
        )),
    }
}

/// Returns whether the bucket was created.
async fn test_objects(
    s3: &S3,
    bucket: &str,
    store_info: &StoreInfo,
    report: &mut Report,
) -> anyhow::Result<bool> {
    let created = s3
        .send("cannot create a bucket", Request::new(Method::PUT, bucket, ""))
        .await;
    match created {
        Err(failure) if failure.is_denied => return report.skip(&failure.fault).map(|()| false),
        Err(failure) => return report.fail(&failure.fault).map(|()| false),
        Ok(_) => {}
    }
    report.pass(&format!("the S3 API responds at {}", s3.endpoint()))?;
    let large = (LARGE, 2 * store_info.chunk_bytes + SMALL_BYTES);
    for (name, length) in [(SMALL, SMALL_BYTES), large] {
        let started = Instant::now();
        if let Err(fault) = test_object(s3, bucket, name, usize::try_from(length)?).await {
            // Testing the other object would only report the same fault again.
            return report.fail(&fault).map(|()| true);
        }
        report.pass(&format!(
            "an object of {length} bytes was stored, read back unchanged and deleted, in {} ms",
            started.elapsed().as_millis()
        ))?;
    }
    Ok(true)
}

async fn test_object(s3: &S3, bucket: &str, key: &str, length: usize) -> Result<(), Fault> {
    let mut content = vec![0_u8; length];
    rand::fill(content.as_mut_slice());
    let content = Bytes::from(content);
    let request = |method| Request::new(method, bucket, key);
    let put = request(Method::PUT).payload(Payload::of(content.clone()));
    s3.send("cannot store an object", put).await?;
    let reading = "cannot read the object back";
    let mut response = s3.send(reading, request(Method::GET)).await?;
    let mut rest = &content[..];
    while let Some(bytes) = response
        .chunk()
        .await
        .map_err(|error| s3.fault(reading, &error))?
    {
        rest = rest
            .strip_prefix(&bytes[..])
            .ok_or_else(|| content_mismatch(s3))?;
    }
    if !rest.is_empty() {
        return Err(content_mismatch(s3));
    }
    s3.send("cannot delete the object", request(Method::DELETE))
        .await?;
    Ok(())
}

fn content_mismatch(s3: &S3) -> Fault {
    Fault::new(
        format!(
            "an object read back from {} differs from the data that was written",
            s3.endpoint()
        ),
        "the gateway verifies every byte that it sends, so look for something that modifies bodies in transit, such as a compressing proxy",
    )
}

/// Deletes a test bucket and its objects. Succeeds if the bucket does not exist.
async fn clean(s3: &S3, bucket: &str) -> Result<(), Fault> {
    let mut attempts = 1;
    loop {
        let Err(RequestFailure { status, fault, .. }) = clean_once(s3, bucket).await else {
            return Ok(());
        };
        // Retry if an object appeared in the meantime or the store is busy. All other errors are permanent.
        let is_transient =
            status.is_some_and(|status| status == StatusCode::CONFLICT || status.is_server_error());
        if !is_transient || attempts == CLEANUP_ATTEMPTS {
            return Err(fault);
        }
        attempts += 1;
        tokio::time::sleep(CLEANUP_RETRY_DELAY).await;
    }
}

async fn clean_once(s3: &S3, bucket: &str) -> Result<(), RequestFailure> {
    // The empty key addresses the bucket itself.
    for key in [SMALL, LARGE, ""] {
        match s3
            .send(
                "cannot clean up the test bucket",
                Request::new(Method::DELETE, bucket, key),
            )
            .await
        {
            Err(failure) if failure.status == Some(StatusCode::NOT_FOUND) => return Ok(()),
            result => drop(result?),
        }
    }
    Ok(())
}

/// Deletes the buckets left behind by smoke tests that were killed.
async fn delete_abandoned_buckets(
    client: &Client,
    s3: &S3,
    store_info: &StoreInfo,
    report: &mut Report,
) -> anyhow::Result<()> {
    // Buckets are listed by name, so the test buckets come directly after the prefix. One page is enough,
    // because a later run handles the rest.
    let after = Some(PREFIX.to_owned());
    let page = client.call(&ListBuckets { after }).await?;
    for bucket in &page.buckets {
        let name = bucket.name.as_str();
        let Some(digits) = name.strip_prefix(PREFIX) else {
            break;
        };
        let is_test_bucket =
            digits.len() == SUFFIX_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_abandoned = bucket.created_ms.plus(ABANDONED_AFTER_MS).0 < store_info.now.0;
        if !is_test_bucket || !is_abandoned {
            continue;
        }
        match clean(s3, name).await {
            Ok(()) => report.pass(&format!(
                "deleted bucket {name}, which an interrupted run had left behind"
            ))?,
            Err(fault) => report.fail(&fault)?,
        }
    }
    Ok(())
}
