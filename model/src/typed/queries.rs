//! The response type of each query. [`Query`] and [`QueryResponse`] describe the fields.

use super::requests;
use crate::cluster_time::{ClusterTime, WallTime};
use crate::fat::conversion::ConversionPage;
use crate::fat::history::HistoryPage;
use crate::fat::legacy::SpaceRow2;
use crate::fat::move_controls::MoveControlsRow;
use crate::fat::prices::Prices;
use crate::fat::query::CheckoutPage;
use crate::fat::reservation::ReservationState;
use crate::fat::rows::{
    CheckoutId, ChunkLocation, ClosedPeriodRow, HistorySubject, LeaseRow, LeaseVendorRow, Selection,
    SpaceRow, StandingRow, TrustRow, VendorRow,
};
use crate::fat::what_if::{Prediction, WhatIf};
use crate::ids::{
    AccountId, BucketId, CopyId, ImportId, KekId, ManifestId, ReservationId, SessionId, TargetId, UploadRef,
    UserId, VendorId, VersionName,
};
use crate::inventory::InventoryName;
use crate::namespace::encryption::kek::{KekHistory, KekStatus};
use crate::namespace::encryption::kms::{KmsKey, KmsKeyName};
use crate::namespace::encryption::rewrap::{Cursor, RewrapPage};
use crate::namespace::encryption::{EncryptionQuery, EncryptionResponse};
use crate::namespace::features::BucketFeatures;
use crate::namespace::grants::{GrantsQuery, GrantsResponse};
use crate::namespace::identity::{
    AccountName, AccountRow, AccountSummary, AdminRights, Entity, IdentityQuery, IdentityResponse, KeyUseRow,
    Kind, Link, Listing, NameHolder, NamesInPolicy, PolicyName, Rights, SignOutsRow,
};
use crate::namespace::import::{
    Import, ImportQuery, ImportResponse, ImportedBucket, ReportEntry, ReportList,
};
use crate::namespace::lifecycle::{LifecycleQuery, LifecycleResponse, LifecycleStatus};
use crate::namespace::lookup::{
    BucketSettings, ByteRange, ListReply, ListRequest, LocateSource, LocatedSpan, ObjectLookup, PageSize,
    UploadedPart, UploadsReply, UploadsRequest, UserObjectsCursor, VersionsReply, VersionsRequest,
};
use crate::namespace::objects::UnreadableObject;
use crate::namespace::outbox::{
    Configuration, ConfigurationKind as OutboxKind, Entry, OutboxQuery, OutboxResponse, Overview,
};
use crate::namespace::reports::{
    Backlog, ConfigurationKind, InventoryPage, PageRequest, ReportsQuery, ReportsResponse,
};
use crate::namespace::rows::{
    AccessKeyRow, BucketDocumentKind, BucketRow, BucketUsageRow, LimitScope, ObjectPart, PublicAccessBlock,
    UploadRow, UserRow, VersionRow, WrappedKey,
};
use crate::namespace::tenant_limits::{
    AccountQuotaRow, LimitsQuery, LimitsResponse, RateLimitRow, ReservationLimit,
};
use crate::query::{Query, QueryResponse, TrustQuery};
use crate::rejection::Rejection;
use bytes::Bytes;

