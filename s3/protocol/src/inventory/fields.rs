//! The columns of an inventory report, in file order, and how each column's value is derived from an entry.

use crate::acl::{GROUPS, PERMISSIONS, name_of};
use crate::convert::etag;
use crate::error::Result;
use crate::object_lock::retention_mode_name;
use crate::owners::{self, owner};
use crate::replication;
use crate::xml::Element;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use ullage_model::checksum::Etag;
use ullage_model::namespace::lifecycle::{BucketLifecycle, Day, Subject};
use ullage_model::namespace::reports::InventoryEntry;
use ullage_model::namespace::rows::ObjectEncryption;
use ullage_model::namespace::rows::{BucketRow, Extras, VersionEntry, VersionRow};
use ullage_model::namespace::rows::{Grant, Grantee, OWNER_GRANT};

/// A column of an inventory report.
#[derive(Debug)]
pub struct Field {
    /// The name used in configurations and in the manifests of CSV files.
    pub name: &'static str,
    pub kind: Kind,
    /// Returns the column's value, or `None` if the column does not apply to the entry.
    pub read: fn(&InventoryRow<'_>) -> Option<Cell>,
}

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// A user-chosen string that is present in every entry.
    Name,
    /// A string that is written verbatim.
    Text,
    Number,
    /// Milliseconds since the Unix epoch.
    Time,
    Flag,
}

/// The value of one column in one entry.
#[derive(Debug)]
pub enum Cell {
    /// The value of a name or text column.
    Text(String),
    /// The value of a number or time column.
    Number(u64),
    /// The value of a boolean column.
    Flag(bool),
}

impl Cell {
    /// Returns the heap memory used by the cell, in bytes.
    pub fn text_bytes(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Number(_) | Self::Flag(_) => 0,
        }
    }
}

/// An inventory entry together with its bucket's settings.
pub struct InventoryRow<'a> {
    pub bucket: &'a BucketRow,
    pub lifecycle: Option<&'a BucketLifecycle>,
    /// The version or delete marker that the row describes.
    pub entry: &'a InventoryEntry,
}

impl InventoryRow<'_> {
    fn object(&self) -> Option<&VersionRow> {
        match &self.entry.version {
            VersionEntry::Object(row) => Some(row),
            VersionEntry::DeleteMarker(_) => None,
        }
    }

    fn extras(&self) -> Option<&Extras> {
        Some(self.object()?.metadata.extras())
    }
}

static REQUIRED_FIELDS: [Field; 2] = [
    field("Bucket", Kind::Name, |it| text(&it.bucket.name)),
    field("Key", Kind::Name, |it| text(&it.entry.key)),
];

static VERSION_FIELDS: [Field; 3] = [
    field("VersionId", Kind::Text, version_id),
    field("IsLatest", Kind::Flag, |it| Some(Cell::Flag(it.entry.is_latest))),
    field("IsDeleteMarker", Kind::Flag, |it| {
        Some(Cell::Flag(it.object().is_none()))
    }),
];

#[rustfmt::skip]
static OPTIONAL_FIELDS: [Field; 19] = [
    field("Size", Kind::Number, |it| Some(Cell::Number(it.object()?.bytes))),
    field("LastModifiedDate", Kind::Time, modified),
    field("ETag", Kind::Text, |it| text(etag(&it.object()?.etag).as_str())),
    field("StorageClass", Kind::Text, |it| text(&it.object()?.class)),
    field("IsMultipartUploaded", Kind::Flag, |it| Some(Cell::Flag(matches!(it.object()?.etag, Etag::Multipart(..))))),
    field("ReplicationStatus", Kind::Text, |it| text(replication::status(it.extras()?)?)),
    field("EncryptionStatus", Kind::Text, encryption),
    field("ObjectLockRetainUntilDate", Kind::Time, |it| Some(Cell::Number(it.extras()?.retention?.until.0))),
    field("ObjectLockMode", Kind::Text, lock_mode),
    field("ObjectLockLegalHoldStatus", Kind::Text, |it| text(if it.extras()?.legal_hold? { "ON" } else { "OFF" })),
    field("IntelligentTieringAccessTier", Kind::Text, |_| None),
    field("BucketKeyStatus", Kind::Text, bucket_key),
    field("ChecksumAlgorithm", Kind::Text, |it| text(it.object()?.checksum.as_ref()?.algorithm.as_str())),
    field("ObjectAccessControlList", Kind::Text, access_control_list),
    field("ObjectOwner", Kind::Text, |it| text(&owner(owners::of_version(it.bucket, it.object()?)).id)),
    field("LifecycleExpirationDate", Kind::Time, expiration),
    field("ObjectLockEventHoldStatus", Kind::Text, |_| None),
    field("ObjectLockEventHoldDuration", Kind::Text, |_| None),
    field("IntelligentTieringReferenceDate", Kind::Time, |_| None),
];

