//! The one evaluator of health. It runs on the leader, which alone knows both the FAT and what vendors and the other
//! metadata nodes have reported lately. Each check is a file here and a line in [`Metad::evaluate_health`].

mod keep_free;
mod paused;

use crate::leader::leadership::Leadership;
use crate::service::Metad;
use std::cmp::Reverse;
use ullage_model::fat::query::{self, VendorWithRooms};
use ullage_model::health::{Finding, HealthReport};
use ullage_model::store::{Read, StoreError};

/// What the checks read.
pub(crate) struct Inputs<'a, R> {
    pub(crate) metad: &'a Metad,
    pub(crate) leadership: &'a Leadership,
    /// One consistent state of the tables.
    pub(crate) rows: &'a R,
    pub(crate) vendors: &'a [VendorWithRooms],
}

impl Metad {
    /// Runs every check on `rows`.
    pub(crate) fn evaluate_health(
        &self,
        leadership: &Leadership,
        rows: &impl Read,
    ) -> Result<HealthReport, StoreError> {
        let vendors = query::vendors(rows)?;
        let inputs = Inputs {
            metad: self,
            leadership,
            rows,
            vendors: &vendors,
        };
        let mut findings: Vec<Finding> = Vec::new();
        keep_free::check(&inputs, &mut findings);
        paused::check(&inputs, &mut findings)?;
        findings.sort_by_key(|finding| Reverse((finding.severity, finding.unhealthy)));
        Ok(HealthReport {
            findings,
            ..HealthReport::default()
        })
    }
}
