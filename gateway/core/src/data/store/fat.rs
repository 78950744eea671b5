//! Queries the FAT for leases, objects and copies, and seals the cursors of these listings.

use super::Store;
use crate::error::Error;
use ullage_model::fat::rows::{ChunkLocation, LeaseRow, LeaseVendorRow, Selection};
use ullage_model::ids::{CopyId, UserId, VendorId};
use ullage_model::namespace::lookup::UserObjectsCursor;
use ullage_model::namespace::objects::UnreadableObject;
use ullage_model::namespace::rows::VersionRow;
use ullage_model::typed::{query, trust_query};

/// A page of (bucket name, key, version) entries, and the cursor for the next page.
pub type UserObjects = (Vec<(String, String, VersionRow)>, Option<UserObjectsCursor>);

impl Store {
    /// Returns the cluster's open and closing leases, with their per-vendor rows.
    pub async fn leases(&self) -> Result<Vec<(LeaseRow, Vec<(VendorId, LeaseVendorRow)>)>, Error> {
        self.query(query::Leases).await
    }

    /// Returns a page of the FAT entries of one user's objects. See `Query::UserObjects`.
    pub async fn user_objects(
        &self,
        user: UserId,
        after: Option<UserObjectsCursor>,
        limit: usize,
    ) -> Result<UserObjects, Error> {
        self.query(query::UserObjects { user, after, limit }).await
    }

    /// Returns a page of object versions that have a chunk with no currently readable copy.
    pub async fn unreadable_objects(
        &self,
        after: Option<UserObjectsCursor>,
        limit: usize,
    ) -> Result<(Vec<UnreadableObject>, Option<UserObjectsCursor>), Error> {
        self.query(query::UnreadableObjects { after, limit }).await
    }

    /// Returns the copies after `after` that the FAT assigns to a vendor, ordered by ID, and whether there
    /// are more.
    pub async fn copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
        limit: usize,
    ) -> Result<(Vec<(CopyId, ChunkLocation)>, bool), Error> {
        let query = query::Copies { vendor, after, limit };
        self.query(query).await
    }

    /// Scans one page of a vendor's copies after `after`. Returns how many of them are the only currently
    /// readable copy of their chunk, and the cursor for the next page.
    pub async fn sole_copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
    ) -> Result<(u64, Option<CopyId>), Error> {
        let query = query::SoleCopies { vendor, after };
        self.query(query).await
    }

    /// Returns how the vendors of each chunk were selected, in request order. Accepts at most
    /// `limits::LOCATE_PAGE_CHUNKS` chunks.
    pub async fn selections(&self, places: Vec<ChunkLocation>) -> Result<Vec<Vec<Selection>>, Error> {
        self.query(trust_query::Selections(places)).await
    }

    /// Encrypts a listing cursor for `user`. Every gateway of the cluster can open it.
    pub fn seal_cursor(&self, user: UserId, cursor: &[u8]) -> bytes::Bytes {
        let context = &self.engine.context;
        context
            .kek
            .seal_cursor(&user.0.to_be_bytes(), cursor, &*context.random)
    }

    /// The inverse of [`Store::seal_cursor`]. Returns `None` if the cursor was modified or belongs to another
    /// user.
    pub fn open_cursor(&self, user: UserId, sealed: &[u8]) -> Option<zeroize::Zeroizing<Vec<u8>>> {
        self.engine
            .context
            .kek
            .open_cursor(&user.0.to_be_bytes(), sealed)
            .ok()
    }
}
