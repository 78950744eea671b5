//! Damaged, missing and rolled-back metadata directories, as docs/operating/damaged-metadata.md describes them.

mod nodes;
mod standalone;

use anyhow::{Context as _, ensure};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use ullage_integration::content::Content;
use ullage_integration::faults;
use ullage_integration::http1::Body;
use ullage_integration::process::visit_files;
use ullage_integration::s3::S3;

const BUCKET: &str = "damage";

/// The number is repeated, because an SST file omits the prefix that a key shares with its predecessor, and a
/// write-ahead file may split a key between two blocks.
pub fn key(number: u32) -> String {
    format!("{number:03}-object-{number:03}-object-{number:03}")
}

/// Object 0 is stored inline.
fn content(number: u32) -> Content {
    Content::new(1, &key(number), if number == 0 { 3000 } else { 10_000 })
}

async fn write(s3: &S3, numbers: Range<u32>) -> anyhow::Result<()> {
    for number in numbers {
        s3.put(BUCKET, &key(number), Body::Content(content(number)))
            .await?;
    }
    Ok(())
}

async fn read(s3: &S3, numbers: Range<u32>) -> anyhow::Result<()> {
    for number in numbers {
        s3.check(BUCKET, &key(number), content(number)).await?;
    }
    Ok(())
}

fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    visit_files(directory, &mut |path| found.push(path.to_owned()));
    found.retain(|path| path.extension().is_some_and(|found| found == extension));
    found
}

/// Flips a bit in the record of an object, in the first file with `extension` that has one. Returns that file.
pub fn damage_record(directory: &Path, extension: &str, number: u32) -> anyhow::Result<PathBuf> {
    let name = format!("-object-{number:03}");
    let locate = |path: PathBuf| {
        let bytes = std::fs::read(&path).ok()?;
        Some((
            path,
            bytes
                .windows(name.len())
                .position(|window| window == name.as_bytes())?,
        ))
    };
    let found = files(directory, extension).into_iter().find_map(locate);
    let (path, offset) =
        found.with_context(|| format!("no {extension} file in {directory:?} contains {name}"))?;
    faults::flip_bit(&path, offset as u64, 0)?;
    Ok(path)
}

/// Flips a bit in the body of object 0. Compaction does not read it, so only a scrub finds the damage.
fn damage_inline_object(metad: &Path) -> anyhow::Result<PathBuf> {
    let file = files(&metad.join("state"), "blob")
        .into_iter()
        .next()
        .context("no blob file")?;
    faults::flip_bit(&file, 1500, 0)?;
    Ok(file)
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let status = Command::new("cp")
        .args(["-a", "--sparse=always"])
        .args([from, to])
        .status()?;
    ensure!(status.success(), "cannot copy {from:?}");
    Ok(())
}

fn put_back(saved: &Path, directory: &Path) -> anyhow::Result<()> {
    std::fs::remove_dir_all(directory)?;
    Ok(std::fs::rename(saved, directory)?)
}
