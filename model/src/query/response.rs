//! The response to each [`Query`], and the function that computes it.

use crate::cluster_time::{ClusterTime, WallTime};
use crate::fat;
use crate::fat::history::HistoryPage;
use crate::fat::legacy::{ClassRow1, SpaceRow2};
use crate::fat::move_controls::MoveControlsRow;
use crate::fat::prices::Prices;
use crate::fat::query::CheckoutPage;
use crate::fat::reservation::ReservationState;
use crate::fat::rows::{
    ChunkLocation, ClosedPeriodRow, LeaseRow, LeaseVendorRow, Selection, StandingRow, TrustRow, VendorRow,
};
use crate::fat::what_if::Prediction;
use crate::ids::{CopyId, UserId, VendorId};
use crate::limits::LIST_PAGE_KEYS_MAX;
use crate::namespace::encryption::{self, EncryptionResponse};
use crate::namespace::features::{self, BucketFeatures};
use crate::namespace::grants::{self, GrantsResponse};
use crate::namespace::identity::{self, IdentityResponse};
use crate::namespace::import::{self, ImportResponse};
use crate::namespace::lifecycle::{self, LifecycleResponse};
use crate::namespace::lookup::{
    BucketSettings, ListReply, LocatedSpan, ObjectLookup, UploadedPart, UploadsReply, UserObjectsCursor,
    VersionsReply,
};
use crate::namespace::objects::{self, UnreadableObject};
use crate::namespace::outbox::{self, OutboxResponse};
use crate::namespace::query::{access_keys, buckets, object, upload_parts, usage, users};
use crate::namespace::reports::{self, ReportsResponse};
use crate::namespace::rows::{
    AccessKeyRow, BucketRow, BucketUsageRow, ObjectPart, UploadRow, UserRow, VersionRow,
};
use crate::namespace::tenant_limits::{self, LimitsResponse};
use crate::namespace::{
    bucket, document, keys, list, list_uploads, list_versions, locate, parts, upload, user,
};
use crate::query::{Query, Retired, TrustQuery};
use crate::rejection::Rejection;
use crate::step::ReadRows;
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The response to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueryResponse {
    /// The access key's row and its user.
    AccessKey(Option<(AccessKeyRow, UserRow)>),
    Bucket(Option<BucketSettings>),
    /// Buckets, and whether there are more.
    Buckets(Vec<BucketRow>, bool),
    /// The version with the first page of its spans, or the reason why there is no version.
    Object(ObjectLookup),
    /// Contiguous spans in order, starting at the requested offset. If they cover fewer bytes than requested,
    /// the caller queries again from their end. Empty if the source no longer exists.
    Located(Vec<LocatedSpan>),
    List(ListReply),
    Upload(Retired),
    /// Parts, and whether there are more.
    Parts(Vec<UploadedPart>, bool),
    Users(Vec<UserRow>),
    /// Pairs of an access key and its user.
    AccessKeys(Vec<(String, UserId)>),
    /// Leases with their rows.
    Leases(Vec<(LeaseRow, Vec<(VendorId, LeaseVendorRow)>)>),
    Vendors(Retired),
    /// Classes in the layout of format level 1. A gateway gets the complete rows through its session.
    Classes(Vec<ClassRow1>),
    /// The usage of each bucket, in request order.
    Usage(Vec<BucketUsageRow>),
    /// The (bucket name, key, version) of a user's objects, and where to continue.
    UserObjects(Vec<(String, String, VersionRow)>, Option<UserObjectsCursor>),
    /// Copies with the positions of their chunks, and whether there are more.
    Copies(Vec<(CopyId, ChunkLocation)>, bool),
    Uploads(UploadsReply),
    BucketDocument(Option<String>),
    Versions(VersionsReply),
    /// Parts, and the object's total number of parts, which is 0 if the object no longer exists.
    ObjectParts(Vec<ObjectPart>, u32),
    UsersNamed(Retired),
    Moves(Retired),
    /// The count, and the copy after which to continue if there are more.
    SoleCopies(u64, Option<CopyId>),
    /// The selections of each chunk, in request order. Empty for a chunk that no longer exists, or that was
    /// stored before selections were recorded.
    Selections(Vec<Vec<Selection>>),
    WholeUpload(Option<UploadRow>),
    WhatIf(Retired),
    /// The checkout record, if it exists and has not expired.
    Checkout(Option<Box<CheckoutPage>>),
    /// The current state of the reservations, and the current cluster time.
    Reservations(Vec<ReservationState>, ClusterTime),
    /// A page of vendor ledgers.
    Settled {
        /// The closed periods, in order.
        settled: Vec<ClosedPeriodRow>,
        /// Where to continue, if there are more.
        next: Option<Bytes>,
        /// On the last page, the totals of the open periods so far. They are read from the same state, so
        /// each period appears in exactly one of the two lists.
        open: Vec<ClosedPeriodRow>,
    },
    /// The vendors that have ever been audited.
    Standings(Vec<(VendorId, StandingRow)>),
    /// The history of each subject in request order, and the time from which the history is complete, if it
    /// is recorded at all.
    PlacementHistory(Vec<HistoryPage>, Option<WallTime>),
    /// Vendors with their space by device class.
    /// Retained space counts as free, except on a vendor that is being drained, where it has yet to be moved.
    Space(Vec<(VendorRow, Vec<(String, SpaceRow2)>)>),
    /// Replaces `Bucket` for a bucket that uses features of format level 6. A gateway that cannot decode this
    /// could not evaluate requests to that bucket correctly either.
    BucketWithFeatures(BucketSettings, Box<BucketFeatures>),
    Identity(Box<IdentityResponse>),
    Grants(Box<GrantsResponse>),
    Encryption(Box<EncryptionResponse>),
    Lifecycle(Box<LifecycleResponse>),
    Outbox(Box<OutboxResponse>),
    Reports(Box<ReportsResponse>),
    Limits(Box<LimitsResponse>),
    /// The pause and the rate limit of repair and of rebalancing.
    MoveControls(MoveControlsRow),
    /// A page of the versions that cannot be read, and where to continue.
    UnreadableObjects(Vec<UnreadableObject>, Option<UserObjectsCursor>),
    /// Vendors' unapproved price increases.
    Prices(Prices),
    /// The vendors that have an assigned owner or are on probation, by id.
    Trust(Vec<(VendorId, TrustRow)>),
    Conversions(Box<fat::conversion::ConversionPage>),
    /// The prediction, or the reason why the scenario is invalid.
    Prediction(Result<Box<Prediction>, Rejection>),
    Import(ImportResponse),
    DeletionDelay(fat::retained::DelaySummary),
    OffSite(fat::off_site::OffSiteRow),
    BytesAtHome(Option<u64>),
}

