//! Renames objects and appends to them.

use super::Store;
use crate::data::put::finalize::{Finish, ObjectFinish, StoredObject};
use crate::error::Error;
use ullage_model::checksum::Checksum;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::ids::VersionId;
use ullage_model::namespace::edit::{Append, EditCommand, Rename};
use ullage_model::namespace::request::{Actor, Body, BucketRef};
use ullage_model::reply::Reply;
use ullage_model::typed::edit_command;

impl Store {
    /// Renames objects atomically: either all of them or none.
    ///
    /// # Errors
    /// `Rejected(SourceChanged)`, among other rejections.
    pub async fn rename(&self, rename: Rename) -> Result<(), Error> {
        let settings = (rename.actor, rename.bucket);
        let command = edit_command::Rename(Box::new(rename));
        self.submit(command, Some(settings)).await
    }
}

/// Finishes an upload by appending its body to an object. See [`Append`] for the fields.
#[derive(Clone, Debug)]
pub struct AppendFinish {
    pub to: VersionId,
    pub whole: ObjectFinish,
    pub checksum: Option<Checksum>,
}

impl Finish for AppendFinish {
    type Output = StoredObject;
    const MAY_INLINE: bool = false;

    fn command(&self, class: &str, random: u64, now: WallTime, body: Body) -> SessionCommand {
        let append = Append {
            to: self.to,
            finalize: self.whole.finalize(class, random, now, body),
            checksum: self.checksum.clone(),
        };
        SessionCommand::Edit(Box::new(EditCommand::Append(Box::new(append))))
    }

    fn settings(&self) -> (Actor, BucketRef) {
        self.whole.settings()
    }

    fn output(&self, reply: Reply, bytes: u64, now: WallTime) -> Result<StoredObject, Error> {
        self.whole.output(reply, bytes, now)
    }
}
