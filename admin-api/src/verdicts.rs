//! Text that explains placement decisions: why a vendor was or was not selected, and what a class requires.

use crate::redundancy::Redundancy;
use ullage_model::fat::rows::{ClassRow, Verdict};
use ullage_model::units::{format_bytes, percent};

/// The evaluation of a vendor for one chunk, or averaged over several chunks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VendorEvaluation {
    pub(crate) verdict: Verdict,
    /// Whether the selection was for a move rather than a write.
    pub(crate) moved: bool,
    /// See `EvaluatedVendor::score`.
    pub(crate) score: u64,
    /// See `EvaluatedVendor::figure`.
    pub(crate) figure: u64,
    /// The time per chunk of the fastest candidate, in milliseconds, or 0 if none was measured.
    pub(crate) fastest: u64,
}

/// Explains why a vendor did or did not receive a copy. `class` is the current class, or `None` if it has
/// been deleted.
pub(crate) fn describe_evaluation(evaluation: VendorEvaluation, class: Option<&ClassRow>) -> String {
    let VendorEvaluation { score, figure, .. } = evaluation;
    let limit = |limit: Option<u64>, unit: &str, is_exceeded: &dyn Fn(u64) -> bool| match limit {
        Some(limit) if is_exceeded(limit) => format!("the class limit of {limit}{unit}"),
        _ => "the class limit at the time".to_owned(),
    };
    match evaluation.verdict {
        Verdict::Selected if evaluation.moved => {
            format!("selected for a move: most free space ({})", format_bytes(figure))
        }
        Verdict::Selected => format!("selected: score {score}{}", describe_speed(&evaluation)),
        Verdict::Spare if evaluation.moved => {
            format!("eligible, but had less free space ({})", format_bytes(figure))
        }
        Verdict::Spare => format!(
            "eligible, but not chosen: score {score}{}",
            describe_speed(&evaluation)
        ),
        Verdict::Failed => "selected, but did not return a signed receipt".to_owned(),
        Verdict::Offline => "was offline or had recently failed".to_owned(),
        Verdict::Busy => "too busy".to_owned(),
        Verdict::Slow => format!("too slow: score {score}{}", describe_speed(&evaluation)),
        Verdict::Far => {
            let max = class.and_then(|class| class.bounds.max_latency_ms);
            let max = limit(max.map(u64::from), " ms", &|max| figure > max);
            format!("too far: {figure} ms round trip, above {max}")
        }
        Verdict::Zone => match class.and_then(|class| class.data_shards) {
            Some(_) => "its zone already has enough of the chunk's shards".to_owned(),
            None => "another copy is in the same zone".to_owned(),
        },
        Verdict::NoSpace => "not enough leased space on this vendor".to_owned(),
        Verdict::TooExpensive => {
            let max = limit(class.and_then(|class| class.max_price), "", &|max| figure > max);
            format!("price {figure}, above {max}")
        }
        Verdict::Region => "not in a region that the class allows".to_owned(),
        Verdict::DeviceClass => match class.and_then(|class| class.device_class.as_deref()) {
            Some(wanted) => format!("has no {wanted} devices"),
            None => "has no devices of the required device class".to_owned(),
        },
        Verdict::Devices => format!("only {figure} working devices, too few for the pieces of a chunk"),
        Verdict::Unreliable => {
            let parts = u32::try_from(figure).unwrap_or(u32::MAX);
            format!("recent availability of only {}", percent(parts))
        }
        Verdict::Leaving => "draining or in maintenance".to_owned(),
        Verdict::Owner => "its owner already has as many copies as the class allows".to_owned(),
        Verdict::Probation => {
            "on probation: such vendors hold at most one copy, and never the only one".to_owned()
        }
    }
}

