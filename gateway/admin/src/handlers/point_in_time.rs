//! Reconstructs where an object's copies were stored at a given time, from the placement history.

use super::objects::{SpanPages, find_object, too_many_chunks};
use crate::call::Call;
use crate::error::{AdminError, Result};
use std::collections::BTreeMap;
use ullage_admin_api::fat::{FatChunk, FatObject, GetFatObject};
use ullage_gateway::api::limits::FAT_CHUNKS_SHOWN_MAX;
use ullage_gateway_core::data::get::ObjectName;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::history::HistoryPage;
use ullage_model::fat::history::{copies_at, layout_at, state_at};
use ullage_model::fat::rows::{ChunkLocation, CopyRow, HistorySubject};
use ullage_model::ids::{VendorId, VersionName};
use ullage_model::limits::LIST_PAGE_KEYS_MAX;
use ullage_model::namespace::lookup::{ListedVersion, LocatedSpan, SpanLocation, VersionsRequest};
use ullage_model::namespace::rows::{BucketRow, VersionRow};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::time::human::parse_time_span;

/// Loads the history back to `time` of each of `vendors` that is not in `loaded` yet.
pub(super) async fn load_vendors(
    call: &Call,
    loaded: &mut BTreeMap<VendorId, HistoryPage>,
    mut vendors: Vec<VendorId>,
    time: WallTime,
) -> Result<()> {
    vendors.retain(|vendor| !loaded.contains_key(vendor));
    vendors.sort_unstable();
    vendors.dedup();
    let subjects: Vec<HistorySubject> = vendors
        .iter()
        .map(|vendor| HistorySubject::Vendor(*vendor))
        .collect();
    if !subjects.is_empty() {
        let histories = call.store.placement_history(&subjects, time).await?;
        loaded.extend(vendors.into_iter().zip(histories));
    }
    Ok(())
}

/// Returns the location of the row of the span's chunk, or `None` if the span is stored inline in the FAT.
pub(super) fn place(span: &LocatedSpan) -> Option<ChunkLocation> {
    match span.place {
        SpanLocation::Chunk { index, .. } => Some(ChunkLocation {
            blob: span.extent.blob,
            index,
        }),
        SpanLocation::Inline(_) => None,
    }
}

/// Returns an object's FAT entries as they were at the time given in `text`.
pub(super) async fn object_at(call: &Call, request: &GetFatObject, text: &str) -> Result<FatObject> {
    let at = parse_history_time(call, text).await?;
    let (bucket, key) = (request.bucket.as_str(), request.key.as_str());
    let version = match &request.version {
        Some(name) => named_version_at(call, bucket, key, name, at).await?,
        None => current_version_at(call, bucket, key, at).await?,
    };
    let mut fat_object = FatObject::new(bucket.to_owned(), key.to_owned(), &version);
    fat_object.at = Some(UnixMs(at.0).iso8601());
    let (mut pages, mut vendors) = (SpanPages::of(&call.store, &version), BTreeMap::new());
    while let Some(spans) = pages.next().await? {
        let placed: Vec<(LocatedSpan, ChunkLocation)> = spans
            .into_iter()
            .filter_map(|span| place(&span).map(|place| (span, place)))
            .collect();
        let places: Vec<HistorySubject> = placed
            .iter()
            .map(|(_, place)| HistorySubject::Chunk(*place))
            .collect();
        let histories = call.store.placement_history(&places, at).await?;
        let copies: Vec<Vec<CopyRow>> = histories.iter().map(|history| copies_at(history, at)).collect();
        let involved_vendors = copies.iter().flatten().map(|copy| copy.vendor).collect();
        load_vendors(call, &mut vendors, involved_vendors, at).await?;
        for (((mut span, _), mut copies), history) in placed.into_iter().zip(copies).zip(&histories) {
            for copy in &mut copies {
                if let Some(vendor) = vendors.get(&copy.vendor) {
                    copy.state = state_at(copy.state, vendor, at);
                }
            }
            copies.sort_by_key(|copy| copy.vendor);
            if let SpanLocation::Chunk { row, .. } = &mut span.place {
                if let Some(earlier) = layout_at(history, at) {
                    row.chunk = earlier.chunk;
                    row.stripe.clone_from(&earlier.stripe);
                }
                row.copies = copies;
            }
            fat_object.chunks.extend(FatChunk::of(span));
        }
        if fat_object.chunks.len() > FAT_CHUNKS_SHOWN_MAX {
            return Err(too_many_chunks());
        }
    }
    Ok(fat_object)
}

