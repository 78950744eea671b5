//! Reads the zip file of `mc admin cluster iam export`. Nothing is extracted to disk.

use anyhow::{Context as _, anyhow, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use zip::ZipArchive;

/// The limit for the archive, and for each file in it after decompression.
const FILE_BYTES_MAX: u64 = 32 << 20;

pub(super) struct Export {
    pub(super) policies: BTreeMap<String, Value>,
    pub(super) users: BTreeMap<String, User>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) service_accounts: BTreeMap<String, ServiceAccount>,
    pub(super) user_policies: BTreeMap<String, Mapping>,
    pub(super) group_policies: BTreeMap<String, Mapping>,
    /// The policies of LDAP and OpenID Connect users.
    pub(super) sts_policies: BTreeMap<String, Mapping>,
    pub(super) unknown_files: BTreeSet<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct User {
    pub(super) secret_key: String,
    pub(super) status: Status,
}

#[derive(Deserialize)]
pub(super) struct Group {
    pub(super) status: Status,
    pub(super) members: Option<BTreeSet<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ServiceAccount {
    pub(super) parent: String,
    pub(super) secret_key: String,
    pub(super) status: Status,
    pub(super) groups: Option<BTreeSet<String>>,
    #[serde(default)]
    pub(super) claims: Value,
    #[serde(default)]
    pub(super) session_policy: Value,
    #[serde(default)]
    pub(super) name: String,
    pub(super) expiration: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Mapping {
    /// Policy names, separated by commas.
    policy: String,
}

#[derive(Deserialize)]
pub(super) struct Status(String);

impl Status {
    pub(super) fn is_enabled(&self) -> bool {
        matches!(self.0.as_str(), "enabled" | "on")
    }
}

impl Mapping {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.policy.split(',').map(str::trim).filter(|it| !it.is_empty())
    }
}

impl Export {
    /// Fails if a file is missing, because that file may have held a restriction.
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let file = File::open(path)?;
        ensure!(
            file.metadata()?.len() <= FILE_BYTES_MAX,
            "it is larger than {FILE_BYTES_MAX} bytes"
        );
        let zip = ZipArchive::new(file)?;
        let mut unread = BTreeSet::new();
        for name in zip.file_names() {
            unread.insert(name?.into_owned());
        }
        unread.retain(|name| !name.ends_with('/'));
        let mut archive = Archive { zip, unread };
        Ok(Self {
            policies: archive.read("policies")?,
            users: archive.read("users")?,
            groups: archive.read("groups")?,
            service_accounts: archive.read("svcaccts")?,
            user_policies: archive.read("user_mappings")?,
            group_policies: archive.read("group_mappings")?,
            sts_policies: archive.read("stsuser_mappings")?,
            unknown_files: archive.unread,
        })
    }
}

struct Archive {
    zip: ZipArchive<File>,
    unread: BTreeSet<String>,
}

impl Archive {
    fn read<T: DeserializeOwned>(&mut self, stem: &str) -> anyhow::Result<T> {
        let name = format!("iam-assets/{stem}.json");
        self.unread.remove(&name);
        let mut bytes = Vec::new();
        let file = self.zip.by_name(&name).with_context(|| name.clone())?;
        file.take(FILE_BYTES_MAX + 1)
            .read_to_end(&mut bytes)
            .with_context(|| name.clone())?;
        ensure!(
            bytes.len() as u64 <= FILE_BYTES_MAX,
            "{name} is larger than {FILE_BYTES_MAX} bytes"
        );
        // The parser's message can quote a secret key.
        serde_json::from_slice(&bytes).map_err(|error| {
            anyhow!(
                "{name} has unexpected content at line {}, column {}",
                error.line(),
                error.column()
            )
        })
    }
}
