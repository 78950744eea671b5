//! Findings about the redundancy of stored chunks, and about the progress of repair.

use super::Inputs;
use super::text::{chunks_have, estimate};
use ullage_model::fat::move_controls;
use ullage_model::fat::offline::Weakened;
use ullage_model::fat::rows::{ChunkCounts, Health, MoveReason};
use ullage_model::fat::tolerance::may_have_shards;
use ullage_model::fat::{chunks, conversion, query};
use ullage_model::health::{Code, Finding, Subject, Unreadable};
use ullage_model::store::{Read, StoreError};
use ullage_model::units::count;

/// What chunks in each state have. The counts do not distinguish replicated from erasure-coded chunks, so
/// shards are mentioned whenever the cluster may have any.
pub(super) struct Wording {
    lost: &'static str,
    pub(super) last: &'static str,
    degraded: &'static str,
    unreadable: &'static str,
    repaired: &'static str,
}

impl Wording {
    const COPIES: Self = Self {
        lost: "no readable copy left",
        last: "only one copy left",
        degraded: "too few copies",
        unreadable: "copies only",
        repaired: "re-replicated",
    };
    const SHARDS: Self = Self {
        lost: "no readable copy left, or too few shards to be decoded",
        last: "no spare copy or shard left",
        degraded: "too few copies or shards",
        unreadable: "all copies or too many shards",
        repaired: "rebuilt",
    };

    fn offline(&self, chunks: u64, noun: &str) -> String {
        let devices = if noun == "disk" { "" } else { " or devices" };
        format!(
            "{} {} on offline {noun}s{devices}",
            chunks_have(chunks),
            self.unreadable
        )
    }

    pub(super) fn of(rows: &dyn Read) -> Result<Self, StoreError> {
        Ok(if may_have_shards(rows)? {
            Self::SHARDS
        } else {
            Self::COPIES
        })
    }
}

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let wording = Wording::of(inputs.rows)?;
    let counts = query::chunk_counts(inputs.rows)?;
    let offline_copies = super::devices::offline_copies(inputs.leadership, inputs.rows)?;
    let at_risk = inputs.leadership.health.unreadable.lock().at_risk(offline_copies);
    let has_unreadable = findings.iter().any(|finding| finding.is(Code::DataUnreadable));
    let noun = inputs.noun();
    let weakened = weakened(inputs)?;
    let watch_repair = format!(
        "Repair is automatic if other {noun}s can take the data. Bring offline {noun}s back, and take no other {noun} offline until it ends."
    );
    let mut add = |code, cause: String, next_step: &str| {
        findings.push(Finding::new(code, Subject::Cluster, cause, next_step));
    };
    if counts.lost > 0 {
        let cause = format!("{} {}", chunks_have(counts.lost), wording.lost);
        add(Code::DataLost, cause, &restore_access(noun));
    }
    if at_risk.unreadable > 0 && !has_unreadable {
        let cause = format!("up to {}", wording.offline(at_risk.unreadable, noun));
        let next_step = format!(
            "Bring the offline devices back (`ullage admin {noun} list` shows them), and wipe none of them. After the agent's \
             `lost_after_s`, `ullage admin fat lost` lists the affected objects."
        );
        add(Code::DataUnreadable, cause, &next_step);
    }
    let last = counts.last + at_risk.last + weakened.last;
    if last > 0 {
        let bound = if at_risk.last > 0 { "up to " } else { "" };
        let cause = format!("{bound}{} {}", chunks_have(last), wording.last);
        add(Code::DataOnLastCopy, cause, &watch_repair);
    }
    let missing = counts.last + counts.degraded;
    let control = move_controls::get(inputs.rows)?.repair;
    let is_paused = control.paused;
    let waiting = waiting(inputs, &counts).filter(|_| !is_paused);
    if missing > 0 || weakened.full > weakened.last {
        let postponed = inputs.leadership.moves.lock().postponed;
        let progress = match (
            progress(inputs, &counts, &wording).filter(|_| !is_paused),
            &waiting,
        ) {
            (Some(progress), _) => progress,
            (None, _) if is_copying_back(inputs.rows, &counts)? => {
                "they are being copied back from the friends".to_owned()
            }
            (None, Some(_)) => "repair is blocked".to_owned(),
            (None, None) if is_paused => "repair is paused".to_owned(),
            (None, None) if missing == 0 => format!("repair waits in case the offline {noun}s return"),
            (None, None) if postponed >= missing => {
                format!("repair waits for offline {noun}s that are expected back")
            }
            (None, None) => "repair is pending".to_owned(),
        };
        let limit = control.limit.map_or_else(String::new, |limit| {
            format!(
                "; `ullage admin repair limit` is {}/s",
                ullage_model::units::format_bytes(limit.get())
            )
        });
        let cause = format!(
            "{} {}; {progress}{limit}",
            chunks_have(missing + weakened.full),
            wording.degraded
        );
        add(Code::DataUnderReplicated, cause, &watch_repair);
    }
    if let Some(reasons) = waiting {
        let next_step = format!(
            "If this lasts, add or bring back a {noun} that suits the storage class of these chunks \
            (`ullage admin class list`). Relaxing the class can lower the protection of all its data."
        );
        add(
            Code::RepairBlocked,
            format!("copies cannot be placed for {reasons}"),
            &next_step,
        );
    }
    let uncompared = inputs.leadership.uncompared(inputs.rows)?;
    if let Some((first, _)) = inputs
        .vendors
        .iter()
        .find(|(row, _)| uncompared.contains(&row.vendor))
    {
        let cause = format!(
            "the copies on {} are being compared with the metadata, and do not count as protection yet",
            count(uncompared.len(), &format!("returning {noun}"))
        );
        let next_step = format!(
            "Take no other {noun} offline. If this lasts, read the log of {}.",
            first.name
        );
        let subject = Subject::Vendor(first.vendor, first.name.clone());
        findings.push(Finding::new(
            Code::PlacementScanRunning,
            subject,
            cause,
            next_step,
        ));
    } else if is_scanning(inputs)? {
        let cause =
            "copies are being evaluated after a change, so the chunk counts are incomplete".to_owned();
        add(Code::PlacementScanRunning, cause, "Wait for the scan to end.");
    }
    Ok(())
}

