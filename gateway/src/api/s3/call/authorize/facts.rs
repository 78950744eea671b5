//! The values of the policy condition keys for an S3 request.

use super::Authorization;
use super::evaluate::AccessCheck;
use crate::api::s3::{reads_header, reads_parameter, route};
use crate::proxies::Peer;
use http::Method;
use ullage_model::retention::Mode;
use ullage_s3_policy::{Action, ConditionKey, Fact, Facts, eq_ignoring_case};
use ullage_s3_protocol::acl::{ACL_HEADER, OWNERSHIP_HEADER};
use ullage_s3_protocol::requests::write::OFFSET;
use ullage_s3_protocol::sigv4::{Scheme, Version};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::{ErrorCode, Head, S3Error};

const ENCRYPTION: &str = "x-amz-server-side-encryption";
const CLASS: &str = "x-amz-storage-class";
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The parts of a request that policies can see. They include only values that the connection, a trusted
/// proxy or the signature vouches for, and values that actually affect the operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestFacts<'a> {
    /// The request head as received.
    pub(crate) head: &'a Head<'a>,
    /// The head that the operation uses: the same as `head`, or one that was built from a form's fields.
    pub(crate) effective_head: &'a Head<'a>,
    /// The client that sent the request.
    pub(crate) peer: Peer,
    /// When the request arrived.
    pub(crate) now: UnixMs,
    /// Where the signature is in the request. `None` for an anonymous caller.
    pub(crate) scheme: Option<Scheme>,
    /// The signature version. `None` for an anonymous caller.
    pub(crate) signature: Option<Version>,
    /// Shared by all access decisions of the request.
    pub(crate) authorization: &'a Authorization,
}

impl RequestFacts<'_> {
    /// Returns AccessDenied, with an explanation if the cause is the limit on policy evaluation.
    pub(super) fn denied(&self) -> S3Error {
        if !self.authorization.evaluator.is_exhausted() {
            return match &*self.authorization.denial.lock() {
                Some(denial) => S3Error::denied(&denial.reason),
                None if self.scheme.is_none() => S3Error::denied("the request is not signed"),
                None => ErrorCode::AccessDenied.into(),
            };
        }
        S3Error::new(
            ErrorCode::AccessDenied,
            "Access Denied: the request exceeded the policy evaluation limit. Send fewer keys or shorter headers, or \
             simplify the wildcard patterns in the policies.",
        )
    }
}

