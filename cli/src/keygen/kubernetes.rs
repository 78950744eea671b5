//! `ullage keygen --kubernetes`: secrets as Secrets of Kubernetes. Those that are there are left alone, so that it can run at
//! every installation and upgrade; it needs the right to create Secrets, and no other.
//!
//! A key-encryption key or cluster secret that was deleted must be restored, not replaced: a new one does not fit the existing
//! store. To distinguish that case from a first installation, a complete run ends by creating an empty marker Secret.

use super::api_server::{ApiServer, Made};
use super::fresh_secret;
use crate::BadConfiguration;
use crate::admin::credentials::Credentials;
use anyhow::Context as _;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use ullage_model::units::parse_seconds;

/// Keys of the root user's Secret, as the charts of other stores name them.
const ROOT_KEYS: [&str; 2] = ["rootUser", "rootPassword"];

/// Options of `ullage keygen --kubernetes`.
#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Make Kubernetes Secrets, from within a Pod whose service account may create them. One that is there already is left
    /// as it is.
    #[arg(long, conflicts_with = "file", required_unless_present = "file")]
    pub(super) kubernetes: bool,
    /// Namespace of the Secrets [default: the Pod's].
    #[arg(
        long,
        value_name = "NAMESPACE",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    namespace: Option<String>,
    /// Secret for a cluster secret [default KEY: cluster-secret].
    #[arg(
        long,
        value_name = "NAME[/KEY]",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    cluster_secret: Option<Place>,
    /// Secret for a key-encryption key [default KEY: kek].
    #[arg(
        long,
        value_name = "NAME[/KEY]",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    kek: Option<Place>,
    /// Secret for a join key [default KEY: join-key].
    #[arg(
        long,
        value_name = "NAME[/KEY]",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    join_key: Option<Place>,
    /// Secret for the root user's access key and secret key, under the keys rootUser and rootPassword.
    #[arg(long, value_name = "NAME", requires = "kubernetes", conflicts_with = "file")]
    root_keys: Option<String>,
    /// Empty Secret that is created last, to record that the keys exist. Once it exists, a missing key-encryption key or
    /// cluster secret is an error instead of being generated again.
    #[arg(
        long,
        value_name = "NAME",
        env = "ULLAGE_KEYGEN_MARKER",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    marker: Option<String>,
    /// Label of each Secret that is made. May be given several times.
    #[arg(
        long,
        value_name = "NAME=VALUE",
        requires = "kubernetes",
        conflicts_with = "file"
    )]
    label: Vec<Label>,
    /// How long to wait for an API server that does not answer yet; 0 = not at all.
    #[arg(long = "wait", value_name = "TIME", value_parser = parse_seconds, default_value = "2m", requires = "kubernetes", conflicts_with = "file")]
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

/// Where a secret goes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Place {
    name: String,
    key: Option<String>,
}

impl FromStr for Place {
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
            return Err("a Secret's name is wanted, or NAME/KEY");
        }
        Ok(Self {
            name: name.to_owned(),
            key,
        })
    }
}

/// A label.
#[derive(Clone, Debug)]
struct Label(String, String);

impl FromStr for Label {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, value) = text.split_once('=').ok_or("NAME=VALUE is wanted")?;
        Ok(Self(name.to_owned(), value.to_owned()))
    }
}

/// Secrets by name; of each, values by key.
type Secrets = BTreeMap<String, BTreeMap<String, String>>;

