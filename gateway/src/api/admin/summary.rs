//! The state of the store in one sentence: what a person wants to know first.

use ullage_model::fat::rows::{ChunkCounts, MoveReason};
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_model::units::in_words;
use ullage_model::wire::upkeep::UpkeepReply;

/// What the sentence is made of.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    /// Number of vendors that have not been shut out.
    pub(super) vendors: u64,
    /// Those of them that have copies and are not heard, and devices that are gone.
    pub(super) away: &'a [String],
    /// Those that have failed so many audits that they are to end up empty.
    pub(super) distrusted: &'a [String],
    /// Those that answer no audits.
    pub(super) unaudited: &'a [String],
    /// They are so many that all copies of a chunk may be there.
    pub(super) unreadable: bool,
    /// Bytes that copies take.
    pub(super) used: u64,
    /// Bytes offered in all.
    pub(super) capacity: u64,
    /// Copies are being judged anew, since a vendor, a class or the format level has changed.
    pub(super) checking: bool,
    /// How copies do, if the metadata service tells.
    pub(super) upkeep: Option<&'a UpkeepReply>,
}

fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// How long `bytes` take at `rate` bytes per second, in words; nothing if nobody can say.
pub(super) fn time_left(bytes: u64, rate: u64) -> Option<String> {
    let seconds = bytes.checked_div(rate)?;
    Some(match seconds {
        0..60 => "less than a minute".to_owned(),
        60..7200 => format!("about {}", count(seconds / 60, "minute")),
        _ => format!("about {}", count(seconds / 3600, "hour")),
    })
}

/// Whether somebody must look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Healthy,
    /// Nothing is known to be wrong, but copies are being judged anew.
    Checking,
    AtRisk,
}

/// The sentence, and whether all is well.
pub(super) fn summary(facts: &Facts<'_>) -> (String, Verdict) {
    let away = facts.away;
    let store = format!(
        "{}, {} of {} used",
        count(facts.vendors, "vendor"),
        in_words(facts.used),
        in_words(facts.capacity)
    );
    let Some((upkeep, chunks)) = facts.upkeep.and_then(|it| Some((it, it.chunks?))) else {
        return match away.is_empty() {
            true => (format!("healthy: {store}"), Verdict::Healthy),
            false => (format!("{} away: {store}", away.join(", ")), Verdict::AtRisk),
        };
    };
    let is_away = match away {
        [] => String::new(),
        [one] => format!("; {one} is away"),
        many => format!("; {} are away", many.join(", ")),
    };
    let missing = chunks.last + chunks.degraded;
    if chunks.lost > 0 {
        let lost = count(chunks.lost, "chunk");
        let until = match away.is_empty() {
            true => "is left at the vendors that are there",
            false => "can be read until a vendor comes back",
        };
        return (
            format!("data at risk: no copy of {lost} {until}{is_away}"),
            Verdict::AtRisk,
        );
    }
    if missing > 0 {
        let one_left = match chunks.last {
            0 => String::new(),
            last => format!(", {last} with only one left"),
        };
        let lack = match missing {
            1 => "1 chunk lacks a copy".to_owned(),
            many => format!("{many} chunks lack a copy"),
        };
        let progress = progress(upkeep, missing);
        return (
            format!("at risk: {lack}{one_left}{is_away}; {progress}"),
            Verdict::AtRisk,
        );
    }
    if !away.is_empty() {
        let away = is_away.trim_start_matches("; ");
        let unreadable = match facts.unreadable {
            true => "; some objects cannot be read meanwhile",
            false => "",
        };
        let line = format!(
            "at risk: {away}{unreadable}; copies that lie there are made again if that lasts: {store}"
        );
        return (line, Verdict::AtRisk);
    }
    if !facts.distrusted.is_empty() {
        let line = format!(
            "at risk: {} failed to prove again and again that copies are there, which go to others: {store}",
            facts.distrusted.join(", ")
        );
        return (line, Verdict::AtRisk);
    }
    if facts.checking {
        return (format!("copies are being checked: {store}"), Verdict::Checking);
    }
    let moving = match chunks.misplaced {
        0 => String::new(),
        _ if !is_moving(upkeep) && !upkeep.waiting.is_empty() => format!("; {}", waiting(upkeep)),
        misplaced => format!("; {} on the way to another vendor", count(misplaced, "chunk")),
    };
    let unaudited = match facts.unaudited {
        [] => String::new(),
        names => format!("; not audited: {}", names.join(", ")),
    };
    (
        format!("healthy: {store}, every chunk has its copies{moving}{unaudited}"),
        Verdict::Healthy,
    )
}

