//! Deletes the mirrors on a disk that was removed from the store. Such a disk gets no more views, and is reported as draining until then.

use super::disk::BACKGROUND_TIMEOUT;
use super::view::DiskView;
use super::{Mirrors, files};
use std::io::{self, ErrorKind};

impl Mirrors {
    /// Clears one removed disk. It must not run while a mirror is being written.
    pub(super) fn clear_removed_disk(&self) {
        let state = self.state.lock();
        let view = state.views.current.clone();
        // A dropped mirror is better than none.
        if state.views.is_ambiguous() || (view.mirrors.is_empty() && view.wanted > 0) {
            return;
        }
        let mut disks = state.disks.iter();
        let due = disks
            .find(|(vendor, known)| known.is_removed && !known.is_cleared && !view.disks.contains(vendor));
        let Some((vendor, disk)) = due.map(|(vendor, known)| (*vendor, known.disk.clone())) else {
            return;
        };
        drop(state);
        let call = disk.call(move |vfs, directory| {
            let found = DiskView::read(vfs, directory)?;
            let is_own = found.vendor == vendor && found.view.origin.identity() == view.origin.identity();
            match is_own && found.view.generation <= view.generation {
                true => files::tidy(vfs, directory, None, files::Reserve::default()).map(drop),
                false => Err(io::Error::other("it belongs to another disk or replica")),
            }
        });
        // A disk that has failed or was already pulled must not stay in the store for this.
        if let Err(error) = call.wait(BACKGROUND_TIMEOUT)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(%error, directory = %disk.directory().display(), "cannot delete the metadata mirror on a removed disk; erase the disk before you dispose of it");
        }
        self.state.lock().disks.entry(vendor).or_default().is_cleared = true;
    }
}
