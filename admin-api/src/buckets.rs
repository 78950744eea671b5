//! Buckets with their exact usage and their quotas.

use crate::route::{paged, routes};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::rows::{BucketRow, BucketUsageRow, Versioning};
use ullage_model::units;

routes! {
    /// Lists all buckets with their usage.
    ListBuckets = GET "/v1/buckets", Read, query(
        /// Lists the buckets whose names sort after this one, such as the `next` of the previous page.
        after: Option<String> = optional,
    ) -> BucketPage;

    /// Returns a bucket with its usage and policy.
    GetBucket = GET "/v1/buckets/{}", Read, path(bucket: String) -> BucketDetails;

    /// Creates a bucket if it does not exist, and applies settings to it. If the body is invalid, no bucket is created.
    SetBucket = PUT "/v1/buckets/{}", Root, path(bucket: String), body(BucketSettingsUpdate = json) -> BucketDetails;

    /// Replaces both quotas of a bucket.
    SetBucketQuota = PUT "/v1/buckets/{}/quota", Root, path(bucket: String), body(BucketQuota = json) -> BucketDetails;
}

paged!(ListBuckets, buckets: Bucket);

/// A page of buckets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BucketPage {
    /// The buckets on this page.
    pub buckets: Vec<Bucket>,
    /// The cursor of the next page, or null on the last page.
    pub next: Option<String>,
}

/// A bucket with its usage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Bucket {
    /// The bucket's name.
    pub name: String,
    /// When it was created, in milliseconds since 1970.
    #[cfg_attr(test, schemars(with = "u64"))]
    pub created_ms: WallTime,
    /// Its region.
    pub region: String,
    /// `off`, `enabled` or `suspended`.
    pub versioning: String,
    /// The number of keys whose current version is not a delete marker.
    pub objects: u64,
    /// The number of object versions, including noncurrent ones.
    pub versions: u64,
    /// The number of delete markers.
    pub delete_markers: u64,
    /// The plaintext bytes of all versions.
    pub bytes: u64,
    /// The number of open multipart uploads.
    pub uploads: u64,
    /// The plaintext bytes of their parts, which `bytes` does not include.
    pub part_bytes: u64,
    /// The limit on the sum of `bytes` and `part_bytes`, or null for no limit.
    pub quota_bytes: Option<u64>,
    /// The limit on `versions`, or null for no limit.
    pub quota_objects: Option<u64>,
}

impl Bucket {
    #[must_use]
    pub fn new(row: BucketRow, usage: BucketUsageRow) -> Self {
        Self {
            name: row.name,
            created_ms: row.created,
            region: row.region,
            versioning: match row.versioning {
                Versioning::Off => "off",
                Versioning::Enabled => "enabled",
                Versioning::Suspended => "suspended",
            }
            .to_owned(),
            objects: usage.objects,
            versions: usage.versions,
            delete_markers: usage.delete_markers,
            bytes: usage.bytes,
            uploads: usage.uploads,
            part_bytes: usage.part_bytes,
            quota_bytes: row.quota.bytes,
            quota_objects: row.quota.objects,
        }
    }
}

/// A bucket with its usage and policy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BucketDetails {
    /// The bucket and its usage.
    #[serde(flatten)]
    pub bucket: Bucket,
    /// The bucket policy document, or null if there is none.
    pub policy: Option<Value>,
    /// The storage class of new objects whose request specifies none.
    pub storage_class: String,
    /// The users and roles that got a name in the policy after it was saved. They lack its grants until it is saved again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recreated_principals: Vec<String>,
}

/// The settings to apply to a bucket. Settings that are omitted keep their values.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct BucketSettingsUpdate {
    /// The new versioning state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versioning: Option<VersioningUpdate>,
    /// The new bucket policy document.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<Box<RawValue>>,
    /// The new default storage class. Existing objects keep their class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_class: Option<String>,
}

/// A versioning state that a bucket can be given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum VersioningUpdate {
    /// Each write creates a new version.
    Enabled,
    /// Existing versions are kept, and writes replace the null version.
    Suspended,
}

impl From<VersioningUpdate> for Versioning {
    fn from(requested: VersioningUpdate) -> Self {
        match requested {
            VersioningUpdate::Enabled => Self::Enabled,
            VersioningUpdate::Suspended => Self::Suspended,
        }
    }
}

/// The new quotas of a bucket. A quota that is omitted or null is removed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct BucketQuota {
    /// The limit on the plaintext bytes of all versions and parts.
    #[serde(default, deserialize_with = "units::bytes")]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Quantity>"))]
    pub bytes: Option<u64>,
    /// The limit on the number of object versions.
    pub objects: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::BucketQuota;

    #[test]
    fn quota_accepts_number_string_or_null() {
        for (json, expected) in [
            (r#"{"bytes": 210000000}"#, Some(210_000_000)),
            (r#"{"bytes": 210000000.0, "objects": null}"#, Some(210_000_000)),
            (r#"{"bytes": "210 MB"}"#, Some(210_000_000)),
            (r#"{"bytes": null, "objects": 3}"#, None),
            ("{}", None),
        ] {
            let quota = serde_json::from_str::<BucketQuota>(json);
            assert_eq!(quota.map(|quota| quota.bytes).ok(), Some(expected), "{json}");
        }
    }
}
