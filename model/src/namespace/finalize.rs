//! Finalizing an object, which makes it visible atomically in a single command.

use crate::fat::rows::ChunkNote;
use crate::ids::{SessionId, VersionId};
use crate::namespace::blob::{self, ChunkBatch};
use crate::namespace::lifecycle::date_version;
use crate::namespace::request::{Body, FinalizeObject};
use crate::namespace::rows::{Content, VersionLabel, VersionRow};
use crate::namespace::successor::Target;
use crate::namespace::{bounds, revalidate, version};
use crate::rejection::ObjectReason;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};

/// Creates a version of an object and makes it current. The version that it replaces is queued for garbage
/// collection in the same command.
///
/// Apart from hot rows, this reads the replaced version and checks that the object's own blob is new. In a
/// versioned bucket it also reads the live row. It writes the live row, the version and the rows of the body.
///
/// Passes on rejections from the write conditions, from inlining (`NotInlined`), and from committing the blob
/// and its space.
pub fn object(
    step: &mut Step<'_>,
    session: SessionId,
    finalize: &FinalizeObject,
) -> Result<Reply, TransitionError> {
    bounds::check_key(&finalize.key)?;
    bounds::check_metadata(&finalize.metadata)?;
    bounds::check_checksum(step.level, finalize.checksum.as_ref())?;
    let bucket = revalidate::check_write(step, finalize.actor, finalize.bucket)?;
    revalidate::check_class(step, &finalize.class)?;
    date_version(step, bucket.bucket, finalize.now)?;
    let target = Target::find(step, &bucket, &finalize.key)?;
    version::check_conditions(step.level, target.live(), &finalize.conditions)?;
    let cleared = target.clear_all(step)?;
    let content = store_body(step, session, &finalize.class, &finalize.body)?;
    let row = VersionRow {
        version: VersionId {
            order: step.at.index,
            random: finalize.random,
        },
        label: VersionLabel::null_if(bucket.versioning.writes_null()),
        creator: finalize.actor.user,
        bytes: content.extent().map_or(0, |extent| extent.bytes),
        etag: finalize.etag,
        modified: finalize.now,
        class: finalize.class.clone(),
        metadata: finalize.metadata.clone(),
        checksum: finalize.checksum.clone(),
        content,
    };
    cleared.put(step, row)
}

/// Stores a body in `class`, and returns the content for the version or part that owns it.
pub(crate) fn store_body(
    step: &mut Step<'_>,
    session: SessionId,
    class: &str,
    body: &Body,
) -> Result<Content, TransitionError> {
    let notes: &[ChunkNote] = match body {
        Body::NotedChunks { notes, .. } => notes,
        _ => &[],
    };
    match body {
        Body::Empty => Ok(Content::Empty),
        Body::Inline {
            blob,
            plaintext_bytes,
            sealed,
            key,
        } => blob::inline(step, session, *blob, *plaintext_bytes, sealed, key),
        Body::Chunks {
            blob,
            plaintext_bytes,
            chunk_bytes,
            first,
            chunks,
            key,
            class: placed,
        }
        | Body::NotedChunks {
            blob,
            plaintext_bytes,
            chunk_bytes,
            first,
            chunks,
            notes: _,
            key,
            class: placed,
        } => {
            if placed.0 != class {
                let (placed, requested) = (placed.0.clone(), class.to_owned());
                return Err(ObjectReason::ClassMismatch { placed, requested }.into());
            }
            let batch = ChunkBatch {
                blob: *blob,
                first: *first,
                chunk_bytes: *chunk_bytes,
                chunks,
                notes,
                class: placed,
            };
            blob::finish(step, session, &batch, *plaintext_bytes, key).map(Content::Single)
        }
    }
}
