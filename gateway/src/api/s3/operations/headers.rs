//! Headers that S3 has and nothing here does. An operation refuses those that are its own, because ignoring them would change what is
//! stored or answered. For all others they say nothing, as in S3.

/// A header that an operation refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusedHeader {
    /// Its name, in lower case.
    pub name: &'static str,
    /// Values that ask for what is done anyway.
    pub unless: &'static [&'static str],
}

const fn always(name: &'static str) -> RefusedHeader {
    RefusedHeader { name, unless: &[] }
}

const fn unless(name: &'static str, unless: &'static [&'static str]) -> RefusedHeader {
    RefusedHeader { name, unless }
}

/// Access control lists other than canned ones.
pub(super) const GRANTS: &[RefusedHeader] = &[
    always("x-amz-grant-full-control"),
    always("x-amz-grant-read"),
    always("x-amz-grant-read-acp"),
    always("x-amz-grant-write"),
    always("x-amz-grant-write-acp"),
];

/// Encryption with keys that come with each request.
pub(super) const CUSTOMER_KEYS: &[RefusedHeader] = &[
    always("x-amz-server-side-encryption-customer-algorithm"),
    always("x-amz-server-side-encryption-customer-key"),
    always("x-amz-server-side-encryption-customer-key-md5"),
];

/// The same of what is copied.
pub(super) const CUSTOMER_KEYS_OF_SOURCE: &[RefusedHeader] = &[
    always("x-amz-copy-source-server-side-encryption-customer-algorithm"),
    always("x-amz-copy-source-server-side-encryption-customer-key"),
    always("x-amz-copy-source-server-side-encryption-customer-key-md5"),
];

/// Encryption with the keys of a KMS. `AES256` is what is done anyway.
pub(super) const KMS: &[RefusedHeader] = &[
    unless(ENCRYPTION, &["AES256"]),
    always("x-amz-server-side-encryption-aws-kms-key-id"),
    always("x-amz-server-side-encryption-context"),
];

/// Says how an object is to be encrypted.
pub(crate) const ENCRYPTION: &str = "x-amz-server-side-encryption";

/// Retentions that begin with an event.
pub(super) const EVENT_HOLD: &[RefusedHeader] = &[
    unless("x-amz-object-lock-event-hold", &["OFF"]),
    always("x-amz-object-lock-event-hold-duration-days"),
    always("x-amz-object-lock-event-hold-duration-years"),
];

/// Bytes that are to be written into an object.
pub(super) const INTO_OBJECT: &[RefusedHeader] =
    &[always("content-range"), always("x-amz-write-offset-bytes")];

/// Buckets of kinds that there are none of here.
pub(super) const OTHER_BUCKETS: &[RefusedHeader] = &[
    unless("x-amz-bucket-namespace", &["global"]),
    unless("x-amz-bucket-object-lock-enabled", &["false"]),
];

/// The end of an upload that was begun at a time.
pub(super) const CONDITION_OF_ABORT: &[RefusedHeader] = &[always("x-amz-if-match-initiated-time")];

/// In the head of a form, which says where the form goes; its fields say the rest.
pub(super) const FIELDS_OF_FORMS: &[RefusedHeader] = &[always("x-amz-acl")];
