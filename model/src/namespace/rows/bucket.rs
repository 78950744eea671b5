//! Bucket rows: creator, versioning state, access settings, usage and quota.

use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::ids::{BucketId, UserId, VersionName};
use crate::levels::{DEFAULT_CLASS_LEVEL, FEATURES_LEVEL};
use crate::limits::BUCKET_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// The versioning state of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Versioning {
    /// Versioning was never enabled. Each key has one version, with the id `null`.
    #[default]
    Off,
    /// Every write creates a version with its own id. A delete without a version id creates a delete marker.
    Enabled,
    /// A write or delete replaces the key's `null` version instead of adding a version. Existing versions are
    /// kept.
    Suspended,
}

impl Versioning {
    /// Returns whether a write creates a `null` version, replacing any previous one.
    #[must_use]
    pub fn writes_null(self) -> bool {
        self != Self::Enabled
    }

    /// Returns the version id to show in responses, or `None` if versioning was never enabled.
    #[must_use]
    pub fn visible_name(self, name: VersionName) -> Option<VersionName> {
        match name {
            VersionName::Null => (self != Self::Off).then_some(name),
            // Real ids exist only if versioning was enabled at some point, even if `self` says otherwise.
            VersionName::Id(_) | VersionName::Imported(_) => Some(name),
        }
    }
}

/// A canned ACL: the permissions of callers other than the owner, independent of policies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CannedAcl {
    /// Only the owner has access.
    #[default]
    Private,
    /// Anyone can list the bucket or get the object.
    PublicRead,
    /// Anyone can read, and can write and delete objects in the bucket.
    PublicReadWrite,
    /// Any caller with an access key can read.
    AuthenticatedRead,
}

/// Controls whether ACLs are enabled in a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObjectOwnership {
    /// ACLs are enabled.
    #[default]
    ObjectWriter,
    /// ACLs are enabled. The bucket owner owns the objects that another account stores with
    /// `bucket-owner-full-control`.
    BucketOwnerPreferred,
    /// ACLs are disabled for both the bucket and its objects.
    BucketOwnerEnforced,
}

/// A bucket's access settings, other than policies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketAccess {
    /// The bucket's own ACL.
    pub acl: CannedAcl,
    pub ownership: ObjectOwnership,
    pub block: Option<PublicAccessBlock>,
}

/// Blocks public access, overriding ACLs and policies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicAccessBlock {
    /// Rejects new ACLs that grant public access.
    pub block_public_acls: bool,
    /// Ignores ACLs that grant public access.
    pub ignore_public_acls: bool,
    /// Rejects new policies that allow public access.
    pub block_public_policy: bool,
    /// If the policy allows public access, restricts it to the bucket's own account.
    pub restrict_public_buckets: bool,
}

/// The limits on a bucket's contents. `None` means that only the available space limits them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The maximum plaintext size of all versions and the parts of open uploads.
    pub bytes: Option<u64>,
    /// The maximum number of object versions, including noncurrent ones but not delete markers.
    pub objects: Option<u64>,
}

impl Quota {
    /// Returns whether a write that changes the usage from `before` to `after` exceeds the quota or
    /// [`BUCKET_BYTES_MAX`]. Usage that is already over the limit may shrink or stay the same.
    #[must_use]
    pub fn is_exceeded(&self, before: &BucketUsageRow, after: &BucketUsageRow) -> bool {
        let exceeds = |limit: Option<u64>, before: u64, after: u64| {
            limit.is_some_and(|limit| after > limit && after > before)
        };
        let bytes = self.bytes.unwrap_or(BUCKET_BYTES_MAX).min(BUCKET_BYTES_MAX);
        exceeds(Some(bytes), before.total_bytes(), after.total_bytes())
            || exceeds(self.objects, before.versions, after.versions)
    }

    /// Returns the utilization of the limit that is closest to being reached, or `None` if no limit is set.
    #[must_use]
    pub fn utilization(&self, usage: &BucketUsageRow) -> Option<QuotaUtilization> {
        let limits = [(self.bytes, usage.total_bytes()), (self.objects, usage.versions)];
        let utilizations = limits.into_iter().filter_map(|(limit, used)| {
            let limit = limit?;
            Some(if used >= limit {
                QuotaUtilization::Full
            } else if used >= limit - limit / 10 {
                QuotaUtilization::Near
            } else {
                QuotaUtilization::Below
            })
        });
        utilizations.max()
    }
}

