//! The finding that a gateway's request log is incomplete.

use super::Inputs;
use ullage_model::fat::query;
use ullage_model::fat::rows::SessionState;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

pub(super) fn check<R: Read>(inputs: &Inputs<'_, R>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    for row in query::sessions(inputs.rows)? {
        let problem = inputs.leadership.soft.traces.lock().log_problem(row.instance);
        if let Some(problem) = problem.filter(|_| row.state == SessionState::Live) {
            findings.push(Finding::new(
                Code::RequestLogIncomplete,
                Subject::Cluster,
                format!(
                    "the request log of gateway {} is losing records: {problem}",
                    row.gateway
                ),
                "Check the free space, permissions and speed of the destination in `request_log`.",
            ));
        }
    }
    Ok(())
}
