//! Reading an object: where its bytes are ([`locate`]), a bounded window of them ahead of the client ([`fetch`]),
//! every frame verified before it is handed on ([`verify`]).
//!
//! A read is registered with its session before the metadata service is asked, so that no copy it may need is
//! erased under it: an overwrite or a delete during a slow read does not harm it.

mod choose;
pub mod fetch;
pub mod hedge;
pub mod locate;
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
use locate::Locator;
use std::sync::Arc;
use ullage_model::ids::{BucketId, VersionName};
use ullage_model::limits::LOCATE_PAGE_CHUNKS;
use ullage_model::namespace::lookup::{
    ByteRange, LocateSource, LocatedObject, LocatedPart, LocatedSpan, ObjectLookup, PageSize,
};
use ullage_model::namespace::rows::{DeleteMarkerRow, VersionRow, Versioning};
use ullage_model::query::{Query, QueryResponse};

/// Chunks whose places come with the version.
const FIRST_PAGE_CHUNKS: u32 = 16;
const _: () = assert!(FIRST_PAGE_CHUNKS as usize <= LOCATE_PAGE_CHUNKS);

/// Which object is read.
#[derive(Clone, Debug)]
pub struct ObjectName {
    /// Its bucket.
    pub bucket: BucketId,
    /// Its key.
    pub key: String,
    /// Which version; `None`: the current one.
    pub version: Option<VersionName>,
    /// For tracing only.
    pub request_id: u64,
}

/// What is under a key, or under a version's name.
#[derive(Debug)]
pub enum Lookup<T> {
    /// Nothing.
    Nothing,
    /// A delete marker: the newest of the key, or the one named.
    DeleteMarker(DeleteMarkerRow),
    /// A version.
    Found(T),
}

impl<T> Lookup<T> {
    /// The version, if there is one.
    pub fn found(self) -> Option<T> {
        match self {
            Self::Found(found) => Some(found),
            Self::Nothing | Self::DeleteMarker(_) => None,
        }
    }

    fn of(answer: QueryResponse, make: impl FnOnce(LocatedObject) -> T) -> Result<Self, Error> {
        match answer {
            QueryResponse::Object(ObjectLookup::Nothing) => Ok(Self::Nothing),
            QueryResponse::Object(ObjectLookup::DeleteMarker(row)) => Ok(Self::DeleteMarker(row)),
            QueryResponse::Object(ObjectLookup::Object(answer)) => Ok(Self::Found(make(*answer))),
            _ => Err(Error::UnexpectedAnswer("an object")),
        }
    }
}

/// A version that was looked up.
#[derive(Debug)]
pub struct FoundVersion {
    /// The version.
    pub version: VersionRow,
    /// How answers name it; not at all if the bucket never kept old versions.
    pub name: Option<VersionName>,
    /// The part that was asked for by its number, if there is one.
    pub part: Option<LocatedPart>,
}

/// A version that was looked up, and what is needed to read its bytes. Clones are one registered read.
#[derive(Clone, Debug)]
pub struct Object {
    /// The version.
    pub version: VersionRow,
    /// How answers name it; not at all if the bucket never kept old versions.
    pub version_name: Option<VersionName>,
    /// The part that was asked for by its number, if there is one.
    pub part: Option<LocatedPart>,
    engine: Arc<Engine>,
    name: ObjectName,
    reading: Reading,
    spans: Vec<LocatedSpan>,
    object_key: ReadKey,
}

/// A read registered with a session.
#[derive(Clone, Debug)]
struct Reading {
    session: Arc<Session>,
    reader: Arc<Reader>,
}

impl Reading {
    async fn begin(engine: &Engine) -> Result<Self, Error> {
        let session = engine.keeper.live_session().await?;
        let reader = Arc::new(session.register_read());
        Ok(Self { session, reader })
    }

    async fn ask(&self, name: &ObjectName, range: ByteRange) -> Result<QueryResponse, Error> {
        let range = Some((range, PageSize(FIRST_PAGE_CHUNKS)));
        Ok(self.session.query(name.query(range)).await?.answer)
    }
}

impl ObjectName {
    fn query(&self, range: Option<(ByteRange, PageSize)>) -> Query {
        Query::Object {
            bucket: self.bucket,
            key: self.key.clone(),
            version: self.version,
            range,
        }
    }
}

/// The version of this name without its bytes, in a bucket of which this is known; and its part of this number.
///
/// # Errors
/// When the metadata service does not answer.
pub async fn head(
    engine: &Engine,
    versioning: Versioning,
    name: &ObjectName,
    part: Option<u32>,
) -> Result<Lookup<FoundVersion>, Error> {
    let session = engine.keeper.live_session().await?;
    // Where the part's bytes are is not asked.
    let range = part.map(|number| (ByteRange::Part(number), PageSize(0)));
    Lookup::of(session.query(name.query(range)).await?.answer, |answer| {
        FoundVersion {
            name: versioning.visible_name(answer.version.name()),
            version: answer.version,
            part: answer.part,
        }
    })
}

/// The version of this name, with where its bytes of `range` are, in a bucket of which this is known.
///
/// # Errors
/// When the metadata service does not answer.
pub async fn open(
    engine: &Arc<Engine>,
    versioning: Versioning,
    mut name: ObjectName,
    range: ByteRange,
) -> Result<Lookup<Object>, Error> {
    let reading = Reading::begin(engine).await?;
    Lookup::of(reading.ask(&name, range).await?, |answer| {
        // What is read on is this version, whatever becomes current.
        name.version = Some(answer.version.name());
        Object {
            object_key: ReadKey::of(&answer.version.metadata),
            version_name: versioning.visible_name(answer.version.name()),
            version: answer.version,
            part: answer.part,
            engine: Arc::clone(engine),
            name,
            reading,
            spans: answer.spans,
        }
    })
}

impl Object {
    /// Gives it its object key, without which an SSE-C object cannot be read.
    pub fn unlock(&mut self, key: ObjectKey) {
        self.object_key = ReadKey::Open(key);
    }

    /// Where the first of the bytes are that were named when it was opened.
    #[must_use]
    pub fn spans(&self) -> &[LocatedSpan] {
        &self.spans
    }
}

/// The source that later pages of a version's bytes go by.
#[must_use]
pub fn source_of(version: &VersionRow) -> Option<LocateSource> {
    Locator::new(&version.content, Vec::new(), 0).source().cloned()
}
