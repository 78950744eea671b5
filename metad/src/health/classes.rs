//! Finds the classes that cannot be written as configured. A brief wait for the space of deleted data does not count.

use crate::leader::leadership::Leadership;
use crate::node::Metad;
use ullage_metad_health::is_impaired;
use ullage_model::fat::choice::{self, Outlook};
use ullage_model::fat::query;
use ullage_model::fat::rows::ClassRow;
use ullage_model::store::{Read, StoreError};

/// Returns the classes that cannot be written as configured, whether or not they are in use. Built-in classes
/// without a definition follow the default class.
pub(super) fn impaired(
    metad: &Metad,
    leadership: &Leadership,
    rows: &dyn Read,
) -> Result<Vec<(ClassRow, Outlook)>, StoreError> {
    let mut impaired = Vec::new();
    for class in query::classes(rows)? {
        let load = |vendor| leadership.load_of(vendor);
        let request = choice::SpaceRequest::for_one_chunk(&class);
        // More vendors can only improve the outlook, so a sample can show that the class is healthy.
        if let Some(roster) = leadership.roster() {
            let sample = roster.vendors.sample_for_lease(&class, &request, 0);
            if choice::choose_rows_among(rows, &class, &sample, &request, &load)?.is_some() {
                leadership.health.record_writable(&class.name);
                continue;
            }
        }
        let outlook = choice::outlook(rows, &class, &load)?;
        if outlook.is_writable {
            leadership.health.record_writable(&class.name);
        } else {
            // Deleted data counts as used until it has passed the garbage queue.
            let has_garbage = outlook.left_out.full > 0
                && outlook.left_out.offline == 0
                && !query::garbage_entries(rows, 1)?.is_empty();
            let is_erasing = has_garbage || choice::recalling_helps(rows, &request, &load)?;
            let now = metad.clock().now();
            if leadership.health.tolerates_shortage(&class.name, is_erasing, now) {
                continue;
            }
        }
        if is_impaired(&class, &outlook) {
            impaired.push((class, outlook));
        }
    }
    Ok(impaired)
}
