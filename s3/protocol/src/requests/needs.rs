//! The policy actions that an operation requires, and the resources that they apply to. Each operation family
//! declares its own.

use super::ObjectRequest;
use crate::etag::{ETag, ETagCondition};
use crate::tagging::Tags;
use ullage_model::namespace::lock::Retention;
use ullage_s3_policy::Action;

/// One action on one resource that the caller must be allowed to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredPermission {
    pub action: Action,
    /// Empty for service-level actions.
    pub bucket: String,
    /// `None` for actions on the bucket itself.
    pub key: Option<String>,
    /// Whether the action applies to an existing object rather than one being created.
    pub of_existing: bool,
    /// Values for policy conditions that are missing from the request head, or that it can express in more
    /// than one way.
    pub details: RequestDetails,
}

/// The inputs to policy conditions that are specific to one required permission.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestDetails {
    /// The requested version ID.
    pub version: Option<String>,
    /// The decoded `bucket/key` of a copy source, so that a policy sees the same value however the header is
    /// encoded.
    pub copy_source: Option<String>,
    /// The region requested for a new bucket.
    pub location: Option<String>,
    /// The prefix of a listing that the operation performs implicitly.
    pub prefix: Option<String>,
    /// Whether the permission is required for every key that starts with the given one.
    pub key_is_prefix: bool,
    /// The ETag condition on an existing object, if it does not come from the If-Match header.
    pub if_match: Option<String>,
    /// The tags that the request sets.
    pub tags: Vec<(String, String)>,
    /// The retention that the request sets.
    pub retention: Option<Retention>,
    /// The legal hold that the request sets.
    pub legal_hold: Option<bool>,
}

/// The permissions that an operation requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequiredPermissions {
    /// All of these permissions are required.
    Of(Vec<RequiredPermission>),
    /// The handler checks permissions itself, because they depend on the body or on each item that it finds.
    ByHandler,
}

impl RequiredPermissions {
    /// Requires one action on a bucket.
    pub fn of_bucket(action: Action, bucket: &str) -> Self {
        Self::Of(vec![RequiredPermission::bucket(action, bucket)])
    }

    /// Requires one action on a new object, or on its multipart upload.
    pub fn of_object(action: Action, bucket: &str, key: &str) -> Self {
        Self::Of(vec![RequiredPermission::object(action, bucket, key)])
    }

    /// Requires the first of `actions` on an object, or the second if the request specifies a version.
    pub fn of_version(actions: VersionActions, request: &ObjectRequest) -> Self {
        let (bucket, key, version) = request.as_parts();
        Self::Of(vec![RequiredPermission::version(actions, bucket, key, version)])
    }
}

impl RequiredPermission {
    /// An action on a bucket.
    pub fn bucket(action: Action, bucket: &str) -> Self {
        Self {
            action,
            bucket: bucket.to_owned(),
            key: None,
            of_existing: false,
            details: RequestDetails::default(),
        }
    }

    /// An action on an object that is being created.
    pub fn object(action: Action, bucket: &str, key: &str) -> Self {
        Self {
            key: Some(key.to_owned()),
            ..Self::bucket(action, bucket)
        }
    }

    /// An action on an existing object, or on the specified version of it.
    pub fn version(actions: VersionActions, bucket: &str, key: &str, version: Option<&str>) -> Self {
        let action = if version.is_some() {
            actions.specific
        } else {
            actions.current
        };
        let details = RequestDetails {
            version: version.map(str::to_owned),
            ..RequestDetails::default()
        };
        Self {
            of_existing: true,
            ..Self::object(action, bucket, key).with_details(details)
        }
    }

    /// An action on all objects under a prefix, whatever their tags and ACLs are.
    pub fn all_under(action: Action, bucket: &str, prefix: &str) -> Self {
        let mut need = Self::version(VersionActions::same(action), bucket, prefix, None);
        need.details.key_is_prefix = true;
        need
    }

    pub fn with_details(self, details: RequestDetails) -> Self {
        Self { details, ..self }
    }

    /// Adds an ETag condition on the object.
    pub fn if_match(mut self, condition: Option<&ETagCondition>) -> Self {
        self.details.if_match = condition.map(|condition| match condition {
            ETagCondition::Any => "*".to_owned(),
            ETagCondition::OneOf(tags) => tags.iter().map(ETag::quoted).collect::<Vec<_>>().join(","),
        });
        self
    }

    /// Returns whether the action is part of storing an object's data, in which case policy conditions see
    /// that data's KMS key.
    pub fn stores_data(&self) -> bool {
        match self.action {
            Action::PutObject | Action::ReplicateObject | Action::UpdateObjectEncryption => true,
            Action::PutObjectAcl
            | Action::PutObjectTagging
            | Action::PutObjectRetention
            | Action::PutObjectLegalHold => !self.of_existing,
            _ => false,
        }
    }

    /// Returns the resource name used in policies.
    pub fn resource(&self) -> std::borrow::Cow<'_, str> {
        match &self.key {
            None => self.bucket.as_str().into(),
            Some(key) => format!("{}/{key}", self.bucket).into(),
        }
    }
}

/// The action that a request needs, depending on whether it names a version.
#[derive(Clone, Copy, Debug)]
pub struct VersionActions {
    pub current: Action,
    pub specific: Action,
}

impl VersionActions {
    /// For an operation that has no separate action for versions.
    pub const fn same(action: Action) -> Self {
        Self {
            current: action,
            specific: action,
        }
    }
}

/// The actions for deleting the current version and for permanently deleting a specific version.
pub const DELETE: VersionActions = VersionActions {
    current: Action::DeleteObject,
    specific: Action::DeleteObjectVersion,
};

/// The actions for reading the current version and for reading a specific version.
pub const READ: VersionActions = VersionActions {
    current: Action::GetObject,
    specific: Action::GetObjectVersion,
};

/// A write of an object, with the attributes that affect authorization.
pub struct ObjectWrite<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
    pub tags: Option<&'a Tags>,
    /// The `bucket/key` of the source, if the write is a copy.
    pub copy_source: Option<String>,
}

impl ObjectWrite<'_> {
    /// Returns the permissions for the write, excluding those for its `ObjectOptions`. The `s3:PutObject`
    /// action is always first.
    pub fn needs(self) -> Vec<RequiredPermission> {
        let tags = self.tags.map(|tags| tags.0.clone()).unwrap_or_default();
        let mut actions = vec![Action::PutObject];
        if !tags.is_empty() {
            actions.push(Action::PutObjectTagging);
        }
        let details = RequestDetails {
            copy_source: self.copy_source,
            tags,
            ..RequestDetails::default()
        };
        let needs = actions.into_iter().map(|action| {
            RequiredPermission::object(action, self.bucket, self.key).with_details(details.clone())
        });
        needs.collect()
    }
}
