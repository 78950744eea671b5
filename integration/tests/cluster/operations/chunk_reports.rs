//! Reports on objects of several chunks: `fat why --chunks`, and the proof of a ranged part copy.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::AgentPlan;
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ullage};
use ullage_integration::faults::flip_bit;
use ullage_integration::http1::Body;
use ullage_integration::s3::Request;
use ullage_integration::settle;

use super::fixture::{BUCKET, Fixture, TIMEOUT, plan};

/// The chunk size in this test.
const MIB: u64 = 1 << 20;
const CLASS: [(&str, &str); 1] = [("x-amz-storage-class", "CHEAP")];
const EXPENSIVE: &str = "vendor-4";

#[tokio::test(flavor = "multi_thread")]
async fn placement_and_proofs_are_reported_for_each_chunk() -> anyhow::Result<()> {
    let mut agents = vec![AgentPlan::default(); 4];
    agents[3].price = 10;
    let store = Fixture::start("chunk_reports", plan(agents, "vendors.stale_ms = 50000")).await?;
    let class = "class set CHEAP --copies 2 --chunk 1MiB --max-price 5";
    store.run(&class.split(' ').collect::<Vec<_>>()).await?;
    let source = Content::new(store.seed, "source", 5 * MIB);
    let put = Request::object("PUT", BUCKET, "source").headers(&CLASS);
    settle::until(TIMEOUT, async || {
        store.s3.send(&put, Body::Content(source)).await?.expect(200)
    })
    .await?;

    settle::until(TIMEOUT, async || why_explains_each_chunk(&store)).await?;
    proof_of_a_range_counts_the_bytes_that_were_not_compared(&store, source).await
}

fn why_explains_each_chunk(store: &Fixture) -> anyhow::Result<()> {
    let table = store
        .admin
        .run(&["fat", "why", &format!("{BUCKET}/source"), "--chunks"])?;
    let (vendors, chunks) = (
        store.admin.vendors()?,
        store.admin.fat_show(BUCKET, "source")?.chunks,
    );
    ensure!(chunks.len() == 5, "{chunks:?}");
    let lines = table
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    let lines: BTreeSet<String> = lines.collect();
    ensure!(lines.contains("CHUNK VENDOR COPY REASON"), "{table}");
    for chunk in &chunks {
        for vendor in &vendors {
            let expected = if vendor.name == EXPENSIVE {
                "no price 10, above the class limit of 5"
            } else if chunk.copies.iter().any(|copy| copy.vendor == vendor.vendor) {
                "yes "
            } else {
                "no "
            };
            let row = format!("{} {} {expected}", chunk.chunk, vendor.name);
            ensure!(
                lines.iter().any(|line| line.starts_with(&row)),
                "{row:?} is not in\n{table}"
            );
        }
    }
    Ok(())
}

async fn proof_of_a_range_counts_the_bytes_that_were_not_compared(
    store: &Fixture,
    source: Content,
) -> anyhow::Result<()> {
    // The range covers half a chunk, two whole chunks and a quarter of a chunk.
    let (offset, length) = (MIB / 2, 2 * MIB + 3 * MIB / 4);
    let begin = Request::object("POST", BUCKET, "range")
        .query(&[("uploads", "")])
        .headers(&CLASS);
    let response = store.s3.send(&begin, Body::Empty).await?;
    let upload = response.expect(200)?.element("UploadId").context("no upload")?;
    let (from, range) = (
        format!("/{BUCKET}/source"),
        format!("bytes={offset}-{}", offset + length - 1),
    );
    let query = [("partNumber", "1"), ("uploadId", upload.as_str())];
    let headers = [
        ("x-amz-copy-source", from.as_str()),
        ("x-amz-copy-source-range", range.as_str()),
    ];
    let copy = Request::object("PUT", BUCKET, "range")
        .query(&query)
        .headers(&headers);
    let response = store.s3.send(&copy, Body::Empty).await?;
    let etag = response.expect(200)?.element("ETag").context("no ETag")?;
    let etags = [etag.trim_matches('"').to_owned()];
    store.s3.complete_upload(BUCKET, "range", &upload, &etags).await?;

    let directory = tempfile::tempdir()?;
    let [file, proof] = ["file", "proof.json"].map(|name| directory.path().join(name));
    source.part(offset, length).write_file(&file)?;
    settle::until(TIMEOUT, async || {
        std::fs::write(
            &proof,
            store.admin.run(&["fat", "proof", &format!("{BUCKET}/range")])?,
        )?;
        let (code, report) = verify(&proof, &file)?;
        let expected = [
            "8 copies of 4 chunks".to_owned(),
            format!(
                "{} bytes of {} match the data that the vendors store",
                2 * MIB,
                file.display()
            ),
            format!("Not compared: {} bytes", 3 * MIB / 4),
        ];
        ensure!(
            code == Some(0) && expected.iter().all(|text| report.contains(text)),
            "{report}"
        );
        Ok(())
    })
    .await?;

    // This is the first byte of the first whole chunk.
    flip_bit(&file, MIB / 2, 0)?;
    let (code, report) = verify(&proof, &file)?;
    ensure!(code == Some(1), "a changed file was accepted: {report}");
    Ok(())
}

/// Returns the exit code and all output of `ullage verify`.
fn verify(proof: &Path, file: &Path) -> anyhow::Result<(Option<i32>, String)> {
    let output = output_within(ullage(&[])?.arg("verify").arg(proof).arg(file), TIMEOUT)?;
    Ok((
        output.status.code(),
        String::from_utf8([output.stdout, output.stderr].concat())?,
    ))
}
