//! Bucket quotas. No write may take the bucket beyond its quota, although it may already have been beyond it
//! when the quota was set.

use super::Cluster;
use ullage_model::command::SessionCommand;
use ullage_model::ids::AccountId;
use ullage_model::namespace::keys;
use ullage_model::namespace::rows::{BucketUsageRow, Quota};
use ullage_model::namespace::tenant_limits::LimitsCommand;
use ullage_model::reply::Reply;
use ullage_model::step::ReadRows;
use ullage_model::store::Column;

/// The most that the bucket may hold now: its quota, or its last usage if that was still above the quota.
#[derive(Debug, Default)]
pub(super) struct QuotaCeiling {
    quota: Quota,
    bytes: u64,
    versions: u64,
}

impl Cluster {
    pub(super) fn set_quota(&mut self, at: usize, quota: Quota) {
        // A quota that is never reached still makes the invariants check the account's total after every
        // command.
        let account_quota = LimitsCommand::SetAccountQuota(AccountId::FIRST, Some(u64::MAX));
        self.submit(at, SessionCommand::Limits(Box::new(account_quota)));
        let bucket = self.bucket.bucket;
        if self.submit(at, SessionCommand::SetBucketQuota { bucket, quota }) != Reply::Done {
            return;
        }
        self.bucket = self.bucket_ref(bucket);
        let usage = self.usage();
        self.quota_ceiling = QuotaCeiling {
            quota,
            bytes: usage.total_bytes(),
            versions: usage.versions,
        };
    }

    /// Checks that usage above the quota only decreases.
    pub(super) fn check_quota(&mut self) {
        let (usage, ceiling) = (self.usage(), &mut self.quota_ceiling);
        let check = |quota: Option<u64>, usage: u64, previous: &mut u64| {
            if let Some(quota) = quota {
                assert!(
                    usage <= quota.max(*previous),
                    "usage {usage} exceeds both the quota {quota} and the previous usage {previous}"
                );
                *previous = usage;
            }
        };
        check(ceiling.quota.bytes, usage.total_bytes(), &mut ceiling.bytes);
        check(ceiling.quota.objects, usage.versions, &mut ceiling.versions);
    }

    fn usage(&self) -> BucketUsageRow {
        let key = keys::bucket_usage(self.bucket.bucket);
        self.world
            .rows
            .row(Column::Buckets, &key)
            .unwrap()
            .unwrap_or_default()
    }
}
