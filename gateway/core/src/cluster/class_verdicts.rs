//! Evaluates each known vendor against the placement rule of a class. The result is computed once per view
//! and shared by all chunks.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use ullage_model::fat::rows::{ClassRow, EvaluatedVendor, VendorState, Verdict};
use ullage_model::fat::selection;
use ullage_model::ids::VendorId;
use ullage_protocol::metad::VendorInfo;

/// The verdict on every vendor that is not revoked, which names the rule that the vendor violates. A vendor
/// that satisfies all rules gets `Verdict::NoSpace`, because callers only look up vendors at which they have
/// no leased space.
#[derive(Clone, Debug, Default)]
pub struct ClassVerdicts {
    /// Sorted by vendor id.
    pub vendors: Vec<EvaluatedVendor>,
    /// The number of vendors with each verdict.
    pub counts: Vec<(Verdict, u32)>,
}

impl ClassVerdicts {
    fn evaluate(class: &ClassRow, vendors: &BTreeMap<VendorId, Arc<VendorInfo>>) -> Self {
        let mut result = Self::default();
        let rows = vendors.values().map(|info| &info.row);
        for row in rows.filter(|row| row.state != VendorState::Revoked) {
            let (verdict, figure) = match selection::check(class, row) {
                Ok(()) => (Verdict::NoSpace, 0),
                Err(reason) => (&reason).into(),
            };
            result.vendors.push(EvaluatedVendor {
                vendor: row.vendor,
                verdict,
                score: 0,
                figure,
            });
            match result.counts.iter_mut().find(|(counted, _)| *counted == verdict) {
                Some((_, number)) => *number += 1,
                None => result.counts.push((verdict, 1)),
            }
        }
        result
    }

    #[must_use]
    pub fn get(&self, vendor: VendorId) -> Option<&EvaluatedVendor> {
        let at = self.vendors.binary_search_by_key(&vendor, |it| it.vendor);
        at.ok().map(|at| &self.vendors[at])
    }
}

/// The [`ClassVerdicts`] of each class, computed on first use.
#[derive(Clone, Debug, Default)]
pub struct ClassVerdictCache(BTreeMap<String, OnceLock<ClassVerdicts>>);

impl ClassVerdictCache {
    /// Creates an empty cache for these classes.
    #[must_use]
    pub fn new(classes: impl Iterator<Item = String>) -> Self {
        Self(classes.map(|name| (name, OnceLock::new())).collect())
    }

    /// Returns the verdicts on `vendors` for `class`, or `None` if the class did not exist when the view was
    /// created.
    pub(super) fn get(
        &self,
        class: &ClassRow,
        vendors: &BTreeMap<VendorId, Arc<VendorInfo>>,
    ) -> Option<&ClassVerdicts> {
        let cell = self.0.get(&class.name)?;
        Some(cell.get_or_init(|| ClassVerdicts::evaluate(class, vendors)))
    }
}
