//! This gateway's cache of buckets, users and accounts. A failed lookup is never cached.
//!
//! Every command carries the settings versions that it was authorized under, and is rejected if they are
//! stale. Reads carry no versions, so entries also expire after `SETTINGS_CACHE_TTL`.

mod account_quotas;
mod binding;
mod builtin;
mod identities;
mod rate_limits;
mod token;
mod user;

pub use builtin::BuiltinPolicy;
pub use token::{Parent, SessionKind, Terms, Token};
pub use user::{User, unique_id};

use crate::cluster::session::GatewayContext;
use crate::cluster::session_keeper::SessionKeeper;
use crate::error::Error;
use crate::limits::{CACHED_DOCUMENT_BYTES, CACHED_SETTINGS, SETTINGS_CACHE_TTL, STALE_SETTINGS_RETRIES};
use parking_lot::{Mutex, RwLock};
use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use tracing::error;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::AccountId;
use ullage_model::ids::{BucketId, UserId};
use ullage_model::namespace::features::BucketFeatures;
use ullage_model::namespace::identity::{AccountRow, PolicyOwner};
use ullage_model::namespace::lookup::BucketSettings;
use ullage_model::namespace::request::BucketRef;
use ullage_model::namespace::rows::{BucketDocumentKind, BucketRow};
use ullage_model::namespace::tenant_limits::AccountQuotaRow;
use ullage_model::rejection::Rejection;
use ullage_model::typed::query;
use ullage_s3_policy::{Policy, PolicyKind};

/// Returns the bucket's ID and settings version, which commands carry.
#[must_use]
pub fn bucket_ref(row: &BucketRow) -> BucketRef {
    BucketRef {
        bucket: row.bucket,
        settings_version: row.settings_version,
    }
}

/// A bucket's row, with the documents that requests are evaluated against.
#[derive(Debug)]
pub struct Bucket {
    pub row: BucketRow,
    pub cors: Option<Document>,
    /// The settings that are stored in separate rows.
    pub features: BucketFeatures,
    /// The users and roles that got a name in the policy after it was saved, and so lack its grants.
    pub recreated_principals: BTreeSet<String>,
    documents: Vec<(BucketDocumentKind, Document)>,
    policy: Option<StoredPolicy>,
    policy_is_public: bool,
}

/// A stored policy, parsed once. A policy that cannot be parsed denies access to everyone except root, who
/// can replace it.
#[derive(Debug)]
enum StoredPolicy {
    Policy(Policy),
    Invalid,
}

impl StoredPolicy {
    fn new(text: &str, kind: PolicyKind<'_>, owner: &str) -> Self {
        match Policy::parse(text, kind) {
            Ok(policy) => Self::Policy(policy),
            Err(error) => {
                error!(%error, owner, "cannot parse a stored policy; it denies all access until it is replaced");
                Self::Invalid
            }
        }
    }

    fn policy(&self) -> &Policy {
        match self {
            Self::Policy(policy) => policy,
            Self::Invalid => Policy::deny_everything(),
        }
    }
}

impl Bucket {
    fn new(settings: BucketSettings, features: BucketFeatures) -> Self {
        let BucketSettings { row, documents } = settings;
        let (mut cors, mut policy, mut others) = (None, None, Vec::new());
        for (kind, text) in documents {
            match kind {
                BucketDocumentKind::Cors => cors = Some(Document::new(text)),
                BucketDocumentKind::Policy => {
                    policy = Some(StoredPolicy::new(&text, PolicyKind::Bucket(&row.name), &row.name));
                }
                _ => others.push((kind, Document::new(text))),
            }
        }
        if let Some(StoredPolicy::Policy(policy)) = &mut policy {
            let is_other = |named: &AccountId| {
                features
                    .grants
                    .as_ref()
                    .is_some_and(|it| it.row.policy_accounts.contains(named))
            };
            policy.resolve_accounts(|named| named.filter(is_other).unwrap_or(row.account()));
        }
        let policy_is_public = policy.as_ref().is_some_and(|policy| policy.policy().is_public());
        Self {
            row,
            cors,
            features,
            recreated_principals: BTreeSet::new(),
            documents: others,
            policy,
            policy_is_public,
        }
    }

