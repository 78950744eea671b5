//! Generates one inventory report. Data files are written as they fill up, followed by the manifests and
//! finally the checksum, which signals that the report is complete (Amazon S3 user guide, "Locating your
//! inventory list").

use super::files::{self, Row};
use crate::s3_errors::s3_error;
use crate::workers::context::{File, WorkerContext, with_retries};
use crate::workers::report_metrics::ReportMetrics;
use futures::TryFutureExt as _;
use serde::Serialize;
use serde_json::json;
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::Store;
use ullage_model::inventory::Run;
use ullage_model::namespace::reports::{InventoryEntry, PageRequest};
use ullage_s3_protocol::etag::ETag;
use ullage_s3_protocol::inventory::fields::{Cell, InventoryRow};
use ullage_s3_protocol::inventory::{BUCKET_ARN, Inventory, ROOT};
use ullage_s3_protocol::md5::md5;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::xml::Element;
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// Buffered entries are written to a file once they use this much memory.
const ROWS_BYTES_MAX: usize = 16 << 20;
/// The minimum delay after each page, which limits a report to 25,000 entries per second. To spare the
/// metadata service, the delay is also at least as long as the page took.
const PAGE_DELAY_MIN: Duration = Duration::from_millis(10);
/// The version of Amazon's manifest format.
const MANIFEST_VERSION: &str = "2016-11-30";

/// The outcome of a run that did not fail.
pub(super) enum ReportOutcome {
    Complete,
    /// The configuration was changed or deleted, or another gateway has taken over.
    ClaimLost,
}

/// Generates the report for `bucket` according to the inventory configuration in `document`.
pub(super) async fn generate(
    shared: &WorkerContext,
    metrics: &ReportMetrics,
    store: &Store,
    run: &Run,
    bucket: &str,
    document: &str,
) -> Result<ReportOutcome> {
    let inventory = Inventory::read(&Element::parse(document.as_bytes(), ROOT)?)?;
    store.settings_cache().invalidate_bucket(bucket);
    let source = store.settings_cache().bucket(bucket).await.map_err(s3_error)?;
    let mut report = Report {
        shared,
        metrics,
        inventory: &inventory,
        source: &source,
        started_at: UnixMs(shared.clock.wall().0),
        rows: Vec::new(),
        rows_bytes: 0,
        files: Vec::new(),
    };
    let mut request = PageRequest {
        run: run.clone(),
        prefix: inventory.filter.clone(),
        all_versions: inventory.all_versions,
        after: None,
    };
    loop {
        let requested_at = Instant::now();
        let Some(page) = with_retries(|| store.inventory_page(request.clone()).map_err(s3_error)).await?
        else {
            return Ok(ReportOutcome::ClaimLost);
        };
        report.add(&page.entries);
        if page.next.is_none() {
            break;
        }
        request.after = page.next;
        sleep(requested_at.elapsed().max(PAGE_DELAY_MIN)).await;
        if report.rows_bytes >= ROWS_BYTES_MAX {
            report.write_rows().await?;
        }
    }
    if !report.rows.is_empty() {
        report.write_rows().await?;
    }
    report.write_manifests().await?;
    Ok(ReportOutcome::Complete)
}

struct Report<'a> {
    shared: &'a WorkerContext,
    metrics: &'a ReportMetrics,
    inventory: &'a Inventory,
    source: &'a Bucket,
    started_at: UnixMs,
    /// Entries that have not been written to a file yet.
    rows: Vec<Row>,
    rows_bytes: usize,
    files: Vec<WrittenFile>,
}

/// A data file, as listed in the manifest.
#[derive(Serialize)]
struct WrittenFile {
    key: String,
    size: usize,
    #[serde(rename = "MD5checksum")]
    md5: String,
}

impl Report<'_> {
    fn add(&mut self, entries: &[InventoryEntry]) {
        for entry in entries {
            let listed = InventoryRow {
                bucket: &self.source.row,
                lifecycle: self.source.features.lifecycle.as_ref(),
                entry,
            };
            let row: Row = self
                .inventory
                .fields
                .iter()
                .map(|field| (field.read)(&listed))
                .collect();
            let text_bytes: usize = row.iter().flatten().map(Cell::text_bytes).sum();
            self.rows_bytes += size_of::<Row>() + size_of_val(row.as_slice()) + text_bytes;
            self.rows.push(row);
        }
        self.metrics.inventory_entries.inc_by(entries.len() as u64);
    }

    async fn write_rows(&mut self) -> Result<()> {
        let (format, fields) = (self.inventory.format, self.inventory.fields.clone());
        let rows = std::mem::take(&mut self.rows);
        self.rows_bytes = 0;
        let encoded = tokio::task::spawn_blocking(move || {
            files::encode(format, &fields, &rows).map(|bytes| (md5_text(&bytes), bytes))
        });
        let encoded = encoded.await.unwrap_or_else(|panic| Err(io::Error::other(panic)));
        let (md5, bytes) = encoded.map_err(|error| {
            S3Error::new(
                ErrorCode::InternalError,
                format!("Cannot encode an inventory file: {error}"),
            )
        })?;
        let mut unique = [0; 16];
        self.shared.random.fill(&mut unique);
        let key = self
            .inventory
            .data_key(&self.source.name, u128::from_be_bytes(unique));
        self.files.push(WrittenFile {
            key: key.clone(),
            size: bytes.len(),
            md5,
        });
        self.write(key, format.content_type(), bytes).await
    }

    async fn write_manifests(&self) -> Result<()> {
        let (inventory, target) = (self.inventory, &self.inventory.destination.bucket);
        let manifest = json!({
            "sourceBucket": self.source.name,
            "destinationBucket": format!("{BUCKET_ARN}{target}"),
            "version": MANIFEST_VERSION,
            "creationTimestamp": self.started_at.0.to_string(),
            "fileFormat": inventory.format.name(),
            "fileSchema": files::schema(inventory.format, &inventory.fields),
            "files": self.files,
        });
        let manifest = format!("{manifest:#}");
        let checksum = md5_text(manifest.as_bytes());
        let links: Vec<String> = self
            .files
            .iter()
            .map(|file| format!("s3://{target}/{}", file.key))
            .collect();
        // `2016-11-06T21-32`
        let minute = format!("{:.16}", self.started_at.iso8601()).replace(':', "-");
        for (name, content_type, text) in [
            (
                format!("hive/dt={}/symlink.txt", minute.replace('T', "-")),
                "text/plain",
                links.join("\n"),
            ),
            (format!("{minute}Z/manifest.json"), "application/json", manifest),
            (format!("{minute}Z/manifest.checksum"), "text/plain", checksum),
        ] {
            self.write(
                inventory.key(&self.source.name, &name),
                content_type,
                text.into_bytes(),
            )
            .await?;
        }
        Ok(())
    }

    async fn write(&self, key: String, content_type: &'static str, bytes: Vec<u8>) -> Result<()> {
        let file = File {
            key,
            content_type,
            bytes: bytes.into(),
        };
        self.shared
            .host
            .deliver(self.source, &self.inventory.destination, &file)
            .await
    }
}

fn md5_text(bytes: &[u8]) -> String {
    ETag::from_md5(&md5(bytes)).as_str().to_owned()
}
