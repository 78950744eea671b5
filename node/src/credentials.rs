//! A pair of access keys, and the files that store one.

use crate::secrets::generate_secret;
use crate::{BadConfiguration, text_file};
use std::path::Path;
use ullage_admin_api::users::SECRET_BYTES_MIN;
use ullage_transport::secret_file::is_quoted;

/// Name of the credentials file in a standalone store's data directory.
pub const CREDENTIALS_FILE: &str = "credentials";
/// The profile to use if none is specified.
pub const DEFAULT_PROFILE: &str = "default";
const ACCESS_KEY_VARIABLE: &str = "ULLAGE_ROOT_ACCESS_KEY";
const SECRET_KEY_VARIABLE: &str = "ULLAGE_ROOT_SECRET_KEY";

#[derive(Clone, Default, PartialEq, Eq, derive_more::Debug)]
pub struct Credentials {
    pub access_key: String,
    #[debug(skip)]
    pub secret_key: String,
}

impl Credentials {
    /// Generates a random key pair. Fails if the system's random number generator does.
    pub fn generate() -> anyhow::Result<Self> {
        Ok(Self {
            access_key: generate_secret()?[..20].to_ascii_uppercase(),
            secret_key: generate_secret()?[..40].to_owned(),
        })
    }

    /// Returns the root keys in the environment, if they are set. `read` returns the value of a variable or of its `_FILE` variant.
    pub(crate) fn from_variables(
        read: fn(&str) -> anyhow::Result<Option<String>>,
    ) -> anyhow::Result<Option<Self>> {
        let (set, unset) = match (read(ACCESS_KEY_VARIABLE)?, read(SECRET_KEY_VARIABLE)?) {
            (None, None) => return Ok(None),
            (Some(access_key), Some(secret_key)) => {
                return Ok(Some(Self {
                    access_key,
                    secret_key,
                }));
            }
            (Some(_), None) => (ACCESS_KEY_VARIABLE, SECRET_KEY_VARIABLE),
            (None, Some(_)) => (SECRET_KEY_VARIABLE, ACCESS_KEY_VARIABLE),
        };
        Err(BadConfiguration(format!("{set} is set, but {unset} is not: set both or neither")).into())
    }

    /// Rejects new root keys that cannot be meant. The message never contains a key.
    pub(crate) fn check_new(&self) -> Result<(), String> {
        if is_quoted(&self.access_key) || is_quoted(&self.secret_key) {
            return Err(
                "the quotation marks around a root key would be part of the key: remove them".to_owned(),
            );
        }
        if self.secret_key.len() < SECRET_BYTES_MIN {
            return Err(format!(
                "the root secret key is easy to guess: use at least {SECRET_BYTES_MIN} random characters"
            ));
        }
        Ok(())
    }

    /// Like [`Self::check_new`], for the result of [`Self::from_variables`].
    pub(crate) fn check_new_variables(&self) -> Result<(), BadConfiguration> {
        self.check_new().map_err(|problem| {
            BadConfiguration(format!(
                "{ACCESS_KEY_VARIABLE} and {SECRET_KEY_VARIABLE}: {problem}"
            ))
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

    /// Reads the profile `default` of a file in the AWS credentials format.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        Self::read_profile(path, DEFAULT_PROFILE)
    }

    pub fn read_profile(path: &Path, profile: &str) -> anyhow::Result<Self> {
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

#[cfg(test)]
mod tests {
    use super::{Credentials, DEFAULT_PROFILE};

    #[test]
    fn profile_header_may_have_a_comment() {
        let text = "[default] # mine\naws_access_key_id = a\naws_secret_access_key = b\n[other] ; theirs\naws_access_key_id = c\n";
        assert_eq!(Credentials::parse(text, "default").unwrap().access_key, "a");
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
