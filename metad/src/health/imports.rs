//! Findings about imports from other stores.

use ullage_model::fat::query;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::namespace::import::{self, Import, JobState};
use ullage_model::store::{Read, StoreError};
use ullage_model::units::count;

pub(super) fn check(rows: &impl Read, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    for Import { row, job, .. } in import::all(rows)? {
        let name = row.name;
        let mut add = |code, cause: String, next_step: String| {
            findings.push(Finding::new(
                code,
                Subject::Import(name.clone()),
                cause,
                next_step,
            ));
        };
        if let Some(error) = job.error {
            add(
                Code::ImportFailing,
                format!("import {name} cannot proceed: {error}"),
                format!(
                    "Remove the cause; the import is retried automatically. `ullage admin import resume {name}` accepts new keys for the source."
                ),
            );
        }
        if job.state != JobState::Active {
            continue;
        }
        let problems = job.last_copy.or(job.pass).map_or(0, |pass| pass.problems);
        if problems > 0 {
            add(
                Code::ImportIncomplete,
                format!(
                    "import {name} has {} with versions or settings that it cannot copy",
                    count(problems, "problem")
                ),
                format!("`ullage admin import problems {name}` lists them with their reasons."),
            );
        }
        let state = if job.paused { "paused" } else { "not finished" };
        let is_restored =
            query::cluster(rows)?.is_some_and(|it| import::is_restored(job.run.import, it.epoch));
        let next_step = if is_restored {
            format!(
                "The metadata was restored, so the import may have ended before, and its source may have been emptied or \
                 reused. Run `ullage admin import cancel {name}` to keep what was copied and accept writes. Continue the \
                 import only if the source is intact; `ullage admin import verify {name}` lists the differences."
            )
        } else {
            format!("When writes to the source have stopped, run `ullage admin import finish {name}`.")
        };
        add(
            Code::ImportActive,
            format!("import {name} is {state}, so its buckets are read-only"),
            next_step,
        );
    }
    Ok(())
}
