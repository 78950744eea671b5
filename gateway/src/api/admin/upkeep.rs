//! How copies are kept up, and what operators say about vendors: drain, maintenance, removal.

use super::Call;
use super::error::{AdminError, Result};
use super::findings::{FindingView, fallback_for_chunks, fallback_for_vendor};
use super::handlers::document;
use super::summary::{Chunks, Facts, Verdict, summary, time_left};
use super::vendor_limits::LostAfterView;
use crate::api::audit::{AUDIT, AuditLine};
use crate::time::UnixMs;
use serde::{Deserialize, Serialize};
use tracing::info;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::rows::{RoomRow, VendorPlan, VendorRow, VendorState};
use ullage_model::health::{HealthReport, Unreadable};
use ullage_model::ids::VendorId;
use ullage_model::units::{self, in_words};
use ullage_model::wire::agent::Leave;
use ullage_model::wire::upkeep::{Quarantined, Strain, UpkeepReply};

/// `/v1/upkeep`
#[derive(Debug, Serialize)]
pub(super) struct Upkeep {
    summary: String,
    healthy: bool,
    /// Nothing is known to be wrong, but copies are being judged anew.
    checking: bool,
    /// The most severe first.
    findings: Vec<FindingView>,
    chunks: Option<Chunks>,
    surveying: bool,
    /// Vendors that were told to end, by their names; absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    leaving: Vec<String>,
    /// Vendors that have failed so many audits that they are to end up empty; absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    distrusted: Vec<String>,
    oldest_ms: Option<u64>,
    /// When the last backup of the metadata was begun; absent if there never was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_backup: Option<String>,
    /// Copies of earlier epochs that vendors keep and the metadata do not know; absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    quarantined_copies: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quarantined_bytes: Option<u64>,
    moves: Vec<Moves>,
    waiting: Vec<Waiting>,
    vendors: Vec<VendorUpkeep>,
}

#[derive(Debug, Serialize)]
struct Moves {
    reason: &'static str,
    copies: u64,
    bytes: u64,
    failed: u64,
    in_flight: u64,
}

#[derive(Debug, Serialize)]
struct Waiting {
    reason: String,
    chunks: u64,
}

/// What becomes of a vendor.
#[derive(Debug, Serialize)]
pub(super) struct VendorUpkeep {
    vendor: u64,
    name: String,
    plan: &'static str,
    /// Bytes of copies that it still has.
    used: u64,
    bytes_per_second: u64,
    /// Copies that are on their way from it.
    in_flight: u64,
    /// Until it is empty, if it is drained and copies are going.
    time_left: Option<String>,
    strain: Option<&'static str>,
    scrubbed_ago_s: Option<u64>,
    /// Copies of earlier epochs that it keeps and the metadata do not know, and the bytes they take.
    quarantined_copies: u64,
    quarantined_bytes: u64,
    /// When the maintenance that was announced is over.
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance_until: Option<String>,
    #[serde(flatten)]
    lost_after: LostAfterView,
    /// What is the matter, in words.
    note: String,
}

/// What a vendor that was told to end is waiting for, in words; nothing if it was not told to.
pub(super) fn leaving_in_words(leave: Option<&Leave>) -> Option<String> {
    leave.map(|leave| match leave {
        Leave::Now => "it may end now".to_owned(),
        Leave::NotYet(reason) => format!("it goes on until others are there: {reason}"),
    })
}

/// What is planned for a vendor, in a word.
pub(super) fn plan_in_a_word(
    plan: &VendorPlan,
    state: VendorState,
    own: &LostAfterView,
    now: ClusterTime,
) -> &'static str {
    if state == VendorState::Revoked {
        "removed"
    } else if plan.drain.is_some() {
        "drain"
    } else if plan.given_up && own.lost_in_ms.is_none() {
        "given up"
    } else if plan.in_maintenance(now) {
        "maintenance"
    } else {
        "stay"
    }
}

/// The store in a sentence, and all that is behind it.
pub(super) async fn upkeep(call: &Call) -> Result<Upkeep> {
    let vendors = call.store.vendors().await?;
    let now = call.store.status().await?.cluster_time;
    upkeep_of(call, vendors, now).await
}