/// Whether copies are on their way that chunks need.
fn is_moving(upkeep: &UpkeepReply) -> bool {
    let needed = |why| {
        matches!(
            why,
            MoveReason::Repair | MoveReason::Drain | MoveReason::Placement
        )
    };
    let mut moves = upkeep.moves.iter();
    moves.any(|done| needed(done.why) && done.in_flight > 0)
}

/// Why chunks wait.
fn waiting(upkeep: &UpkeepReply) -> String {
    let reasons = upkeep.waiting.iter();
    let reasons = reasons.map(|(reason, chunks)| format!("{} wait: {reason}", count(*chunks, "chunk")));
    reasons.collect::<Vec<_>>().join(", ")
}

/// What is being done for chunks that lack copies.
fn progress(upkeep: &UpkeepReply, missing: u64) -> String {
    let repairs = || upkeep.moves.iter().filter(|done| done.why == MoveReason::Repair);
    if repairs().all(|done| done.in_flight == 0) {
        return match upkeep.waiting.is_empty() {
            true => "they will be made again in a moment".to_owned(),
            false => waiting(upkeep),
        };
    }
    let (copies, bytes) = repairs().fold((0, 0), |(copies, bytes), done| {
        (copies + done.copies, bytes + done.bytes)
    });
    let average = bytes.checked_div(copies).unwrap_or(CHUNK_BYTES_DEFAULT);
    let rate = upkeep.vendors.iter().map(|vendor| vendor.bytes_per_second).sum();
    match time_left(missing.saturating_mul(average), rate) {
        Some(time) => format!("they are being made again, {time} left"),
        None => "they are being made again".to_owned(),
    }
}

/// Numbers of chunks as the API answers them.
#[derive(Debug, serde::Serialize)]
pub(super) struct Chunks {
    /// With all their copies, `moving` ones among them.
    full: u64,
    /// A copy short, with more than one left.
    degraded: u64,
    /// With one copy left of several.
    last: u64,
    /// Without a copy that can be read now.
    lost: u64,
    /// With copies that are to lie elsewhere.
    moving: u64,
}

