//! Explains why an object's copies were placed on their vendors and not on others.

use super::objects::{SpanPages, find_object, vendor_names};
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use std::collections::BTreeMap;
use ullage_admin_api::explain::{ExplanationBuilder, GetWhy, PlacementExplanation};
use ullage_gateway::api::limits::FAT_CHUNKS_SHOWN_MAX;
use ullage_model::fat::rows::{ChunkLocation, ChunkRow, ClassRow, Verdict};
use ullage_model::fat::what_if::WhatIf;
use ullage_model::ids::VendorId;
use ullage_model::limits::LOCATE_PAGE_CHUNKS;
use ullage_model::namespace::lookup::{LocatedSpan, SpanLocation};

pub(super) const HANDLERS: &[Handler] = &[handler!(GetWhy => explain)];

async fn explain(call: &Call, request: GetWhy) -> Result<PlacementExplanation> {
    let version = find_object(call, &request.bucket, &request.key, request.version.as_deref()).await?;
    let names = vendor_names(call).await?;
    let class = call.store.class(&version.class).await?;
    let unreliable = low_availability_vendors(call, class.as_ref()).await?;
    let mut explanation = ExplanationBuilder::new(names, class, unreliable);
    let mut pages = SpanPages::of(&call.store, &version);
    while let Some(spans) = pages.next().await? {
        let placed: Vec<(u64, ChunkLocation, ChunkRow)> = spans.into_iter().filter_map(placed).collect();
        for page in placed.chunks(LOCATE_PAGE_CHUNKS) {
            let places = page.iter().map(|(_, place, _)| *place).collect();
            let selections = call.store.selections(places).await?;
            for ((offset, _, row), selections) in page.iter().zip(selections) {
                explanation.add(*offset, row, selections);
            }
        }
        if explanation.chunk_count() > FAT_CHUNKS_SHOWN_MAX {
            return Err(AdminError::invalid(format!(
                "the object has more than {FAT_CHUNKS_SHOWN_MAX} chunks, which is too many to explain in one response"
            )));
        }
    }
    Ok(explanation.finish(request, &version))
}

/// Returns the vendors that get no copies of the class because their availability is too low, with that
/// availability in parts per million. Gateways themselves only see that no space is leased on these vendors.
async fn low_availability_vendors(call: &Call, class: Option<&ClassRow>) -> Result<BTreeMap<VendorId, u64>> {
    let Some(class) = class.filter(|class| class.bounds.min_availability.is_some()) else {
        return Ok(BTreeMap::new());
    };
    let query = WhatIf {
        class: class.clone(),
        bytes: 0,
        without: Vec::new(),
    };
    let result = call.store.what_if(query).await?.result;
    let found = result.vendors.into_iter();
    Ok(found
        .filter_map(|(vendor, exclusion)| match exclusion {
            Some((Verdict::Unreliable, availability_ppm)) => Some((vendor, availability_ppm)),
            _ => None,
        })
        .collect())
}

/// Returns the offset of a chunk's span, the location of the chunk's row, and the row.
fn placed(span: LocatedSpan) -> Option<(u64, ChunkLocation, ChunkRow)> {
    match span.place {
        SpanLocation::Chunk { index, row, .. } => {
            let blob = span.extent.blob;
            Some((span.offset, ChunkLocation { blob, index }, row))
        }
        SpanLocation::Inline(_) => None,
    }
}
