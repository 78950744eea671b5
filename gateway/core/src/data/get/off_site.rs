//! Decides when a chunk is read from its off-site copy. A friend's link is slow, so that copy is never a hedge, and a read
//! that the local copies can serve does not contact the friend.

use crate::cluster::session::Session;
use ullage_model::fat::rows::{ChunkRow, CopyRow, VendorState};

/// The copies of a chunk that one attempt reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Site {
    Local,
    /// See [`ChunkRow::off_site_view`].
    Friend,
}

/// Returns the sites to try, in order. `has_failed` means that the local copies have failed before, and have been located again.
pub(super) fn sites(session: &Session, row: &ChunkRow, has_failed: bool) -> &'static [Site] {
    if !row.has_off_site_copy() {
        return &[Site::Local];
    }
    let view = session.view();
    let is_online =
        |copy: &CopyRow| copy.state.is_readable() && view.state(copy.vendor) == VendorState::Healthy;
    if !row.off_site_copies().any(is_online) {
        &[Site::Local]
    } else if row.count_distinct(is_online) < row.needed() {
        &[Site::Friend, Site::Local]
    } else if has_failed {
        &[Site::Local, Site::Friend]
    } else {
        &[Site::Local]
    }
}
