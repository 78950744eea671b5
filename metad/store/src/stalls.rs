//! Reads RocksDB's counters of write stalls, which occur when writes arrive faster than it can flush or
//! compact.

use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME};

/// The property that holds one column family's counters, as one line of `NAME: NUMBER, `.
const PROPERTY: &str = "rocksdb.cf-write-stall-stats";

/// The write stalls since a database was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stalls {
    /// Times that writes were slowed down.
    pub delays: u64,
    /// Times that writes were stopped.
    pub stops: u64,
}

/// Sums the write stalls of the default column family and `others`.
pub(super) fn count_stalls<'a>(
    db: &DB,
    others: impl IntoIterator<Item = &'a str>,
) -> Result<Stalls, rocksdb::Error> {
    let mut sum = Stalls::default();
    for name in std::iter::once(DEFAULT_COLUMN_FAMILY_NAME).chain(others) {
        let Some(family) = db.cf_handle(name) else {
            continue;
        };
        let text = db.property_value_cf(family, PROPERTY)?.unwrap_or_default();
        sum.delays += count(&text, "total-delays");
        sum.stops += count(&text, "total-stops");
    }
    Ok(sum)
}

fn count(text: &str, name: &str) -> u64 {
    let counts = text.split([',', '\n']).filter_map(|count| count.split_once(": "));
    let mut named = counts.filter(|(known, _)| known.trim().ends_with(name));
    named
        .next()
        .and_then(|(_, number)| number.trim().parse().ok())
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::{Stalls, count_stalls};
    use rocksdb::{ColumnFamilyDescriptor, DB, DEFAULT_COLUMN_FAMILY_NAME, Options};

    #[test]
    fn counts_write_stalls() {
        let directory = tempfile::tempdir().unwrap();
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_level_zero_file_num_compaction_trigger(2);
        options.set_level_zero_slowdown_writes_trigger(2);
        let column = ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, options.clone());
        let db = DB::open_cf_descriptors(&options, directory.path(), [column]).unwrap();
        assert_eq!(count_stalls(&db, []).unwrap(), Stalls::default());
        // Each L0 file that overlaps with others slows writes down.
        for round in 0..4_u8 {
            db.put([round], [round]).unwrap();
            db.put([0], [round]).unwrap();
            db.flush().unwrap();
        }
        let stalls = count_stalls(&db, ["no such column family"]).unwrap();
        assert!(stalls.delays > 0 && stalls.stops == 0, "{stalls:?}");
    }
}
