//! Reduces the settings of a bucket, object or entity to what they allow and what they forbid.
//!
//! Only gateways interpret policies, so settings are compared as opaque values. A state plainly allows no more than another if the
//! other has all of its grants, and it has all of the other's limits. The values come from decoded rows, and so do not depend on
//! the format level.

use crate::namespace::identity::{self, AdminRights, Detail, EntityRow, PolicyText, operators};
use crate::namespace::reports::{self, ConfigurationKind, ConfigurationRow};
use crate::namespace::rows::{
    BucketDocumentKind, BucketRow, Grant, Grantee, Metadata, ObjectOwnership, UserPolicy,
};
use crate::namespace::{document, grants, outbox};
use crate::step::ReadRows;
use crate::store::{Column, Direction, KeyRange, Read, StoreError, stop_if};
use std::collections::BTreeSet;
use std::fmt::Debug;

/// Tags affect access only if [`policies_use_tags`].
pub(super) const TAGS: &str = "tags";
const POLICIES: &str = "policies or group memberships";

/// Each entry is the name of a setting and one of its values.
#[derive(Default)]
pub(super) struct Access {
    grants: BTreeSet<(&'static str, String)>,
    limits: BTreeSet<(&'static str, String)>,
}

impl Access {
    /// Returns the names of the settings that may allow more than those of `later`.
    pub(super) fn wider_than(&self, later: &Self) -> BTreeSet<&'static str> {
        let extra_grants = self.grants.difference(&later.grants);
        let missing_limits = later.limits.difference(&self.limits);
        extra_grants
            .chain(missing_limits)
            .map(|(what, _)| *what)
            .collect()
    }

    pub(super) fn of_object(metadata: &Metadata) -> Self {
        let mut access = Self::default();
        access.acl(metadata.grants());
        access.limit(TAGS, [BTreeSet::from_iter(&metadata.tags)]);
        access
    }

    /// Omits the public access block, which is merged instead.
    pub(super) fn of_bucket(rows: &dyn Read, row: &BucketRow) -> Result<Self, StoreError> {
        let mut access = Self::default();
        let grants = grants::bucket_row(rows, row.bucket)?;
        if row.has_acls() {
            access.acl(grants.list.as_deref().unwrap_or(row.access.acl.grants()));
        } else {
            access.limit("ownership controls", ["ACLs are disabled"]);
        }
        if row.access.ownership != ObjectOwnership::ObjectWriter {
            access.limit("ownership controls", ["the bucket's owner owns new objects"]);
        }
        for (kind, text) in document::for_request_evaluation(rows, row.bucket)? {
            match kind {
                BucketDocumentKind::Policy => {
                    access.policy("policy", &format!("{text} {:?}", grants.policy_accounts));
                }
                BucketDocumentKind::Website => access.grant("website configuration", [text]),
                BucketDocumentKind::Cors => access.grant("CORS rules", [text]),
                BucketDocumentKind::Logging => access.grant("access log destination", [text]),
                BucketDocumentKind::RequestPayment => access.limit("Requester Pays setting", [text]),
                BucketDocumentKind::Tagging
                | BucketDocumentKind::Encryption
                | BucketDocumentKind::StorageClass => {}
            }
        }
        access.grant("replication rules", outbox::replication(rows, row.bucket)?);
        access.grant("notification rules", outbox::notification(rows, row.bucket)?);
        let prefix = reports::configuration_key(row.bucket, ConfigurationKind::Inventory, "");
        for inventory in rows.all_rows::<ConfigurationRow>(Column::Uploads, &prefix)? {
            access.grant(
                "inventory reports",
                inventory.schedule.map(|_| inventory.document),
            );
        }
        Ok(access)
    }

    /// The policies of a group count for each of its members.
    pub(super) fn of_entity(rows: &dyn Read, row: &EntityRow) -> Result<Self, StoreError> {
        let mut access = Self::default();
        // Policies can refer to these.
        access.limit("name or path", [(&row.name, &row.path)]);
        access.limit(TAGS, [BTreeSet::from_iter(&row.tags)]);
        match &row.detail {
            Detail::Role(role) => access.policy("trust policy", &role.trust),
            Detail::Provider(provider) => access.grant("deletion or audiences", &provider.client_ids),
            // Sessions can use a policy that is not attached, and end when it is deleted.
            Detail::Policy(policy) => {
                if let Some(version) = policy.versions.get(&policy.default) {
                    access.policy("deletion or default version", &version.document);
                }
            }
            Detail::User(_) | Detail::Group => {}
        }
        let Some(rights) = identity::rights(rows, row.id, &[])? else {
            return Ok(access);
        };
        match &rights.user.policy {
            UserPolicy::ReadWrite => access.grant(POLICIES, ["read", "write"]),
            UserPolicy::ReadOnly => access.grant(POLICIES, ["read"]),
            UserPolicy::Document(text) => access.policy(POLICIES, text),
            UserPolicy::None => {}
        }
        for policy in &rights.policies {
            match policy {
                PolicyText::Document(text) => access.policy(POLICIES, text),
                PolicyText::Builtin(name) if !name.contains("Deny") => access.grant(POLICIES, [name]),
                PolicyText::Builtin(_) | PolicyText::Gone => access.limit(POLICIES, [policy]),
            }
        }
        access.limit("permissions boundary", &rights.boundary);
        let admin = operators::rights(rows, row.id)?;
        let levels = [AdminRights::ReadOnly, AdminRights::Full];
        access.grant("admin rights", levels.into_iter().filter(|level| *level <= admin));
        Ok(access)
    }

    fn acl(&mut self, grants: &[Grant]) {
        let is_for_others = |grant: &&Grant| !matches!(grant.0, Grantee::Owner | Grantee::BucketOwner);
        self.grant("ACL", grants.iter().filter(is_for_others));
    }

    fn policy(&mut self, what: &'static str, text: &str) {
        self.grant(what, may_have_effect(text, "Allow").then_some(text));
        self.limit(what, may_have_effect(text, "Deny").then_some(text));
    }

    fn grant<T: Debug>(&mut self, what: &'static str, values: impl IntoIterator<Item = T>) {
        self.grants
            .extend(values.into_iter().map(|value| (what, format!("{value:?}"))));
    }

    fn limit<T: Debug>(&mut self, what: &'static str, values: impl IntoIterator<Item = T>) {
        self.limits
            .extend(values.into_iter().map(|value| (what, format!("{value:?}"))));
    }
}

/// Whether a policy may have a statement with this effect. A JSON escape can spell any word.
pub(super) fn may_have_effect(policy: &str, effect: &str) -> bool {
    policy.contains(effect) || policy.contains("\\u")
}

/// Whether any policy may have a condition on stored tags. Every layout stores a policy as plain text.
pub(super) fn policies_use_tags(rows: &dyn Read) -> Result<bool, StoreError> {
    let conditions = ["existingobjecttag", "principaltag", "resourcetag"];
    let mut is_found = false;
    for column in [Column::Users, Column::Buckets] {
        rows.scan(column, &KeyRange::all(), Direction::Forward, &mut |_, value| {
            let text = String::from_utf8_lossy(value).to_ascii_lowercase();
            is_found |= conditions.into_iter().any(|condition| text.contains(condition));
            stop_if(is_found)
        })?;
    }
    Ok(is_found)
}
