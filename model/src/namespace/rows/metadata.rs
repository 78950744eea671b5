//! The metadata that is stored with a version.
//!
//! [`Metadata`] is embedded in many rows, commands and responses whose layouts have been released. It is
//! therefore extended by adding a variant to its last field, so that none of them needs a new layout. Without
//! [`Extras`], its encoding is that of format level 1.

use super::CannedAcl;
use crate::namespace::lock::Retention;
use crate::namespace::rows::{ObjectEncryption, ObjectGrants, ObjectReplication};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Headers and user metadata, as S3 returns them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// System headers by lower-case name (content-type, cache-control, …).
    pub headers: Vec<(String, String)>,
    /// User metadata. Names are stored without the `x-amz-meta-` prefix.
    pub user: Vec<(String, String)>,
    /// Tag keys and values. Keys are unique.
    pub tags: Vec<(String, String)>,
    pub acl: CannedAcl,
    /// Rarely used attributes. `None` if all are empty. Requires format level 6.
    pub extras: Option<Box<Extras>>,
}

/// Attributes that few versions have. A copy does not inherit any of them automatically.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extras {
    /// The owner and ACL, if the canned ACL cannot express them.
    pub grants: Option<ObjectGrants>,
    /// Present if the version is not encrypted with the store's own key alone.
    pub encryption: Option<ObjectEncryption>,
    /// The object lock retention.
    pub retention: Option<Retention>,
    /// The legal hold status, if it was ever set.
    pub legal_hold: Option<bool>,
    /// The location that website requests for this object are redirected to.
    pub redirect: Option<String>,
    /// The replication status.
    pub replication: Option<ObjectReplication>,
    /// Identifies the request that renamed the object to its current key.
    pub renamed_by: Option<[u8; 16]>,
}

static NO_EXTRAS: Extras = Extras {
    grants: None,
    encryption: None,
    retention: None,
    legal_hold: None,
    redirect: None,
    replication: None,
    renamed_by: None,
};

impl Metadata {
    /// Returns the extras, or an empty value if there are none.
    #[must_use]
    pub fn extras(&self) -> &Extras {
        self.extras.as_deref().unwrap_or(&NO_EXTRAS)
    }

    /// Modifies the extras. If the result is empty, it is not stored.
    pub fn change_extras(&mut self, change: impl FnOnce(&mut Extras)) {
        let mut extras = self.extras.take().map(|extras| *extras).unwrap_or_default();
        change(&mut extras);
        self.extras = (extras != NO_EXTRAS).then(|| Box::new(extras));
    }
}

/// The encoded form of the last field. Its first variants match those of [`CannedAcl`].
#[derive(Serialize, Deserialize)]
enum LastField<E> {
    Private,
    PublicRead,
    PublicReadWrite,
    AuthenticatedRead,
    WithExtras(CannedAcl, E),
}

impl Serialize for Metadata {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self {
            headers,
            user,
            tags,
            acl,
            extras,
        } = self;
        match extras {
            None => (headers, user, tags, acl).serialize(serializer),
            Some(extras) => (headers, user, tags, LastField::WithExtras(*acl, extras)).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Metadata {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (headers, user, tags, last) = Deserialize::deserialize(deserializer)?;
        let (acl, extras) = match last {
            LastField::Private => (CannedAcl::Private, None),
            LastField::PublicRead => (CannedAcl::PublicRead, None),
            LastField::PublicReadWrite => (CannedAcl::PublicReadWrite, None),
            LastField::AuthenticatedRead => (CannedAcl::AuthenticatedRead, None),
            LastField::WithExtras(acl, extras) => (acl, Some(extras)),
        };
        Ok(Self {
            headers,
            user,
            tags,
            acl,
            extras,
        })
    }
}
