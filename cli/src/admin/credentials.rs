//! Where keys come from: flags, then the AWS environment variables, then a standalone store's credentials file, then the
//! root user's keys as a gateway gets them, so that the command works beside one, then the file that the AWS variables name.

use crate::service::secret;
use crate::{BadConfiguration, text_file};
use anyhow::Context;
use rand::TryRngCore;
use rand::rngs::OsRng;
use std::path::{Path, PathBuf};
use ullage_model::text;

/// Name of the credentials file in a standalone store's data directory.
pub const CREDENTIALS_FILE: &str = "credentials";
/// The profile of a credentials file that is meant if none is named.
const DEFAULT_PROFILE: &str = "default";

/// What an environment variable says; one without content says nothing.
pub(super) fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    // Files with variables that were saved on Windows leave a line end.
    Some(text::trimmed(&value).to_owned()).filter(|value| !value.is_empty())
}

/// A key pair.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// Access key.
    pub access_key: String,
    /// Secret key.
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
    /// A pair that nobody has yet.
    ///
    /// # Errors
    /// When the system has no random bytes.
    pub fn fresh() -> anyhow::Result<Self> {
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

    /// The pair of `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, if both are set.
    pub(super) fn of_aws() -> Option<Self> {
        Some(Self {
            access_key: variable("AWS_ACCESS_KEY_ID")?,
            secret_key: variable("AWS_SECRET_ACCESS_KEY")?,
        })
    }

    /// Finds keys: `given`, then the environment, then the file in `data`, then a gateway's, then a file that the environment
    /// names. The AWS variables are left out if they are another store's (`elsewhere`).
    pub fn find(
        given: Option<(String, String)>,
        data: Option<&Path>,
        elsewhere: bool,
    ) -> anyhow::Result<Self> {
        if let Some((access_key, secret_key)) = given {
            return Ok(Self {
                access_key,
                secret_key,
            });
        }
        if let Some(keys) = Self::of_aws().filter(|_| !elsewhere) {
            return Ok(keys);
        }
        if let Some(data) = data {
            return Self::read(&data.join(CREDENTIALS_FILE)).context(
                "--data must name the directory of a standalone store, and you must be allowed to read it",
            );
        }
        if let (Some(access_key), Some(secret_key)) =
            (of_gateway("ROOT_ACCESS_KEY")?, of_gateway("ROOT_SECRET_KEY")?)
        {
            return Ok(Self {
                access_key,
                secret_key,
            });
        }
        if let Some(file) = variable("AWS_SHARED_CREDENTIALS_FILE").filter(|_| !elsewhere) {
            let profile = variable("AWS_PROFILE");
            return Self::read_profile(Path::new(&file), profile.as_deref().unwrap_or(DEFAULT_PROFILE));
        }
        if elsewhere {
            anyhow::bail!(BadConfiguration(
                "no keys for this store: the AWS variables are for the other store in this command. Give --access-key and \
                 --secret-key, or --data, or set ULLAGE_ROOT_ACCESS_KEY_FILE and ULLAGE_ROOT_SECRET_KEY_FILE"
                    .to_owned()
            ));
        }
        anyhow::bail!(BadConfiguration(
            "no keys: give --access-key and --secret-key, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a \
             standalone store's directory with --data, or a file with AWS_SHARED_CREDENTIALS_FILE. A gateway's ULLAGE_ROOT_ACCESS_KEY_FILE and \
             ULLAGE_ROOT_SECRET_KEY_FILE are taken too"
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

    /// The file's text.
    pub fn to_text(&self) -> String {
        let Self {
            access_key,
            secret_key,
        } = self;
        format!("[default]\naws_access_key_id = {access_key}\naws_secret_access_key = {secret_key}\n")
    }

    fn parse(text: &str, wanted: &str) -> Result<Self, &'static str> {
        let mut profile = "";
        let (mut access_key, mut secret_key) = (None, None);
        for line in text.lines().map(str::trim) {
            if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
                profile = name.trim();
            } else if let Some((name, value)) = line.split_once('=').filter(|_| profile == wanted) {
                // As AWS' own tools read it.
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

/// A key as the variables of a gateway's settings give it: by itself, or by the file that holds it.
fn of_gateway(setting: &str) -> anyhow::Result<Option<String>> {
    let file = variable(&format!("ULLAGE_{setting}_FILE")).map(PathBuf::from);
    let key = variable(&format!("ULLAGE_{setting}"));
    secret(&format!("ULLAGE_{setting}"), key.as_deref(), file.as_deref())
}

#[cfg(test)]
mod tests {
    use super::{Credentials, DEFAULT_PROFILE};
    use crate::text_file::testing::saved;

    #[test]
    fn a_file_is_read_however_it_was_saved() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("credentials");
        for (how, bytes) in saved("[default]\nAWS_ACCESS_KEY_ID = AK\naws_secret_access_key=s\n\n") {
            std::fs::write(&path, bytes)?;
            let keys = Credentials::read(&path)?;
            assert_eq!(
                (keys.access_key.as_str(), keys.secret_key.as_str()),
                ("AK", "s"),
                "{how}"
            );
        }
        std::fs::write(&path, b"[default]\n# K\xfche\n")?;
        let refused = Credentials::read(&path)
            .expect_err("another encoding")
            .to_string();
        assert!(
            refused.contains(&*path.to_string_lossy()) && refused.contains("line 2"),
            "{refused}"
        );
        Ok(())
    }

    #[test]
    fn what_is_written_is_read_again_and_other_profiles_are_passed_over() {
        let keys = Credentials {
            access_key: "AK".to_owned(),
            secret_key: "s=k/+".to_owned(),
        };
        let text = format!("[other]\naws_access_key_id = no\n{}", keys.to_text());
        assert_eq!(Credentials::parse(&text, DEFAULT_PROFILE), Ok(keys));
        assert_eq!(Credentials::parse(&text, "other"), Err("aws_secret_access_key"));
    }
}