/// Parses `text` as a time, and checks that the placement history covers it. A date means the start of that
/// day.
async fn parse_history_time(call: &Call, text: &str) -> Result<WallTime> {
    let invalid = |error: String| AdminError::invalid(format!("invalid `at`: {error}"));
    let at = parse_time_span(text, call.now).map_err(invalid)?.first;
    if at > call.now {
        return Err(invalid(format!(
            "{} is in the future: the current time is {}",
            at.iso8601(),
            call.now.iso8601()
        )));
    }
    let Some(since) = call.store.history_since().await? else {
        let message = "the placement history has not begun yet; try again in a few seconds";
        return Err(AdminError::conflict(message));
    };
    if at.0 < since.0 {
        return Err(AdminError::not_found(format!(
            "{} is before the start of the placement history, which begins at {}",
            at.iso8601(),
            UnixMs(since.0).iso8601()
        )));
    }
    Ok(WallTime(at.0))
}

/// Returns the named version, if it existed at `at`.
async fn named_version_at(
    call: &Call,
    bucket: &str,
    key: &str,
    name: &str,
    at: WallTime,
) -> Result<VersionRow> {
    let version = find_object(call, bucket, key, Some(name)).await?;
    if version.modified > at {
        return Err(AdminError::not_found(format!(
            "version {name} did not exist yet at {}: it was stored at {}",
            UnixMs(at.0).iso8601(),
            UnixMs(version.modified.0).iso8601()
        )));
    }
    Ok(version)
}

/// Returns the version that was current at `at`, if it is still stored.
async fn current_version_at(call: &Call, bucket: &str, key: &str, at: WallTime) -> Result<VersionRow> {
    let row = call.store.settings_cache().bucket(bucket).await?;
    let mut request = VersionsRequest {
        bucket: row.bucket,
        prefix: key.to_owned(),
        delimiter: String::new(),
        after: None,
        limit: LIST_PAGE_KEYS_MAX,
    };
    let mut oldest = None;
    loop {
        let page = call.store.versions(&row, request.clone()).await?;
        // The key itself sorts before all other keys that have it as a prefix, and its newest version comes
        // first.
        for (_, _, version) in page.versions.into_iter().filter(|(of, _, _)| of == key) {
            match version {
                ListedVersion::Object(live) if live.modified <= at => {
                    return find_version(call, &row, key, live.name()).await;
                }
                ListedVersion::DeleteMarker(marker) if marker.modified <= at => {
                    return Err(AdminError::not_found(format!(
                        "{key:?} was deleted at {} and did not exist at {}",
                        UnixMs(marker.modified.0).iso8601(),
                        UnixMs(at.0).iso8601()
                    )));
                }
                ListedVersion::Object(live) => oldest = Some(live.modified),
                ListedVersion::DeleteMarker(marker) => oldest = Some(marker.modified),
            }
        }
        match page.next {
            Some(next) if next.0 == key && next.1.is_some() => request.after = Some(next),
            _ => break,
        }
    }
    let at = UnixMs(at.0).iso8601();
    Err(AdminError::not_found(match oldest {
        Some(oldest) => format!(
            "no version of {key:?} in bucket {bucket} from {at} or earlier is still stored: the oldest stored version is from {}",
            UnixMs(oldest.0).iso8601()
        ),
        None => format!(
            "no version of {key:?} in bucket {bucket} is still stored: the object was deleted or never existed"
        ),
    }))
}

async fn find_version(
    call: &Call,
    bucket: &BucketRow,
    key: &str,
    version: VersionName,
) -> Result<VersionRow> {
    let name = ObjectName {
        bucket: bucket.bucket,
        key: key.to_owned(),
        version: Some(version),
        request_id: 0,
    };
    let found = call.store.head(bucket, &name).await?.found();
    let gone = || AdminError::conflict("the object was deleted while it was being inspected; try again");
    Ok(found.ok_or_else(gone)?.version)
}
