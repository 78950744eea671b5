//! The keys with which `ullage admin backup` writes and reads files. A job that has only the root keys gets them from the gateway.

use crate::admin::client::{AdminApiError, Client};
use crate::admin::{Options, credentials, endpoint};
use crate::format_error_chain;
use anyhow::{Context as _, anyhow};
use reqwest::StatusCode;
use std::io;
use std::sync::Arc;
use tokio::runtime::Handle;
use ullage_admin_api::backups::GetBackupKeys;
use ullage_node::backups::encryption::{BackupKey, Encryptor, random_bytes};
use ullage_node::backups::store_keys::{self, Salt, SecretFile, SlotKey, StoreKeys};

/// Starts a file under `key`, or else under the store's secrets.
pub(super) async fn new_encryptor(client: &Client, key: Option<&BackupKey>) -> anyhow::Result<Encryptor> {
    let salt = random_bytes()?;
    match key {
        Some(key) => Ok(Encryptor::with_key(key, &salt)),
        None => Encryptor::with_store_keys(&request(client, &salt).await?, &salt),
    }
}

/// Prefers the secret file of the store on this machine, because it works while the store is down.
pub(super) fn find(options: &Options) -> Option<Arc<dyn StoreKeys>> {
    let path = options.data.as_deref().map(|data| {
        let of_node = endpoint::read_saved(data).and_then(|saved| saved.secret_file);
        of_node.unwrap_or_else(|| data.join("kek"))
    });
    if let Some(file) = path
        .as_deref()
        .map(SecretFile::new)
        .filter(SecretFile::has_secrets)
    {
        return Some(Arc::new(file));
    }
    let is_other_store = options.targets_other_store();
    let given = options.access_key.clone().zip(options.secret_key.clone());
    let credentials = credentials::find(given, options.data.as_deref(), is_other_store).ok()?;
    let client = endpoint::find(options, is_other_store).client(credentials).ok()?;
    Some(Arc::new(Gateway(client)))
}

/// Must be used on one of the runtime's blocking threads.
#[derive(Debug)]
pub(super) struct Gateway(pub(super) Client);

impl StoreKeys for Gateway {
    fn for_file(&self, salt: &Salt) -> io::Result<Vec<SlotKey>> {
        Handle::current().block_on(request(&self.0, salt)).map_err(|error| {
            io::Error::other(format!(
                "the backup is encrypted, and no gateway provides its key; to verify it without one, give the store's secret file as \
                 --key-file: {}",
                format_error_chain(&error)
            ))
        })
    }
}

async fn request(client: &Client, salt: &Salt) -> anyhow::Result<Vec<SlotKey>> {
    let salt = hex::encode(salt);
    let response = client.call(&GetBackupKeys { salt }).await.map_err(|error| {
        match error.downcast_ref::<AdminApiError>() {
            Some(rejection) if rejection.status == StatusCode::NOT_FOUND => {
                anyhow!("the gateway runs an older release, which cannot encrypt a backup; upgrade it, or use --key-file")
            }
            _ => error,
        }
    })?;
    store_keys::from_response(&response).context("the gateway sent an invalid backup key")
}
