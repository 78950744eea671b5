//! The read path. It looks up where an object's bytes are stored ([`locate`]), fetches a limited window of
//! them ahead of the client ([`fetch`]), and verifies every frame before delivering it ([`verify`]).
//! Frames of an erasure-coded chunk are read from their data shard, or decoded from other shards if that fails.
//! The [`off_site`] copy is the last resort.
//!
//! A read registers with its session before it queries the metadata service, so that the copies that it may
//! need are not deleted while it runs. Overwriting or deleting the object therefore does not affect a slow
//! read while its registration lasts. If the registration expires or the session ends, the read registers
//! again. If its version has been removed by then, it continues until the chunks are erased, which the deletion
//! delay postpones while space allows.

mod attempt;
mod choose;
mod decode;
pub mod fetch;
mod gather;
pub mod hedge;
pub mod locate;
mod off_site;
mod output;
pub mod salvage;
pub mod sealed;
mod shards;
mod stream;
mod transfer;
pub mod verify;
pub mod window;

pub use stream::ObjectStream;

use crate::cluster::readers::Reader;
use crate::cluster::session::Session;
use crate::data::engine::Engine;
use crate::data::object_keys::ReadKey;
use crate::error::Error;
use crate::kek::ObjectKey;
use crate::tenant::{self, Tenant};
use locate::Locator;
use std::sync::Arc;
use ullage_model::ids::{BucketId, VersionName};
use ullage_model::limits::LOCATE_PAGE_CHUNKS;
use ullage_model::namespace::lookup::{
    ByteRange, LocateSource, LocatedObject, LocatedPart, LocatedSpan, ObjectLookup, PageSize,
};
use ullage_model::namespace::rows::{DeleteMarkerRow, VersionRow, Versioning};
use ullage_model::typed::query;

/// The number of chunk locations that are returned together with the version.
const FIRST_PAGE_CHUNKS: u32 = 16;
const _: () = assert!(FIRST_PAGE_CHUNKS as usize <= LOCATE_PAGE_CHUNKS);

/// Identifies the object to read.
#[derive(Clone, Debug)]
pub struct ObjectName {
    pub bucket: BucketId,
    pub key: String,
    /// `None` means the current version.
    pub version: Option<VersionName>,
    /// For tracing only.
    pub request_id: u64,
}

/// The result of looking up a key or a version.
#[derive(Debug)]
pub enum Lookup<T> {
    NotFound,
    /// The newest version of the key, or the requested version, is a delete marker.
    DeleteMarker(DeleteMarkerRow),
    Found(T),
}

impl<T> Lookup<T> {
    /// Returns the version, if one was found.
    pub fn found(self) -> Option<T> {
        match self {
            Self::Found(found) => Some(found),
            Self::NotFound | Self::DeleteMarker(_) => None,
        }
    }

    fn from_response(response: ObjectLookup, make: impl FnOnce(LocatedObject) -> T) -> Self {
        match response {
            ObjectLookup::Nothing => Self::NotFound,
            ObjectLookup::DeleteMarker(row) => Self::DeleteMarker(row),
            ObjectLookup::Object(response) => Self::Found(make(*response)),
        }
    }
}

/// The metadata of a version that was looked up.
#[derive(Debug)]
pub struct FoundVersion {
    pub version: VersionRow,
    /// The version id to show in responses; `None` if the bucket has never had versioning.
    pub name: Option<VersionName>,
    /// The part that was requested by number, if it exists.
    pub part: Option<LocatedPart>,
}

/// A version that was looked up, with everything needed to read its bytes. Clones share one registered read.
#[derive(Clone, Debug)]
pub struct Object {
    pub version: VersionRow,
    /// The version id to show in responses; `None` if the bucket has never had versioning.
    pub version_name: Option<VersionName>,
    /// The part that was requested by number, if it exists.
    pub part: Option<LocatedPart>,
    engine: Arc<Engine>,
    name: ObjectName,
    registered_read: RegisteredRead,
    spans: Vec<LocatedSpan>,
    object_key: ReadKey,
    /// The tenant that opened the object. Its bytes may be read by another task.
    tenant: Tenant,
}

/// A read that is registered with a session.
#[derive(Clone, Debug)]
struct RegisteredRead {
    session: Arc<Session>,
    reader: Arc<Reader>,
}

impl RegisteredRead {
    async fn begin(engine: &Engine) -> Result<Self, Error> {
        let session = engine.keeper.live_session().await?;
        let reader = Arc::new(session.register_read());
        Ok(Self { session, reader })
    }

    async fn look_up(&self, name: &ObjectName, range: ByteRange) -> Result<ObjectLookup, Error> {
        let range = Some((range, PageSize(FIRST_PAGE_CHUNKS)));
        self.session.read(name.query(range)).await
    }
}

impl ObjectName {
    fn query(&self, range: Option<(ByteRange, PageSize)>) -> query::Object {
        query::Object {
            bucket: self.bucket,
            key: self.key.clone(),
            version: self.version,
            range,
        }
    }
}

/// Looks up the metadata of a version, and of the part with the number `part`. `versioning` is the bucket's
/// versioning state.
///
/// # Errors
/// If the metadata service does not respond.
pub async fn head(
    engine: &Engine,
    versioning: Versioning,
    name: &ObjectName,
    part: Option<u32>,
) -> Result<Lookup<FoundVersion>, Error> {
    let session = engine.keeper.live_session().await?;
    // A page size of 0 omits the locations of the part's bytes.
    let range = part.map(|number| (ByteRange::Part(number), PageSize(0)));
    let response = session.read(name.query(range)).await?;
    Ok(Lookup::from_response(response, |response| FoundVersion {
        name: versioning.visible_name(response.version.name()),
        version: response.version,
        part: response.part,
    }))
}

/// Looks up a version and the locations of its bytes in `range`. `versioning` is the bucket's versioning
/// state.
///
/// # Errors
/// If the metadata service does not respond.
pub async fn open(
    engine: &Arc<Engine>,
    versioning: Versioning,
    mut name: ObjectName,
    range: ByteRange,
) -> Result<Lookup<Object>, Error> {
    let registered_read = RegisteredRead::begin(engine).await?;
    let response = registered_read.look_up(&name, range).await?;
    Ok(Lookup::from_response(response, |response| {
        // Pin the version, so that later lookups are not affected by new writes to the key.
        name.version = Some(response.version.name());
        Object {
            object_key: ReadKey::of(&response.version.metadata),
            version_name: versioning.visible_name(response.version.name()),
            version: response.version,
            part: response.part,
            engine: Arc::clone(engine),
            name,
            registered_read,
            spans: response.spans,
            tenant: tenant::current(),
        }
    }))
}

impl Object {
    /// Supplies the object key, without which an SSE-C object cannot be read.
    pub fn unlock(&mut self, key: ObjectKey) {
        self.object_key = ReadKey::Open(key);
    }

    /// Returns the first page of locations for the range that the object was opened with.
    #[must_use]
    pub fn spans(&self) -> &[LocatedSpan] {
        &self.spans
    }
}

/// Returns the source that is used to query further pages of a version's locations.
#[must_use]
pub fn source_of(version: &VersionRow) -> Option<LocateSource> {
    Locator::new(&version.content, Vec::new(), 0).source().cloned()
}