/// Returns the chunks whose copies on offline disks already count as missing. Those on other vendors count only once the vendor
/// is declared lost, because such outages are routine. The same applies while all offline disks are in maintenance.
fn weakened(inputs: &Inputs<'_, impl Read>) -> Result<Weakened, StoreError> {
    if inputs.noun() != "disk" {
        return Ok(Weakened::default());
    }
    let offline = super::traffic::unavailable(inputs.leadership, inputs.rows)?;
    let now = query::cluster_time(inputs.rows)?;
    for (row, _) in inputs.local_vendors() {
        if offline.affects(row.vendor) && !query::vendor_plan(inputs.rows, row.vendor)?.in_maintenance(now) {
            return Ok(inputs.leadership.health.unreadable.lock().weakened(&offline));
        }
    }
    Ok(Weakened::default())
}

fn restore_access(noun: &str) -> String {
    format!(
        "Bring the offline {noun}s back online (`ullage admin {noun} list` shows them). Do not remove or erase them, because they may \
         hold the last copies. `ullage admin fat lost` lists the affected objects."
    )
}

/// Returns the finding for the result of the scan in `leader/health/scans.rs`.
pub(super) fn unreadable(
    inputs: &Inputs<'_, impl Read>,
    Unreadable { chunks, scanning }: Unreadable,
) -> Result<Option<Finding>, StoreError> {
    let bound = if scanning { "at least " } else { "" };
    let mut cause = format!(
        "{bound}{}",
        Wording::of(inputs.rows)?.offline(chunks, inputs.noun())
    );
    let mut next_step = restore_access(inputs.noun());
    if super::traffic::is_any_at_limit(inputs) {
        cause.push_str(", or on vendors at their monthly traffic limit");
        next_step.push_str(
            " It omits those on vendors at their limit, which can be read again next month, or when an owner raises \
             `monthly_traffic`.",
        );
    }
    Ok((chunks > 0).then(|| Finding::new(Code::DataUnreadable, Subject::Cluster, cause, next_step)))
}

/// Returns the reasons why chunks were skipped in the last pass over the repair queue.
fn waiting(inputs: &Inputs<'_, impl Read>, counts: &ChunkCounts) -> Option<String> {
    // The reasons are up to one pass old.
    if counts.last + counts.degraded + counts.misplaced == 0 {
        return None;
    }
    let moves = inputs.leadership.moves.lock();
    let reasons = moves.waiting.iter();
    let reasons: Vec<String> = reasons
        .map(|(reason, chunks)| format!("{} ({reason})", count(*chunks, "chunk")))
        .collect();
    (!reasons.is_empty()).then(|| reasons.join(", "))
}

/// Describes the progress of repair. Returns `None` while it makes none.
fn progress(inputs: &Inputs<'_, impl Read>, counts: &ChunkCounts, wording: &Wording) -> Option<String> {
    let moves = &inputs.leadership.moves;
    let action = format!("they are being {}", wording.repaired);
    // Under a rate limit, nothing is in flight for most of the time.
    if let Some(left_ms) = moves.lock().time_left_ms(counts, inputs.metad.clock().now()) {
        return Some(format!("{action}, {} left", estimate(left_ms / 1000)));
    }
    let mut done = moves.done().into_iter();
    done.any(|done| done.reason == MoveReason::Repair && done.in_flight > 0)
        .then_some(action)
}

/// Whether gateways are converting, and the first chunk on its last copy has only its off-site copy.
fn is_copying_back(rows: &dyn Read, counts: &ChunkCounts) -> Result<bool, StoreError> {
    let state = conversion::state(rows)?;
    let is_working = state.failure.is_empty() && !move_controls::get(rows)?.conversion.paused;
    if counts.last == 0 || state.queued == 0 || !is_working {
        return Ok(false);
    }
    let first = query::unhealthy(rows, Health::Last, None, 1)?.pop();
    let chunk = first.map(|(place, _)| chunks::require(rows, place)).transpose()?;
    Ok(chunk.is_some_and(|chunk| !chunk.row.is_locally_readable()))
}

/// Returns whether a placement scan is running, or a vendor scan of a vendor that holds copies.
fn is_scanning(inputs: &Inputs<'_, impl Read>) -> Result<bool, StoreError> {
    if query::placement_scan(inputs.rows)?.is_some() {
        return Ok(true);
    }
    for (row, spaces) in inputs.vendors {
        let holds_copies = spaces.iter().any(|(_, space)| space.used > 0);
        if holds_copies && query::vendor_plan(inputs.rows, row.vendor)?.scan.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
