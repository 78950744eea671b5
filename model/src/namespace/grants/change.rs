//! Commands that change access to buckets and objects.

use super::{AccountBlockRow, BucketGrantsRow, GRANTS_MAX, block_key, bucket_key, bucket_row};
use crate::cluster_time::WallTime;
use crate::ids::{AccountId, VersionName};
use crate::namespace::lock::{self, BucketLock};
use crate::namespace::request::{Actor, BucketRef, ObservedVersion};
use crate::namespace::rows::{
    BucketAccess, BucketDocumentKind, BucketRow, Grant, PublicAccessBlock, Versioning,
};
use crate::namespace::{bounds, bucket, document, keys, outbox, revalidate, version};
use crate::rejection::{ObjectReason, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::Column;
use serde::{Deserialize, Serialize};

/// The maximum number of accounts that a policy may name. This is more than fit in the 20 KiB of a policy.
const POLICY_ACCOUNTS_MAX: usize = 2048;

/// These commands return `Reply::Done` unless noted otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantsCommand {
    /// Atomically creates a bucket with its initial settings. Returns `Reply::Bucket`.
    CreateBucket(NewBucket),
    /// Changes a bucket's access settings.
    SetBucket {
        actor: Actor,
        /// The bucket, with the settings version under which the gateway authorized the command.
        bucket: BucketRef,
        /// The access settings that are stored in the bucket's own row.
        access: BucketAccess,
        /// The remaining access settings.
        grants: BucketGrantsRow,
    },
    /// Sets a bucket's policy.
    SetPolicy {
        actor: Actor,
        /// The bucket, with the settings version under which the gateway authorized the command.
        bucket: BucketRef,
        /// The policy document.
        text: String,
        /// See [`BucketGrantsRow::policy_accounts`].
        accounts: Vec<AccountId>,
    },
    /// Replaces the ACL of a version. Returns `Reply::Changed`.
    SetObject(SetObjectGrants),
    /// Sets or deletes the public access block of an account.
    SetAccountBlock {
        actor: Actor,
        account: AccountId,
        /// `None` deletes the block.
        block: Option<PublicAccessBlock>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewBucket {
    /// The creator, whose account will own the bucket.
    pub actor: Actor,
    pub name: String,
    pub region: String,
    pub now: WallTime,
    /// The access settings that are stored in the bucket's own row.
    pub access: BucketAccess,
    /// The remaining access settings.
    pub grants: BucketGrantsRow,
    /// The tagging document.
    pub tags: Option<String>,
    /// Whether to enable object lock, which also enables versioning.
    pub object_lock: bool,
}

/// A new ACL for a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetObjectGrants {
    pub actor: Actor,
    /// The bucket, with the settings version under which the gateway authorized the command.
    pub bucket: BucketRef,
    pub key: String,
    /// `None` selects the current version.
    pub version: Option<VersionName>,
    /// The account that the version is expected to be stored for, or `None` if that is the bucket's account.
    pub stored_for: Option<AccountId>,
    /// The state and ACL that the version must still have, if the authorization depended on them.
    pub seen: Option<(ObservedVersion, Vec<Grant>)>,
    /// At most [`GRANTS_MAX`].
    pub grants: Vec<Grant>,
}

pub(crate) fn decide(step: &mut Step<'_>, command: &GrantsCommand) -> Result<Reply, TransitionError> {
    match command {
        GrantsCommand::CreateBucket(new) => return create(step, new),
        GrantsCommand::SetObject(request) => return set_object(step, request),
        GrantsCommand::SetBucket {
            actor,
            bucket,
            access,
            grants,
        } => {
            let row = revalidate::check_write(step, *actor, *bucket)?;
            set_bucket(step, row, *access, grants)?;
        }
        GrantsCommand::SetPolicy {
            actor,
            bucket,
            text,
            accounts,
        } => {
            document::set(step, *actor, *bucket, BucketDocumentKind::Policy, Some(text))?;
            let row: BucketRow = step
                .row(Column::Buckets, &keys::bucket(bucket.bucket))?
                .ok_or(Rejection::NoSuchBucket)?;
            let grants = BucketGrantsRow {
                policy_accounts: accounts.clone(),
                ..bucket_row(step, row.bucket)?
            };
            let access = row.access;
            set_bucket(step, row, access, &grants)?;
        }
        GrantsCommand::SetAccountBlock {
            actor,
            account,
            block,
        } => {
            revalidate::check_actor(step, *actor)?;
            let row = block.map(|block| AccountBlockRow { block });
            step.put_or_delete(Column::Buckets, block_key(*account), row.as_ref());
        }
    }
    Ok(Reply::Done)
}

/// Checks that an ACL has at most [`GRANTS_MAX`] grants.
pub(crate) fn check_grants(grants: &[Grant]) -> Result<(), Rejection> {
    if grants.len() > GRANTS_MAX {
        return Err(ObjectReason::TooManyGrants {
            count: grants.len(),
            max: GRANTS_MAX,
        }
        .into());
    }
    Ok(())
}

fn create(step: &mut Step<'_>, new: &NewBucket) -> Result<Reply, TransitionError> {
    let plain = bucket::NewBucket {
        name: &new.name,
        region: &new.region,
        access: new.access,
        now: new.now,
    };
    let reply = bucket::create(step, new.actor, &plain)?;
    // Each setting rewrites the bucket's row, so reload it before each step.
    let reload_row = |step: &Step<'_>| -> Result<BucketRow, TransitionError> {
        Ok(bucket::by_name(step, &new.name)?.ok_or(Rejection::NoSuchBucket)?)
    };
    let row = reload_row(step)?;
    let bucket_ref = BucketRef {
        bucket: row.bucket,
        settings_version: row.settings_version,
    };
    document::set(
        step,
        new.actor,
        bucket_ref,
        BucketDocumentKind::Tagging,
        new.tags.as_deref(),
    )?;
    set_bucket(step, reload_row(step)?, new.access, &new.grants)?;
    if new.object_lock {
        let row = BucketRow {
            versioning: Versioning::Enabled,
            ..reload_row(step)?
        };
        lock::configure(step, row, BucketLock { default: None })?;
    }
    Ok(reply)
}