requests! {
    mod query: Query in Query, it => it;
    returns QueryResponse, it => it;

    AccessKey(key: String) -> Option<(AccessKeyRow, UserRow)> = AccessKey(it) => it;
    Bucket(name: String) -> Option<(BucketSettings, BucketFeatures)> =
        Bucket(found) => found.map(|settings| (settings, BucketFeatures::default())),
        BucketWithFeatures(settings, features) => Some((settings, *features));
    Buckets { prefix: String, after: Option<String>, limit: usize } -> (Vec<BucketRow>, bool) =
        Buckets(rows, more) => (rows, more);
    Object {
        bucket: BucketId, key: String, version: Option<VersionName>, range: Option<(ByteRange, PageSize)>
    } -> ObjectLookup = Object(it) => it;
    Locate { source: LocateSource, offset: u64, bytes: u64 } -> Vec<LocatedSpan> = Located(it) => it;
    List(request: ListRequest) -> ListReply = List(it) => it;
    Parts { upload: UploadRef, after: u32, limit: usize } -> (Vec<UploadedPart>, bool) =
        Parts(parts, more) => (parts, more);
    Users -> Vec<UserRow> = Users(it) => it;
    AccessKeys -> Vec<(String, UserId)> = AccessKeys(it) => it;
    Leases -> Vec<(LeaseRow, Vec<(VendorId, LeaseVendorRow)>)> = Leases(it) => it;
    Usage(buckets: Vec<BucketId>) -> Vec<BucketUsageRow> = Usage(it) => it;
    UserObjects { user: UserId, after: Option<UserObjectsCursor>, limit: usize }
        -> (Vec<(String, String, VersionRow)>, Option<UserObjectsCursor>) =
        UserObjects(rows, next) => (rows, next);
    Copies { vendor: VendorId, after: Option<CopyId>, limit: usize } -> (Vec<(CopyId, ChunkLocation)>, bool) =
        Copies(copies, more) => (copies, more);
    Uploads(request: UploadsRequest) -> UploadsReply = Uploads(it) => it;
    BucketDocument { bucket: BucketId, kind: BucketDocumentKind } -> Option<String> =
        BucketDocument(it) => it;
    Versions(request: VersionsRequest) -> VersionsReply = Versions(it) => it;
    ObjectParts { manifest: ManifestId, after: u32, limit: usize } -> (Vec<ObjectPart>, u32) =
        ObjectParts(parts, count) => (parts, count);
    SoleCopies { vendor: VendorId, after: Option<CopyId> } -> (u64, Option<CopyId>) =
        SoleCopies(count, next) => (count, next);
    Checkout { id: CheckoutId, after: Option<u64> } -> Option<Box<CheckoutPage>> = Checkout(it) => it;
    Reservations { owner: Option<UserId>, only: Option<ReservationId> }
        -> (Vec<ReservationState>, ClusterTime) = Reservations(states, now) => (states, now);
    Settled { from: WallTime, to: WallTime, after: Option<Bytes>, limit: usize } -> LedgerPage =
        Settled { settled, next, open } => LedgerPage { closed: settled, next, open };
    WholeUpload { bucket: BucketId, key: String, upload: UploadRef } -> Option<UploadRow> =
        WholeUpload(it) => it;
    Standings -> Vec<(VendorId, StandingRow)> = Standings(it) => it;
    PlacementHistory(subjects: Vec<(HistorySubject, Option<u64>)>) -> (Vec<HistoryPage>, Option<WallTime>) =
        PlacementHistory(pages, since) => (pages, since);
    Space -> Vec<(VendorRow, Vec<(String, SpaceRow)>)> = Space(it) => it.into_iter().map(with_current_layout).collect();
    DeletionDelay -> crate::fat::retained::DelaySummary = DeletionDelay(it) => it;
    OffSite -> crate::fat::off_site::OffSiteRow = OffSite(it) => it;
    BytesAtHome -> Option<u64> = BytesAtHome(it) => it;
    MoveControls -> MoveControlsRow = MoveControls(it) => it;
    UnreadableObjects { after: Option<UserObjectsCursor>, limit: usize }
        -> (Vec<UnreadableObject>, Option<UserObjectsCursor>) = UnreadableObjects(rows, next) => (rows, next);
    Prices -> super::Prices = Prices(it) => it;
    Conversions { after: Option<ChunkLocation>, limit: usize } -> ConversionPage = Conversions(it) => *it;
}

requests! {
    mod trust_query: TrustQuery in Query, it => Query::Trust(it);
    returns QueryResponse, it => it;

    Vendors -> Vec<(VendorId, TrustRow)> = Trust(it) => it;
    WhatIf(scenario: Box<super::WhatIf>) -> Result<Box<Prediction>, Rejection> = Prediction(it) => it;
    Selections(places: Vec<ChunkLocation>) -> Vec<Vec<Selection>> = Selections(it) => it;
}

requests! {
    mod identity_query: IdentityQuery in Query, it => Query::Identity(it);
    returns IdentityResponse, QueryResponse::Identity(it) => *it;

    Accounts(name: Option<AccountName>) -> Vec<AccountRow> = Accounts(it) => it;
    Signer(key: String) -> Option<(WrappedKey, Box<super::Rights>)> = Signer(it) => it;
    Rights(user: UserId, policies: Vec<PolicyName>) -> Option<Box<super::Rights>> = Rights(it) => it;
    Named(account: AccountId, kind: Kind, name: String) -> Option<Box<Entity>> = Entity(it) => it;
    ById(id: UserId) -> Option<Box<Entity>> = Entity(it) => it;
    List { account: AccountId, listing: Listing, path_prefix: String, from: Bytes, limit: usize }
        -> (Vec<Entity>, Option<Bytes>) = Page(entities, next) => (entities, next);
    Count(account: AccountId, link: Link) -> u64 = Count(it) => it;
    AccessKey(key: String) -> (Option<UserId>, Option<KeyUseRow>) = AccessKey(owner, used) => (owner, used);
    Summary(account: AccountId) -> AccountSummary = Summary(it) => it;
    NameHolders(names: Box<NamesInPolicy>) -> Option<Vec<NameHolder>> = NameHolders(it) => it;
    SignOuts(user: UserId) -> Option<SignOutsRow> = SignOuts(it) => it;
    AdminRights(user: UserId) -> super::AdminRights = AdminRights(it) => it;
    Operators -> std::collections::BTreeMap<UserId, super::AdminRights> = Operators(it) => it;
    FirstDate -> Option<WallTime> = FirstDate(it) => it;
}

