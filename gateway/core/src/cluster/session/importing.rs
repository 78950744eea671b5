//! Marks the commands that the current task submits as those of an import. Like [`super::origin`] it is task-local,
//! so that an import uses the same write path and the same S3 handlers as clients do.

use std::cell::RefCell;
use ullage_model::command::SessionCommand;
use ullage_model::namespace::import::{ReportEntry, Run};
use ullage_model::origin::SourceVersion;

struct Scope {
    run: Run,
    version: Option<SourceVersion>,
    warning: Option<ReportEntry>,
}

tokio::task_local! {
    static SCOPE: RefCell<Scope>;
}

/// Runs `work` on behalf of an import. If it creates a version or delete marker, that gets the identity `version`.
pub fn scope<F: Future>(
    run: Run,
    version: Option<SourceVersion>,
    work: F,
) -> impl Future<Output = F::Output> {
    SCOPE.scope(
        RefCell::new(Scope {
            run,
            version,
            warning: None,
        }),
        work,
    )
}

/// Adds a warning to the version that the current scope is about to create. Must be called within a scope.
pub fn warn(entry: ReportEntry) {
    SCOPE.with(|scope| match &mut scope.borrow_mut().warning {
        Some(earlier) if earlier.reason.contains(&entry.reason) => {}
        Some(earlier) => earlier.reason = format!("{}; {}", earlier.reason, entry.reason),
        none => *none = Some(entry),
    });
}

pub(super) fn attach(command: SessionCommand) -> SessionCommand {
    if SCOPE.try_with(|_| ()).is_err() {
        return command;
    }
    SCOPE.with(|scope| {
        let scope = scope.borrow();
        command.for_import(scope.run, scope.version, scope.warning.as_ref())
    })
}
