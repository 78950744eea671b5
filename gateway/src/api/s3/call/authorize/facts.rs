//! What conditions of policies may ask of a request.

use super::Need;
use crate::api::s3::sigv4::{Scheme, Version};
use crate::api::s3::{Head, reads_header, reads_parameter};
use crate::policy::{Action, ConditionKey, Fact, Facts, Principal};
use crate::proxies::Peer;
use crate::time::UnixMs;
use std::borrow::Cow;
use ullage_model::namespace::rows::Metadata;

/// A request, as far as policies see it. Only what the connection, a trusted proxy or the signature vouches for, or what
/// acts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestFacts<'a> {
    /// Its head, as it came.
    pub(crate) head: &'a Head<'a>,
    /// The head that acts: the same, or the one that a form's fields come to.
    pub(crate) acting: &'a Head<'a>,
    /// Who sent it.
    pub(crate) peer: Peer,
    /// When it came.
    pub(crate) now: UnixMs,
    /// Where its signature stands; none of an anonymous caller.
    pub(crate) scheme: Option<Scheme>,
    /// How the signature was made; none of an anonymous caller.
    pub(crate) signature: Option<Version>,
}

/// The facts of one need.
#[derive(Debug)]
pub(crate) struct NeedFacts<'a> {
    pub(crate) request: &'a RequestFacts<'a>,
    pub(crate) principal: &'a Principal<'a>,
    pub(crate) need: &'a Need,
    /// The object, once it is known.
    pub(crate) object: Option<&'a Metadata>,
}

impl NeedFacts<'_> {
    /// A header that acts, or the query parameter that a presigner made of it. One that stands twice is refused by
    /// whoever reads it.
    fn amz(&self, name: &'static str) -> Fact<'_> {
        Fact::of(self.request.acting.amz(name).ok().flatten())
    }

    /// A header of what is done. Where it is ignored, it opens nothing either.
    fn acting(&self, name: &'static str) -> Fact<'_> {
        if reads_header(self.request.acting, name) {
            self.amz(name)
        } else {
            Fact::Absent
        }
    }

    /// A tag of the object that the need is about, if it is about one that is there.
    fn existing_tag(&self, name: &str) -> Fact<'_> {
        match self.object {
            _ if !self.need.of_existing || !self.need.action.knows_object_tags() => Fact::Absent,
            None => Fact::Unknown,
            Some(object) => {
                let found = object.tags.iter().find(|(key, _)| key == name);
                Fact::of(found.map(|(_, value)| value.as_str()))
            }
        }
    }

    fn header(&self, name: &'static str) -> Fact<'_> {
        Fact::of(self.request.head.header(name).ok().flatten())
    }

    /// A parameter of a listing. Where it is ignored, it opens nothing either.
    fn listing(&self, name: &str) -> Fact<'_> {
        let lists = matches!(
            self.need.action,
            Action::ListBucket | Action::ListBucketVersions | Action::ListBucketMultipartUploads
        );
        let head = self.request.head;
        let counts = lists && self.need.key.is_none() && reads_parameter(head, name);
        Fact::of(head.parameter(name).ok().flatten().filter(|_| counts))
    }
}

fn owned<'a>(text: impl Into<String>) -> Fact<'a> {
    Fact::One(Cow::Owned(text.into()))
}

impl Facts for NeedFacts<'_> {
    fn fact(&self, key: &ConditionKey) -> Fact<'_> {
        let details = &self.need.details;
        match key {
            ConditionKey::SourceIp => owned(self.request.peer.address.to_string()),
            ConditionKey::SecureTransport => owned(self.request.peer.is_secure.to_string()),
            ConditionKey::CurrentTime => owned(self.request.now.iso8601()),
            ConditionKey::EpochTime => owned(self.request.now.seconds().to_string()),
            ConditionKey::Referer => self.header("referer"),
            ConditionKey::UserAgent => self.header("user-agent"),
            ConditionKey::Prefix => self.listing("prefix"),
            ConditionKey::Delimiter => self.listing("delimiter"),
            ConditionKey::MaxKeys => self.listing("max-keys"),
            ConditionKey::VersionId => Fact::of(details.version.as_deref()),
            ConditionKey::Acl => match self.acting("x-amz-acl") {
                Fact::One(name) if name.is_empty() => Fact::Absent,
                fact => fact,
            },
            ConditionKey::CopySource => Fact::of(details.copy_source.as_deref()),
            ConditionKey::MetadataDirective => self.acting("x-amz-metadata-directive"),
            ConditionKey::ContentSha256 => match (self.amz("x-amz-content-sha256"), self.request.scheme) {
                // What is signed beforehand does not know its payload, whether it says so or not.
                (Fact::Absent, Some(Scheme::Presigned | Scheme::Form)) => {
                    Fact::One(Cow::Borrowed("UNSIGNED-PAYLOAD"))
                }
                (details, _) => details,
            },
            ConditionKey::SignatureVersion => Fact::of(self.request.signature.map(|version| match version {
                Version::Two => "AWS",
                Version::Four => "AWS4-HMAC-SHA256",
            })),
            ConditionKey::AuthType => Fact::of(self.request.scheme.map(|scheme| match scheme {
                Scheme::Header => "REST-HEADER",
                Scheme::Presigned => "REST-QUERY-STRING",
                Scheme::Form => "POST",
            })),
            ConditionKey::StorageClass => self.acting("x-amz-storage-class"),
            ConditionKey::ServerSideEncryption => self.acting("x-amz-server-side-encryption"),
            ConditionKey::LocationConstraint => Fact::of(details.location.as_deref()),
            ConditionKey::RequestObjectTag(name) => {
                let found = details.tags.iter().find(|(key, _)| key == name);
                Fact::of(found.map(|(_, value)| value.as_str()))
            }
            ConditionKey::ExistingObjectTag(name) => self.existing_tag(name),
            ConditionKey::RequestObjectTagKeys if details.tags.is_empty() => Fact::Absent,
            ConditionKey::RequestObjectTagKeys => {
                let names = details.tags.iter().map(|(key, _)| Cow::Borrowed(key.as_str()));
                Fact::Many(names.collect())
            }
            _ => self.principal.fact(key),
        }
    }
}