/// Evaluates `query`.
///
/// # Errors
/// Fails if the store fails or its rows are inconsistent.
pub fn evaluate(rows: &dyn Read, query: &Query) -> Result<QueryResponse, StoreError> {
    Ok(match query {
        Query::Reservations { owner, only } => {
            let states = fat::reservation::states(rows, *owner, *only)?;
            QueryResponse::Reservations(states, fat::query::cluster_time(rows)?)
        }
        Query::AccessKey(access_key) => QueryResponse::AccessKey(user::by_access_key(rows, access_key)?),
        Query::Bucket(name) => bucket_settings(rows, name)?,
        Query::BucketDocument { bucket, kind } => {
            QueryResponse::BucketDocument(document::get(rows, *bucket, *kind)?)
        }
        Query::Buckets { prefix, after, limit } => {
            let (found, more) = buckets(rows, keys::bucket_by_name, prefix, after.as_deref(), *limit)?;
            QueryResponse::Buckets(found, more)
        }
        Query::Object {
            bucket,
            key,
            version,
            range,
        } => QueryResponse::Object(object(rows, *bucket, key, *version, *range)?),
        Query::Locate {
            source,
            offset,
            bytes,
        } => QueryResponse::Located(locate::source(rows, source, *offset, *bytes)?),
        Query::List(request) => QueryResponse::List(list::list(rows, request)?),
        Query::WholeUpload { bucket, key, upload } => {
            QueryResponse::WholeUpload(upload::named(rows, *bucket, key, *upload)?)
        }
        Query::Parts { upload, after, limit } => {
            let upload_row: Option<UploadRow> = rows.row(Column::Uploads, &keys::upload(upload.upload))?;
            let (found, more) = match upload_row {
                Some(row) if row.random == upload.random => upload_parts(rows, &row, *after, *limit)?,
                _ => (Vec::new(), false),
            };
            QueryResponse::Parts(found, more)
        }
        Query::Uploads(request) => QueryResponse::Uploads(list_uploads::list(rows, request)?),
        Query::Versions(request) => QueryResponse::Versions(list_versions::list(rows, request)?),
        Query::ObjectParts {
            manifest,
            after,
            limit,
        } => {
            let (found, count) = parts::page(rows, *manifest, *after, *limit)?;
            QueryResponse::ObjectParts(found, count)
        }
        Query::Users => QueryResponse::Users(users(rows)?),
        Query::AccessKeys => QueryResponse::AccessKeys(access_keys(rows)?),
        Query::Leases => QueryResponse::Leases(fat::query::leases(rows)?),
        Query::Space => QueryResponse::Space(reported_space(rows)?),
        Query::BytesAtHome => QueryResponse::BytesAtHome(fat::at_home::bytes(rows)?),
        Query::OffSite => QueryResponse::OffSite(fat::off_site::get(rows)?),
        Query::DeletionDelay => QueryResponse::DeletionDelay(fat::retained::summary(rows)?),
        Query::Classes => {
            QueryResponse::Classes(fat::query::classes(rows)?.iter().map(ClassRow1::from).collect())
        }
        Query::PlacementHistory(subquery) => {
            QueryResponse::PlacementHistory(fat::history::pages(rows, subquery)?, fat::history::since(rows)?)
        }
        Query::Conversions { after, limit } => {
            QueryResponse::Conversions(Box::new(fat::conversion::page(rows, *after, *limit)?))
        }
        Query::Import(subquery) => QueryResponse::Import(import::respond(rows, subquery)?),
        Query::Trust(subquery) => trust(rows, subquery)?,
        Query::SoleCopies { vendor, after } => {
            let (sole, next) = fat::moves::sole_copies(rows, *vendor, *after)?;
            QueryResponse::SoleCopies(sole, next)
        }
        Query::Settled {
            from,
            to,
            after,
            limit,
        } => {
            let limit = (*limit).min(LIST_PAGE_KEYS_MAX);
            let (settled, next) = fat::ledger::closed_periods(rows, (*from, *to), after.clone(), limit)?;
            let open = match next {
                None => fat::ledger::open_periods(rows)?,
                Some(_) => Vec::new(),
            };
            QueryResponse::Settled { settled, next, open }
        }
        Query::Identity(subquery) => QueryResponse::Identity(Box::new(identity::respond(rows, subquery)?)),
        Query::Grants(subquery) => QueryResponse::Grants(Box::new(grants::respond(rows, subquery)?)),
        Query::Encryption(subquery) => {
            QueryResponse::Encryption(Box::new(encryption::respond(rows, subquery)?))
        }
        Query::Lifecycle(subquery) => QueryResponse::Lifecycle(Box::new(lifecycle::respond(rows, subquery)?)),
        Query::Outbox(subquery) => QueryResponse::Outbox(Box::new(outbox::respond(rows, subquery)?)),
        Query::Reports(subquery) => QueryResponse::Reports(Box::new(reports::respond(rows, subquery)?)),
        Query::Limits(subquery) => QueryResponse::Limits(Box::new(tenant_limits::respond(rows, subquery)?)),
        Query::MoveControls => QueryResponse::MoveControls(fat::move_controls::get(rows)?),
        Query::Prices => QueryResponse::Prices(fat::prices::prices(rows)?),
        Query::Standings => QueryResponse::Standings(fat::query::standings(rows)?),
        Query::Usage(buckets) => QueryResponse::Usage(usage(rows, buckets)?),
        Query::UserObjects { user, after, limit } => {
            let (found, next) = objects::of_user(rows, *user, after.as_ref(), *limit)?;
            QueryResponse::UserObjects(found, next)
        }
        Query::Upload(never)
        | Query::Vendors(never)
        | Query::UsersNamed(never)
        | Query::Moves(never)
        | Query::Selections(never)
        | Query::WhatIf(never)
        | Query::LostObjects(never) => match *never {},
        Query::UnreadableObjects { after, limit } => {
            let (found, next) = objects::unreadable(rows, after.as_ref(), *limit)?;
            QueryResponse::UnreadableObjects(found, next)
        }
        Query::Checkout { id, after } => {
            QueryResponse::Checkout(fat::query::checkout(rows, *id, *after)?.map(Box::new))
        }
        Query::Copies { vendor, after, limit } => {
            let (found, more) = fat::query::copies(rows, *vendor, *after, *limit)?;
            QueryResponse::Copies(found, more)
        }
    })
}

