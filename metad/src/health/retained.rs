//! The finding that deleted data does not reach back as far as the deletion delay.

use ullage_model::fat::{query, retained};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

pub(super) fn check(rows: &impl Read, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    if query::cluster_time(rows)? < retained::state(rows)?.short_until {
        findings.push(Finding::new(
            Code::DeletedDataErasedEarly,
            Subject::Cluster,
            "some deleted data was erased or lost before the deletion delay had passed, and cannot be recovered".to_owned(),
            "No action is needed: the line `undo` in `ullage admin status` shows how far back you can recover. If the store overwrites \
             more than its spare space holds, more capacity extends that time.",
        ));
    }
    Ok(())
}
