//! ListObjects and ListObjectsV2.

use super::operation::Support::Yes;
use super::operation::{Discovery, Handler, Operation, Work, respond_without_body};
use crate::api::limits::LISTED_BYTES;
use crate::api::s3::call::Call;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::owners::OtherWriters;
use crate::api::s3::route::Verb::Get;
use crate::s3_errors::s3_error;
use std::sync::Arc;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::memory::MemoryPermit;
use ullage_model::namespace::lookup::ListRequest;
use ullage_model::namespace::rows::{BucketRow, LiveRow};
use ullage_s3_policy::Action;
use ullage_s3_protocol::convert::{etag, time};
use ullage_s3_protocol::requests::listing::{ListObjects, ListObjectsV2, ListingScope};
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::responses::{ListEntry, ListObjectsResponse, ListObjectsV2Response};
use ullage_s3_protocol::token::Position;
use ullage_s3_protocol::{Reply, Result};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("same as ListObjectsV2, but with `marker`"),
        parameters: &["prefix", "delimiter", "marker", "max-keys", "encoding-type"],
        work: Work::Handler(&Handler {
            read: ListObjects::read,
            needs: |it| RequiredPermissions::of_bucket(Action::ListBucket, &it.scope.bucket),
            perform: |call, body, it| respond_without_body(body, objects(call, it)),
        }),
        discovery: Discovery::RegionHeader,
        ..Operation::new("ListObjects", Get.bucket(&[]))
    },
    Operation {
        support: Yes(
            "prefix, delimiter, `start-after`, `continuation-token`, `encoding-type=url`, \
             `fetch-owner`, `max-keys` 0 to 1000; keys are sorted in UTF-8 byte order",
        ),
        parameters: &[
            "prefix",
            "delimiter",
            "continuation-token",
            "start-after",
            "max-keys",
            "encoding-type",
            "fetch-owner",
        ],
        work: Work::Handler(&Handler {
            read: ListObjectsV2::read,
            needs: |it| RequiredPermissions::of_bucket(Action::ListBucket, &it.scope.bucket),
            perform: |call, body, it| respond_without_body(body, objects_v2(call, it)),
        }),
        discovery: Discovery::RegionHeader,
        ..Operation::new("ListObjectsV2", Get.bucket(&[]).with_value("list-type", "2"))
    },
];

async fn objects(call: &Call<'_>, request: &ListObjects) -> Result<Reply> {
    let memory = reserve_listing_memory(call, request.scope.max_keys, LISTED_BYTES.object).await?;
    let marker = Some(request.marker.clone()).filter(|marker| !marker.is_empty());
    let (bucket, mut page) = page(call, &request.scope, marker).await?;
    page.resolve_owners(call, &bucket).await?;
    let response = ListObjectsResponse {
        next_marker: page.next.map(|next| next.text().to_owned()),
        entries: page.entries,
        common_prefixes: page.common_prefixes,
        owner: call.named_owner(bucket.creator).await?,
    };
    Ok(with_permit(memory, response.into_reply(request)))
}

async fn objects_v2(call: &Call<'_>, request: &ListObjectsV2) -> Result<Reply> {
    let memory = reserve_listing_memory(call, request.scope.max_keys, LISTED_BYTES.object).await?;
    let after = match &request.after {
        Some(position) => Some(position.text().to_owned()),
        None => request.start_after.clone().filter(|after| !after.is_empty()),
    };
    let (bucket, mut page) = page(call, &request.scope, after).await?;
    if request.fetch_owner {
        page.resolve_owners(call, &bucket).await?;
    }
    let response = ListObjectsV2Response {
        next: page.next.as_ref().map(Position::encode),
        entries: page.entries,
        common_prefixes: page.common_prefixes,
        owner: call.named_owner(bucket.creator).await?,
    };
    Ok(with_permit(memory, response.into_reply(request)))
}

/// Reserves memory for the largest response that `entries` entries can produce, because the client may read
/// it slowly. Fails with SlowDown if the memory is not available.
pub(super) async fn reserve_listing_memory(
    call: &Call<'_>,
    entries: u32,
    bytes: u64,
) -> Result<MemoryPermit> {
    let admitted = call.shared.listings.admit(u64::from(entries) * bytes).await;
    admitted.map_err(s3_error)
}

/// Attaches the memory permit to the body of `reply`.
pub(super) fn with_permit(memory: MemoryPermit, mut reply: Reply) -> Reply {
    reply.body = memory.hold(reply.body);
    reply
}

#[derive(Default)]
struct ListingPage {
    entries: Vec<ListEntry>,
    other_writers: OtherWriters,
    common_prefixes: Vec<String>,
    /// The position of the last entry, if the listing is truncated.
    next: Option<Position>,
}

impl ListingPage {
    async fn resolve_owners(&mut self, call: &Call<'_>, bucket: &BucketRow) -> Result<()> {
        for (index, owner) in std::mem::take(&mut self.other_writers)
            .owners(call, bucket)
            .await?
        {
            self.entries[index].owner = Some(owner);
        }
        Ok(())
    }
}

/// Fills a page. The metadata service may return fewer entries than requested, with a position to continue
/// from.
async fn page(
    call: &Call<'_>,
    scope: &ListingScope,
    after: Option<String>,
) -> Result<(Arc<Bucket>, ListingPage)> {
    let page = call.run_authorized(&scope.bucket, |_, bucket| {
        let after = after.clone();
        async move {
            let page = fill(call, &bucket, scope, after).await?;
            Ok((bucket, page))
        }
    });
    page.await.map_err(operation_error)
}

async fn fill(
    call: &Call<'_>,
    bucket: &BucketRow,
    scope: &ListingScope,
    after: Option<String>,
) -> std::result::Result<ListingPage, Error> {
    let limit = scope.max_keys as usize;
    let mut page = ListingPage::default();
    let mut request = ListRequest {
        bucket: bucket.bucket,
        prefix: scope.prefix.clone(),
        delimiter: scope.delimiter.clone().unwrap_or_default(),
        after,
        limit,
    };
    while request.limit > 0 {
        let reply = call.store.list(bucket, request.clone()).await?;
        let last_prefix = reply.common_prefixes.last().cloned();
        for (key, row) in reply.objects {
            page.other_writers.note(bucket, page.entries.len(), &key, &row);
            page.entries.push(entry((key, row)));
        }
        page.common_prefixes.extend(reply.common_prefixes);
        request.limit = limit - (page.entries.len() + page.common_prefixes.len()).min(limit);
        // Stop if the position does not advance, or this would loop forever.
        let Some(next) = reply.next.filter(|next| request.after.as_ref() < Some(next)) else {
            break;
        };
        if request.limit == 0 {
            page.next = Some(if last_prefix.as_ref() == Some(&next) {
                Position::AfterPrefix(next.clone())
            } else {
                Position::AfterKey(next.clone())
            });
        }
        request.after = Some(next);
    }
    Ok(page)
}

fn entry((key, row): (String, LiveRow)) -> ListEntry {
    ListEntry {
        key,
        last_modified: time(row.modified),
        etag: etag(&row.etag),
        checksum: row.checksum,
        bytes: row.bytes,
        storage_class: row.class,
        owner: None,
    }
}