/// How much of a quota is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaUtilization {
    /// Less than 90%.
    Below,
    /// At least 90%.
    Near,
    /// 100% or more.
    Full,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketRow {
    /// A bucket that is deleted and created again gets a new id.
    pub bucket: BucketId,
    pub name: String,
    /// The user who created the bucket.
    pub creator: UserId,
    pub created: WallTime,
    /// The region that was specified at creation.
    pub region: String,
    pub versioning: Versioning,
    pub access: BucketAccess,
    pub quota: Quota,
    /// Incremented by every change to the bucket's settings.
    pub settings_version: u64,
}

/// The kind of a bucket settings document. Settings that `decide` itself reads are fields of [`BucketRow`];
/// settings that only gateways interpret are documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BucketDocumentKind {
    /// Rules for cross-origin requests.
    Cors,
    Tagging,
    /// The bucket policy.
    Policy,
    /// The default encryption for objects that do not specify any.
    Encryption,
    /// Static website hosting.
    Website,
    /// The destination of access logs.
    Logging,
    /// Requester Pays.
    RequestPayment,
    /// The name of the class for writes that specify none. The class must exist, and cannot be deleted meanwhile.
    StorageClass,
}

impl BucketDocumentKind {
    pub const ALL: [Self; 8] = [
        Self::Cors,
        Self::Tagging,
        Self::Policy,
        Self::Encryption,
        Self::Website,
        Self::Logging,
        Self::RequestPayment,
        Self::StorageClass,
    ];

    /// Returns the format level from which commands and queries may use this kind.
    #[must_use]
    pub const fn level(self) -> u32 {
        match self {
            Self::Cors | Self::Tagging | Self::Policy => 1,
            Self::StorageClass => DEFAULT_CLASS_LEVEL,
            _ => FEATURES_LEVEL,
        }
    }

    /// Returns the byte that represents this kind in row keys.
    #[must_use]
    pub fn byte(self) -> u8 {
        match self {
            Self::Cors => 1,
            Self::Tagging => 2,
            Self::Policy => 3,
            Self::Encryption => 4,
            Self::Website => 5,
            Self::Logging => 6,
            Self::RequestPayment => 7,
            Self::StorageClass => 8,
        }
    }

    /// Returns whether gateways evaluate requests against this document. If so, it is included when the
    /// bucket is looked up.
    #[must_use]
    pub fn affects_requests(self) -> bool {
        self != Self::Tagging
    }
}

/// A bucket settings document, as the gateway wrote it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketDocumentRow {
    /// 1 to `limits::BUCKET_DOCUMENT_BYTES_MAX` bytes.
    pub text: String,
}

/// The exact usage of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketUsageRow {
    /// Keys whose current version is not a delete marker.
    pub objects: u64,
    /// Current and noncurrent versions, excluding delete markers.
    pub versions: u64,
    pub delete_markers: u64,
    /// The plaintext size of all versions, including noncurrent ones.
    pub bytes: u64,
    /// Open uploads.
    pub uploads: u64,
    /// The plaintext size of the parts of open uploads.
    pub part_bytes: u64,
}

impl BucketUsageRow {
    /// Returns the plaintext size of all versions and parts.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        self.bytes.saturating_add(self.part_bytes)
    }

    /// Returns the saturating sum of both rows.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        Self {
            objects: self.objects.saturating_add(other.objects),
            versions: self.versions.saturating_add(other.versions),
            delete_markers: self.delete_markers.saturating_add(other.delete_markers),
            bytes: self.bytes.saturating_add(other.bytes),
            uploads: self.uploads.saturating_add(other.uploads),
            part_bytes: self.part_bytes.saturating_add(other.part_bytes),
        }
    }
}

versioned!(BucketRow = 2, BucketDocumentRow, BucketUsageRow = 3,);