/// The same where the vendors and the time are known already.
pub(super) async fn upkeep_of(
    call: &Call,
    vendors: Vec<(VendorRow, Vec<(String, RoomRow)>)>,
    now: ClusterTime,
) -> Result<Upkeep> {
    let mut reply = call.store.upkeep().await?;
    let reported = reply.health.take();
    let mut fallback = fallback_for_chunks(reply.chunks.unwrap_or_default());
    let (mut there, mut shown) = (0, Vec::new());
    let (mut used, mut capacity) = (0, 0);
    let is_swept = |vendor| {
        let mut plans = reply.vendors.iter();
        plans.any(|it| it.vendor == vendor && it.plan.sweep.is_some())
    };
    let mut swept = false;
    let (mut leaving, mut distrusted) = (Vec::new(), Vec::new());
    let standings = call.store.standings().await?;
    let standing = |vendor| {
        let mut standings = standings.iter();
        let found = standings.find(|(it, _)| *it == vendor);
        found.map(|(_, standing)| *standing).unwrap_or_default()
    };
    for (row, rooms) in vendors {
        let mut known = reply.vendors.iter();
        if known.any(|it| it.vendor == row.vendor && it.leaving.is_some()) {
            leaving.push(row.name.clone());
        }
        let is_distrusted = row.state != VendorState::Revoked && standing(row.vendor).distrusted.is_some();
        let is_unaudited = row.state != VendorState::Revoked && standing(row.vendor).no_part.is_some();
        if is_distrusted {
            distrusted.push(row.name.clone());
        }
        let of_vendor: u64 = rooms.iter().map(|(_, room)| room.used).sum();
        let leased: u64 = rooms.iter().map(|(_, room)| room.leased).sum();
        swept |= of_vendor > 0 && is_swept(row.vendor);
        if row.state != VendorState::Revoked {
            there += 1;
            fallback.extend(fallback_for_vendor(&row, of_vendor > 0, is_distrusted));
            used += of_vendor;
            capacity += rooms.iter().map(|(_, room)| room.capacity).sum::<u64>();
        }
        let mut vendor = shown_vendor(
            &reply,
            (row.vendor, row.name, row.state),
            (of_vendor, leased),
            (now, call.now),
        );
        if is_distrusted {
            vendor.note = match vendor.note.as_str() {
                "" => "failed its audits, but classes could not be kept without it".to_owned(),
                note => format!("failed its audits; {note}"),
            };
        }
        if is_unaudited {
            let separator = if vendor.note.is_empty() { "" } else { "; " };
            vendor.note.push_str(separator);
            vendor.note.push_str("answers no audits: upgrade it");
        }
        shown.push(vendor);
    }
    let report = reported.unwrap_or(HealthReport {
        unreadable: Unreadable {
            chunks: 0,
            scanning: !fallback.is_empty(),
        },
        findings: fallback,
    });
    let facts = Facts {
        vendors: there,
        used,
        capacity,
        checking: reply.surveying || swept,
        report: &report,
        chunks: reply.chunks,
    };
    let (summary, verdict) = summary(&facts);
    let mut quarantined = Quarantined::default();
    for vendor in &reply.vendors {
        quarantined.copies += vendor.quarantined.copies;
        quarantined.bytes += vendor.quarantined.bytes;
    }
    let moves = reply.moves.into_iter().map(|done| Moves {
        reason: done.why.name(),
        copies: done.copies,
        bytes: done.bytes,
        failed: done.failed,
        in_flight: done.in_flight,
    });
    let waiting = reply
        .waiting
        .into_iter()
        .map(|(reason, chunks)| Waiting { reason, chunks });
    Ok(Upkeep {
        summary,
        healthy: verdict == Verdict::Healthy,
        checking: verdict == Verdict::Checking,
        chunks: reply.chunks.map(|counts| Chunks::new(counts, report.unreadable)),
        findings: report.findings.into_iter().map(FindingView::from).collect(),
        surveying: reply.surveying,
        leaving,
        distrusted,
        oldest_ms: reply.oldest_ms,
        last_backup: reply.backup.map(|time| UnixMs(time.0).iso8601()),
        quarantined_copies: Some(quarantined.copies).filter(|copies| *copies > 0),
        quarantined_bytes: Some(quarantined.bytes).filter(|bytes| *bytes > 0),
        moves: moves.collect(),
        waiting: waiting.collect(),
        vendors: shown,
    })
}