requests! {
    mod grants_query: GrantsQuery in Query, it => Query::Grants(it);
    returns GrantsResponse, QueryResponse::Grants(it) => *it;

    Buckets { account: AccountId, prefix: String, after: Option<String>, limit: usize }
        -> (Vec<BucketRow>, bool) = Buckets(rows, more) => (rows, more);
    Owners(bucket: BucketId, versions: Vec<(String, VersionName)>) -> Vec<Option<AccountId>> =
        Owners(it) => it;
    HasUser(user: UserId) -> bool = HasUser(it) => it;
    AccountBlock(account: AccountId) -> Option<PublicAccessBlock> = AccountBlock(it) => it;
}

requests! {
    mod encryption_query: EncryptionQuery in Query, it => Query::Encryption(it);
    returns EncryptionResponse, QueryResponse::Encryption(it) => *it;

    Key(name: KmsKeyName, version: Option<u32>) -> Option<(KmsKey, WrappedKey)> = Key(it) => it;
    Keys -> Vec<KmsKey> = Keys(it) => it;
    KekHistory -> Option<super::KekHistory> = KekHistory(it) => it;
    KekStatus -> super::KekStatus = KekStatus(it) => it;
    ToRewrap(kek: KekId, from: Cursor) -> RewrapPage = ToRewrap(it) => it;
}

requests! {
    mod lifecycle_query: LifecycleQuery in Query, it => Query::Lifecycle(it);
    returns LifecycleResponse, QueryResponse::Lifecycle(it) => *it;

    Status -> Option<LifecycleStatus> = Status(it) => it;
}

requests! {
    mod outbox_query: OutboxQuery in Query, it => Query::Outbox(it);
    returns OutboxResponse, QueryResponse::Outbox(it) => *it;

    Overview -> super::Overview = Overview(it) => it;
    Entries { target: TargetId, from: u64, limit: usize } -> Vec<(u64, Entry)> = Entries(it) => it;
    Configuration(bucket: BucketId, kind: OutboxKind) -> Option<super::Configuration> =
        Configuration(it) => it;
}

requests! {
    mod reports_query: ReportsQuery in Query, it => Query::Reports(it);
    returns ReportsResponse, QueryResponse::Reports(it) => *it;

    Configurations { bucket: BucketId, kind: ConfigurationKind, from: String, limit: usize }
        -> Vec<(String, String)> = Configurations(it) => it;
    Due { session: SessionId, now: WallTime } -> Option<InventoryName> = Due(it) => it;
    Page(request: PageRequest) -> Option<InventoryPage> = Page(it) => it;
    Backlog(now: WallTime) -> super::Backlog = Backlog(it) => it;
}

requests! {
    mod limits_query: LimitsQuery in Query, it => Query::Limits(it);
    returns LimitsResponse, QueryResponse::Limits(it) => *it;

    AccountQuota(account: AccountId) -> Option<AccountQuotaRow> = AccountQuota(it) => it;
    AccountUsage -> Vec<(AccountId, u64, Option<u64>)> = AccountUsage(it) => it;
    ReservationLimits -> Vec<(LimitScope, ReservationLimit)> = ReservationLimits(it) => it;
    RateLimits -> Vec<RateLimitRow> = RateLimits(it) => it;
}

requests! {
    mod import_query: ImportQuery in Query, it => Query::Import(it);
    returns ImportResponse, QueryResponse::Import(it) => it;

    All -> Vec<Import> = All(it) => it;
    Buckets(import: ImportId) -> Vec<ImportedBucket> = Buckets(it) => it;
    Report { import: ImportId, list: ReportList, from: u64 } -> (Vec<ReportEntry>, u64) =
        Report(entries, length) => (entries, length);
}

/// A page of vendor ledger periods.
#[derive(Debug)]
pub struct LedgerPage {
    /// The closed periods, in order.
    pub closed: Vec<ClosedPeriodRow>,
    /// The cursor for the next page, if there is one.
    pub next: Option<Bytes>,
    /// The running totals of all open periods. Set only on the last page.
    pub open: Vec<ClosedPeriodRow>,
}

fn with_current_layout(
    (row, spaces): (VendorRow, Vec<(String, SpaceRow2)>),
) -> (VendorRow, Vec<(String, SpaceRow)>) {
    (
        row,
        spaces
            .into_iter()
            .map(|(name, space)| (name, space.into()))
            .collect(),
    )
}
