//! The last step of a write: a single command makes the body visible, as an object or as a part of a
//! multipart upload. This module also commits the slices of long bodies.

use crate::data::engine::Engine;
use crate::data::put::plan::Plan;
use crate::data::put::validate::ValidatedChunk;
use crate::error::Error;
use crate::limits::STALE_SETTINGS_RETRIES;
use std::sync::Arc;
use ullage_model::checksum::{Checksum, Etag};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::ids::UploadRef;
use ullage_model::ids::VersionName;
use ullage_model::namespace::request::{
    Actor, Body, BucketRef, Conditions, FinalizeObject, FinalizePart, SliceCommand,
};
use ullage_model::namespace::rows::Metadata;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::typed::{Request as _, StoredVersion, session_command};

/// Describes the object or part that a body becomes. The caller supplies it after the last byte.
pub trait Finish: Send {
    /// The result that is returned to the caller.
    type Output: Send;
    /// Whether a small body of this kind may be stored inline in the FAT.
    const MAY_INLINE: bool;

    /// Returns the command that makes the body visible.
    fn command(&self, class: &str, random: u64, now: WallTime, body: Body) -> SessionCommand;
    /// Returns the actor and the bucket whose settings the request was authorized under.
    fn settings(&self) -> (Actor, BucketRef);
    /// Converts the command's reply into the caller's result.
    ///
    /// # Errors
    /// If the reply has an unexpected type.
    fn output(&self, reply: Reply, bytes: u64, now: WallTime) -> Result<Self::Output, Error>;
}

/// Finalizes a body as an object.
#[derive(Clone, Debug)]
pub struct ObjectFinish {
    pub actor: Actor,
    /// The bucket, with the version of its settings that the request was authorized under.
    pub bucket: BucketRef,
    pub key: String,
    /// Preconditions on the current version.
    pub conditions: Conditions,
    pub etag: Etag,
    pub checksum: Option<Checksum>,
    /// Headers and user metadata.
    pub metadata: Metadata,
}

