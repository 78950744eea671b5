//! Lists the parts of objects, and copies data by reference into parts of uploads.

use super::Store;
use crate::error::Error;
use ullage_model::checksum::{Checksum, Etag};
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::ManifestId;
use ullage_model::ids::UploadRef;
use ullage_model::namespace::request::{Actor, BucketRef, CopyPart, CopySource};
use ullage_model::namespace::rows::ObjectPart;
use ullage_model::typed::{query, session_command};

/// A request to use a byte range of an object as a part of an upload, by reference.
#[derive(Clone, Debug)]
pub struct CopyPartRequest {
    pub actor: Actor,
    /// The source bucket, with the settings version that the request was authorized under.
    pub source: BucketRef,
    pub source_key: String,
    /// The source version that the caller looked up.
    pub version: CopySource,
    /// The plaintext offset of the range.
    pub first: u64,
    /// The plaintext length of the range.
    pub bytes: u64,
    /// The upload's bucket, with the settings version that the request was authorized under.
    pub target: BucketRef,
    pub key: String,
    pub upload: UploadRef,
    pub number: u32,
    pub etag: Etag,
    /// The part's checksum, if it is known.
    pub checksum: Option<Checksum>,
}

impl Store {
    /// Creates a part that refers to data of an object, without reading any data. Returns the part's
    /// Last-Modified time.
    ///
    /// # Errors
    /// `Rejected(SourceChanged)` if the source is now a different version, or `Rejected(TooManyExtents)` if
    /// the data must be copied byte by byte instead.
    pub async fn copy_part(&self, copy: CopyPartRequest) -> Result<WallTime, Error> {
        let (actor, source, target) = (copy.actor, copy.source, copy.target);
        let modified = self.engine.context.clock.wall();
        let command = session_command::CopyPart(CopyPart {
            actor,
            source,
            source_key: copy.source_key,
            version: copy.version,
            first: copy.first,
            bytes: copy.bytes,
            target,
            key: copy.key,
            upload: copy.upload,
            number: copy.number,
            now: modified,
            etag: copy.etag,
            checksum: copy.checksum,
        });
        let copied = self.submit(command, Some((actor, target))).await;
        if copied == Err(Error::StaleSettings) {
            self.engine.settings.invalidate(actor.user, source.bucket);
        }
        copied.map(|()| modified)
    }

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
