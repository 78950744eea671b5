//! `/metrics/buckets`: the usage and quotas of each bucket, in the Prometheus text format. It reveals bucket
//! names to any client that can reach the port, and each bucket adds time series. It is therefore a separate
//! page, limited in size, and served only if enabled in the settings.

use prometheus::{IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::rows::{BucketRow, BucketUsageRow};

pub const BUCKET_METRICS: &str = "/metrics/buckets";
/// The page covers at most this many buckets, the first in name order.
const BUCKETS_MAX: usize = 1000;

/// Renders the page. Returns `None` if the metadata service does not respond, so that unknown values are
/// never reported.
pub(super) async fn page(store: &Store) -> Option<String> {
    let read = async {
        let (rows, more) = store.buckets(String::new(), None, BUCKETS_MAX).await?;
        let usage = store
            .usage_of(rows.iter().map(|row| row.bucket).collect())
            .await?;
        Ok::<_, Error>((rows, usage, more))
    };
    let (rows, usage, more) = match read.await {
        Ok(read) => read,
        Err(error) => {
            tracing::warn!(%error, "failed to read bucket usage from the metadata service");
            return None;
        }
    };
    match text(rows.iter().zip(&usage), more) {
        Ok(text) => Some(text),
        Err(error) => {
            tracing::error!(%error, "failed to encode the bucket metrics");
            None
        }
    }
}

fn text<'a>(
    buckets: impl Iterator<Item = (&'a BucketRow, &'a BucketUsageRow)>,
    more: bool,
) -> prometheus::Result<String> {
    let registry = Registry::new();
    let gauges = |name: &str, help: &str, labels: &[&str]| {
        let gauges = IntGaugeVec::new(Opts::new(format!("ullage_gateway_bucket_{name}"), help), labels)?;
        registry.register(Box::new(gauges.clone()))?;
        Ok::<_, prometheus::Error>(gauges)
    };
    let bytes = gauges(
        "bytes",
        "Plaintext bytes stored in a bucket, as object versions or as parts of incomplete multipart uploads.",
        &["bucket", "of"],
    )?;
    let items = gauges(
        "items",
        "Number of objects, object versions, delete markers and incomplete multipart uploads in a bucket.",
        &["bucket", "kind"],
    )?;
    let quota_bytes = gauges(
        "quota_bytes",
        "The bucket's quota in bytes, if it has one.",
        &["bucket"],
    )?;
    let quota_versions = gauges(
        "quota_versions",
        "The bucket's quota on the number of object versions, if it has one.",
        &["bucket"],
    )?;
    let truncated = IntGauge::new(
        "ullage_gateway_buckets_left_out",
        "1 if this page omits buckets because there are too many, otherwise 0.",
    )?;
    truncated.set(i64::from(more));
    registry.register(Box::new(truncated))?;
    for (row, usage) in buckets {
        let name = row.name.as_str();
        for (of, value) in [("versions", usage.bytes), ("parts", usage.part_bytes)] {
            bytes.with_label_values(&[name, of]).set(number(value));
        }
        for (kind, value) in [
            ("objects", usage.objects),
            ("versions", usage.versions),
            ("delete_markers", usage.delete_markers),
            ("uploads", usage.uploads),
        ] {
            items.with_label_values(&[name, kind]).set(number(value));
        }
        for (gauge, quota) in [
            (&quota_bytes, row.quota.bytes),
            (&quota_versions, row.quota.objects),
        ] {
            if let Some(quota) = quota {
                gauge.with_label_values(&[name]).set(number(quota));
            }
        }
    }
    TextEncoder::new().encode_to_string(&registry.gather())
}

fn number(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