impl AccessCheck<'_> {
    /// Returns a header of the effective head, or the query parameter that a presigner turned it into. A
    /// duplicate is rejected by the code that reads the header.
    fn amz(&self, name: &'static str) -> Fact<'_> {
        Fact::of(self.request.effective_head.amz(name).ok().flatten())
    }

    /// Returns a header only if the operation reads it. An ignored header must not satisfy a condition.
    fn effective_header(&self, name: &'static str) -> Fact<'_> {
        self.effective_header_with(name, name)
    }

    /// Like `effective_header`, for a header that is read by every operation that reads `companion`.
    fn effective_header_with(&self, companion: &str, name: &'static str) -> Fact<'_> {
        let head = self.request.effective_head;
        match self.amz(name) {
            Fact::One(value)
                if !value.is_empty() && (reads_header(head, companion) || reads_header(head, name)) =>
            {
                Fact::One(value)
            }
            _ => Fact::Absent,
        }
    }

    /// Returns a conditional header of a write.
    fn condition(&self, name: &'static str) -> Fact<'_> {
        let head = self.request.effective_head;
        let value = head.list_header(name).ok().flatten();
        Fact::of(
            value.filter(|value| {
                !value.is_empty() && route(head).is_ok_and(|operation| operation.conditional)
            }),
        )
    }

    /// The header protects the object in the request's path, not the source of a copy or a rename.
    fn if_match(&self) -> Fact<'_> {
        if self.need.of_existing && *self.request.effective_head.method() != Method::DELETE {
            return Fact::of(self.need.details.if_match.as_deref());
        }
        self.condition("if-match")
    }

    /// Only `*` prevents overwriting. With an ETag, the write replaces every object that has a different one.
    fn if_none_match(&self) -> Fact<'_> {
        match self.condition("if-none-match") {
            Fact::One(value) if value == "*" && !self.need.of_existing => Fact::One(value),
            _ => Fact::Absent,
        }
    }

    /// Returns the requested class, or else the bucket's default, so that omitting the header cannot evade a
    /// condition. An append does not use the default, because the object keeps its class.
    fn storage_class(&self) -> Fact<'_> {
        let head = self.request.effective_head;
        // Other operations ignore the offset, so it must not hide their class.
        let appends = || {
            route(head).is_ok_and(|operation| operation.name == "PutObject")
                && matches!(self.amz(OFFSET), Fact::One(offset) if offset.parse().is_ok_and(|it: u64| it > 0))
        };
        let default = self.bucket.and_then(|bucket| bucket.default_class());
        match self.effective_header(CLASS) {
            Fact::Absent if self.need.stores_data() && reads_header(head, CLASS) && !appends() => {
                Fact::of(default)
            }
            requested => requested,
        }
    }

    fn kms_key_names(&self) -> Fact<'_> {
        match self.kms_key {
            _ if !self.need.stores_data() => Fact::Absent,
            None => Fact::Unknown,
            Some([]) => Fact::Absent,
            Some(names) => Fact::Names(names.iter().map(|name| name.as_str().into()).collect()),
        }
    }

    /// Returns a tag of the existing object that the permission concerns, if there is one.
    fn existing_tag(&self, name: &str) -> Fact<'_> {
        match self.object {
            _ if !self.need.of_existing || !self.need.action.supports_object_tags() => Fact::Absent,
            None => Fact::Unknown,
            Some(object) => Fact::tag(&object.tags, name),
        }
    }

    fn header(&self, name: &'static str) -> Fact<'_> {
        Fact::of(self.request.head.header(name).ok().flatten())
    }

    /// Returns a listing parameter only if the operation reads it. An ignored parameter must not satisfy a
    /// condition.
    fn listing(&self, name: &str) -> Fact<'_> {
        let lists = matches!(
            self.need.action,
            Action::ListBucket | Action::ListBucketVersions | Action::ListBucketMultipartUploads
        );
        let head = self.request.head;
        let applies = lists && self.need.key.is_none() && reads_parameter(head, name);
        Fact::of(head.parameter(name).ok().flatten().filter(|_| applies))
    }

    /// Returns an option that is requested for a new object or bucket, or `None` if `key` is not such an
    /// option. A multipart upload sends its options only once, at the start.
    fn option(&self, key: &ConditionKey) -> Option<Fact<'_>> {
        let details = &self.need.details;
        let retention = details.retention;
        Some(match key {
            ConditionKey::Acl => self.effective_header(ACL_HEADER),
            ConditionKey::GrantRead => self.effective_header_with(ACL_HEADER, "x-amz-grant-read"),
            ConditionKey::GrantWrite => self.effective_header_with(ACL_HEADER, "x-amz-grant-write"),
            ConditionKey::GrantReadAcp => self.effective_header_with(ACL_HEADER, "x-amz-grant-read-acp"),
            ConditionKey::GrantWriteAcp => self.effective_header_with(ACL_HEADER, "x-amz-grant-write-acp"),
            ConditionKey::GrantFullControl => {
                self.effective_header_with(ACL_HEADER, "x-amz-grant-full-control")
            }
            ConditionKey::StorageClass => self.storage_class(),
            ConditionKey::ServerSideEncryption => self.effective_header(ENCRYPTION),
            ConditionKey::CustomerAlgorithm => {
                self.effective_header_with(ENCRYPTION, "x-amz-server-side-encryption-customer-algorithm")
            }
            ConditionKey::WebsiteRedirect => self.effective_header("x-amz-website-redirect-location"),
            ConditionKey::RequestObjectTag(name) if self.need.key.is_some() => Fact::tag(&details.tags, name),
            ConditionKey::RequestObjectTagKeys if self.need.key.is_some() => tag_keys(&details.tags),
            ConditionKey::LockMode => Fact::of(retention.map(|it| match it.mode {
                Mode::Governance => "GOVERNANCE",
                Mode::Compliance => "COMPLIANCE",
            })),
            ConditionKey::LockRetainUntil => Fact::of(retention.map(|it| UnixMs(it.until.0).iso8601())),
            ConditionKey::LockRemainingDays => {
                let remaining_ms = retention.map(|it| it.until.0.saturating_sub(self.request.now.0));
                Fact::of(remaining_ms.map(|ms| ms.div_ceil(DAY_MS).to_string()))
            }
            ConditionKey::LockLegalHold => {
                Fact::of(details.legal_hold.map(|is_on| if is_on { "ON" } else { "OFF" }))
            }
            _ => return None,
        })
    }

    /// Returns the condition keys that describe the caller and its signature.
    fn caller_fact(&self, key: &ConditionKey) -> Fact<'_> {
        let (user, delivery) = (self.caller.as_user(), self.caller.as_delivery());
        match key {
            ConditionKey::PrincipalTag(name) => {
                let mut tags = user.into_iter().flat_map(|user| user.tags());
                Fact::of(
                    tags.find(|(key, _)| eq_ignoring_case(key, name))
                        .map(|(_, value)| value.as_str()),
                )
            }
            ConditionKey::TokenIssueTime => {
                Fact::of(user.and_then(|user| user.token_issued()).map(UnixMs::iso8601))
            }
            ConditionKey::Other(name) => match user.map(|user| user.session_values(name)) {
                Some(Fact::Absent) | None => self.caller.principal().fact(key),
                Some(fact) => fact,
            },
            ConditionKey::SourceArn => Fact::of(delivery.map(|it| it.source_arn.as_str())),
            ConditionKey::SourceAccount => Fact::of(delivery.map(|it| it.source_account.to_string())),
            ConditionKey::SourceIp if delivery.is_none() => self.request.peer.source_ip(),
            ConditionKey::SecureTransport => {
                Fact::text((self.request.peer.is_secure || delivery.is_some()).to_string())
            }
            ConditionKey::TlsVersion => Fact::of(self.request.peer.tls_version),
            ConditionKey::ContentSha256 => match (self.amz("x-amz-content-sha256"), self.request.scheme) {
                // A request that is signed in advance has an unsigned payload, whether or not it declares
                // that.
                (Fact::Absent, Some(Scheme::Presigned | Scheme::Form)) => Fact::text("UNSIGNED-PAYLOAD"),
                (declared, _) => declared,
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
            ConditionKey::SignatureAge => Fact::of(self.signature_age_ms().map(|ms| ms.to_string())),
            _ => self.caller.principal().fact(key),
        }
    }

    fn signature_age_ms(&self) -> Option<u64> {
        let date = match (self.request.signature?, self.request.scheme?) {
            (Version::Four, Scheme::Presigned) => self.request.head.parameter("X-Amz-Date"),
            (Version::Four, Scheme::Header) => self.request.head.header("x-amz-date"),
            _ => return None,
        };
        Some(
            self.request
                .now
                .0
                .saturating_sub(UnixMs::parse_amz_date(date.ok()??)?.0),
        )
    }
}