/// Returns the columns of an inventory with the given `OptionalFields`.
///
/// # Errors
/// MalformedXML for a field that S3 does not define.
pub(crate) fn selected_fields(all_versions: bool, optional: Option<&Element>) -> Result<Vec<&'static Field>> {
    let known = OPTIONAL_FIELDS.each_ref().map(|field| (field.name, field.name));
    let mut requested = Vec::new();
    if let Some(optional) = optional {
        for field in &optional.only(&["Field"])?.children {
            requested.push(field.one_of(&known)?);
        }
    }
    let version_fields = VERSION_FIELDS.iter().filter(|_| all_versions);
    let optional = OPTIONAL_FIELDS
        .iter()
        .filter(|field| requested.contains(&field.name));
    Ok(REQUIRED_FIELDS
        .iter()
        .chain(version_fields)
        .chain(optional)
        .collect())
}

const fn field(name: &'static str, kind: Kind, read: fn(&InventoryRow<'_>) -> Option<Cell>) -> Field {
    Field { name, kind, read }
}

fn text(text: &str) -> Option<Cell> {
    Some(Cell::Text(text.to_owned()))
}

fn version_id(item: &InventoryRow<'_>) -> Option<Cell> {
    let version = &item.entry.version;
    (!version.is_null()).then(|| Cell::Text(version.name().to_string()))
}

fn modified(item: &InventoryRow<'_>) -> Option<Cell> {
    Some(Cell::Number(match &item.entry.version {
        VersionEntry::Object(row) => row.modified.0,
        VersionEntry::DeleteMarker(row) => row.modified.0,
    }))
}

fn encryption(item: &InventoryRow<'_>) -> Option<Cell> {
    text(match item.extras()?.encryption {
        None => "SSE-S3",
        Some(ObjectEncryption::Customer { .. }) => "SSE-C",
        Some(ObjectEncryption::Kms(_)) => "SSE-KMS",
    })
}

fn bucket_key(item: &InventoryRow<'_>) -> Option<Cell> {
    text(match &item.extras()?.encryption {
        Some(ObjectEncryption::Kms(kms)) if kms.bucket_key => "ENABLED",
        _ => "DISABLED",
    })
}

fn lock_mode(item: &InventoryRow<'_>) -> Option<Cell> {
    text(retention_mode_name(item.extras()?.retention?.mode))
}

fn expiration(item: &InventoryRow<'_>) -> Option<Cell> {
    let current = item.object().filter(|_| item.entry.is_latest)?;
    let rules = item.lifecycle?;
    let (due, _) = rules.expiration(Subject::of(&item.entry.key, current), Day::REAL)?;
    Some(Cell::Number(due.0))
}

/// Returns the ACL as base64-encoded JSON, like Amazon S3.
fn access_control_list(item: &InventoryRow<'_>) -> Option<Cell> {
    let (bucket, object) = (item.bucket, item.object()?);
    let grant_json = |(grantee, permission): &Grant| {
        let permission = name_of(&PERMISSIONS, permission);
        let user = match grantee {
            Grantee::Owner => owners::of_version(bucket, object),
            Grantee::BucketOwner => bucket.creator,
            Grantee::Id(user) => *user,
            group => {
                return json!({"type": "Group", "uri": name_of(&GROUPS, group), "permission": permission});
            }
        };
        json!({"type": "CanonicalUser", "canonicalId": owner(user).id, "permission": permission})
    };
    let grants = if bucket.has_acls() {
        object.metadata.grants()
    } else {
        &[OWNER_GRANT]
    };
    let grants: Vec<Value> = grants.iter().map(grant_json).collect();
    let list = json!({"version": "2022-11-10", "status": "AVAILABLE", "grants": grants});
    Some(Cell::Text(BASE64_STANDARD.encode(list.to_string())))
}
