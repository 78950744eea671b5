//! `ullage admin bucket`.

use super::client::Client;
use super::print::{Cell, Printer, Table, ToCell as _};
use super::recover::{self, Recover};
use super::units::Limit;
use clap::{Args, Subcommand};
use ullage_admin_api::buckets::{Bucket, BucketQuota, GetBucket, ListBuckets, SetBucketQuota};

/// Subcommands of `ullage admin bucket`.
#[derive(Debug, Subcommand)]
pub(super) enum BucketCommand {
    /// List all buckets with their exact usage and their quotas.
    List,
    /// Show a bucket's exact usage and its quota.
    Show {
        /// The bucket's name.
        bucket: String,
    },
    /// Set a bucket's quota. Writes that exceed the quota fail with
    /// QuotaExceeded (403); existing objects are kept.
    Quota(NewQuota),
    /// Bring back objects that were deleted or overwritten within the deletion delay. Exits with 1 if any were skipped.
    Recover(Recover),
}

/// Options of `ullage admin bucket quota`.
#[derive(Debug, Args)]
pub(super) struct NewQuota {
    /// The bucket's name.
    bucket: String,
    /// Maximum total size, such as 500MB or 2GiB, or `none`. It covers objects, noncurrent versions and parts of
    /// incomplete uploads [default: unchanged].
    #[arg(long, value_name = "SIZE", value_parser = Limit::size, required_unless_present_any = ["objects", "none"])]
    bytes: Option<Limit>,
    /// Maximum number of objects, or `none`. Each noncurrent version counts as one [default: unchanged].
    #[arg(long, value_parser = Limit::count)]
    objects: Option<Limit>,
    /// Remove both limits.
    #[arg(long, conflicts_with_all = ["bytes", "objects"])]
    none: bool,
}

pub(super) async fn run(client: &Client, command: &BucketCommand, out: Printer) -> anyhow::Result<()> {
    let details = match command {
        BucketCommand::List => return list(client, out).await,
        BucketCommand::Recover(options) => return Box::pin(recover::run(client, options, out)).await,
        BucketCommand::Show { bucket } => {
            let bucket = bucket.clone();
            client.call_raw(&GetBucket { bucket }).await?
        }
        BucketCommand::Quota(quota) => {
            let bucket = quota.bucket.clone();
            let mut body = BucketQuota::default();
            if !quota.none {
                let stored = client
                    .call(&GetBucket {
                        bucket: bucket.clone(),
                    })
                    .await?
                    .bucket;
                body.bytes = Limit::or_stored(quota.bytes, stored.quota_bytes);
                body.objects = Limit::or_stored(quota.objects, stored.quota_objects);
            }
            client.call_raw(&SetBucketQuota { bucket, body }).await?
        }
    };
    // The policy is a document, so only --json prints it.
    let mut facts = details.json.clone();
    if let Some(fields) = facts.as_object_mut() {
        fields.remove("policy");
    }
    out.table(&details.json, &Table::facts(&facts))
}

async fn list(client: &Client, out: Printer) -> anyhow::Result<()> {
    let buckets = client.pages(ListBuckets::default()).await?;
    let table = Table::rows::<Bucket>(
        &buckets.typed,
        &[
            ("BUCKET", |it| it.name.cell()),
            ("OBJECTS", |it| it.objects.cell()),
            ("VERSIONS", |it| it.versions.cell()),
            ("BYTES", |it| Cell::bytes(it.bytes)),
            ("UPLOADS", |it| it.uploads.cell()),
            ("PART BYTES", |it| Cell::bytes(it.part_bytes)),
            ("QUOTA BYTES", |it| Cell::bytes(it.quota_bytes)),
            ("QUOTA OBJECTS", |it| it.quota_objects.cell()),
        ],
    );
    out.table(&buckets.json, &table)
}
