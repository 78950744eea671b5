//! Space accounting within one command. Each space row is read once, checked at every transfer between its
//! columns, and written once. This is the only place where the FAT's space totals change, and it also accrues
//! the storage time for the vendor's [`ledger`].

use super::keys;
use super::ledger;
use super::rows::{SpaceRow, WallRow};
use crate::fat::rows::{ChunkRow, CopyRow};
use crate::ids::VendorId;
use crate::step::{ReadRows, Step};
use crate::store::{Column, Read, StoreError};

/// The column of a space row that holds some bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Free,
    /// Held for a user's reservation.
    Reserved,
    /// Locked by a provisional FAT, and not committed.
    Leased,
    /// Occupied by a copy in the final FAT.
    Used,
    /// Occupied by a copy of deleted data during the deletion delay.
    Retained,
    /// Deletion was ordered, and has not been acknowledged.
    Erasing,
}

#[derive(Debug)]
struct SpaceEntry {
    vendor: VendorId,
    device_class: String,
    row: SpaceRow,
    /// The bytes that copies occupied before this command.
    taken: u64,
}

/// The space rows that one command changes.
#[derive(Debug, Default)]
pub struct SpaceBatch {
    // The hot path has only a few entries (one per copy), so a linear scan is faster than a map.
    entries: Vec<SpaceEntry>,
    /// Loaded with the first entry. `None` while no ledgers are kept.
    wall: Option<WallRow>,
}

impl SpaceBatch {
    /// Returns the row of `vendor` and `device_class` as this command sees it, or `None` if the vendor has no
    /// such row.
    pub fn get(
        &mut self,
        rows: &dyn Read,
        vendor: VendorId,
        device_class: &str,
    ) -> Result<Option<&mut SpaceRow>, StoreError> {
        let position = self
            .entries
            .iter()
            .position(|entry| entry.vendor == vendor && entry.device_class == device_class);
        let at = match position {
            Some(at) => at,
            None => match rows.row::<SpaceRow>(Column::Space, &keys::space(vendor, device_class))? {
                Some(row) => {
                    if self.entries.is_empty() {
                        self.wall = ledger::wall(rows)?;
                    }
                    self.entries.push(SpaceEntry {
                        vendor,
                        device_class: device_class.to_owned(),
                        taken: row.taken(),
                        row,
                    });
                    self.entries.len() - 1
                }
                None => return Ok(None),
            },
        };
        Ok(Some(&mut self.entries[at].row))
    }

    /// Moves `bytes` of (`vendor`, `device_class`) from one holder to another. A caller that takes from
    /// [`Holder::Free`] must already have checked that there is enough.
    ///
    /// # Errors
    /// Fails if the store fails, or if the source column holds too few bytes, which means that the table is
    /// inconsistent.
    pub fn shift(
        &mut self,
        rows: &dyn Read,
        (vendor, device_class): (VendorId, &str),
        bytes: u64,
        from: Holder,
        to: Holder,
    ) -> Result<(), StoreError> {
        if bytes == 0 {
            // The row may be missing: it is deleted when a device class is gone and holds nothing.
            return Ok(());
        }
        let inconsistent = |what: &str| {
            StoreError::Inconsistent(format!(
                "{vendor} {device_class}: cannot move {bytes} bytes from {from:?} to {to:?}: {what}"
            ))
        };
        let row = self
            .get(rows, vendor, device_class)?
            .ok_or_else(|| inconsistent("the space row is missing"))?;
        if let Some(column) = column(row, from) {
            *column = column
                .checked_sub(bytes)
                .ok_or_else(|| inconsistent("the source holds fewer bytes"))?;
        }
        if let Some(column) = column(row, to) {
            *column = column
                .checked_add(bytes)
                .ok_or_else(|| inconsistent("the destination overflows"))?;
        }
        Ok(())
    }

    /// Like [`SpaceBatch::shift`], for the space that one `copy` of `chunk` takes.
    pub(crate) fn shift_copy(
        &mut self,
        rows: &dyn Read,
        chunk: &ChunkRow,
        copy: &CopyRow,
        from: Holder,
        to: Holder,
    ) -> Result<(), StoreError> {
        let space_key = (copy.vendor, copy.device_class.as_str());
        self.shift(rows, space_key, chunk.copy_space(copy), from, to)
    }

    /// Writes all rows to `step`.
    pub fn write(self, step: &mut Step<'_>) {
        for mut entry in self.entries {
            if let Some(wall) = &self.wall {
                ledger::accrue_storage(wall, step.at.cluster_time, entry.taken, &mut entry.row);
            }
            step.put(
                Column::Space,
                keys::space(entry.vendor, &entry.device_class),
                &entry.row,
            );
        }
    }
}

fn column(row: &mut SpaceRow, holder: Holder) -> Option<&mut u64> {
    match holder {
        Holder::Free => None,
        Holder::Reserved => Some(&mut row.reserved),
        Holder::Leased => Some(&mut row.leased),
        Holder::Used => Some(&mut row.used),
        Holder::Retained => Some(&mut row.retained),
        Holder::Erasing => Some(&mut row.deleting),
    }
}
