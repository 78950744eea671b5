//! S3 headers that Ullage does not implement. An operation rejects those that apply to it, because ignoring
//! them would change what is stored or returned. Other operations ignore them, as S3 does.

/// A header that an operation rejects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RejectedHeader {
    /// In lower case.
    pub name: &'static str,
    /// Values that are accepted because they request the default behaviour.
    pub unless: &'static [&'static str],
}

const fn always(name: &'static str) -> RejectedHeader {
    RejectedHeader { name, unless: &[] }
}

const fn unless(name: &'static str, unless: &'static [&'static str]) -> RejectedHeader {
    RejectedHeader { name, unless }
}

/// Retention periods that start with an event.
pub(super) const EVENT_HOLD: &[RejectedHeader] = &[
    unless("x-amz-object-lock-event-hold", &["OFF"]),
    always("x-amz-object-lock-event-hold-duration-days"),
    always("x-amz-object-lock-event-hold-duration-years"),
];

/// Partial uploads of an object.
pub(super) const CONTENT_RANGE: &[RejectedHeader] = &[always("content-range")];

/// Writes at an offset within an object.
pub(super) const WRITE_AT_OFFSET: &[RejectedHeader] =
    &[always("content-range"), always("x-amz-write-offset-bytes")];

/// Unsupported bucket types.
pub(super) const UNSUPPORTED_BUCKET_TYPES: &[RejectedHeader] =
    &[unless("x-amz-bucket-namespace", &["global"])];

/// Aborting an upload only if it was initiated at a given time.
pub(super) const CONDITIONAL_ABORT: &[RejectedHeader] = &[always("x-amz-if-match-initiated-time")];

/// Headers that a POST form must send as form fields. Its HTTP head only specifies the destination.
pub(super) const FORM_FIELDS: &[RejectedHeader] = &[always("x-amz-acl")];
