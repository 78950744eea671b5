//! Finds the credentials for `ullage admin`. The sources, in order, are: flags, the AWS environment
//! variables, a standalone store's credentials file, a gateway's root key variables (so that the command
//! works in a gateway's environment), and the file in `AWS_SHARED_CREDENTIALS_FILE`. If the store rejects the keys of the
//! AWS variables, the client continues with those of `--data`.

use anyhow::Context as _;
use std::path::{Path, PathBuf};
use ullage_node::BadConfiguration;
use ullage_node::credentials::{CREDENTIALS_FILE, Credentials, DEFAULT_PROFILE};
use ullage_node::environment::variable;
use ullage_node::secrets::secret;

/// Returns the pair from `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, if both are set.
pub(super) fn from_aws_env() -> Option<Credentials> {
    Some(Credentials {
        access_key: variable("AWS_ACCESS_KEY_ID")?,
        secret_key: variable("AWS_SECRET_ACCESS_KEY")?,
    })
}

/// Returns `given`, or else searches the other sources in the order that the module comment lists. Skips
/// the AWS variables if `aws_env_is_other_store` is set.
pub(super) fn find(
    given: Option<(String, String)>,
    data: Option<&Path>,
    aws_env_is_other_store: bool,
) -> anyhow::Result<Credentials> {
    if let Some((access_key, secret_key)) = given {
        return Ok(Credentials {
            access_key,
            secret_key,
        });
    }
    if let Some(keys) = from_aws_env().filter(|_| !aws_env_is_other_store) {
        return Ok(keys);
    }
    if let Some(data) = data {
        if !data.join("store.toml").exists()
            && let Some(file) = super::endpoint::read_saved(data).and_then(|saved| saved.secret_file)
        {
            return Credentials::from_secret_file(&file);
        }
        return Credentials::read(&data.join(CREDENTIALS_FILE)).context(
                "--data must be the data directory of a standalone store or a node, and you need permission to read it",
            );
    }
    if let (Some(access_key), Some(secret_key)) = (
        from_gateway_env("ROOT_ACCESS_KEY")?,
        from_gateway_env("ROOT_SECRET_KEY")?,
    ) {
        return Ok(Credentials {
            access_key,
            secret_key,
        });
    }
    if let Some(file) = variable("AWS_SHARED_CREDENTIALS_FILE").filter(|_| !aws_env_is_other_store) {
        let profile = variable("AWS_PROFILE");
        return Credentials::read_profile(Path::new(&file), profile.as_deref().unwrap_or(DEFAULT_PROFILE));
    }
    if aws_env_is_other_store {
        anyhow::bail!(BadConfiguration(
            "no credentials found for this store: in this command, the AWS variables apply to the \
                 other store. Pass --access-key and --secret-key, or --data, or set \
                 ULLAGE_ROOT_ACCESS_KEY_FILE and ULLAGE_ROOT_SECRET_KEY_FILE"
                .to_owned()
        ));
    }
    anyhow::bail!(BadConfiguration(
        "no credentials found. On a server, start the service ullage-node, and run this command with sudo. Otherwise pass \
             --access-key and --secret-key, set AWS_ACCESS_KEY_ID and \
             AWS_SECRET_ACCESS_KEY, pass the data directory of a node or standalone store with --data, or set \
             AWS_SHARED_CREDENTIALS_FILE. A gateway's ULLAGE_ROOT_ACCESS_KEY_FILE and \
             ULLAGE_ROOT_SECRET_KEY_FILE also work"
            .to_owned()
    ));
}

/// Reads a key from a gateway's environment variables: either directly, or from the file in the `_FILE`
/// variable.
fn from_gateway_env(setting: &str) -> anyhow::Result<Option<String>> {
    let file = variable(&format!("ULLAGE_{setting}_FILE")).map(PathBuf::from);
    let key = variable(&format!("ULLAGE_{setting}"));
    secret(&format!("ULLAGE_{setting}"), key.as_deref(), file.as_deref())
}

#[cfg(test)]
mod tests {
    use super::Credentials;
    use crate::encodings::encodings;

    #[test]
    fn reads_credentials_file_in_any_supported_encoding() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("credentials");
        for (how, bytes) in encodings("[default]\nAWS_ACCESS_KEY_ID = AK\naws_secret_access_key=s\n\n") {
            std::fs::write(&path, bytes)?;
            let keys = Credentials::read(&path)?;
            assert_eq!(
                (keys.access_key.as_str(), keys.secret_key.as_str()),
                ("AK", "s"),
                "{how}"
            );
        }
        std::fs::write(&path, b"[default]\n# K\xfche\n")?;
        let error = Credentials::read(&path)
            .expect_err("an unsupported encoding must be rejected")
            .to_string();
        assert!(
            error.contains(&*path.to_string_lossy()) && error.contains("line 2"),
            "{error}"
        );
        Ok(())
    }
}
