//! Compares buckets, and keeps the later public access blocks of buckets and accounts.

use super::access::Access;
use super::sentences::Subject;
use super::{CREATED, Comparer, DELETED};
use crate::levels::{FEATURES_LEVEL, FIRST_FORMAT_LEVEL};
use crate::namespace::grants::{self, AccountBlockRow};
use crate::namespace::rows::{BucketRow, PublicAccessBlock};
use crate::namespace::{bucket, identity, keys, lifecycle, lock};
use crate::step::ReadRows;
use crate::store::{Column, StoreError};

const BLOCK: &str = "public access block";
const LIFECYCLE_RULES: &str = "Lifecycle rules that were changed or removed since return on {count}: {names}. They may delete objects \
    as soon as the restore is accepted.";
const LOCK_CONFIGURATIONS: &str = "Accepting discards the object lock configuration set since on {count}: {names}. If it was \
    intended, set it again with `aws s3api put-object-lock-configuration`.";

impl Comparer<'_> {
    pub(super) fn compare_buckets(&mut self) -> Result<(), StoreError> {
        for now in self.later.all_rows::<BucketRow>(Column::Buckets, keys::BUCKETS)? {
            if self
                .restored
                .get(Column::Buckets, &keys::bucket(now.bucket))?
                .is_none()
            {
                self.discarded.add(CREATED, &Subject::new("bucket", &now.name));
            }
        }
        for row in self
            .restored
            .all_rows::<BucketRow>(Column::Buckets, keys::BUCKETS)?
        {
            self.compare_bucket(row)?;
        }
        for row in identity::all_accounts(self.restored)? {
            let before = grants::account_block(self.restored, row.account)?;
            if let Some(block) = tightened(before, grants::account_block(self.later, row.account)?) {
                self.keep(
                    BLOCK,
                    &Subject::new("account", &row.name),
                    FEATURES_LEVEL,
                    |step| {
                        step.put(
                            Column::Buckets,
                            grants::block_key(row.account),
                            &AccountBlockRow { block },
                        );
                        Ok(())
                    },
                )?;
            }
        }
        Ok(())
    }

    fn compare_bucket(&mut self, mut row: BucketRow) -> Result<(), StoreError> {
        let subject = Subject::new("bucket", &row.name);
        let access = Access::of_bucket(self.restored, &row)?;
        let Some(now) = self
            .later
            .row::<BucketRow>(Column::Buckets, &keys::bucket(row.bucket))?
        else {
            self.discarded.add(DELETED, &subject);
            self.compare_access(&subject, &access, &Access::default());
            return Ok(());
        };
        let later_access = Access::of_bucket(self.later, &now)?;
        self.compare_access(&subject, &access, &later_access);
        let later_lock = lock::of_bucket(self.later, row.bucket)?;
        if later_lock.is_some() && later_lock != lock::of_bucket(self.restored, row.bucket)? {
            self.discarded.add(LOCK_CONFIGURATIONS, &subject);
        }
        let rules = lifecycle::of_bucket(self.restored, row.bucket)?.map(|it| it.rules);
        if rules.is_some() && rules != lifecycle::of_bucket(self.later, row.bucket)?.map(|it| it.rules) {
            self.discarded.add(LIFECYCLE_RULES, &subject);
        }
        if let Some(block) = tightened(row.access.block, now.access.block) {
            row.access.block = Some(block);
            self.keep(BLOCK, &subject, FIRST_FORMAT_LEVEL, |step| {
                bucket::settings_changed(step, row)
            })?;
        }
        Ok(())
    }
}

/// Returns the union of both blocks, or `None` if the later one adds nothing.
fn tightened(
    restored: Option<PublicAccessBlock>,
    later: Option<PublicAccessBlock>,
) -> Option<PublicAccessBlock> {
    let restored = restored.unwrap_or_default();
    let later = later?;
    let union = PublicAccessBlock {
        block_public_acls: restored.block_public_acls || later.block_public_acls,
        ignore_public_acls: restored.ignore_public_acls || later.ignore_public_acls,
        block_public_policy: restored.block_public_policy || later.block_public_policy,
        restrict_public_buckets: restored.restrict_public_buckets || later.restrict_public_buckets,
    };
    (union != restored).then_some(union)
}