impl From<ChunkCounts> for Chunks {
    fn from(counts: ChunkCounts) -> Self {
        Self {
            full: counts.full + counts.misplaced,
            degraded: counts.degraded,
            last: counts.last,
            lost: counts.lost,
            moving: counts.misplaced,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Facts, Verdict, in_words, summary, time_left};
    use ullage_model::fat::rows::{ChunkCounts, MoveReason};
    use ullage_model::wire::upkeep::{MovesDone, UpkeepReply};

    fn upkeep(chunks: ChunkCounts, in_flight: u64, waiting: &[(&str, u64)]) -> UpkeepReply {
        UpkeepReply {
            chunks: Some(chunks),
            surveying: false,
            vendors: Vec::new(),
            moves: vec![MovesDone {
                why: MoveReason::Repair,
                copies: 0,
                bytes: 0,
                failed: 0,
                in_flight,
            }],
            waiting: waiting
                .iter()
                .map(|(reason, chunks)| ((*reason).to_owned(), *chunks))
                .collect(),
            oldest_ms: None,
            backup: None,
            health: None,
            space: Default::default(),
            scrubs: Vec::new(),
        }
    }

    fn facts<'a>(away: &'a [String], upkeep: &'a UpkeepReply) -> Facts<'a> {
        Facts {
            vendors: 4,
            away,
            distrusted: &[],
            unaudited: &[],
            unreadable: away.len() > 1,
            used: 12_300 << 30,
            capacity: 40 << 40,
            checking: false,
            upkeep: Some(upkeep),
        }
    }

    fn said(away: &[&str], chunks: ChunkCounts, in_flight: u64, waiting: &[(&str, u64)]) -> (String, bool) {
        let away: Vec<String> = away.iter().map(|name| (*name).to_owned()).collect();
        let (line, verdict) = summary(&facts(&away, &upkeep(chunks, in_flight, waiting)));
        (line, verdict == Verdict::Healthy)
    }

    #[test]
    fn who_answers_no_audits_is_named() {
        let upkeep = upkeep(ChunkCounts::default(), 0, &[]);
        let unaudited = ["v2".to_owned(), "v3".to_owned()];
        let (line, verdict) = summary(&Facts {
            unaudited: &unaudited,
            ..facts(&[], &upkeep)
        });
        assert!(line.ends_with("has its copies; not audited: v2, v3"), "{line}");
        assert_eq!(verdict, Verdict::Healthy);
    }

    #[test]
    fn the_worst_is_said_first() {
        let chunks = ChunkCounts {
            full: 100,
            ..ChunkCounts::default()
        };
        let (line, healthy) = said(&[], chunks, 0, &[]);
        assert_eq!(
            line,
            "healthy: 4 vendors, 12 TiB of 40 TiB used, every chunk has its copies"
        );
        assert!(healthy);
        let (line, healthy) = said(&["v1"], chunks, 0, &[]);
        assert!(line.starts_with("at risk: v1 is away; copies"), "{line}");
        assert!(!healthy);
        let (line, _) = said(&["v1", "v2"], chunks, 0, &[]);
        assert!(line.contains("some objects cannot be read"), "{line}");
        let drained = ChunkCounts {
            misplaced: 7,
            ..chunks
        };
        let (line, _) = said(&[], drained, 0, &[("no other vendor has room", 7)]);
        assert!(
            line.ends_with("7 chunks wait: no other vendor has room"),
            "{line}"
        );
        let short = ChunkCounts {
            degraded: 5,
            last: 1,
            ..chunks
        };
        let (line, healthy) = said(&["v2"], short, 2, &[]);
        assert_eq!(
            line,
            "at risk: 6 chunks lack a copy, 1 with only one left; v2 is away; they are being made again"
        );
        assert!(!healthy);
        let (line, _) = said(&[], short, 0, &[("no room in zone b", 6)]);
        assert!(line.ends_with("6 chunks wait: no room in zone b"), "{line}");
        let (line, healthy) = said(&["v1", "v2"], ChunkCounts { lost: 1, ..short }, 0, &[]);
        assert!(
            line.starts_with("data at risk: no copy of 1 chunk can be read"),
            "{line}"
        );
        assert!(line.ends_with("v1, v2 are away") && !healthy, "{line}");
    }

    #[test]
    fn numbers_are_read_at_a_glance() {
        assert_eq!(in_words(17), "17 B");
        assert_eq!(in_words(1 << 20), "1.0 MiB");
        assert_eq!(in_words(1023 << 30), "1.0 TiB");
        assert_eq!(in_words(u64::MAX), "16 EiB");
        assert_eq!(time_left(100, 0), None);
        assert_eq!(time_left(100, 10).as_deref(), Some("less than a minute"));
        assert_eq!(time_left(600, 10).as_deref(), Some("about 1 minute"));
        assert_eq!(time_left(1 << 20, 10).as_deref(), Some("about 29 hours"));
    }
}
