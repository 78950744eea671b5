//! Lists the parts of objects.

use super::Store;
use crate::error::Error;
use ullage_model::ids::ManifestId;
use ullage_model::namespace::rows::ObjectPart;
use ullage_model::typed::query;

impl Store {
    /// Returns an object's parts after part number `after`, and its total number of parts. There are none if
    /// the object no longer exists.
    pub async fn object_parts(
        &self,
        manifest: ManifestId,
        after: u32,
        limit: usize,
    ) -> Result<(Vec<ObjectPart>, u32), Error> {
        let query = query::ObjectParts {
            manifest,
            after,
            limit,
        };
        self.query(query).await
    }
}
