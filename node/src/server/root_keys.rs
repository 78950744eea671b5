//! Checks the root keys of a node.
//!
//! New keys that are easy to guess or quoted are refused. A store of an earlier release may already have such keys, and its clients
//! depend on them, so it starts with a warning. The data directory records the first start with good keys, which ends that exception.

use super::layout::has_run_as_node;
use super::settings::NodeConfig;
use crate::BadConfiguration;
use crate::credentials::Credentials;
use crate::data_directory::{ROOT_KEYS_CHECKED_FILE, replace};
use crate::secrets::from_variable;
use anyhow::bail;
use ullage_s3_protocol::limits::ACCESS_KEY_BYTES_MAX;

/// Returns the root keys in the secret file.
pub(super) fn load(config: &NodeConfig) -> anyhow::Result<Credentials> {
    let root = Credentials::from_secret_file(&config.secret_file)?;
    let file = config.secret_file.display();
    match Credentials::from_variables(from_variable) {
        Ok(Some(given)) if given != root => bail!(BadConfiguration(format!(
            "ULLAGE_ROOT_ACCESS_KEY and ULLAGE_ROOT_SECRET_KEY differ from the root keys in {file}\nWhat to do: to change the keys, edit that \
             file. Otherwise remove the variables"
        ))),
        Ok(_) => {}
        // They cannot be meant as a new pair, and may be left over from `ullage admin`.
        Err(error) => tracing::warn!(
            "ignoring ULLAGE_ROOT_ACCESS_KEY and ULLAGE_ROOT_SECRET_KEY, and using the root keys in {file}: {error}"
        ),
    }
    if let Err(problem) = root.check_new() {
        if !has_run_as_node(&config.data) || config.data.join(ROOT_KEYS_CHECKED_FILE).exists() {
            bail!(BadConfiguration(format!("--secret-file {file}: {problem}")));
        }
        tracing::warn!("{file}: {problem}");
    }
    Ok(root)
}

/// Ends the exception for old keys, if the node has good ones. The data directory must be locked.
pub(super) fn record_check(config: &NodeConfig) -> anyhow::Result<()> {
    let file = config.data.join(ROOT_KEYS_CHECKED_FILE);
    if !file.exists() && Credentials::from_secret_file(&config.secret_file)?.check_new().is_ok()
        // A full disk must not prevent a start.
        && let Err(error) = replace(&file, "")
    {
        tracing::warn!("{error:#}");
    }
    Ok(())
}

/// Returns the root keys in the environment, provided that the secret file can store them and clients can sign with them.
pub(super) fn chosen() -> anyhow::Result<Option<Credentials>> {
    let Some(keys) = Credentials::from_variables(from_variable)? else {
        return Ok(None);
    };
    let is_storable = |key: &str| !key.contains(['"', '\n', '\r']);
    let can_sign = |key: &str| !key.contains(',') && key.len() <= ACCESS_KEY_BYTES_MAX;
    if !(is_storable(&keys.access_key) && is_storable(&keys.secret_key) && can_sign(&keys.access_key)) {
        bail!(BadConfiguration(format!(
            "ULLAGE_ROOT_ACCESS_KEY or ULLAGE_ROOT_SECRET_KEY is invalid: remove any quotation marks and line breaks from the values. The \
             access key may have at most {ACCESS_KEY_BYTES_MAX} bytes, and no comma"
        )));
    }
    keys.check_new_variables()?;
    Ok(Some(keys))
}