fn tag_keys(tags: &[(String, String)]) -> Fact<'_> {
    Fact::set(tags.iter().map(|(key, _)| key.as_str()))
}

impl Facts for AccessCheck<'_> {
    fn fact(&self, key: &ConditionKey) -> Fact<'_> {
        if let Some(option) = self.option(key) {
            return if self.continues_upload {
                Fact::Unknown
            } else {
                option
            };
        }
        let details = &self.need.details;
        match key {
            ConditionKey::CurrentTime => Fact::text(self.request.now.iso8601()),
            ConditionKey::EpochTime => Fact::text(self.request.now.seconds().to_string()),
            ConditionKey::RequestedRegion => Fact::text(self.region),
            ConditionKey::ResourceAccount | ConditionKey::S3ResourceAccount => {
                let account = self
                    .bucket
                    .map(|bucket| bucket.account())
                    .or(self.caller.account());
                Fact::of(account.map(|account| account.to_string()))
            }
            ConditionKey::Referer => self.header("referer"),
            ConditionKey::UserAgent => self.header("user-agent"),
            ConditionKey::Prefix => details
                .prefix
                .as_deref()
                .map_or_else(|| self.listing("prefix"), Fact::text),
            ConditionKey::Delimiter => self.listing("delimiter"),
            ConditionKey::MaxKeys => self.listing("max-keys"),
            ConditionKey::VersionId => Fact::of(details.version.as_deref()),
            ConditionKey::CopySource => Fact::of(details.copy_source.as_deref()),
            ConditionKey::MetadataDirective => self.effective_header("x-amz-metadata-directive"),
            ConditionKey::LocationConstraint => Fact::of(details.location.as_deref()),
            ConditionKey::ObjectOwnership => self.effective_header(OWNERSHIP_HEADER),
            ConditionKey::RequestTag(name)
                if self.need.key.is_none() && self.need.action != Action::UntagResource =>
            {
                Fact::tag(&details.tags, name)
            }
            ConditionKey::TagKeys if self.need.key.is_none() => tag_keys(&details.tags),
            ConditionKey::ExistingObjectTag(name) => self.existing_tag(name),
            ConditionKey::IfMatch => self.if_match(),
            ConditionKey::IfNoneMatch => self.if_none_match(),
            ConditionKey::KmsKeyId => self.kms_key_names(),
            ConditionKey::ObjectCreation if self.need.action == Action::PutObject => {
                let prepares = ["uploads", "partNumber"]
                    .into_iter()
                    .any(|name| reads_parameter(self.request.effective_head, name));
                Fact::text((!prepares).to_string())
            }
            _ => self.caller_fact(key),
        }
    }

    fn resource_is_prefix(&self) -> bool {
        self.need.details.key_is_prefix
    }

    fn caller_version(&self) -> u64 {
        self.caller.actor.settings_version
    }
}
