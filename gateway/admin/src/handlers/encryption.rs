//! KMS key management, and rotation of the key-encryption key (KEK).

use super::accounts;
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use std::time::Duration;
use tokio::time::Instant;
use tracing::info;
use ullage_admin_api::encryption::{
    ChangeKmsKey, GatewayKek, GetKek, Kek, KeyAction, KmsKey as KeyView, ListKmsKeys, RotateKek,
};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::ids::AccountId;
use ullage_model::ids::KmsKeyId;
use ullage_model::namespace::encryption::kek::KekStatus;
use ullage_model::namespace::encryption::kms::{KmsKey, KmsKeyName};
use ullage_model::namespace::encryption::rewrap::RewrapProgress;
use ullage_model::rejection::EncryptionProblem;
use ullage_s3_protocol::sse::kms::{arn, parse_name};

/// Together with the `alias/` prefix, this gives Amazon's limit of 256 (AWS KMS API reference,
/// "CreateAlias").
const ALIAS_BYTES_MAX: usize = 250;
/// How long one request keeps starting new pages of a rotation.
const REWRAP_TIME_BUDGET: Duration = Duration::from_secs(1);
const BACKUP_TIMEOUT: Duration = Duration::from_secs(15);
const BACKUP_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListKmsKeys => keys),
    handler!(ChangeKmsKey => change_key),
    handler!(GetKek => kek),
    handler!(RotateKek => rotate_kek),
];

async fn keys(call: &Call, _: ListKmsKeys) -> Result<Vec<KeyView>> {
    let mut keys = call.store.kms_keys().await?;
    keys.sort_by(|a, b| (a.account, &a.alias).cmp(&(b.account, &b.alias)));
    Ok(keys.iter().map(|key| key_view(call, key)).collect())
}

async fn change_key(call: &Call, ChangeKmsKey { body: request }: ChangeKmsKey) -> Result<KeyView> {
    let account = match &request.account {
        Some(name_or_id) => accounts::find(call, name_or_id).await?.account,
        None => AccountId::FIRST,
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, key = request.key, %account, action = ?request.action, outcome, "KMS key change");
    });
    let changed = async {
        let (store, name) = (&call.store, parse_name(&request.key, account));
        let key = || find(call, &name, &request.key);
        match request.action {
            KeyAction::Create => return Ok(store.create_kms_key(account, new_alias(&request.key)?).await?),
            KeyAction::Rotate => store.rotate_kms_key(key().await?.id).await?,
            KeyAction::Enable => store.set_kms_key_enabled(key().await?.id, true).await?,
            KeyAction::Disable => store.set_kms_key_enabled(key().await?.id, false).await?,
        }
        key().await
    };
    let key = line
        .during(Box::pin(changed), |error: &AdminError| error.code)
        .await?;
    Ok(key_view(call, &key))
}

fn key_view(call: &Call, key: &KmsKey) -> KeyView {
    KeyView::new(key, arn(&call.shared.config.region, key))
}

async fn find(call: &Call, name: &KmsKeyName, given: &str) -> Result<KmsKey> {
    let found = call.store.kms_key(name).await?.map(|found| found.key);
    found.ok_or_else(|| AdminError::not_found(EncryptionProblem::NoSuchKey(format!("{given:?}")).to_string()))
}

fn new_alias(given: &str) -> Result<&str> {
    let alias = given.strip_prefix("alias/").unwrap_or(given);
    let is_valid = (1..=ALIAS_BYTES_MAX).contains(&alias.len())
        && alias
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'/' | b'_' | b'-'))
        && !alias.starts_with("aws/")
        && KmsKeyId::parse(alias).is_none();
    is_valid.then_some(alias).ok_or_else(|| {
        AdminError::invalid(format!("a key name must be 1 to {ALIAS_BYTES_MAX} characters long, contain only letters, digits, /, _ and -, and must not start with aws/ or be a UUID"))
    })
}

async fn kek(call: &Call, _: GetKek) -> Result<Kek> {
    Ok(kek_view(call, call.store.kek_status().await?))
}

/// Advances the current rotation by a few steps, or starts one if none is in progress.
async fn rotate_kek(call: &Call, _: RotateKek) -> Result<Kek> {
    let store = &call.store;
    Box::pin(wait_for_backup(call)).await?;
    if unfinished(&store.kek_status().await?).is_none() && !Box::pin(store.switch_kek()).await? {
        return Err(AdminError::conflict(
            "no rotation is in progress and this gateway has no new key: generate one with `ullage \
             keygen`, add it as another line to every gateway's kek_file (DIR/kek for a standalone \
             store), and restart the gateways",
        ));
    }
    let started = Instant::now();
    loop {
        let status = store.kek_status().await?;
        match unfinished(&status) {
            Some(progress) if !is_waiting(&status) && started.elapsed() < REWRAP_TIME_BUDGET => {
                Box::pin(store.rewrap_page(progress.clone())).await?
            }
            _ => return Ok(kek_view(call, status)),
        }
    }
}

/// A standalone store's KEKs also protect the backup of its metadata, so the old one is needed until the new one opens a backup.
async fn wait_for_backup(call: &Call) -> Result<()> {
    let deadline = Instant::now() + BACKUP_TIMEOUT;
    while call
        .store
        .repair_status()
        .await?
        .vendor_backup
        .is_some_and(|backup| backup.awaits_new_kek)
    {
        if Instant::now() >= deadline {
            return Err(AdminError::conflict(
                "the vendors have no backup of the metadata under the new key yet. It is taken automatically: \
                 check `ullage admin status`, and run this command again",
            ));
        }
        tokio::time::sleep(BACKUP_POLL_INTERVAL).await;
    }
    Ok(())
}

fn unfinished(status: &KekStatus) -> Option<&RewrapProgress> {
    status
        .progress
        .as_ref()
        .filter(|progress| progress.cursor.is_some())
}

/// Returns whether any gateway still wraps keys with the previous KEK.
fn is_waiting(status: &KekStatus) -> bool {
    unfinished(status).is_some_and(|progress| {
        status
            .gateways
            .iter()
            .any(|(_, next)| *next == Some(progress.kek))
    })
}

fn kek_view(call: &Call, status: KekStatus) -> Kek {
    let (kek, rotation) = match &status.progress {
        None => (call.store.kek_id(), "none"),
        Some(progress) if progress.cursor.is_none() => (progress.kek, "done"),
        Some(progress) if is_waiting(&status) => (progress.kek, "waiting"),
        Some(progress) => (progress.kek, "rewrapping"),
    };
    let progress = status.progress.unwrap_or_default();
    let gateways = status.gateways.into_iter().map(|(name, next)| GatewayKek {
        name,
        next_kek: next.map(|kek| kek.to_string()),
    });
    Kek {
        kek: kek.to_string(),
        rotation: rotation.to_owned(),
        pass: progress.pass,
        rows_read: progress.rows,
        keys_rewrapped: progress.rewrapped,
        keys_damaged: progress.damaged,
        gateways: gateways.collect(),
    }
}