/// Runs `ullage keygen --kubernetes`.
pub(super) fn run(options: &Options) -> anyhow::Result<()> {
    let secrets = secrets(options)?;
    let server = ApiServer::of_pod(&options.service_account, Duration::from_secs(options.wait_s))?;
    let namespace = match &options.namespace {
        Some(namespace) => namespace.clone(),
        None => server.namespace()?,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    runtime.block_on(async {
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
                Made::Now => println!("made the Secret {namespace}/{name} with {keys}"),
                Made::Before => println!("the Secret {namespace}/{name} is there already; it was left alone"),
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
    for (what, place) in [
        ("key-encryption key", &options.kek),
        ("cluster secret", &options.cluster_secret),
    ] {
        if let Some(Place { name, .. }) = place
            && !server.has_secret(namespace, name).await?
        {
            anyhow::bail!(BadConfiguration(format!(
                "the Secret {namespace}/{name} is missing, and a new {what} would not work with the existing store. Restore \
                 the Secret from your copy. To start an empty store instead, delete the store's volumes and the Secret \
                 {namespace}/{marker}"
            )));
        }
    }
    Ok(())
}

/// What is to be made, each value a fresh one.
fn secrets(options: &Options) -> anyhow::Result<Secrets> {
    let mut secrets = Secrets::new();
    let mut add = |name: &str, key: &str, value: String| {
        // One that is there is left alone, whatever it lacks: all of it must be made at once.
        let before = secrets
            .entry(name.to_owned())
            .or_default()
            .insert(key.to_owned(), value);
        match before {
            None => Ok(()),
            Some(_) => Err(BadConfiguration(format!("{name}/{key} is named for two secrets"))),
        }
    };
    for (place, key) in [
        (&options.cluster_secret, "cluster-secret"),
        (&options.kek, "kek"),
        (&options.join_key, "join-key"),
    ] {
        if let Some(place) = place {
            add(&place.name, place.key.as_deref().unwrap_or(key), fresh_secret()?)?;
        }
    }
    if let Some(name) = &options.root_keys {
        let Credentials {
            access_key,
            secret_key,
        } = Credentials::fresh()?;
        for (key, value) in ROOT_KEYS.into_iter().zip([access_key, secret_key]) {
            add(name, key, value)?;
        }
    }
    if secrets.is_empty() {
        let flags = "--cluster-secret, --kek, --join-key, --root-keys";
        return Err(BadConfiguration(format!("--kubernetes needs to know what to make: {flags}")).into());
    }
    Ok(secrets)
}

#[cfg(test)]
mod tests {
    use super::super::Options as Keygen;
    use super::{Secrets, secrets};
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Keygen,
    }

    fn parsed(line: &str) -> Result<Secrets, String> {
        let words = ["keygen", "--kubernetes"].into_iter().chain(line.split(' '));
        let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
        secrets(&line.options.kubernetes).map_err(|error| error.to_string())
    }

    #[test]
    fn each_secret_has_its_place_and_those_of_one_name_are_one() -> Result<(), String> {
        let made = parsed("--cluster-secret a --kek b/key --join-key b --root-keys b")?;
        let keys: Vec<(&str, Vec<&str>)> = made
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
        assert_eq!(made["a"]["cluster-secret"].len(), 64);
        assert_ne!(made["b"]["key"], made["b"]["join-key"]);
        let again = parsed("--root-keys b")?;
        assert!(again["b"]["rootUser"] != made["b"]["rootUser"], "no default pair");
        for (line, word) in [
            ("--kek a/k --join-key a/k", "two secrets"),
            ("--kek /k", "NAME/KEY"),
            ("--kek a/", "NAME/KEY"),
            ("--kek a --label x", "NAME=VALUE"),
            ("--label x=y", "--root-keys"),
            ("file", "cannot be used with"),
        ] {
            let refused = parsed(line).expect_err(line);
            assert!(refused.contains(word), "{line}: {refused}");
        }
        Ok(())
    }

    #[test]
    fn a_file_or_kubernetes_is_wanted() {
        assert!(Line::try_parse_from(["keygen", "file"]).is_ok());
        for line in [
            &["keygen"][..],
            &["keygen", "--kek", "a"],
            &["keygen", "file", "--kek", "a"],
        ] {
            assert!(Line::try_parse_from(line).is_err(), "{line:?}");
        }
    }
}
