//! Changes object tags.

use super::Store;
use crate::error::Error;
use ullage_model::ids::VersionName;
use ullage_model::namespace::request::SetObjectTags;
use ullage_model::typed::session_command;

impl Store {
    /// Replaces all tags of an object. Returns the name of the changed version, if it has one.
    ///
    /// # Errors
    /// `Rejected(NoSuchKey)` if the object does not exist.
    pub async fn set_tags(&self, set: SetObjectTags) -> Result<Option<VersionName>, Error> {
        let settings = (set.actor, set.bucket);
        let command = session_command::SetObjectTags(set);
        self.submit(command, Some(settings)).await
    }
}
