//! The actions of S3 and other services, the kind of resource that each applies to, and action patterns.

use super::budget::Budget;
use super::pattern::{Pattern, Syntax};
use super::{PolicyError, Result};
use std::sync::LazyLock;

/// The kind of resource that an action applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    /// The service as a whole. Any resource in a statement applies.
    Service,
    Bucket,
    Object,
}

/// The action that a caller wants to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedAction<'a> {
    /// An S3 action.
    S3(Action),
    /// An action of another service, by its full name, such as `iam:CreateUser`.
    Other(&'a str),
}

macro_rules! actions {
    ($($name:ident $level:ident;)*) => {
        /// An S3 action, named without the `s3:` prefix.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[allow(missing_docs)] // Amazon's service authorization reference documents the actions under these names.
        pub enum Action { $($name,)* }

        impl Action {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the name without the `s3:` prefix.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            /// Returns whether conditions on this action may test the target object's tags
            /// (`s3:ExistingObjectTag`).
            pub fn supports_object_tags(self) -> bool {
                matches!(
                    self,
                    Self::GetObject
                        | Self::GetObjectVersion
                        | Self::GetObjectAttributes
                        | Self::GetObjectVersionAttributes
                        | Self::GetObjectAcl
                        | Self::GetObjectVersionAcl
                        | Self::PutObjectAcl
                        | Self::PutObjectVersionAcl
                        | Self::GetObjectTagging
                        | Self::GetObjectVersionTagging
                        | Self::PutObjectTagging
                        | Self::PutObjectVersionTagging
                        | Self::DeleteObjectTagging
                        | Self::DeleteObjectVersionTagging
                )
            }

            fn bit(self) -> u128 {
                1 << self as u32
            }

            pub(super) fn level(self) -> Level {
                match self { $(Self::$name => Level::$level,)* }
            }
        }
    };
}

// All bucket and object actions are listed, whether or not Ullage implements them, because a policy written
// for Amazon may name them. Actions for access points, jobs, dashboards and other resources that do not exist
// in Ullage are omitted.
actions! {
    ListAllMyBuckets Service;
    CreateReservation Service;
    DeleteReservation Service;
    ListReservations Service;
    GetAccountPublicAccessBlock Service;
    PutAccountPublicAccessBlock Service;

    CreateBucket Bucket;
    DeleteBucket Bucket;
    ListBucket Bucket;
    ListBucketVersions Bucket;
    ListBucketMultipartUploads Bucket;
    GetBucketLocation Bucket;
    GetBucketPolicy Bucket;
    PutBucketPolicy Bucket;
    DeleteBucketPolicy Bucket;
    GetBucketPolicyStatus Bucket;
    GetBucketAcl Bucket;
    PutBucketAcl Bucket;
    GetBucketCORS Bucket;
    PutBucketCORS Bucket;
    GetBucketTagging Bucket;
    PutBucketTagging Bucket;
    GetBucketVersioning Bucket;
    PutBucketVersioning Bucket;
    GetBucketLogging Bucket;
    PutBucketLogging Bucket;
    GetBucketNotification Bucket;
    PutBucketNotification Bucket;
    GetBucketWebsite Bucket;
    PutBucketWebsite Bucket;
    DeleteBucketWebsite Bucket;
    GetBucketRequestPayment Bucket;
    PutBucketRequestPayment Bucket;
    GetBucketObjectLockConfiguration Bucket;
    PutBucketObjectLockConfiguration Bucket;
    GetBucketOwnershipControls Bucket;
    PutBucketOwnershipControls Bucket;
    GetBucketPublicAccessBlock Bucket;
    PutBucketPublicAccessBlock Bucket;
    GetEncryptionConfiguration Bucket;
    PutEncryptionConfiguration Bucket;
    GetLifecycleConfiguration Bucket;
    PutLifecycleConfiguration Bucket;
    GetReplicationConfiguration Bucket;
    PutReplicationConfiguration Bucket;
    GetAccelerateConfiguration Bucket;
    PutAccelerateConfiguration Bucket;
    GetAnalyticsConfiguration Bucket;
    PutAnalyticsConfiguration Bucket;
    GetInventoryConfiguration Bucket;
    PutInventoryConfiguration Bucket;
    GetMetricsConfiguration Bucket;
    PutMetricsConfiguration Bucket;
    GetIntelligentTieringConfiguration Bucket;
    PutIntelligentTieringConfiguration Bucket;

    GetObject Object;
    GetObjectVersion Object;
    GetObjectAttributes Object;
    GetObjectVersionAttributes Object;
    GetObjectTorrent Object;
    GetObjectVersionTorrent Object;
    PutObject Object;
    DeleteObject Object;
    DeleteObjectVersion Object;
    AbortMultipartUpload Object;
    ListMultipartUploadParts Object;
    GetObjectAcl Object;
    GetObjectVersionAcl Object;
    PutObjectAcl Object;
    PutObjectVersionAcl Object;
    GetObjectTagging Object;
    GetObjectVersionTagging Object;
    PutObjectTagging Object;
    PutObjectVersionTagging Object;
    DeleteObjectTagging Object;
    DeleteObjectVersionTagging Object;
    GetObjectRetention Object;
    PutObjectRetention Object;
    GetObjectLegalHold Object;
    PutObjectLegalHold Object;
    BypassGovernanceRetention Object;
    RestoreObject Object;
    GetObjectVersionForReplication Object;
    ReplicateObject Object;
    ReplicateDelete Object;
    ReplicateTags Object;
    ObjectOwnerOverrideToBucketOwner Object;

    RenameObject Object;
    UpdateObjectEncryption Object;
    InitiateReplication Object;
    TagResource Bucket;
    UntagResource Bucket;
    ListTagsForResource Bucket;

    GetBucketDefaultStorageClass Bucket;
    PutBucketDefaultStorageClass Bucket;
}

