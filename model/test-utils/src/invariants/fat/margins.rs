//! The invariant of [`ullage_model::fat::margin`]: every live chunk is counted once, under its real margin.

use super::{CheckResult, Chunks, ensure};
use ullage_model::fat::margin;
use ullage_model::store::Read;

pub(super) fn check(rows: &dyn Read, chunks: &Chunks) -> CheckResult {
    let Some(margins) = margin::get(rows)? else {
        return Ok(());
    };
    for group in &margins.groups {
        let found = chunks
            .values()
            .filter(|chunk| chunk.margin == Some(group.margin))
            .count() as u64;
        ensure(found == group.chunks, || {
            format!("{found} chunks belong to {group:?}")
        })?;
    }
    if margins.is_outdated {
        return ensure(margin::is_scanning(rows)?, || {
            "no scan corrects the outdated margins".to_owned()
        });
    }
    for chunk in chunks.values() {
        let own = margin::evaluate(rows, chunk)?;
        let is_counted = own.is_none_or(|own| {
            let mut groups = margins.groups.iter();
            groups.any(|group| group.margin == own.margin && own.holders & !group.holders == 0)
        });
        ensure(is_counted && chunk.margin == own.map(|own| own.margin), || {
            format!("{chunk:?} is not counted as {own:?}")
        })?;
    }
    Ok(())
}
