//! Reads the zip file of `mc admin cluster iam export`. Nothing is extracted to disk.

use anyhow::{Context as _, anyhow, bail, ensure};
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
/// Windows PowerShell writes backslashes.
const SEPARATORS: [char; 2] = ['/', '\\'];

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
        unread.retain(|name| !name.ends_with(SEPARATORS) && !name.split(SEPARATORS).any(is_desktop_metadata));
        let folder = export_folder(&unread)?;
        let mut archive = Archive { zip, folder, unread };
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

fn is_desktop_metadata(name: &str) -> bool {
    name.starts_with("._") || ["__MACOSX", ".DS_Store", "Thumbs.db", "desktop.ini"].contains(&name)
}

/// Returns the prefix of the export's files. It is `iam-assets/`, unless the export was unpacked and zipped again.
fn export_folder(names: &BTreeSet<String>) -> anyhow::Result<String> {
    let mut folders = names
        .iter()
        .filter_map(|name| name.strip_suffix("policies.json"))
        .filter(|folder| folder.is_empty() || folder.ends_with(SEPARATORS))
        .filter(|folder| names.contains(&format!("{folder}users.json")));
    match (folders.next(), folders.next()) {
        (Some(first), Some(second)) => bail!("it contains several exports, in {first:?} and {second:?}"),
        (folder, _) => Ok(folder
            .context("it has no folder with policies.json and users.json")?
            .to_owned()),
    }
}

struct Archive {
    zip: ZipArchive<File>,
    folder: String,
    unread: BTreeSet<String>,
}

impl Archive {
    fn read<T: DeserializeOwned>(&mut self, stem: &str) -> anyhow::Result<T> {
        let name = format!("{}{stem}.json", self.folder);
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
        let text = ullage_model::text::decode(&bytes).with_context(|| name.clone())?;
        // The parser's message can quote a secret key.
        serde_json::from_str(&text).map_err(|error| {
            anyhow!(
                "{name} has unexpected content at line {}, column {}",
                error.line(),
                error.column()
            )
        })
    }
}
