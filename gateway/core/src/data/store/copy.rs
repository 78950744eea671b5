//! Copies objects by reference, within the FAT.

use super::Store;
use crate::error::Error;
use ullage_model::checksum::{Checksum, Etag};
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::VersionName;
use ullage_model::namespace::request::{Actor, BucketRef, Conditions, CopyObject, CopySource};
use ullage_model::namespace::rows::Metadata;
use ullage_model::typed::{StoredVersion, session_command};

/// A request to copy an object by reference.
#[derive(Clone, Debug)]
pub struct CopyRequest {
    pub actor: Actor,
    /// The source bucket, with the settings version that the request was authorized under.
    pub source: BucketRef,
    pub source_key: String,
    /// The source version that the caller looked up.
    pub version: CopySource,
    /// The target bucket, with the settings version that the request was authorized under.
    pub target: BucketRef,
    pub key: String,
    /// Preconditions on the target key.
    pub conditions: Conditions,
    /// The headers and metadata of the copy.
    pub metadata: Metadata,
    /// `None` keeps the source's checksum.
    pub checksum: Option<Checksum>,
}

/// The result of a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedObject {
    /// The new version's name in responses. `None` if the bucket has never had versioning enabled.
    pub version: Option<VersionName>,
    pub etag: Etag,
    pub checksum: Option<Checksum>,
    /// Last-Modified.
    pub modified: WallTime,
}

impl Store {
    /// Creates a version that refers to the data of another version, without reading any data.
    ///
    /// # Errors
    /// `Rejected(SourceChanged)` if the source is now a different version.
    pub async fn copy(&self, copy: CopyRequest) -> Result<CopiedObject, Error> {
        let (actor, source, target) = (copy.actor, copy.source, copy.target);
        let modified = self.engine.context.clock.wall();
        let command = session_command::CopyObject(CopyObject {
            actor,
            source,
            source_key: copy.source_key,
            version: copy.version,
            target,
            key: copy.key,
            conditions: copy.conditions,
            random: self.engine.context.random.number(),
            now: modified,
            metadata: copy.metadata,
            checksum: copy.checksum,
        });
        let copied = self.submit(command, Some((actor, target))).await;
        if copied == Err(Error::StaleSettings) {
            self.engine.settings.invalidate(actor.user, source.bucket);
        }
        let StoredVersion {
            version,
            etag,
            checksum,
        } = copied?;
        Ok(CopiedObject {
            version,
            etag,
            checksum,
            modified,
        })
    }
}
