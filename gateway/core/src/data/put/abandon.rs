//! Cleans up after a body that does not become visible, however its request ends, including when its future
//! is dropped. Chunks that were sent but not committed make their lease dirty (see `cluster/leases/`). A blob
//! with committed slices is abandoned here.

use crate::cluster::session::Session;
use std::sync::Arc;
use ullage_model::ids::BlobId;

/// Abandons a building blob when dropped, unless it was finalized.
#[derive(Debug)]
pub struct AbandonOnDrop {
    session: Arc<Session>,
    blob: BlobId,
    /// Whether slices have been committed, or may have been.
    building: bool,
}

impl AbandonOnDrop {
    /// Creates a guard for a blob of which nothing has been committed yet.
    #[must_use]
    pub fn new(session: &Arc<Session>, blob: BlobId) -> Self {
        Self {
            session: Arc::clone(session),
            blob,
            building: false,
        }
    }

    /// Must be called before a slice is committed.
    pub fn building(&mut self) {
        self.building = true;
    }

    /// Disarms the guard, because the blob now belongs to a version or a part.
    pub fn finalized(&mut self) {
        self.building = false;
    }
}

impl Drop for AbandonOnDrop {
    fn drop(&mut self) {
        if self.building {
            self.session.abandon(self.blob);
        }
    }
}
