//! `ullage keygen --kubernetes`: generates secrets and stores them as Kubernetes Secrets. Existing Secrets
//! are left unchanged, so the command can run at every installation and upgrade. It needs only the permission
//! to create Secrets.
//!
//! A key-encryption key or cluster secret that was deleted must be restored, not replaced: a new one does not
//! work with the existing store. To distinguish that case from a first installation, a complete run ends by
//! creating an empty marker Secret.

use super::api_server::{ApiServer, SecretCreation};
use crate::BadConfiguration;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use ullage_node::credentials::Credentials;
use ullage_node::secrets::{generate_dated_secret, generate_secret};

/// The keys in the root user's Secret. The names match those in the Helm charts of other stores.
const ROOT_KEYS: [&str; 2] = ["rootUser", "rootPassword"];

/// Options of `ullage keygen --kubernetes`.
#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Create Kubernetes Secrets. Run this in a Pod whose service account may create them. Existing Secrets
    /// are left unchanged.
    #[arg(long, conflicts_with = "file", required_unless_present_any = ["file", "node"])]
    pub(super) kubernetes: bool,
    /// Namespace of the Secrets [default: the Pod's].
    #[arg(
        long,
        value_name = "NAMESPACE",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    namespace: Option<String>,
    /// Secret in which to store a cluster secret [default: none; default KEY: cluster-secret].
    #[arg(
        long,
        value_name = "NAME[/KEY]",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    cluster_secret: Option<SecretLocation>,
    /// Secret in which to store a key-encryption key [default: none; default KEY: kek].
    #[arg(
        long,
        value_name = "NAME[/KEY]",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    kek: Option<SecretLocation>,
    /// Secret in which to store a join key [default: none; default KEY: join-key].
    #[arg(
        long,
        value_name = "NAME[/KEY]",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    join_key: Option<SecretLocation>,
    /// Secret in which to store the root user's access key and secret key, under the keys rootUser and
    /// rootPassword [default: none].
    #[arg(long, value_name = "NAME", requires = "kubernetes", conflicts_with = "file")]
    root_keys: Option<String>,
    /// Empty Secret that is created last, to record that the keys exist. Once it exists, a missing
    /// key-encryption key or cluster secret is an error instead of being generated again [default: none].
    #[arg(
        long,
        value_name = "NAME",
        env = "ULLAGE_KEYGEN_MARKER",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    marker: Option<String>,
    /// Label to add to each Secret that is created. May be repeated [default: none].
    #[arg(
        long,
        value_name = "NAME=VALUE",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    label: Vec<Label>,
    /// How long to retry while the API server is unavailable; 0 disables retries.
    #[arg(long = "wait", value_name = "TIME", value_parser = crate::admin::units::duration_s, default_value = "2m", requires = "kubernetes", conflicts_with = "file")]
    wait_s: u64,
    /// Directory with the service account's token, ca.crt and namespace.
    #[arg(
        long,
        value_name = "DIR",
        env = "ULLAGE_SERVICE_ACCOUNT",
        default_value = "/var/run/secrets/kubernetes.io/serviceaccount"
    )]
    service_account: PathBuf,
}

/// The Kubernetes Secret, and optionally the key in it, under which a value is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SecretLocation {
    name: String,
    key: Option<String>,
}

impl FromStr for SecretLocation {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, key) = match text.split_once('/') {
            Some((name, key)) => (name, Some(key.to_owned())),
            None => (text, None),
        };
        if name.is_empty()
            || key
                .as_ref()
                .is_some_and(|key| key.is_empty() || key.contains('/'))
        {
            return Err("expected a Secret's NAME or NAME/KEY");
        }
        Ok(Self {
            name: name.to_owned(),
            key,
        })
    }
}

#[derive(Clone, Debug)]
struct Label(String, String);

impl FromStr for Label {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
        Ok(Self(name.to_owned(), value.to_owned()))
    }
}

/// Maps each Secret's name to its keys and values.
type Secrets = BTreeMap<String, BTreeMap<String, String>>;

/// Runs `ullage keygen --kubernetes`.
pub(super) fn run(options: &Options) -> anyhow::Result<()> {
    let secrets = secrets(options)?;
    let server = ApiServer::in_cluster(&options.service_account, Duration::from_secs(options.wait_s))?;
    let namespace = match &options.namespace {
        Some(namespace) => namespace.clone(),
        None => server.namespace()?,
    };
    crate::runtime()?.block_on(async {
        let labels: BTreeMap<&str, &str> = options
            .label
            .iter()
            .map(|Label(name, value)| (name.as_str(), value.as_str()))
            .collect();
        if let Some(marker) = &options.marker
            && server.has_secret(&namespace, marker).await?
        {
            check_keys_exist(&server, &namespace, marker, options).await?;
        }
        for (name, values) in &secrets {
            let keys = values.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            let secret = json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": { "name": name, "labels": labels },
                "type": "Opaque",
                "stringData": values,
            });
            match server.create_secret(&namespace, name, &secret).await? {
                SecretCreation::Created => println!("created the Secret {namespace}/{name} with {keys}"),
                SecretCreation::AlreadyExisted => {
                    println!("the Secret {namespace}/{name} already exists; it was not changed")
                }
            }
        }
        if let Some(marker) = &options.marker {
            let metadata = json!({ "name": marker, "labels": labels });
            let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata });
            server.create_secret(&namespace, marker, &secret).await?;
        }
        Ok(())
    })
}

