//! Lets a task visit all vendors in bounded steps. A small cluster is one page, which is visited in every
//! round. A large cluster has a pause between passes.

use super::{TaskAction, TaskContext};
use crate::leader::pacing;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorRow;
use ullage_model::ids::VendorId;
use ullage_model::limits::SMALL_CLUSTER_VENDORS;
use ullage_model::store::{Read, StoreError};

const PAGE: usize = SMALL_CLUSTER_VENDORS + 1;

#[derive(Debug, Default)]
pub(super) struct VendorPages {
    /// The lowest id of the current page.
    from: u64,
    paused_until: MonotonicTime,
}

impl VendorPages {
    /// Returns the current page, or `None` between two passes.
    pub(super) fn current(
        &self,
        context: &TaskContext<'_>,
        rows: &dyn Read,
    ) -> Result<Option<Vec<VendorRow>>, StoreError> {
        let is_due = context.metad.clock().now() >= self.paused_until;
        is_due
            .then(|| query::vendor_page(rows, query::Kinds::All, VendorId(self.from), PAGE))
            .transpose()
    }

    /// Moves past `page`, and returns whether the task continues or is idle.
    pub(super) fn advance(&mut self, context: &TaskContext<'_>, page: &[VendorRow]) -> TaskAction {
        if let Some(last) = page.get(PAGE - 1) {
            self.from = last.vendor.0 + 1;
            return TaskAction::Continue;
        }
        if std::mem::take(&mut self.from) > 0 {
            self.paused_until =
                context.metad.clock().now() + pacing::pass_interval(context.leadership.roster_size());
        }
        TaskAction::Idle
    }
}