/// Finalizes a body as a part of a multipart upload.
#[derive(Clone, Debug)]
pub struct PartFinish {
    pub actor: Actor,
    /// The bucket, with the version of its settings that the request was authorized under.
    pub bucket: BucketRef,
    pub key: String,
    pub upload: UploadRef,
    pub number: u32,
    pub etag: Etag,
    pub checksum: Option<Checksum>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredObject {
    /// The version id to show in responses; `None` if the bucket has never had versioning.
    pub version: Option<VersionName>,
    pub etag: Etag,
    pub checksum: Option<Checksum>,
    /// The plaintext size.
    pub bytes: u64,
    /// Last-Modified.
    pub modified: WallTime,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPart {
    pub etag: Etag,
    pub checksum: Option<Checksum>,
    /// The plaintext size.
    pub bytes: u64,
    /// Last-Modified.
    pub modified: WallTime,
}

impl ObjectFinish {
    pub fn finalize(&self, class: &str, random: u64, now: WallTime, body: Body) -> FinalizeObject {
        FinalizeObject {
            actor: self.actor,
            bucket: self.bucket,
            key: self.key.clone(),
            conditions: self.conditions.clone(),
            random,
            now,
            etag: self.etag,
            checksum: self.checksum.clone(),
            class: class.to_owned(),
            metadata: self.metadata.clone(),
            body,
        }
    }
}

impl Finish for ObjectFinish {
    type Output = StoredObject;
    const MAY_INLINE: bool = true;

    fn command(&self, class: &str, random: u64, now: WallTime, body: Body) -> SessionCommand {
        SessionCommand::FinalizeObject(self.finalize(class, random, now, body))
    }

    fn settings(&self) -> (Actor, BucketRef) {
        (self.actor, self.bucket)
    }

    fn output(&self, reply: Reply, bytes: u64, now: WallTime) -> Result<StoredObject, Error> {
        let StoredVersion {
            version,
            etag,
            checksum,
        } = session_command::FinalizeObject::extract(reply)?;
        Ok(StoredObject {
            version,
            etag,
            checksum,
            bytes,
            modified: now,
        })
    }
}

impl Finish for PartFinish {
    type Output = StoredPart;
    const MAY_INLINE: bool = false;

    fn command(&self, _class: &str, _random: u64, now: WallTime, body: Body) -> SessionCommand {
        SessionCommand::FinalizePart(FinalizePart {
            actor: self.actor,
            bucket: self.bucket,
            key: self.key.clone(),
            upload: self.upload,
            number: self.number,
            now,
            etag: self.etag,
            checksum: self.checksum.clone(),
            body,
        })
    }

    fn settings(&self) -> (Actor, BucketRef) {
        (self.actor, self.bucket)
    }

    fn output(&self, reply: Reply, bytes: u64, now: WallTime) -> Result<StoredPart, Error> {
        session_command::FinalizePart::extract(reply)?;
        Ok(StoredPart {
            etag: self.etag,
            checksum: self.checksum.clone(),
            bytes,
            modified: now,
        })
    }
}

/// The validated content that a finalize command commits.
#[derive(Debug)]
pub enum Content {
    Empty,
    /// Encrypted frames that are stored in the FAT itself.
    Inline {
        /// The frames with their authentication tags.
        sealed: bytes::Bytes,
        plaintext_bytes: u64,
    },
    /// Chunks at vendors. Those before `first` are already committed.
    Chunks {
        /// The plaintext size of the whole blob.
        plaintext_bytes: u64,
        /// The index of the first uncommitted chunk.
        first: u32,
        /// The uncommitted chunks.
        chunks: Vec<ValidatedChunk>,
    },
}

impl Content {
    fn body(&self, plan: &Plan) -> Body {
        match self {
            Self::Empty => Body::Empty,
            Self::Inline {
                sealed,
                plaintext_bytes,
            } => Body::Inline {
                blob: plan.blob,
                plaintext_bytes: *plaintext_bytes,
                sealed: sealed.clone(),
                key: plan.key.clone(),
            },
            Self::Chunks {
                plaintext_bytes,
                first,
                chunks,
            } => Body::NotedChunks {
                blob: plan.blob,
                plaintext_bytes: *plaintext_bytes,
                chunk_bytes: plan.class.chunk_bytes,
                first: *first,
                chunks: chunks.iter().map(|chunk| chunk.row().clone()).collect(),
                notes: chunks.iter().map(|chunk| chunk.note().clone()).collect(),
                key: plan.key.clone(),
                class: (plan.class.name.clone(), plan.class.settings_version),
            },
        }
    }

    fn bytes(&self) -> u64 {
        match self {
            Self::Empty => 0,
            Self::Inline { plaintext_bytes, .. } | Self::Chunks { plaintext_bytes, .. } => *plaintext_bytes,
        }
    }

    fn location_label(&self) -> &'static str {
        match self {
            Self::Empty => "nowhere",
            Self::Inline { .. } => "inline",
            Self::Chunks { .. } => "vendors",
        }
    }
}

/// Makes the body visible. After `Error::StaleSettings` the caches are fresh, and the caller may authorize
/// the request again and retry with the same content.
///
/// # Errors
/// If the command is rejected or its outcome is unknown.
pub async fn finalize<F: Finish>(
    engine: &Engine,
    plan: &Plan,
    finish: &F,
    content: &mut Content,
) -> Result<F::Output, Error> {
    let now = engine.context.clock.wall();
    let random = engine.context.random.number();
    let command = finish.command(&plan.class.name, random, now, content.body(plan));
    match plan.session.submit(command).await {
        Ok(reply) => {
            let bytes = content.bytes();
            engine
                .context
                .metrics
                .stored_bytes
                .with_label_values(&[content.location_label()])
                .inc_by(bytes);
            if let Content::Chunks { chunks, .. } = content {
                chunks.drain(..).for_each(ValidatedChunk::committed);
            }
            finish.output(reply, bytes, now)
        }
        Err(Error::StaleSettings) => {
            let (actor, bucket) = finish.settings();
            engine.settings.invalidate(actor.user, bucket.bucket);
            Err(Error::StaleSettings)
        }
        Err(error) => Err(refresh_on_placement_error(engine, error).await),
    }
}

/// Commits chunks of a long body, starting at index `first`. They stay invisible until the body is finalized.
///
/// # Errors
/// If the command is rejected or its outcome is unknown.
pub async fn commit_slice(
    engine: &Engine,
    plan: &mut Plan,
    first: u32,
    chunks: Vec<ValidatedChunk>,
) -> Result<(), Error> {
    for _ in 0..STALE_SETTINGS_RETRIES {
        let slice = SliceCommand {
            blob: plan.blob,
            first,
            chunk_bytes: plan.class.chunk_bytes,
            chunks: chunks.iter().map(|chunk| chunk.row().clone()).collect(),
            class: (plan.class.name.clone(), plan.class.settings_version),
        };
        let notes = chunks.iter().map(|chunk| chunk.note().clone()).collect();
        let command = SessionCommand::NotedSlice { slice, notes };
        match plan.session.submit(command).await {
            Ok(_) => {
                chunks.into_iter().for_each(ValidatedChunk::committed);
                return Ok(());
            }
            Err(Error::StaleSettings) => refresh_class(engine, plan).await?,
            Err(error) => return Err(refresh_on_placement_error(engine, error).await),
        }
    }
    Err(Error::StaleSettings)
}

/// Returns `error`, after refreshing the view if the error shows that the vendors have changed. The client's
/// retry must not choose a vendor that has just been removed.
async fn refresh_on_placement_error(engine: &Engine, error: Error) -> Error {
    if matches!(error, Error::Rejected(Rejection::Placement(_)))
        && let Err(error) = engine.keeper.renew().await
    {
        tracing::debug!(%error, "cannot refresh the list of vendors after a placement was rejected");
    }
    error
}

/// Updates the plan with the class's current rule. `decide` checks whether the chunks that were stored under
/// the old rule satisfy it.
///
/// # Errors
/// If the class has been deleted or its chunk size has changed.
pub async fn refresh_class(engine: &Engine, plan: &mut Plan) -> Result<(), Error> {
    engine.keeper.renew().await?;
    let view = plan.session.view();
    let Some(class) = view.classes.get(&plan.class.name) else {
        return Err(Rejection::NoSuchClass(plan.class.name.clone()).into());
    };
    if class.chunk_bytes != plan.class.chunk_bytes {
        return Err(Error::NotStored(
            "the class's chunk size changed during the upload".to_owned(),
        ));
    }
    plan.class = Arc::clone(class);
    Ok(())
}
