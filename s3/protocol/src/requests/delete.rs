//! DeleteObject.

use super::needs::{DELETE, RequiredPermission, RequiredPermissions};
use super::{bucket, key};
use crate::conditions::DeleteCondition;
use crate::error::Result;
use crate::head::Head;
use crate::request_xml::ObjectToDelete;
use crate::versioning::version_id;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteObject {
    pub bucket: String,
    /// The key and version to delete, and the conditions for deleting it.
    pub object: ObjectToDelete,
}

impl DeleteObject {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            object: ObjectToDelete {
                key: key(head)?,
                version_id: version_id(head)?,
                condition: DeleteCondition::parse(head)?,
            },
        })
    }

    pub fn needs(&self) -> RequiredPermissions {
        let (key, version) = (&self.object.key, self.object.version_id.as_deref());
        RequiredPermissions::Of(vec![RequiredPermission::version(
            DELETE,
            &self.bucket,
            key,
            version,
        )])
    }
}
