//! Derives the object event of a session command from the command and its reply, and passes it to the outbox.

use crate::command::SessionCommand;
use crate::levels::{FEATURES_LEVEL, LIMITS_LEVEL};
use crate::namespace::lock::{LockChange, LockCommand};
use crate::namespace::outbox::{self, Change, Event};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};

/// Records the event that can be derived from a command and its reply. Other commands call [`outbox::record`]
/// themselves.
pub(super) fn record(
    step: &mut Step<'_>,
    command: &SessionCommand,
    reply: &Reply,
) -> Result<(), TransitionError> {
    let version = match *reply {
        _ if step.level < FEATURES_LEVEL => return Ok(()),
        // The upload was already complete.
        Reply::Stored { version, .. } if version.order != step.at.index => return Ok(()),
        Reply::Stored { name, .. } | Reply::Changed { name, .. } => name,
        // From level 7 on, every successful delete is an event, even if there was nothing to delete.
        Reply::Deleted {
            existed,
            version,
            delete_marker,
        } if existed || delete_marker || step.level >= LIMITS_LEVEL => version,
        _ => return Ok(()),
    };
    let (bucket, actor, key, now, event) = match command {
        SessionCommand::FinalizeObject(it) => {
            let is_post = step.origin.is_some_and(|origin| origin.is_post);
            (
                it.bucket,
                it.actor,
                &it.key,
                Some(it.now),
                if is_post { Event::Post } else { Event::Put },
            )
        }
        SessionCommand::CopyObject(it) => (it.target, it.actor, &it.key, Some(it.now), Event::Copy),
        SessionCommand::CompleteUpload(it) => (it.bucket, it.actor, &it.key, Some(it.now), Event::Complete),
        SessionCommand::DeleteObject(it) | SessionCommand::Lock(LockCommand::DeleteBypassing(it)) => {
            let event = match (it.version, version) {
                (None, Some(_)) => Event::DeleteMarkerCreated,
                _ => Event::Delete,
            };
            (it.bucket, it.actor, &it.key, Some(it.now), event)
        }
        SessionCommand::SetObjectTags(it) if it.tags.is_empty() => {
            (it.bucket, it.actor, &it.key, None, Event::TaggingDelete)
        }
        SessionCommand::SetObjectTags(it) => (it.bucket, it.actor, &it.key, None, Event::TaggingPut),
        SessionCommand::SetObjectAcl {
            actor, bucket, key, ..
        } => (*bucket, *actor, key, None, Event::AclPut),
        SessionCommand::Lock(LockCommand::Change(it)) => {
            let event = match it.change {
                LockChange::Retention(..) => Event::RetentionPut,
                LockChange::LegalHold(_) => Event::LegalHoldPut,
            };
            (it.bucket, it.actor, &it.key, None, event)
        }
        _ => return Ok(()),
    };
    let change = Change {
        key,
        version,
        event,
        user: Some(actor.user),
        now,
    };
    outbox::record_if_configured(step, bucket.bucket, &change)
}
