//! `ullage admin checkout`: downloads an object to a file, and then releases it, which deletes it from the
//! store. The vendors that stored its copies sign deletion receipts.
//!
//! The object must never be deleted unless an intact copy is on disk. The command first requests a release
//! offer, which contains a token and names a digest algorithm. It downloads the object, syncs the file, and
//! sends the token with the digest of the file on disk. The store deletes the object only if the digest
//! matches and the object has not been replaced.
//!
//! The command can be interrupted at any point, and resumes from a checkpoint file next to the destination.
//! If the object is replaced or arrives corrupt, the download restarts from the beginning. If the offer
//! expires during the download, the command requests a new one.

mod document;
mod files;
mod receipts;
mod store;
#[cfg(test)]
mod tests;

use super::client::Client;
use super::doctor;
use super::print::Printer;
use crate::BadConfiguration;
use crate::progress::{Measure, Progress};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use files::{CheckoutFiles, CheckoutStage, DownloadCheckpoint};
use receipts::CheckoutOutcome;
use std::fs::File;
use std::io::{Read as _, Seek as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;
use store::{Object, ReleaseOffer, Store};
use ullage_admin_api::status::GetStatus;
use ullage_s3_protocol::checksum::{Checksum, ChecksumHasher, parse_algorithm};

pub(super) use receipts::{ReleaseCommand, status};

/// The maximum number of consecutive download attempts that make no progress.
const MAX_STALLED_ATTEMPTS: u32 = 8;
/// The delay before a retry, multiplied by the number of attempts without progress.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum number of times that a download starts from the beginning. It restarts if the object was
/// replaced or arrived corrupt.
const MAX_FRESH_STARTS: u32 = 3;
/// The buffer size for reading the local file.
const READ_BYTES: usize = 1 << 20;

/// Options for connecting to the S3 API.
#[derive(Debug, Args)]
pub(super) struct S3Options {
    /// Address of the S3 API, as a URL or HOST:PORT [default: the address that the gateway reports].
    #[arg(long, value_name = "URL")]
    s3: Option<String>,
    /// PEM file with the CA certificate that issued the S3 endpoint's certificate [default: the system's
    /// trusted CAs].
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

/// Options of `ullage admin checkout`.
#[derive(Debug, Args)]
pub(super) struct Checkout {
    /// The object, as BUCKET/KEY.
    object: String,
    /// The destination: a file that does not exist yet, or a directory.
    file: PathBuf,
    /// A version ID of the object, or `null` [default: the current version].
    #[arg(long)]
    version: Option<String>,
    /// Overwrite the file if it exists.
    #[arg(long)]
    overwrite: bool,
    /// Overwrite without asking.
    #[arg(long)]
    yes: bool,
    /// Wait indefinitely until every vendor has signed its deletion receipt. By default, the command waits 30
    /// seconds.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    place: S3Options,
}

impl S3Options {
    /// Creates an S3 client for the given or discovered endpoint.
    async fn store(&self, client: &Client) -> anyhow::Result<Store> {
        let url = match &self.s3 {
            Some(given) => given.clone(),
            None => {
                // If the user is not allowed to read the status, fall back to the default S3 port.
                let status = client.call(&GetStatus {}).await.unwrap_or_default();
                doctor::s3::resolve_endpoint(client.endpoint(), status.s3.as_deref())
            }
        };
        Store::new(client, &url, self.ca.as_deref())
    }
}

pub(super) async fn run(client: &Client, options: &Checkout, out: Printer) -> anyhow::Result<()> {
    check_out(client, options).await?.print(out)
}

/// Downloads and releases the object, then waits for the deletion receipts and saves them.
async fn check_out(client: &Client, options: &Checkout) -> anyhow::Result<CheckoutOutcome> {
    let (bucket, key) = super::parse_object_path(&options.object)?;
    let is_dots = |part: &str| matches!(part, "." | "..");
    if key.split('/').any(is_dots) {
        let message = format!(
            "{key}: cannot check out a key with . or .. segments, because URL normalization removes them"
        );
        return Err(BadConfiguration(message).into());
    }
    let object = Object {
        bucket: &bucket,
        key: &key,
        version: options.version.as_deref(),
    };
    let files = CheckoutFiles::new(&options.file, &key)?;
    if options.overwrite && !options.yes && files.file.exists() {
        super::print::confirm(&format!("The file {} will be overwritten.", files.file.display()))?;
    }
    let store = options.place.store(client).await?;
    let checkpoint = download_and_release(&store, &files, object, options.overwrite).await?;
    let id = checkpoint.release_id();
    let document = receipts::wait(&store, (&checkpoint.bucket, &checkpoint.key, id), options.wait).await?;
    let saved = files.receipts(id);
    let document = receipts::save(&saved, document)?;
    files.discard_progress()?;
    let file = files.is_complete(&checkpoint).then(|| files.file.clone());
    Ok(CheckoutOutcome {
        document,
        saved,
        file,
    })
}

/// Downloads and releases the object, or resumes an earlier run.
async fn download_and_release(
    store: &Store,
    files: &CheckoutFiles,
    object: Object<'_>,
    overwrite: bool,
) -> anyhow::Result<DownloadCheckpoint> {
    for _ in 0..MAX_FRESH_STARTS {
        let stage = files.stage()?;
        if let CheckoutStage::Partial(checkpoint, _)
        | CheckoutStage::Complete(checkpoint, _)
        | CheckoutStage::Moved(checkpoint) = &stage
        {
            let same = (
                checkpoint.bucket.as_str(),
                checkpoint.key.as_str(),
                checkpoint.version.as_deref(),
            ) == (object.bucket, object.key, object.version);
            ensure!(
                same,
                "{} belongs to an unfinished checkout of {}/{}; finish that checkout first, or delete {0}.ullage-checkout",
                files.file.display(),
                checkpoint.bucket,
                checkpoint.key
            );
        }
        let (offer, part) = match stage {
            CheckoutStage::Complete(checkpoint, file) => {
                return release_object(store, files, checkpoint, file).await;
            }
            CheckoutStage::Moved(checkpoint) => {
                ensure!(is_released(store, &checkpoint).await?, files.moved_message());
                return Ok(checkpoint);
            }
            CheckoutStage::Partial(checkpoint, part) => {
                let offer = store.offer(object).await?;
                if (&offer.checkpoint.etag, offer.checkpoint.bytes) == (&checkpoint.etag, checkpoint.bytes) {
                    files.checkpoint(&offer.checkpoint)?;
                    (offer, part)
                } else {
                    eprintln!(
                        "{}/{} was replaced since the last run; restarting the download.",
                        object.bucket, object.key
                    );
                    drop(part);
                    let part = files.begin(&offer.checkpoint)?;
                    (offer, part)
                }
            }
            CheckoutStage::NotStarted => {
                ensure!(
                    overwrite || !files.file.exists(),
                    "{} already exists; choose another file, or pass --overwrite",
                    files.file.display()
                );
                let offer = store.offer(object).await?;
                let part = files.begin(&offer.checkpoint)?;
                (offer, part)
            }
        };
        match download_remainder(store, &offer, &part).await? {
            DownloadOutcome::Complete => {
                files.complete(&part, overwrite)?;
                return release_object(store, files, offer.checkpoint, part).await;
            }
            DownloadOutcome::Replaced => {}
            DownloadOutcome::Corrupt => eprintln!("The downloaded data is corrupt; restarting the download."),
        }
        drop(part);
        files.discard_progress()?;
    }
    bail!(
        "{}/{} was repeatedly replaced during the download, or arrived corrupt. The checkout deleted nothing from the store",
        object.bucket,
        object.key
    );
}

enum DownloadOutcome {
    Complete,
    /// The object was replaced or deleted during the download.
    Replaced,
    /// The digest does not match, or the partial file is longer than the object.
    Corrupt,
}

/// Downloads the rest of the partial file, and verifies its digest if the store provides one.
async fn download_remainder(
    store: &Store,
    offer: &ReleaseOffer,
    mut part: &File,
) -> anyhow::Result<DownloadOutcome> {
    let checkpoint = &offer.checkpoint;
    let mut digest = hasher(checkpoint)?;
    let mut downloaded = read_into(part, &mut digest)?;
    if downloaded > checkpoint.bytes {
        return Ok(DownloadOutcome::Corrupt);
    }
    let (mut progress, mut stalled_attempts) = (
        Progress::new("Fetching", Measure::Bytes(Some(checkpoint.bytes))),
        0,
    );
    while downloaded < checkpoint.bytes {
        let before = downloaded;
        let mut receive = async || -> anyhow::Result<()> {
            let mut response = store.fetch(checkpoint, downloaded).await?;
            while let Some(bytes) = response.chunk().await.context("the download was interrupted")? {
                downloaded += bytes.len() as u64;
                ensure!(
                    downloaded <= checkpoint.bytes,
                    "the store sent more bytes than the object's length"
                );
                part.write_all(&bytes)
                    .context("cannot write the downloaded data")?;
                digest.update(&bytes);
                progress.set_position(downloaded);
            }
            Ok(())
        };
        let result = receive().await;
        stalled_attempts = if downloaded > before {
            0
        } else {
            stalled_attempts + 1
        };
        match result {
            Err(error)
                if store::has_code(&error, "PreconditionFailed") || store::has_code(&error, "NoSuchKey") =>
            {
                return Ok(DownloadOutcome::Replaced);
            }
            Err(error) if stalled_attempts >= MAX_STALLED_ATTEMPTS || !store::is_retryable(&error) => {
                return Err(error.context(format!(
                    "downloaded {downloaded} of {} bytes, and deleted nothing from the store; run the same command again to resume",
                    checkpoint.bytes
                )));
            }
            Err(_) => tokio::time::sleep(RETRY_DELAY * stalled_attempts).await,
            Ok(()) => {}
        }
    }
    let digest = digest.finish();
    let digest_matches =
        |expected: &String| [digest.to_base64(), hex::encode(digest.bytes())].contains(expected);
    match offer.digest.as_ref().is_none_or(digest_matches) {
        true => Ok(DownloadOutcome::Complete),
        false => Ok(DownloadOutcome::Corrupt),
    }
}

fn hasher(checkpoint: &DownloadCheckpoint) -> anyhow::Result<ChecksumHasher> {
    let algorithm = parse_algorithm(&checkpoint.algorithm);
    let algorithm = algorithm.ok().with_context(|| {
        format!(
            "the store requires an unsupported digest algorithm: {}",
            checkpoint.algorithm
        )
    })?;
    Ok(ChecksumHasher::new(algorithm))
}

/// Feeds the whole file into `digest`, and returns its length.
fn read_into(mut file: &File, digest: &mut ChecksumHasher) -> anyhow::Result<u64> {
    file.rewind()?;
    let mut file = Progress::new("Checking", Measure::Bytes(Some(file.metadata()?.len()))).wrap_reader(file);
    let (mut bytes, mut total) = (vec![0; READ_BYTES], 0);
    loop {
        match file.read(&mut bytes).context("cannot read the downloaded data")? {
            0 => return Ok(total),
            read => {
                digest.update(&bytes[..read]);
                total += read as u64;
            }
        }
    }
}

/// Returns whether an earlier run already released the object.
async fn is_released(store: &Store, checkpoint: &DownloadCheckpoint) -> anyhow::Result<bool> {
    let state = store
        .state(&checkpoint.bucket, &checkpoint.key, checkpoint.release_id())
        .await?;
    Ok(state.is_some())
}

/// Releases the object after its download has completed, unless an earlier run already did.
async fn release_object(
    store: &Store,
    files: &CheckoutFiles,
    mut checkpoint: DownloadCheckpoint,
    file: File,
) -> anyhow::Result<DownloadCheckpoint> {
    if is_released(store, &checkpoint).await? {
        return Ok(checkpoint);
    }
    // The run that renamed the file may have been interrupted before the rename was durable.
    files.sync(&file)?;
    let digest = |checkpoint: &DownloadCheckpoint| -> anyhow::Result<String> {
        let mut digest = hasher(checkpoint)?;
        read_into(&file, &mut digest)?;
        let digest: Checksum = digest.finish();
        Ok(format!(
            "{}={}",
            checkpoint.algorithm,
            hex::encode(digest.bytes())
        ))
    };
    let mut result = store.release(&checkpoint, &digest(&checkpoint)?).await;
    if result
        .as_ref()
        .is_err_and(|error| store::has_code(error, "InvalidToken"))
    {
        // The offer expired during the download.
        let offer = store.offer(Object::from_checkpoint(&checkpoint)).await?;
        if offer.checkpoint.etag == checkpoint.etag {
            checkpoint = offer.checkpoint;
            files.checkpoint(&checkpoint)?;
            result = store.release(&checkpoint, &digest(&checkpoint)?).await;
        }
    }
    let Err(error) = result else { return Ok(checkpoint) };
    let path = files.file.display();
    for (code, message) in [
        (
            "PreconditionFailed",
            "was downloaded completely, but the object has since been replaced or deleted in the store",
        ),
        (
            "BadDigest",
            "does not match the object in the store; pass --overwrite to download it again",
        ),
    ] {
        if store::has_code(&error, code) {
            files.discard_progress()?;
            return Err(error.context(format!(
                "{path} {message}. The checkout deleted nothing from the store"
            )));
        }
    }
    Err(error.context(format!(
        "{path} was downloaded completely, but the object could not be deleted from the store; run the same command again to retry"
    )))
}
