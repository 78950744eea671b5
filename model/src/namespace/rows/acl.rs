//! Access control lists, and how a version stores its owner and its list.

use crate::ids::{AccountId, UserId};
use crate::namespace::rows::{BucketRow, CannedAcl, Metadata, ObjectOwnership};
use serde::{Deserialize, Serialize};

/// The recipient of a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grantee {
    /// The account that owns the bucket or object.
    Owner,
    /// In an object's ACL, the account that owns the bucket.
    BucketOwner,
    /// An account, identified by its root user, or a single user of the first account.
    Id(UserId),
    /// Any caller, including anonymous ones.
    AllUsers,
    /// Any caller with an access key, in any account.
    AuthenticatedUsers,
    /// The store, when it delivers access logs.
    LogDelivery,
}

impl Grantee {
    /// Returns whether a public access block applies to this grantee.
    #[must_use]
    pub fn is_public(self) -> bool {
        matches!(self, Self::AllUsers | Self::AuthenticatedUsers)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Permission {
    /// List a bucket, or read an object.
    Read,
    /// Write and delete objects in a bucket.
    Write,
    /// Read the ACL.
    ReadAcp,
    /// Replace the ACL.
    WriteAcp,
    /// All of the above.
    FullControl,
}

/// One entry of an access control list.
pub type Grant = (Grantee, Permission);

/// The first grant of every canned ACL.
pub const OWNER_GRANT: Grant = (Grantee::Owner, Permission::FullControl);

impl CannedAcl {
    /// Returns the grants that the canned ACL represents.
    #[must_use]
    pub fn grants(self) -> &'static [Grant] {
        const PUBLIC_READ: Grant = (Grantee::AllUsers, Permission::Read);
        match self {
            Self::Private => &[OWNER_GRANT],
            Self::PublicRead => &[OWNER_GRANT, PUBLIC_READ],
            Self::PublicReadWrite => &[OWNER_GRANT, PUBLIC_READ, (Grantee::AllUsers, Permission::Write)],
            Self::AuthenticatedRead => &[OWNER_GRANT, (Grantee::AuthenticatedUsers, Permission::Read)],
        }
    }

    /// Returns the canned ACL that has exactly these grants, in any order.
    #[must_use]
    pub fn of(grants: &[Grant]) -> Option<Self> {
        let is_subset = |some: &[Grant], all: &[Grant]| some.iter().all(|grant| all.contains(grant));
        let all = [
            Self::Private,
            Self::PublicRead,
            Self::PublicReadWrite,
            Self::AuthenticatedRead,
        ];
        all.into_iter()
            .find(|it| is_subset(it.grants(), grants) && is_subset(grants, it.grants()))
    }
}

/// The owner and ACL of a version. Stored only if they differ from the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectGrants {
    /// The owner, if it is not the bucket owner.
    pub owner: Option<AccountId>,
    /// An explicit ACL, which overrides the canned one.
    pub list: Option<Vec<Grant>>,
}

impl Metadata {
    /// Returns the version's ACL.
    #[must_use]
    pub fn grants(&self) -> &[Grant] {
        let list = self.extras().grants.as_ref().and_then(|it| it.list.as_deref());
        list.unwrap_or(self.acl.grants())
    }

    /// Returns the account that the version was stored for, if that is not the bucket owner.
    #[must_use]
    pub fn stored_for(&self) -> Option<AccountId> {
        self.extras().grants.as_ref().and_then(|it| it.owner)
    }

    /// Sets the owner and the ACL, using the most compact representation.
    pub fn set_grants(&mut self, owner: Option<AccountId>, grants: &[Grant]) {
        let canned = CannedAcl::of(grants);
        self.acl = canned.unwrap_or_default();
        let list = canned.is_none().then(|| grants.to_vec());
        let stored = Some(ObjectGrants { owner, list }).filter(|it| *it != ObjectGrants::default());
        self.change_extras(|extras| extras.grants = stored);
    }
}

impl BucketRow {
    /// Returns the account that owns the bucket.
    #[must_use]
    pub fn account(&self) -> AccountId {
        AccountId::of(self.creator)
    }

    /// Returns whether ACLs are enabled in the bucket, in which case its objects can have other owners.
    #[must_use]
    pub fn has_acls(&self) -> bool {
        self.access.ownership != ObjectOwnership::BucketOwnerEnforced
    }

    /// Returns the account that owns `object`, if that is not the bucket owner.
    #[must_use]
    pub fn other_owner(&self, object: &Metadata) -> Option<AccountId> {
        object.stored_for().filter(|_| self.has_acls())
    }
}