/// The set of actions that one pattern in a policy matches.
#[derive(Clone, Debug)]
pub(super) struct Actions {
    /// One bit for each matching S3 action, computed once when the policy is parsed.
    s3_bits: u128,
    /// The pattern in lower case, if it can match actions of other services.
    other_services: Option<Pattern>,
}

const _: () = assert!(Action::ALL.len() <= u128::BITS as usize);

impl Actions {
    /// Parses one entry of `Action` or `NotAction`: either `*`, or `s3:` followed by a name in which `*` and
    /// `?` are wildcards.
    ///
    /// # Errors
    /// If the entry belongs to another service or matches no action.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let actions = Self::parse_any(text)?;
        match (actions.s3_bits, &actions.other_services) {
            (0, Some(_)) => Err(invalid(text, "only s3: actions are allowed in this policy")),
            (0, None) => Err(invalid(text, "there is no such action")),
            _ => Ok(actions),
        }
    }

    /// Parses an entry as IAM does: it may belong to any service, and need not match an existing action.
    ///
    /// # Errors
    /// If the entry does not name a service.
    pub(super) fn parse_any(text: &str) -> Result<Self> {
        static LOWERCASE_NAMES: LazyLock<Vec<String>> = LazyLock::new(|| {
            let names = Action::ALL.iter().map(|action| action.as_str().to_lowercase());
            names.collect()
        });
        let pattern = |text: &str| {
            let syntax = Syntax {
                wildcards: true,
                variables: false,
            };
            Pattern::parse(&text.to_lowercase(), syntax)
        };
        let bits = |pattern: Pattern| {
            let budget = Budget::unlimited();
            let all = Action::ALL.iter().zip(LOWERCASE_NAMES.iter());
            all.filter(|(_, name)| pattern.matches_without_variables(name, &budget))
                .fold(0, |bits, (action, _)| bits | action.bit())
        };
        let is_service =
            |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
        let (s3_bits, other_services) = match text.split_once(':') {
            _ if text == "*" => (bits(Pattern::everything()), Some(Pattern::everything())),
            Some((service, name)) if service.eq_ignore_ascii_case("s3") => (bits(pattern(name)?), None),
            Some((service, name)) if is_service(service) && !name.is_empty() => (0, Some(pattern(text)?)),
            _ => {
                return Err(invalid(text, "expected SERVICE:NAME, such as s3:GetObject"));
            }
        };
        Ok(Self {
            s3_bits,
            other_services,
        })
    }

    pub(super) fn contains(&self, action: Action) -> bool {
        self.s3_bits & action.bit() != 0
    }

    pub(super) fn matches(&self, requested: RequestedAction<'_>, budget: &Budget) -> bool {
        match requested {
            RequestedAction::S3(action) => self.contains(action),
            RequestedAction::Other(name) => self.other_services.as_ref().is_some_and(|pattern| {
                budget.spend(2) && pattern.matches_without_variables(&name.to_ascii_lowercase(), budget)
            }),
        }
    }

    pub(super) fn includes_s3(&self) -> bool {
        self.s3_bits != 0
    }

    /// Returns whether at least one of these actions supports conditions on object tags.
    pub(super) fn supports_object_tags(&self) -> bool {
        let mut all = Action::ALL.iter().filter(|action| self.contains(**action));
        all.any(|action| action.supports_object_tags())
    }

    pub(super) fn levels(&self) -> impl Iterator<Item = Level> {
        let all = Action::ALL.iter().copied();
        all.filter(move |action| self.contains(*action))
            .map(Action::level)
    }
}

fn invalid(text: &str, reason: &str) -> PolicyError {
    PolicyError::new(format!("Policy has invalid action {text:?}: {reason}."))
}
