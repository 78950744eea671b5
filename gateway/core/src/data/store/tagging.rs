//! Changes object tags.

use super::Store;
use crate::error::Error;
use ullage_model::ids::VersionName;
use ullage_model::namespace::request::{Actor, BucketRef, ObservedVersion, SetObjectTags};
use ullage_model::typed::session_command;

/// A request to replace an object's tags.
#[derive(Clone, Debug)]
pub struct TagsRequest {
    pub actor: Actor,
    /// The bucket, with the settings version that the request was authorized under.
    pub bucket: BucketRef,
    pub key: String,
    /// `None` selects the current version.
    pub version: Option<VersionName>,
    /// The version and tags that authorization was based on, if it depended on them.
    pub seen: Option<ObservedVersion>,
    /// The complete new set of keys and values.
    pub tags: Vec<(String, String)>,
}

impl Store {
    /// Replaces all tags of an object. Returns the name of the changed version, if it has one.
    ///
    /// # Errors
    /// `Rejected(NoSuchKey)` if the object does not exist.
    pub async fn set_tags(&self, set: TagsRequest) -> Result<Option<VersionName>, Error> {
        let settings = (set.actor, set.bucket);
        let command = session_command::SetObjectTags(SetObjectTags {
            actor: set.actor,
            bucket: set.bucket,
            key: set.key,
            version: set.version,
            seen: set.seen,
            tags: set.tags,
        });
        self.submit(command, Some(settings)).await
    }
}
