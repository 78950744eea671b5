//! Changes the access settings of buckets and objects.

use super::Store;
use crate::error::Error;
use ullage_model::ids::VersionName;
use ullage_model::namespace::request::{Actor, BucketRef, ObservedVersion};
use ullage_model::namespace::rows::{BucketAccess, CannedAcl};
use ullage_model::typed::session_command;

impl Store {
    /// Changes a bucket's access settings.
    pub async fn set_bucket_access(
        &self,
        actor: Actor,
        bucket: BucketRef,
        access: BucketAccess,
    ) -> Result<(), Error> {
        let command = session_command::SetBucketAccess {
            actor,
            bucket,
            access,
        };
        let set = self.submit(command, Some((actor, bucket))).await;
        self.engine.settings.invalidate(actor.user, bucket.bucket);
        set
    }

    /// Sets the canned ACL of an object or one of its versions, provided that it still matches `seen`.
    /// Returns the name of the changed version, if it has one.
    pub async fn set_object_acl(
        &self,
        (actor, bucket): (Actor, BucketRef),
        (key, version): (String, Option<VersionName>),
        seen: Option<ObservedVersion>,
        acl: CannedAcl,
    ) -> Result<Option<VersionName>, Error> {
        let command = session_command::SetObjectAcl {
            actor,
            bucket,
            key,
            version,
            seen,
            acl,
        };
        self.submit(command, Some((actor, bucket))).await
    }
}