/// Fails if a Secret that cannot be regenerated is missing.
async fn check_keys_exist(
    server: &ApiServer,
    namespace: &str,
    marker: &str,
    options: &Options,
) -> anyhow::Result<()> {
    for (description, location) in [
        ("key-encryption key", &options.kek),
        ("cluster secret", &options.cluster_secret),
    ] {
        if let Some(SecretLocation { name, .. }) = location
            && !server.has_secret(namespace, name).await?
        {
            anyhow::bail!(BadConfiguration(format!(
                "the Secret {namespace}/{name} is missing, and a new {description} would not work with the existing store. Restore \
                 the Secret from your copy. To start an empty store instead, delete the store's volumes and the Secret \
                 {namespace}/{marker}"
            )));
        }
    }
    Ok(())
}

/// Returns the Secrets to create, with newly generated values.
fn secrets(options: &Options) -> anyhow::Result<Secrets> {
    let mut secrets = Secrets::new();
    let mut add = |name: &str, key: &str, value: String| {
        // An existing Secret is never updated, even if it lacks a key, so all of its keys must be created
        // together.
        let previous = secrets
            .entry(name.to_owned())
            .or_default()
            .insert(key.to_owned(), value);
        match previous {
            None => Ok(()),
            Some(_) => Err(BadConfiguration(format!(
                "{name}/{key} is specified for two secrets; use a different key for each"
            ))),
        }
    };
    for (location, key, secret) in [
        (
            &options.cluster_secret,
            "cluster-secret",
            generate_dated_secret()?,
        ),
        (&options.kek, "kek", generate_secret()?),
        (&options.join_key, "join-key", generate_secret()?),
    ] {
        if let Some(location) = location {
            add(&location.name, location.key.as_deref().unwrap_or(key), secret)?;
        }
    }
    if let Some(name) = &options.root_keys {
        let Credentials {
            access_key,
            secret_key,
        } = Credentials::generate()?;
        for (key, value) in ROOT_KEYS.into_iter().zip([access_key, secret_key]) {
            add(name, key, value)?;
        }
    }
    if secrets.is_empty() {
        let flags = "--cluster-secret, --kek, --join-key, --root-keys";
        return Err(BadConfiguration(format!("--kubernetes requires at least one of {flags}")).into());
    }
    Ok(secrets)
}

#[cfg(test)]
mod tests {
    use super::super::Options as Keygen;
    use super::{Secrets, secrets};
    use clap::Parser;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: Keygen,
    }

    fn parsed(line: &str) -> Result<Secrets, String> {
        let words = ["keygen", "--kubernetes"].into_iter().chain(line.split(' '));
        let line = CommandLine::try_parse_from(words).map_err(|error| error.to_string())?;
        secrets(&line.options.kubernetes).map_err(|error| error.to_string())
    }

    #[test]
    fn values_with_the_same_secret_name_share_one_secret() -> Result<(), String> {
        let generated = parsed("--cluster-secret a --kek b/key --join-key b --root-keys b")?;
        let keys: Vec<(&str, Vec<&str>)> = generated
            .iter()
            .map(|(name, values)| (name.as_str(), values.keys().map(String::as_str).collect()))
            .collect();
        assert_eq!(
            keys,
            [
                ("a", vec!["cluster-secret"]),
                ("b", vec!["join-key", "key", "rootPassword", "rootUser"])
            ]
        );
        assert_eq!(generated["a"]["cluster-secret"].len(), 64);
        assert_ne!(generated["b"]["key"], generated["b"]["join-key"]);
        let again = parsed("--root-keys b")?;
        assert!(
            again["b"]["rootUser"] != generated["b"]["rootUser"],
            "root keys must be random, not a fixed default"
        );
        for (line, expected) in [
            ("--kek a/k --join-key a/k", "two secrets"),
            ("--kek /k", "NAME/KEY"),
            ("--kek a/", "NAME/KEY"),
            ("--kek a --label x", "NAME=VALUE"),
            ("--label x=y", "--root-keys"),
            ("file", "cannot be used with"),
        ] {
            let message = parsed(line).expect_err(line);
            assert!(message.contains(expected), "{line}: {message}");
        }
        Ok(())
    }

    #[test]
    fn requires_either_a_file_or_kubernetes() {
        assert!(CommandLine::try_parse_from(["keygen", "file"]).is_ok());
        for line in [
            &["keygen"][..],
            &["keygen", "--kek", "a"],
            &["keygen", "file", "--kek", "a"],
        ] {
            assert!(CommandLine::try_parse_from(line).is_err(), "{line:?}");
        }
    }
}