fn shown_vendor(
    reply: &UpkeepReply,
    (vendor, name, state): (VendorId, String, VendorState),
    (used, leased): (u64, u64),
    (now, wall): (ClusterTime, UnixMs),
) -> VendorUpkeep {
    let known = reply.vendors.iter().find(|it| it.vendor == vendor);
    let plan = known.map(|it| it.plan).unwrap_or_default();
    let rate = known.map_or(0, |it| it.bytes_per_second);
    let quarantined = known.map(|it| it.quarantined).unwrap_or_default();
    let draining = plan.drain.is_some();
    let time_left = time_left(used, rate).filter(|_| draining && used > 0);
    let waiting: Vec<String> = reply
        .waiting
        .iter()
        .map(|(reason, chunks)| format!("{chunks} chunks wait: {reason}"))
        .collect();
    let note = match (draining, used, rate) {
        (false, _, _) => leaving_in_words(known.and_then(|it| it.leaving.as_ref()))
            .map_or_else(String::new, |words| format!("told to end: {words}")),
        (true, 0, _) if leased > 0 => "empty, but gateways may still store there: wait".to_owned(),
        (true, 0, _) => "empty: it can be switched off and removed".to_owned(),
        (true, _, 0) if !waiting.is_empty() => waiting.join(", "),
        (true, used, _) => format!("{} left to go", in_words(used)),
    };
    let lost_after = LostAfterView::of(&reply.lost_after, vendor);
    VendorUpkeep {
        vendor: vendor.0,
        name,
        plan: plan_in_a_word(&plan, state, &lost_after, now),
        lost_after,
        used,
        bytes_per_second: rate,
        in_flight: known.map_or(0, |it| it.in_flight),
        time_left,
        strain: known.and_then(|it| it.strain).map(|strain| match strain {
            Strain::Full => "full",
            Strain::Device => "device",
            Strain::Queue => "queue",
        }),
        scrubbed_ago_s: known.and_then(|it| it.scrub.finished_ago_s),
        quarantined_copies: quarantined.copies,
        quarantined_bytes: quarantined.bytes,
        maintenance_until: plan.maintenance.filter(|_| plan.in_maintenance(now)).map(|it| {
            let left = it.until.since(now);
            UnixMs(wall.0.saturating_add(left)).iso8601()
        }),
        note,
    }
}

/// What an operator says of a vendor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Word {
    /// It is to end up empty.
    Drain,
    /// It stays after all; maintenance is over.
    Cancel,
    /// It will be away for a while.
    Maintenance,
    /// It may be offline for longer before it is declared lost.
    LostAfter,
    /// It never comes back.
    Remove,
}

impl Word {
    /// All of them, by the last part of their paths.
    pub(super) const ALL: [(&'static str, Self); 5] = [
        ("/drain", Self::Drain),
        ("/cancel", Self::Cancel),
        ("/maintenance", Self::Maintenance),
        ("/lost-after", Self::LostAfter),
        ("/remove", Self::Remove),
    ];
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Terms {
    forced: bool,
    #[serde(deserialize_with = "units::milliseconds")]
    for_ms: Option<u64>,
}

/// Carries out what an operator says of a vendor, and tells what becomes of it.
pub(super) async fn told(call: &Call, vendor: VendorId, word: Word) -> Result<VendorUpkeep> {
    let terms: Terms = match call.document.is_empty() {
        true => Terms::default(),
        false => document(call)?,
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, vendor = vendor.0, of = %vendor, ?word, ?terms, outcome, "a vendor's plan");
    });
    let done = async {
        let store = &call.store;
        match word {
            Word::Drain => store.drain_vendor(vendor, true, terms.forced).await?,
            Word::Cancel => {
                store.drain_vendor(vendor, false, false).await?;
                store.maintain_vendor(vendor, 0).await?;
            }
            Word::Maintenance => {
                let life_ms = terms
                    .for_ms
                    .ok_or_else(|| AdminError::invalid("for_ms is missing"))?;
                store.maintain_vendor(vendor, life_ms).await?;
            }
            Word::LostAfter => {
                let offline_ms = terms
                    .for_ms
                    .ok_or_else(|| AdminError::invalid("for_ms is missing"))?;
                store.set_lost_after(vendor, offline_ms).await?;
            }
            Word::Remove => {
                if !terms.forced {
                    check_dispensable(call, vendor).await?;
                }
                store.revoke_vendor(vendor).await?;
            }
        }
        Ok(())
    };
    line.during(done, |error: &AdminError| error.code).await?;
    let shown = upkeep(call)
        .await?
        .vendors
        .into_iter()
        .find(|it| it.vendor == vendor.0);
    shown.ok_or_else(|| AdminError::not_found(format!("there is no vendor {}", vendor.0)))
}

/// Refuses to remove a vendor that is there and has copies, and one that has the only copy of something.
async fn check_dispensable(call: &Call, vendor: VendorId) -> Result<()> {
    let vendors = call.store.vendors().await?;
    let Some((row, rooms)) = vendors.into_iter().find(|(row, _)| row.vendor == vendor) else {
        return Ok(());
    };
    let used: u64 = rooms.iter().map(|(_, room)| room.used).sum();
    if row.state == VendorState::Healthy && used > 0 {
        return Err(AdminError::conflict(format!(
            "{} was heard of a moment ago and keeps {} of copies: drain it first, or force its removal",
            row.name,
            in_words(used)
        )));
    }
    let (mut sole, mut after) = call.store.sole_copies(vendor, None).await?;
    while after.is_some() {
        let (found, next) = call.store.sole_copies(vendor, after).await?;
        (sole, after) = (sole + found, next);
    }
    if sole > 0 {
        return Err(AdminError::conflict(format!(
            "{sole} chunks have no other copy that can be read now, and would be lost with {}: bring it or the others \
             back first, or force its removal",
            row.name
        )));
    }
    Ok(())
}
