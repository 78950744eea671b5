//! `/metrics/buckets`: the usage and quotas of each bucket, in the Prometheus text format. It reveals bucket
//! names to any client that can reach the port, and each bucket adds time series. It is therefore a separate
//! page, limited in size, and served only if enabled in the settings.

use prometheus::{IntGauge, IntGaugeVec, Registry, TextEncoder};
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_metrics::{GaugeSeries as _, metrics};
use ullage_model::namespace::rows::{BucketRow, BucketUsageRow};

pub const BUCKET_METRICS: &str = "/metrics/buckets";
/// The page covers at most this many buckets, the first in name order.
const BUCKETS_MAX: usize = 1000;

metrics! {
    struct BucketMetrics {
        /// Plaintext bytes stored in a bucket, as object versions or as parts of incomplete multipart uploads.
        ///
        /// It breaks down `ullage_metad_object_bytes`.
        #[metric("ullage_gateway_bucket_bytes", labels("bucket", "of"))]
        bytes: IntGaugeVec,
        /// Number of objects, object versions, delete markers and incomplete multipart uploads in a bucket.
        ///
        /// It breaks down `ullage_metad_bucket_items`.
        #[metric("ullage_gateway_bucket_items", labels("bucket", "kind"))]
        items: IntGaugeVec,
        /// The bucket's quota in bytes, if it has one.
        #[metric("ullage_gateway_bucket_quota_bytes", labels("bucket"))]
        quota_bytes: IntGaugeVec,
        /// The bucket's quota on the number of object versions, if it has one.
        #[metric("ullage_gateway_bucket_quota_versions", labels("bucket"))]
        quota_versions: IntGaugeVec,
        /// 1 if this page omits buckets because there are too many, otherwise 0.
        #[metric("ullage_gateway_buckets_left_out")]
        truncated: IntGauge,
    }
}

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
    let metrics = BucketMetrics::register(&registry)?;
    metrics.truncated.set(i64::from(more));
    for (row, usage) in buckets {
        let name = row.name.as_str();
        for (of, value) in [("versions", usage.bytes), ("parts", usage.part_bytes)] {
            metrics.bytes.set(&[name, of], value);
        }
        for (kind, value) in [
            ("objects", usage.objects),
            ("versions", usage.versions),
            ("delete_markers", usage.delete_markers),
            ("uploads", usage.uploads),
        ] {
            metrics.items.set(&[name, kind], value);
        }
        for (gauge, quota) in [
            (&metrics.quota_bytes, row.quota.bytes),
            (&metrics.quota_versions, row.quota.objects),
        ] {
            if let Some(quota) = quota {
                gauge.set(&[name], quota);
            }
        }
    }
    TextEncoder::new().encode_to_string(&registry.gather())
}
