//! Findings about repair or rebalancing that the operator has paused, so that a forgotten pause is noticed.

use super::Inputs;
use super::data::Wording;
use ullage_model::fat::{move_controls, query};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let controls = move_controls::get(inputs.rows)?;
    if controls.repair.paused {
        let counts = query::chunk_counts(inputs.rows)?;
        let cause = match counts.last + counts.degraded + counts.misplaced {
            0 => "repair is paused: lost copies will not be rebuilt, and drains will not proceed".to_owned(),
            waiting => format!(
                "repair is paused (chunks waiting: {waiting}; with {}: {})",
                Wording::of(inputs.rows)?.last,
                counts.last
            ),
        };
        let next_step = "Run `ullage admin repair resume`. To keep the load low, set a rate with `ullage admin repair limit`.";
        findings.push(Finding::new(
            Code::RepairPaused,
            Subject::Cluster,
            cause,
            next_step,
        ));
    }
    if controls.rebalance.paused {
        findings.push(Finding::new(
            Code::RebalancingPaused,
            Subject::Cluster,
            "rebalancing is paused: copies do not move from full vendors to empty ones",
            "Run `ullage admin rebalance resume` when copies may move again.",
        ));
    }
    Ok(())
}
