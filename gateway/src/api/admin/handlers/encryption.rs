//! The ring of KMS keys, and the rotation of the key-encryption key.

use super::accounts;
use super::documents::document;
use crate::api::admin::Call;
use crate::api::admin::error::{AdminError, Result};
use crate::api::audit::{AUDIT, AuditLine};
use crate::api::s3::operations::encryption::kms::{arn, parse_name};
use crate::time::UnixMs;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;
use tracing::info;
use ullage_model::namespace::FEATURES_LEVEL;
use ullage_model::namespace::encryption::EncryptionProblem;
use ullage_model::namespace::encryption::kek::KekStatus;
use ullage_model::namespace::encryption::kms::{KmsKey, KmsKeyId, KmsKeyName};
use ullage_model::namespace::encryption::rewrap::RewrapProgress;
use ullage_model::namespace::identity::AccountId;

/// With `alias/` before it, 256 as at Amazon (AWS KMS API reference, "CreateAlias").
const ALIAS_BYTES_MAX: usize = 250;
/// For so long one request begins further pages of a rotation.
const REWRAP_FOR: Duration = Duration::from_secs(1);

/// A KMS key.
#[derive(Debug, Serialize)]
pub(super) struct KeyView {
    alias: String,
    id: String,
    arn: String,
    account: String,
    enabled: bool,
    version: u32,
    created: String,
}

impl KeyView {
    fn new(key: &KmsKey, region: &str) -> Self {
        Self {
            alias: format!("alias/{}", key.alias),
            id: key.id.to_string(),
            arn: arn(region, key),
            account: key.account.to_string(),
            enabled: key.enabled,
            version: key.version,
            created: UnixMs(key.created.0).iso8601(),
        }
    }
}

/// What is to be done with which key.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyRequest {
    action: KeyAction,
    key: String,
    /// Name or number; without it the first account.
    account: Option<String>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum KeyAction {
    Create,
    Rotate,
    Enable,
    Disable,
}

/// All KMS keys, by account and alias.
pub(super) async fn keys(call: &Call, region: &str) -> Result<Vec<KeyView>> {
    require_level(call).await?;
    let mut keys = call.store.kms_keys().await?;
    keys.sort_by(|a, b| (a.account, &a.alias).cmp(&(b.account, &b.alias)));
    Ok(keys.iter().map(|key| KeyView::new(key, region)).collect())
}

/// Makes or changes a KMS key, and answers how it is then.
pub(super) async fn change_key(call: &Call, region: &str) -> Result<KeyView> {
    let asked: KeyRequest = document(call)?;
    require_level(call).await?;
    let account = match &asked.account {
        Some(named) => accounts::find(call, named).await?.account,
        None => AccountId::FIRST,
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, key = asked.key, %account, action = ?asked.action, outcome, "a KMS key");
    });
    let changed = async {
        let (store, name) = (&call.store, parse_name(&asked.key, account));
        let key = || find(call, &name, &asked.key);
        match asked.action {
            KeyAction::Create => return Ok(store.create_kms_key(account, new_alias(&asked.key)?).await?),
            KeyAction::Rotate => store.rotate_kms_key(key().await?.id).await?,
            KeyAction::Enable => store.set_kms_key_enabled(key().await?.id, true).await?,
            KeyAction::Disable => store.set_kms_key_enabled(key().await?.id, false).await?,
        }
        key().await
    };
    let key = line
        .during(Box::pin(changed), |error: &AdminError| error.code)
        .await?;
    Ok(KeyView::new(&key, region))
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
        AdminError::invalid(format!("a key's name has 1 to {ALIAS_BYTES_MAX} letters, digits, /, _ and -, does not begin with aws/, and is no UUID"))
    })
}

/// The KEK, and how its last rotation stands.
#[derive(Debug, Serialize)]
pub(super) struct KekView {
    kek: String,
    /// `none`, `waiting` (for gateways to go over), `rewrapping` or `done`.
    rotation: &'static str,
    pass: u64,
    rows_read: u64,
    keys_rewrapped: u64,
    keys_damaged: u64,
    gateways: Vec<GatewayView>,
}

#[derive(Debug, Serialize)]
struct GatewayView {
    name: String,
    /// Which it holds and does not wrap with yet.
    next_kek: Option<String>,
}

/// The KEK, and how its last rotation stands.
pub(super) async fn kek(call: &Call) -> Result<KekView> {
    require_level(call).await?;
    Ok(kek_view(call, call.store.kek_status().await?))
}

/// Takes a rotation some steps further, or begins one if none is under way.
pub(super) async fn rotate_kek(call: &Call) -> Result<KekView> {
    require_level(call).await?;
    let store = &call.store;
    if unfinished(&store.kek_status().await?).is_none() && !Box::pin(store.switch_kek()).await? {
        return Err(AdminError::conflict(
            "no rotation is under way, and this gateway holds no new key: add one from `ullage keygen` as another line to \
             the kek_file of every gateway (DIR/kek of a standalone store), and restart them",
        ));
    }
    let began = Instant::now();
    loop {
        let status = store.kek_status().await?;
        match unfinished(&status) {
            Some(progress) if !is_waiting(&status) && began.elapsed() < REWRAP_FOR => {
                Box::pin(store.rewrap_page(progress.clone())).await?
            }
            _ => return Ok(kek_view(call, status)),
        }
    }
}

fn unfinished(status: &KekStatus) -> Option<&RewrapProgress> {
    status
        .progress
        .as_ref()
        .filter(|progress| progress.cursor.is_some())
}

/// Whether a gateway still wraps with the KEK before.
fn is_waiting(status: &KekStatus) -> bool {
    unfinished(status).is_some_and(|progress| {
        status
            .gateways
            .iter()
            .any(|(_, next)| *next == Some(progress.kek))
    })
}

fn kek_view(call: &Call, status: KekStatus) -> KekView {
    let (kek, rotation) = match &status.progress {
        None => (call.store.kek_id(), "none"),
        Some(progress) if progress.cursor.is_none() => (progress.kek, "done"),
        Some(progress) if is_waiting(&status) => (progress.kek, "waiting"),
        Some(progress) => (progress.kek, "rewrapping"),
    };
    let progress = status.progress.unwrap_or_default();
    let gateways = status.gateways.into_iter().map(|(name, next)| GatewayView {
        name,
        next_kek: next.map(|kek| kek.to_string()),
    });
    KekView {
        kek: kek.to_string(),
        rotation,
        pass: progress.pass,
        rows_read: progress.rows,
        keys_rewrapped: progress.rewrapped,
        keys_damaged: progress.damaged,
        gateways: gateways.collect(),
    }
}

async fn require_level(call: &Call) -> Result<()> {
    let is_below = || call.store.view().format_level < FEATURES_LEVEL;
    if is_below() {
        call.store.refresh().await?;
    }
    if is_below() {
        return Err(AdminError::conflict(
            "keys can be managed when the upgrade of this store has been finalized: `ullage admin upgrade finalize`",
        ));
    }
    Ok(())
}