    /// Returns a cached document other than the policy and the CORS rules.
    #[must_use]
    pub fn document(&self, kind: BucketDocumentKind) -> Option<&Document> {
        self.documents
            .iter()
            .find_map(|(of, document)| (*of == kind).then_some(document))
    }

    /// Returns the class for writes that specify none, unless that is `STANDARD`.
    #[must_use]
    pub fn default_class(&self) -> Option<&str> {
        Some(&self.document(BucketDocumentKind::StorageClass)?.text)
    }

    /// Returns whether the bucket has a public policy while `RestrictPublicBuckets` is on. The policy then
    /// grants nothing to anonymous callers and other accounts.
    #[must_use]
    pub fn restricts_public_policy(&self) -> bool {
        self.blocks(|it| it.restrict_public_buckets) && self.policy_is_public
    }

    /// Returns whether a public ACL on the bucket or one of its objects has any effect.
    #[must_use]
    pub fn honours_public_acls(&self) -> bool {
        self.has_acls() && !self.blocks(|it| it.ignore_public_acls)
    }

    /// Returns what makes the bucket public despite any public access block: its policy, its ACL or both.
    pub fn public_cause(&self) -> Option<&'static str> {
        let by_policy = self.policy_is_public && !self.restricts_public_policy();
        let by_acl =
            self.honours_public_acls() && self.grants().iter().any(|(grantee, _)| grantee.is_public());
        match (by_policy, by_acl) {
            (true, true) => Some("policy,acl"),
            (true, false) => Some("policy"),
            (false, true) => Some("acl"),
            (false, false) => None,
        }
    }

    /// Returns the bucket policy as of the row's settings version.
    #[must_use]
    pub fn policy(&self) -> Option<&Policy> {
        self.policy.as_ref().map(StoredPolicy::policy)
    }
}

/// A document that is opaque to the data path. The API's parsed form is cached with it, so that it is parsed
/// only once.
#[derive(Debug)]
pub struct Document {
    text: String,
    parsed: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl Document {
    fn new(text: String) -> Self {
        Self {
            text,
            parsed: OnceLock::new(),
        }
    }

    /// Returns the text as parsed by `parse`. All callers must use the same type `T`; any other type gets
    /// `None`.
    pub fn parse_as<T: Any + Send + Sync>(&self, parse: impl FnOnce(&str) -> T) -> Option<&T> {
        let parse = self.parsed.get_or_init(|| Box::new(parse(&self.text)));
        (**parse).downcast_ref()
    }
}

impl Deref for Bucket {
    type Target = BucketRow;

    fn deref(&self) -> &BucketRow {
        &self.row
    }
}

#[derive(Debug)]
struct Cached<T> {
    at: MonotonicTime,
    entry: Arc<T>,
    document_bytes: usize,
}

#[derive(Debug)]
struct Entries<T> {
    by_name: HashMap<String, Cached<T>>,
    /// The total over all entries.
    document_bytes: usize,
    /// Incremented on every invalidation. The result of a lookup that started earlier is not cached.
    invalidations: u64,
}

/// The time and invalidation count at the start of a lookup. The result's age counts from then, and a later
/// invalidation makes it stale.
#[derive(Clone, Copy, Debug)]
struct LookupStart {
    at: MonotonicTime,
    invalidations: u64,
}

impl<T> Entries<T> {
    fn retain(&mut self, is_kept: impl Fn(&Cached<T>) -> bool) {
        self.by_name.retain(|_, cached| is_kept(cached));
        self.document_bytes = self.by_name.values().map(|cached| cached.document_bytes).sum();
    }

    fn remove(&mut self, name: &str) {
        if let Some(removed) = self.by_name.remove(name) {
            self.document_bytes -= removed.document_bytes;
        }
    }

