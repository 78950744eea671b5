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

/// Retentions that begin with an event.
pub(super) const EVENT_HOLD: &[RefusedHeader] = &[
    unless("x-amz-object-lock-event-hold", &["OFF"]),
    always("x-amz-object-lock-event-hold-duration-days"),
    always("x-amz-object-lock-event-hold-duration-years"),
];

/// A part of an object in place of the whole.
pub(super) const CONTENT_RANGE: &[RefusedHeader] = &[always("content-range")];

/// Bytes that are to be written into an object.
pub(super) const INTO_OBJECT: &[RefusedHeader] =
    &[always("content-range"), always("x-amz-write-offset-bytes")];

/// Buckets of kinds that there are none of here.
pub(super) const OTHER_BUCKETS: &[RefusedHeader] = &[unless("x-amz-bucket-namespace", &["global"])];

/// The end of an upload that was begun at a time.
pub(super) const CONDITION_OF_ABORT: &[RefusedHeader] = &[always("x-amz-if-match-initiated-time")];

/// In the head of a form, which says where the form goes; its fields say the rest.
pub(super) const FIELDS_OF_FORMS: &[RefusedHeader] = &[always("x-amz-acl")];