/// Does nothing if the settings are unchanged.
fn set_bucket(
    step: &mut Step<'_>,
    row: BucketRow,
    access: BucketAccess,
    grants: &BucketGrantsRow,
) -> Result<(), TransitionError> {
    check_grants(grants.list.as_deref().unwrap_or_default())?;
    let accounts = grants.policy_accounts.len();
    if accounts > POLICY_ACCOUNTS_MAX {
        return Err(ObjectReason::TooManyPolicyAccounts {
            count: accounts,
            max: POLICY_ACCOUNTS_MAX,
        }
        .into());
    }
    if row.access == access && bucket_row(step, row.bucket)? == *grants {
        return Ok(());
    }
    let stored = (*grants != BucketGrantsRow::default()).then_some(grants);
    step.put_or_delete(Column::Buckets, bucket_key(row.bucket), stored);
    bucket::settings_changed(step, BucketRow { access, ..row })
}

fn set_object(step: &mut Step<'_>, request: &SetObjectGrants) -> Result<Reply, TransitionError> {
    let key = request.key.as_str();
    bounds::check_key(key)?;
    check_grants(&request.grants)?;
    let bucket = revalidate::check_write(step, request.actor, request.bucket)?;
    let seen = request.seen.as_ref();
    let mut row = version::for_update(
        step,
        bucket.bucket,
        key,
        request.version,
        seen.map(|(seen, _)| seen),
    )?;
    if row.metadata.stored_for() != request.stored_for
        || seen.is_some_and(|(_, list)| list != row.metadata.grants())
    {
        return Err(Rejection::StaleSettings.into());
    }
    row.metadata.set_grants(request.stored_for, &request.grants);
    let (version, name) = (row.version, bucket.versioning.visible_name(row.name()));
    version::overwrite(step, bucket.bucket, key, row)?;
    let change = outbox::Change {
        key,
        version: name,
        event: outbox::Event::AclPut,
        user: Some(request.actor.user),
        now: None,
    };
    outbox::record(step, &bucket, &change)?;
    Ok(Reply::Changed { version, name })
}
