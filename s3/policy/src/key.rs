//! Condition keys, and the interface through which a request supplies their values.

use super::{PolicyError, Result};
use std::borrow::Cow;
use std::fmt;

/// The value of a condition key in a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact<'a> {
    /// The request has no value for the key.
    Absent,
    /// The value is not known yet, because the target object has not been looked up.
    Unknown,
    /// A single value.
    One(Cow<'a, str>),
    /// A set of values, which may be empty. Used only for multivalued keys.
    Many(Vec<Cow<'a, str>>),
    /// A single value with several equivalent names, the canonical one first. A condition may match any of
    /// them.
    Names(Vec<Cow<'a, str>>),
    /// The values of several tags or claims whose names differ only in case. A Deny applies if its condition holds for any of
    /// them, an Allow only if it holds for all.
    Ambiguous(Vec<Cow<'a, str>>),
    /// The request has a value that cannot be determined, such as the address of an untrusted proxy's client. Every condition on
    /// it holds in a Deny, and none in an Allow.
    Concealed,
}

impl<'a> Fact<'a> {
    pub fn text(value: impl Into<Cow<'a, str>>) -> Self {
        Self::One(value.into())
    }

    /// Creates a multivalued fact, or `Absent` if there are no values.
    pub fn set(values: impl IntoIterator<Item = impl Into<Cow<'a, str>>>) -> Self {
        let values: Vec<Cow<'a, str>> = values.into_iter().map(Into::into).collect();
        if values.is_empty() {
            Self::Absent
        } else {
            Self::Many(values)
        }
    }

    /// Creates a single-valued fact, or `Absent` for `None`.
    pub fn of(value: Option<impl Into<Cow<'a, str>>>) -> Self {
        value.map_or(Self::Absent, |value| Self::One(value.into()))
    }

    /// Returns the value of the tag with this key, ignoring the case of the key.
    pub fn tag(tags: &'a [(String, String)], key: &str) -> Self {
        let matching = tags.iter().filter(|(other, _)| eq_ignoring_case(other, key));
        let mut values: Vec<_> = matching.map(|(_, value)| Cow::Borrowed(value.as_str())).collect();
        values.dedup();
        match values.len() {
            0 | 1 => Self::of(values.pop()),
            _ => Self::Ambiguous(values),
        }
    }

    pub fn values(&self) -> &[Cow<'a, str>] {
        match self {
            Self::Absent | Self::Unknown | Self::Concealed => &[],
            Self::One(value) => std::slice::from_ref(value),
            Self::Many(values) | Self::Names(values) | Self::Ambiguous(values) => values,
        }
    }
}

/// Compares the names of condition keys, or the tag keys in them, which may contain letters of any alphabet.
pub fn eq_ignoring_case(one: &str, other: &str) -> bool {
    if one.is_ascii() || other.is_ascii() {
        return one.eq_ignore_ascii_case(other);
    }
    let lower = |text| str::chars(text).flat_map(char::to_lowercase);
    lower(one).eq(lower(other))
}

/// The request context, which supplies the values of condition keys. Numbers are decimal, times are ISO 8601
/// or seconds since 1970, and booleans are `true` or `false`.
pub trait Facts: fmt::Debug {
    /// Returns the request's value for `key`.
    fn fact(&self, key: &ConditionKey) -> Fact<'_>;

    /// Whether the request is for every resource that starts with the named one.
    fn resource_is_prefix(&self) -> bool {
        false
    }

    /// Changes when the caller's settings are reloaded during a request, which invalidates cached results of conditions.
    fn caller_version(&self) -> u64 {
        0
    }
}

/// The type of a key's value, which determines the operators that it can be used with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Number,
    /// A timestamp.
    Date,
    /// A timestamp in seconds, which can also be compared as a number.
    Epoch,
    Bool,
    Address,
    Arn,
    /// A set of strings.
    Set,
    /// Untyped: the operator determines how the value is interpreted.
    Any,
}

const REQUEST_OBJECT_TAG: &str = "s3:RequestObjectTag";
const EXISTING_OBJECT_TAG: &str = "s3:ExistingObjectTag";
const PRINCIPAL_TAG: &str = "aws:PrincipalTag";
const REQUEST_TAG: &str = "aws:RequestTag";

macro_rules! keys {
    ($($(#[$doc:meta])* $variant:ident $name:literal $kind:ident;)*) => {
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub enum ConditionKey {
            $($(#[$doc])* $variant,)*
            /// The value of a tag that the request sets: `s3:RequestObjectTag/KEY`.
            RequestObjectTag(String),
            /// The value of an existing tag on the object: `s3:ExistingObjectTag/KEY`.
            ExistingObjectTag(String),
            /// The value of one of the caller's tags: `aws:PrincipalTag/KEY`.
            PrincipalTag(String),
            /// The value of a tag for a new bucket, user or role: `aws:RequestTag/KEY`.
            RequestTag(String),
            /// Any other key, by its name. The module `other_keys` defines where each is valid.
            Other(String),
        }

        impl ConditionKey {
            /// Keys with a fixed name.
            const NAMED: &[(&str, Self, Kind)] = &[$(($name, Self::$variant, Kind::$kind)),*];

            /// Returns the key's name. For tag keys, this is the part before the slash.
            pub fn name(&self) -> &str {
                match self {
                    $(Self::$variant => $name,)*
                    Self::RequestObjectTag(_) => REQUEST_OBJECT_TAG,
                    Self::ExistingObjectTag(_) => EXISTING_OBJECT_TAG,
                    Self::PrincipalTag(_) => PRINCIPAL_TAG,
                    Self::RequestTag(_) => REQUEST_TAG,
                    Self::Other(name) => name,
                }
            }

            pub(super) fn kind(&self) -> Kind {
                match self {
                    $(Self::$variant => Kind::$kind,)*
                    Self::RequestObjectTag(_) | Self::ExistingObjectTag(_) => Kind::Text,
                    Self::PrincipalTag(_) | Self::RequestTag(_) | Self::Other(_) => Kind::Any,
                }
            }
        }
    };
}

keys! {
    /// The client's IP address.
    SourceIp "aws:SourceIp" Address;
    /// Whether the request used TLS.
    SecureTransport "aws:SecureTransport" Bool;
    /// The time of the request.
    CurrentTime "aws:CurrentTime" Date;
    /// The time of the request, in seconds since 1970.
    EpochTime "aws:EpochTime" Epoch;
    /// The user name. Absent for root and anonymous callers.
    Username "aws:username" Text;
    /// The caller's ID.
    Userid "aws:userid" Text;
    /// The caller's ARN.
    PrincipalArn "aws:PrincipalArn" Arn;
    /// The `Referer` header.
    Referer "aws:Referer" Text;
    /// The `User-Agent` header.
    UserAgent "aws:UserAgent" Text;
    /// The `prefix` parameter of a listing.
    Prefix "s3:prefix" Text;
    /// The `delimiter` parameter of a listing.
    Delimiter "s3:delimiter" Text;
    /// The `max-keys` parameter of a listing.
    MaxKeys "s3:max-keys" Number;
    /// The version ID in the request.
    VersionId "s3:VersionId" Text;
    /// The requested canned ACL.
    Acl "s3:x-amz-acl" Text;
    /// The source of a copy, as `bucket/key`.
    CopySource "s3:x-amz-copy-source" Text;
    /// COPY or REPLACE.
    MetadataDirective "s3:x-amz-metadata-directive" Text;
    /// The payload hash that the signature covers.
    ContentSha256 "s3:x-amz-content-sha256" Text;
    /// The signature version.
    SignatureVersion "s3:signatureversion" Text;
    /// How the request carries its signature.
    AuthType "s3:authType" Text;
    /// The requested storage class.
    StorageClass "s3:x-amz-storage-class" Text;
    /// The requested server-side encryption.
    ServerSideEncryption "s3:x-amz-server-side-encryption" Text;
    /// The requested region.
    LocationConstraint "s3:LocationConstraint" Text;
    /// The keys of the tags that the request sets.
    RequestObjectTagKeys "s3:RequestObjectTagKeys" Set;

    /// The caller's account.
    PrincipalAccount "aws:PrincipalAccount" Text;
    /// The caller's principal type.
    PrincipalType "aws:PrincipalType" Text;
    /// Whether the caller is one of the store's own services.
    PrincipalIsService "aws:PrincipalIsAWSService" Bool;
    /// The name of that service.
    PrincipalServiceName "aws:PrincipalServiceName" Text;
    /// Whether a service is calling with the caller's credentials. Never true in Ullage.
    ViaService "aws:ViaAWSService" Bool;
    /// When temporary credentials were issued.
    TokenIssueTime "aws:TokenIssueTime" Date;
    /// The account that owns the bucket.
    ResourceAccount "aws:ResourceAccount" Text;
    /// S3's own name for `aws:ResourceAccount`.
    S3ResourceAccount "s3:ResourceAccount" Text;
    /// The source bucket of a delivery by the store.
    SourceArn "aws:SourceArn" Arn;
    /// The account that owns that source bucket.
    SourceAccount "aws:SourceAccount" Text;
    /// The gateway's region.
    RequestedRegion "aws:RequestedRegion" Text;
    /// The keys of the tags for a new bucket, user or role.
    TagKeys "aws:TagKeys" Any;
    /// The TLS version.
    TlsVersion "s3:TlsVersion" Number;
    /// Milliseconds since a URL or a form was signed.
    SignatureAge "s3:signatureAge" Number;
    /// The grantees of the READ permission.
    GrantRead "s3:x-amz-grant-read" Text;
    /// The grantees of the WRITE permission.
    GrantWrite "s3:x-amz-grant-write" Text;
    /// The grantees of the READ_ACP permission.
    GrantReadAcp "s3:x-amz-grant-read-acp" Text;
    /// The grantees of the WRITE_ACP permission.
    GrantWriteAcp "s3:x-amz-grant-write-acp" Text;
    /// The grantees of the FULL_CONTROL permission.
    GrantFullControl "s3:x-amz-grant-full-control" Text;
    /// The object ownership of a new bucket.
    ObjectOwnership "s3:x-amz-object-ownership" Text;
    /// The KMS key that encrypts the data.
    KmsKeyId "s3:x-amz-server-side-encryption-aws-kms-key-id" Arn;
    /// The algorithm for a customer-provided key (SSE-C).
    CustomerAlgorithm "s3:x-amz-server-side-encryption-customer-algorithm" Text;
    /// The website redirect location.
    WebsiteRedirect "s3:x-amz-website-redirect-location" Text;
    /// The requested retention mode.
    LockMode "s3:object-lock-mode" Text;
    /// The requested retain-until date.
    LockRetainUntil "s3:object-lock-retain-until-date" Date;
    /// The number of days until that date, rounded up.
    LockRemainingDays "s3:object-lock-remaining-retention-days" Number;
    /// The requested legal hold status.
    LockLegalHold "s3:object-lock-legal-hold" Text;
    /// The `If-Match` header of a write.
    IfMatch "s3:if-match" Text;
    /// The `If-None-Match` header of a write, if it is `*`.
    IfNoneMatch "s3:if-none-match" Text;
    /// Whether the request creates an object, as opposed to a multipart upload or a part.
    ObjectCreation "s3:ObjectCreationOperation" Bool;
    /// Always absent: Ullage has no multi-factor authentication.
    MultiFactorAuthPresent "aws:MultiFactorAuthPresent" Bool;
    /// Always absent: Ullage has no multi-factor authentication.
    MultiFactorAuthAge "aws:MultiFactorAuthAge" Number;
    /// Always absent: Ullage has no organizations.
    PrincipalOrgId "aws:PrincipalOrgID" Text;
    /// Always absent: Ullage has no VPCs.
    SourceVpc "aws:SourceVpc" Text;
    /// Always absent: Ullage has no VPCs.
    SourceVpce "aws:SourceVpce" Text;
    /// Always absent: Ullage has no VPCs.
    VpcSourceIp "aws:VpcSourceIp" Address;
    /// Always absent: Ullage has no access points.
    AccessPointArn "s3:DataAccessPointArn" Arn;
    /// Always absent: Ullage has no access points.
    AccessPointAccount "s3:DataAccessPointAccount" Text;
}

impl ConditionKey {
    /// Parses a key name, ignoring case.
    ///
    /// # Errors
    /// If the name has no service or provider prefix.
    pub(super) fn parse(name: &str) -> Result<Self> {
        if let Some((family, tag)) = name.split_once('/').filter(|(_, tag)| !tag.is_empty()) {
            let families = [
                Self::RequestObjectTag,
                Self::ExistingObjectTag,
                Self::PrincipalTag,
                Self::RequestTag,
            ];
            let mut keys = families.into_iter().map(|key| key(tag.to_owned()));
            if let Some(key) = keys.find(|key| key.name().eq_ignore_ascii_case(family)) {
                return Ok(key);
            }
        }
        match Self::NAMED
            .iter()
            .find(|(known, ..)| known.eq_ignore_ascii_case(name))
        {
            Some((_, key, _)) => Ok(key.clone()),
            None if name.contains(':') => Ok(Self::Other(name.to_owned())),
            None => Err(invalid(name)),
        }
    }

    /// Returns whether a policy may use the key as a variable (`${key}`). It must have a single value that is
    /// known before the object is looked up.
    pub(super) fn is_variable(&self) -> bool {
        self.kind() != Kind::Set && !matches!(self, Self::ExistingObjectTag(_))
    }

    /// Returns whether the key has the same value in all decisions of one request, regardless of action,
    /// bucket and object.
    pub(super) fn is_request_wide(&self) -> bool {
        matches!(
            self,
            Self::SourceIp
                | Self::SecureTransport
                | Self::CurrentTime
                | Self::EpochTime
                | Self::Username
                | Self::Userid
                | Self::PrincipalArn
                | Self::Referer
                | Self::UserAgent
                | Self::SignatureVersion
                | Self::AuthType
                | Self::PrincipalAccount
                | Self::PrincipalType
                | Self::PrincipalIsService
                | Self::PrincipalServiceName
                | Self::ViaService
                | Self::TokenIssueTime
                | Self::SourceArn
                | Self::SourceAccount
                | Self::RequestedRegion
                | Self::TlsVersion
                | Self::SignatureAge
                | Self::MultiFactorAuthPresent
                | Self::MultiFactorAuthAge
                | Self::PrincipalOrgId
                | Self::SourceVpc
                | Self::SourceVpce
                | Self::VpcSourceIp
                | Self::AccessPointArn
                | Self::AccessPointAccount
                | Self::PrincipalTag(_)
                | Self::Other(_)
        )
    }

    /// Returns the cost of looking up the key's value, in budget steps.
    pub(super) fn lookup_steps(&self) -> usize {
        match self {
            // The name is compared with up to 50 others, which is slow for non-ASCII text.
            Self::RequestObjectTag(name)
            | Self::ExistingObjectTag(name)
            | Self::PrincipalTag(name)
            | Self::RequestTag(name)
            | Self::Other(name) => 16 + name.len() * if name.is_ascii() { 1 } else { 32 },
            _ if self.is_request_wide() => 8,
            _ => 32,
        }
    }
}

impl fmt::Display for ConditionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RequestObjectTag(tag)
            | Self::ExistingObjectTag(tag)
            | Self::PrincipalTag(tag)
            | Self::RequestTag(tag) => write!(f, "{}/{tag}", self.name()),
            _ => f.write_str(self.name()),
        }
    }
}

pub(super) fn invalid(name: &str) -> PolicyError {
    PolicyError::new(format!(
        "Policy has an invalid condition key or variable: {name}."
    ))
}
