//! Finds the credentials for `ullage admin`. The sources, in order, are: flags, the AWS environment
//! variables, a standalone store's credentials file, a gateway's root key variables (so that the command
//! works in a gateway's environment), and the file in `AWS_SHARED_CREDENTIALS_FILE`.

use crate::environment::variable;
use crate::service::secret;
use crate::{BadConfiguration, text_file};
use anyhow::Context;
use rand::TryRngCore;
use rand::rngs::OsRng;
use std::path::{Path, PathBuf};

/// Name of the credentials file in a standalone store's data directory.
pub const CREDENTIALS_FILE: &str = "credentials";
/// The profile to use if none is specified.
const DEFAULT_PROFILE: &str = "default";

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    pub access_key: String,
    pub secret_key: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials")
            .field("access_key", &self.access_key)
            .finish_non_exhaustive()
    }
}

impl Credentials {
    /// Generates a random key pair. Fails if the system's random number generator does.
    pub fn generate() -> anyhow::Result<Self> {
        let (mut access_key, mut secret_key) = ([0; 10], [0; 20]);
        for bytes in [&mut access_key[..], &mut secret_key[..]] {
            OsRng
                .try_fill_bytes(bytes)
                .context("cannot get random bytes from the system")?;
        }
        Ok(Self {
            access_key: hex::encode_upper(access_key),
            secret_key: hex::encode(secret_key),
        })
    }

    /// Reads the root keys from the secret file of a node.
    pub fn from_secret_file(file: &Path) -> anyhow::Result<Self> {
        let key = |name| {
            let value = ullage_transport::secret_file::read_named(file, name);
            let value =
                value.map_err(|error| BadConfiguration(format!("cannot read the root keys: {error}")))?;
            anyhow::Ok(value.trim().to_owned())
        };
        Ok(Self {
            access_key: key("root_access_key")?,
            secret_key: key("root_secret_key")?,
        })
    }

    /// Returns the pair from `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, if both are set.
    pub(super) fn from_aws_env() -> Option<Self> {
        Some(Self {
            access_key: variable("AWS_ACCESS_KEY_ID")?,
            secret_key: variable("AWS_SECRET_ACCESS_KEY")?,
        })
    }

    /// Returns `given`, or else searches the other sources in the order that the module comment lists. Skips
    /// the AWS variables if `aws_env_is_other_store` is set.
    pub fn find(
        given: Option<(String, String)>,
        data: Option<&Path>,
        aws_env_is_other_store: bool,
    ) -> anyhow::Result<Self> {
        if let Some((access_key, secret_key)) = given {
            return Ok(Self {
                access_key,
                secret_key,
            });
        }
        if let Some(keys) = Self::from_aws_env().filter(|_| !aws_env_is_other_store) {
            return Ok(keys);
        }
        if let Some(data) = data {
            if !data.join("store.toml").exists()
                && let Some(file) = super::StandaloneEndpoint::read(data).and_then(|saved| saved.secret_file)
            {
                return Self::from_secret_file(&file);
            }
            return Self::read(&data.join(CREDENTIALS_FILE)).context(
                "--data must be the data directory of a standalone store or a node, and you need permission to read it",
            );
        }
        if let (Some(access_key), Some(secret_key)) = (
            from_gateway_env("ROOT_ACCESS_KEY")?,
            from_gateway_env("ROOT_SECRET_KEY")?,
        ) {
            return Ok(Self {
                access_key,
                secret_key,
            });
        }
        if let Some(file) = variable("AWS_SHARED_CREDENTIALS_FILE").filter(|_| !aws_env_is_other_store) {
            let profile = variable("AWS_PROFILE");
            return Self::read_profile(Path::new(&file), profile.as_deref().unwrap_or(DEFAULT_PROFILE));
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
            "no credentials found: pass --access-key and --secret-key, set AWS_ACCESS_KEY_ID and \
             AWS_SECRET_ACCESS_KEY, pass a standalone store's directory with --data, or set \
             AWS_SHARED_CREDENTIALS_FILE. A gateway's ULLAGE_ROOT_ACCESS_KEY_FILE and \
             ULLAGE_ROOT_SECRET_KEY_FILE also work"
                .to_owned()
        ));
    }

    /// Reads the profile `default` of a file in the AWS credentials format.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        Self::read_profile(path, DEFAULT_PROFILE)
    }

    fn read_profile(path: &Path, profile: &str) -> anyhow::Result<Self> {
        let text = text_file::read(path)
            .map_err(|error| BadConfiguration(format!("cannot read {}: {error}", path.display())))?;
        Self::parse(&text, profile).map_err(|missing| {
            BadConfiguration(format!(
                "{}: {missing} is missing in profile [{profile}]",
                path.display()
            ))
            .into()
        })
    }

    /// Formats the keys as an AWS credentials file.
    pub fn to_text(&self) -> String {
        let Self {
            access_key,
            secret_key,
        } = self;
        format!("[default]\naws_access_key_id = {access_key}\naws_secret_access_key = {secret_key}\n")
    }

    fn parse(text: &str, wanted_profile: &str) -> Result<Self, &'static str> {
        let mut profile = "";
        let (mut access_key, mut secret_key) = (None, None);
        for line in text.lines().map(str::trim) {
            if let Some((name, _comment)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                profile = name.trim();
            } else if let Some((name, value)) = line.split_once('=').filter(|_| profile == wanted_profile) {
                // Key names are case-insensitive, as in AWS's own tools.
                match name.trim().to_ascii_lowercase().as_str() {
                    "aws_access_key_id" => access_key = Some(value.trim().to_owned()),
                    "aws_secret_access_key" => secret_key = Some(value.trim().to_owned()),
                    _ => {}
                }
            }
        }
        Ok(Self {
            access_key: access_key
                .filter(|key| !key.is_empty())
                .ok_or("aws_access_key_id")?,
            secret_key: secret_key
                .filter(|key| !key.is_empty())
                .ok_or("aws_secret_access_key")?,
        })
    }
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
    use super::{Credentials, DEFAULT_PROFILE};
    use crate::text_file::testing::encodings;

    #[test]
    fn profile_header_may_have_a_comment() {
        let text = "[default] # mine\naws_access_key_id = a\naws_secret_access_key = b\n[other] ; theirs\naws_access_key_id = c\n";
        assert_eq!(Credentials::parse(text, "default").unwrap().access_key, "a");
    }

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

    #[test]
    fn credentials_round_trip_and_other_profiles_are_ignored() {
        let keys = Credentials {
            access_key: "AK".to_owned(),
            secret_key: "s=k/+".to_owned(),
        };
        let text = format!("[other]\naws_access_key_id = no\n{}", keys.to_text());
        assert_eq!(Credentials::parse(&text, DEFAULT_PROFILE), Ok(keys));
        assert_eq!(Credentials::parse(&text, "other"), Err("aws_secret_access_key"));
    }
}