fn bucket_settings(rows: &dyn Read, name: &str) -> Result<QueryResponse, StoreError> {
    let Some(row) = bucket::by_name(rows, name)? else {
        return Ok(QueryResponse::Bucket(None));
    };
    let documents = document::for_request_evaluation(rows, row.bucket)?;
    let features = features::of_bucket(rows, row.bucket)?;
    let settings = BucketSettings { row, documents };
    Ok(if features == features::BucketFeatures::default() {
        QueryResponse::Bucket(Some(settings))
    } else {
        QueryResponse::BucketWithFeatures(settings, Box::new(features))
    })
}

fn trust(rows: &dyn Read, subquery: &TrustQuery) -> Result<QueryResponse, StoreError> {
    Ok(match subquery {
        TrustQuery::Vendors => QueryResponse::Trust(fat::query::vendors_trust(rows)?),
        TrustQuery::WhatIf(subquery) => {
            QueryResponse::Prediction(fat::what_if::evaluate(rows, subquery)?.map(Box::new))
        }
        TrustQuery::Selections(places) => QueryResponse::Selections(fat::query::selections(rows, places)?),
    })
}

type ReportedSpace = (VendorRow, Vec<(String, SpaceRow2)>);

fn reported_space(rows: &dyn Read) -> Result<Vec<ReportedSpace>, StoreError> {
    let mut vendors = Vec::new();
    for (row, spaces) in fat::query::vendors(rows, fat::query::Kinds::All)? {
        let mut reported = Vec::new();
        for (device_class, mut space) in spaces {
            if space.retained > 0 && fat::query::vendor_plan(rows, row.vendor)?.drain.is_some() {
                space.count_retained_as_used();
            }
            reported.push((device_class, SpaceRow2::from(&space)));
        }
        vendors.push((row, reported));
    }
    Ok(vendors)
}