    fn fits(&self, document_bytes: usize) -> bool {
        self.by_name.len() < CACHED_SETTINGS
            && self.document_bytes.saturating_add(document_bytes) <= CACHED_DOCUMENT_BYTES
    }
}

/// A cache of recent lookups, limited by the number of entries and the total size of their documents.
#[derive(Debug)]
struct Cache<T>(RwLock<Entries<T>>);

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Self(RwLock::new(Entries {
            by_name: HashMap::new(),
            document_bytes: 0,
            invalidations: 0,
        }))
    }
}

impl<T> Cache<T> {
    fn get(&self, name: &str, now: MonotonicTime) -> Option<Arc<T>> {
        let entries = self.0.read();
        let cached = entries.by_name.get(name)?;
        (now.since(cached.at) < SETTINGS_CACHE_TTL).then(|| Arc::clone(&cached.entry))
    }

    fn start_lookup(&self, at: MonotonicTime) -> LookupStart {
        let entries = self.0.read();
        LookupStart {
            at,
            invalidations: entries.invalidations,
        }
    }

    fn put(&self, name: &str, start_lookup: LookupStart, entry: T, document_bytes: usize) -> Arc<T> {
        let (entry, at) = (Arc::new(entry), start_lookup.at);
        let mut entries = self.0.write();
        let is_newer = entries.by_name.get(name).is_some_and(|cached| cached.at > at);
        if start_lookup.invalidations != entries.invalidations || is_newer {
            return entry;
        }
        entries.remove(name);
        if !entries.fits(document_bytes) {
            entries.retain(|cached| at.since(cached.at) < SETTINGS_CACHE_TTL);
        }
        if entries.fits(document_bytes) {
            let cached = Cached {
                at,
                entry: Arc::clone(&entry),
                document_bytes,
            };
            entries.by_name.insert(name.to_owned(), cached);
            entries.document_bytes += document_bytes;
        }
        entry
    }

    /// Removes an entry that a lookup did not find. This does not invalidate lookups in flight.
    fn remove(&self, name: &str) {
        let mut entries = self.0.write();
        entries.remove(name);
    }

    /// Invalidates the entry for `name`, and all lookups in flight.
    fn invalidate_name(&self, name: &str) {
        let mut entries = self.0.write();
        entries.invalidations += 1;
        entries.remove(name);
    }

    /// Invalidates the matching entries, and all lookups in flight.
    fn invalidate(&self, is_affected: impl Fn(&T) -> bool) {
        let mut entries = self.0.write();
        entries.invalidations += 1;
        entries.retain(|cached| !is_affected(&cached.entry));
    }
}

#[derive(Debug)]
pub struct SettingsCache {
    context: Arc<GatewayContext>,
    keeper: Arc<SessionKeeper>,
    buckets: Cache<Bucket>,
    users: Cache<User>,
    /// Separate from `users`, where an access key can be found without a session token.
    token_holders: Cache<User>,
    accounts: Cache<AccountRow>,
    /// Keyed by account number. Most accounts have no quota, so the absence of one is cached too.
    account_quotas: Cache<Option<AccountQuotaRow>>,
    throttles: Mutex<rate_limits::Throttles>,
}

impl SettingsCache {
    #[must_use]
    pub fn new(context: Arc<GatewayContext>, keeper: Arc<SessionKeeper>) -> Self {
        Self {
            context,
            keeper,
            buckets: Cache::default(),
            users: Cache::default(),
            token_holders: Cache::default(),
            accounts: Cache::default(),
            account_quotas: Cache::default(),
            throttles: Mutex::default(),
        }
    }

    /// Returns the bucket called `name`.
    ///
    /// # Errors
    /// `Rejected(NoSuchBucket)`, or the metadata service does not respond.
    pub async fn bucket(&self, name: &str) -> Result<Arc<Bucket>, Error> {
        let bucket = match self.buckets.get(name, self.context.clock.monotonic()) {
            Some(bucket) => bucket,
            None => self.look_up_bucket(name).await?,
        };
        if bucket.features.notifies {
            crate::cluster::session::origin::note_notifications();
        }
        Ok(bucket)
    }

