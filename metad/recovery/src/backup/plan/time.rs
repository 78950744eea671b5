//! Translates a requested time into a log index.
//!
//! A clock that was set back splits the history into *runs*, and each run may pass the requested time. A wrong clock passes it in
//! a jump, whereas a correct one keeps pace with cluster time. If no run does, the store was down or idle at that time, and the
//! nearest earlier date is used. If several do, the operator chooses one by requesting its exact date.

use crate::backup::{CLOCK_SKEW_MS, Dated, RestoreError};
use ullage_model::cluster_time::WallTime;

/// `points` are sorted by index, and flagged if they are full backups. Returns `None` if `until` precedes all of them.
pub(super) fn locate(points: &[(Dated, bool)], until: WallTime) -> Result<Option<Dated>, RestoreError> {
    if let Some((exact, _)) = points.iter().rfind(|(it, _)| it.date == until) {
        return Ok(Some(*exact));
    }
    let (mut paced, mut others) = (Vec::new(), Vec::new());
    let mut runs = points
        .chunk_by(|(a, _), (b, _)| a.date.since(b.date) <= CLOCK_SKEW_MS)
        .peekable();
    while let Some(run) = runs.next() {
        // The nodes' clocks differ slightly. The first later date ends the search, unless a full backup says otherwise.
        let earlier = run.iter().take_while(|(it, _)| it.date <= until).count();
        let full = run.iter().rposition(|(it, is_full)| *is_full && it.date <= until);
        let Some(at) = earlier.checked_sub(1).max(full) else {
            continue;
        };
        let (found, _) = run[at];
        match run.get(at + 1) {
            Some((next, _)) if keeps_pace(found, *next) => paced.push(found),
            // The clock was behind, and has jumped back to dates that the history had already passed.
            Some((next, _))
                if points.iter().any(|(it, _)| {
                    it.index < found.index && it.date.since(until) > CLOCK_SKEW_MS && it.date <= next.date
                }) => {}
            None if runs.peek().is_some() => {}
            _ => others.push(found),
        }
    }
    match paced[..] {
        [] => Ok(others.into_iter().max_by_key(|it| it.date)),
        [only] => Ok(Some(only)),
        [first, .., last] => Err(RestoreError::AmbiguousTime {
            first: first.date,
            last: last.date,
        }),
    }
}

fn keeps_pace(from: Dated, to: Dated) -> bool {
    let elapsed_ms = to
        .cluster_time
        .zip(from.cluster_time)
        .map_or(0, |(to, from)| to.since(from));
    to.date.since(from.date).saturating_sub(elapsed_ms) <= CLOCK_SKEW_MS
}
