//! The history of an object's copies since it was stored: moves, losses, and state changes of their vendors.

use super::objects::{SpanPages, find_object, vendor_names};
use super::point_in_time::{load_vendors, place};
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use std::collections::BTreeMap;
use ullage_admin_api::history::{GetHistory, HistoryBuilder, HistoryEntry};
use ullage_gateway::api::limits::FAT_CHUNKS_SHOWN_MAX;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::rows::HistorySubject;
use ullage_model::ids::ChunkId;
use ullage_model::limits::HISTORY_SUBJECTS_PER_QUERY;
use ullage_model::namespace::lookup::SpanLocation;

pub(super) const HANDLERS: &[Handler] = &[handler!(GetHistory => history)];

async fn history(call: &Call, request: GetHistory) -> Result<Vec<HistoryEntry>> {
    let version = find_object(call, &request.bucket, &request.key, request.version.as_deref()).await?;
    let names = vendor_names(call).await?;
    let now = (call.store.status().await?.cluster_time, WallTime(call.now.0));
    let mut history = HistoryBuilder::new(version.modified, now);
    let (mut pages, mut vendors) = (SpanPages::of(&call.store, &version), BTreeMap::new());
    while let Some(spans) = pages.next().await? {
        let chunks: Vec<(ChunkId, HistorySubject)> = spans
            .iter()
            .filter_map(|span| match &span.place {
                SpanLocation::Chunk { row, .. } => Some((row.chunk, HistorySubject::Chunk(place(span)?))),
                SpanLocation::Inline(_) => None,
            })
            .collect();
        for page in chunks.chunks(HISTORY_SUBJECTS_PER_QUERY) {
            let subjects: Vec<HistorySubject> = page.iter().map(|(_, subjects)| *subjects).collect();
            let histories = call.store.placement_history(&subjects, WallTime(0)).await?;
            let involved_vendors = history.vendors_of(&histories);
            load_vendors(call, &mut vendors, involved_vendors, version.modified).await?;
            for ((chunk, _), chunk_history) in page.iter().zip(&histories) {
                history.add(*chunk, chunk_history, &vendors);
            }
        }
        if history.event_count() > FAT_CHUNKS_SHOWN_MAX {
            return Err(AdminError::invalid(format!(
                "the object's history has more than {FAT_CHUNKS_SHOWN_MAX} events, which is too many to return in one response"
            )));
        }
    }
    Ok(history.finish(&names))
}