    /// Returns the cached bucket, however old, without querying the metadata service. The result must not be
    /// used to authorize anything.
    #[must_use]
    pub fn bucket_last_seen(&self, name: &str) -> Option<Arc<Bucket>> {
        let entries = self.buckets.0.read();
        entries.by_name.get(name).map(|cached| Arc::clone(&cached.entry))
    }

    /// Checks that the bucket's name still refers to the same bucket as `row`, and refreshes the cache.
    ///
    /// # Errors
    /// `Rejected(NoSuchBucket)` if the bucket was deleted, or `StaleSettings` if another bucket now has the
    /// name.
    pub async fn confirm_bucket(&self, row: &BucketRow) -> Result<(), Error> {
        let current = self.look_up_bucket(&row.name).await?;
        if current.bucket == row.bucket {
            Ok(())
        } else {
            Err(Error::StaleSettings)
        }
    }

    /// Invalidates a user and a bucket after the settings of either changed.
    pub fn invalidate(&self, user: UserId, bucket: BucketId) {
        self.buckets.invalidate(|it| it.row.bucket == bucket);
        self.invalidate_user(user);
    }

    /// Invalidates all buckets of `account` after an account-wide setting changed.
    pub fn invalidate_buckets_of(&self, account: AccountId) {
        self.buckets.invalidate(|it| it.account() == account);
    }

    /// Invalidates a bucket that was changed or deleted.
    pub fn invalidate_bucket(&self, name: &str) {
        self.buckets.invalidate_name(name);
    }

    /// Like [`SettingsCache::bucket`], but bypasses the cache.
    pub async fn look_up_bucket(&self, name: &str) -> Result<Arc<Bucket>, Error> {
        let mut tries = 0;
        loop {
            match Box::pin(self.read_bucket(name)).await {
                Err(Error::StaleSettings) if tries < STALE_SETTINGS_RETRIES => tries += 1,
                result => return result,
            }
        }
    }

    async fn read_bucket(&self, name: &str) -> Result<Arc<Bucket>, Error> {
        let lookup = self.buckets.start_lookup(self.context.clock.monotonic());
        let query = query::Bucket(name.to_owned());
        let Some((settings, features)) = self.keeper.session().read(query).await? else {
            self.buckets.remove(name);
            return Err(Rejection::NoSuchBucket.into());
        };
        let document_bytes = settings.documents.iter().map(|(_, text)| text.len()).sum();
        let document = settings
            .documents
            .iter()
            .find(|it| it.0 == BucketDocumentKind::Policy)
            .cloned();
        let mut bucket = Bucket::new(settings, features);
        if let (Some((_, text)), Some(StoredPolicy::Policy(policy))) = (document, &mut bucket.policy) {
            let owner = (bucket.row.account(), PolicyOwner::Bucket(bucket.row.bucket));
            bucket.recreated_principals = self.bind_policy(owner, &text, policy).await?;
        }
        Ok(self.buckets.put(name, lookup, bucket, document_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::{Cache, LookupStart};
    use ullage_model::cluster_time::MonotonicTime;

    const SOON: MonotonicTime = MonotonicTime::from_millis(1);

    #[test]
    fn lookup_that_races_with_invalidation_is_returned_but_not_cached() {
        let cache = Cache::<u8>::default();
        let lookup = cache.start_lookup(MonotonicTime::ORIGIN);
        cache.invalidate_name("bucket");
        assert_eq!(*cache.put("bucket", lookup, 1, 0), 1);
        assert_eq!(cache.get("bucket", SOON), None);
        let lookup = cache.start_lookup(SOON);
        cache.put("bucket", lookup, 2, 0);
        // The result of an older lookup arrives late.
        let earlier = LookupStart {
            at: MonotonicTime::ORIGIN,
            ..lookup
        };
        cache.put("bucket", earlier, 1, 0);
        assert_eq!(cache.get("bucket", SOON).as_deref(), Some(&2));
        cache.remove("other");
        let lookup = cache.start_lookup(SOON);
        cache.remove("another");
        cache.put("kept", lookup, 3, 0);
        assert_eq!(
            cache.get("kept", SOON).as_deref(),
            Some(&3),
            "removing a missing entry must not invalidate lookups in flight"
        );
    }
}
