//! Gives a store that was restored onto fewer disks the layout that a new store would get on them.
//!
//! Only a session can set any layout at format level 9, so the task opens one for each change.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::leader::layout;
use std::time::Duration;
use ullage_model::admin::AdminCommand;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::layout::Layout;
use ullage_model::fat::rows::ClassRow;
use ullage_model::reply::Reply;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct RestoredLayout {
    next_poll: MonotonicTime,
    /// The rule for which a session is being opened.
    class: Option<ClassRow>,
    /// The remaining commands of that session, the last one first.
    commands: Vec<Command>,
}

impl Task for RestoredLayout {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let TaskContext { metad, leadership } = *context;
        let now = metad.clock().now();
        if !self.commands.is_empty() || now < self.next_poll {
            return Ok(TaskAction::maybe(self.commands.pop()));
        }
        self.next_poll = now + POLL_INTERVAL;
        let state = metad.stale();
        let Some(adaptation) = layout::adaptation(metad.config(), leadership, &state.snapshot(), now)? else {
            return Ok(TaskAction::Idle);
        };
        // After a rollback, the FAT does not show which disks the store has.
        if adaptation.time_left != Some(Duration::ZERO) || metad.rollback()?.is_some() {
            return Ok(TaskAction::Idle);
        }
        let class = adaptation.class;
        tracing::warn!(class = class.name, layout = %Layout::of(&class), "the restored layout does not fit the disks; changing it");
        self.class = Some(class);
        Ok(TaskAction::Propose(Command::OpenSession {
            gateway: "metadata leader".to_owned(),
            instance: 0,
        }))
    }

    fn handle_reply(&mut self, _: &TaskContext<'_>, reply: Reply) -> bool {
        match (reply, self.class.take()) {
            (Reply::Session(session), Some(class)) => {
                let set_class = Command::InSession {
                    session,
                    sequence: 0,
                    command: SessionCommand::Admin(Box::new(AdminCommand::SetClass(Box::new(class)))),
                };
                self.commands = vec![Command::EndSession { session }, set_class];
            }
            (Reply::Done, _) => {}
            (reply, _) => tracing::error!(?reply, "cannot change the restored layout; retrying"),
        }
        true
    }
}