/// Describes the vendor's time per chunk, and how it compares with the fastest candidate.
fn describe_speed(evaluation: &VendorEvaluation) -> String {
    match (evaluation.figure, evaluation.fastest) {
        (0, _) => String::new(),
        (ms, fastest) if fastest > 0 && ms >= 2 * fastest => {
            format!(", {ms} ms per chunk, {}x as long as the fastest", ms / fastest)
        }
        (ms, _) => format!(", {ms} ms per chunk"),
    }
}

/// Explains why the rule of a class excludes a vendor.
pub(crate) fn describe_exclusion(verdict: Verdict, figure: u64, class: &ClassRow) -> String {
    let evaluation = VendorEvaluation {
        verdict,
        moved: false,
        score: 0,
        figure,
        fastest: 0,
    };
    describe_evaluation(evaluation, Some(class))
}

/// Describes vendors that a selection recorded only as a count per verdict.
pub(crate) fn describe_others(verdict: Verdict, vendors: u32, class: Option<&ClassRow>) -> String {
    let evaluation = VendorEvaluation {
        verdict,
        moved: false,
        score: 0,
        figure: 0,
        fastest: 0,
    };
    let reason = match verdict {
        Verdict::TooExpensive => "too expensive".to_owned(),
        Verdict::Far => "too far".to_owned(),
        Verdict::Slow => "too slow".to_owned(),
        Verdict::Selected | Verdict::Spare => "eligible, but not chosen".to_owned(),
        Verdict::Devices => "too few working devices".to_owned(),
        Verdict::Unreliable => "recent availability too low".to_owned(),
        _ => describe_evaluation(evaluation, class),
    };
    format!("{vendors} more: {reason}")
}

/// Describes the placement rule of a class.
pub(crate) fn describe_rule(class: &ClassRow) -> String {
    let mut parts = vec![Redundancy::of(class).to_string()];
    if class.zones > 1 {
        parts.push(format!("in {} zones", class.zones));
    }
    parts.extend(class.device_class.as_ref().map(|it| format!("on {it}")));
    parts.extend(class.max_price.map(|max| format!("at a price of at most {max}")));
    let bounds = &class.bounds;
    if !bounds.regions.is_empty() {
        parts.push(format!("in {}", bounds.regions.join(", ")));
    }
    parts.extend(bounds.max_latency_ms.map(|max| format!("within {max} ms")));
    parts.extend(
        bounds
            .min_availability
            .map(|min| format!("availability of at least {}", percent(min))),
    );
    parts.extend(
        bounds
            .max_copies_per_owner
            .map(|max| format!("at most {max} per owner")),
    );
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::{VendorEvaluation, describe_evaluation, describe_others};
    use ullage_model::fat::rows::Verdict;

    fn check(verdict: Verdict, moved: bool, (score, figure, fastest): (u64, u64, u64), expected: &str) {
        let evaluation = VendorEvaluation {
            verdict,
            moved,
            score,
            figure,
            fastest,
        };
        assert_eq!(describe_evaluation(evaluation, None), expected);
    }

    #[test]
    fn describes_verdicts_with_their_measurements() {
        check(
            Verdict::Selected,
            false,
            (912, 18, 18),
            "selected: score 912, 18 ms per chunk",
        );
        check(Verdict::Selected, false, (912, 0, 0), "selected: score 912");
        check(
            Verdict::Slow,
            false,
            (120, 80, 20),
            "too slow: score 120, 80 ms per chunk, 4x as long as the fastest",
        );
        check(
            Verdict::Selected,
            true,
            (0, 3 << 30, 0),
            "selected for a move: most free space (3.0 GiB)",
        );
        check(
            Verdict::TooExpensive,
            false,
            (0, 14, 0),
            "price 14, above the class limit at the time",
        );
        check(
            Verdict::Unreliable,
            false,
            (0, 982_000, 0),
            "recent availability of only 98.2 %",
        );
        assert_eq!(
            describe_others(Verdict::TooExpensive, 12, None),
            "12 more: too expensive"
        );
    }
}
