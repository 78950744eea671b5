//! Runs `ullage admin`, and calls the admin API directly.
//!
//! The structs here deliberately restate the output of `--json`: they ignore unknown fields but fail on a missing one, so the
//! tests notice a renamed field. [`Admin::call`] shares the gateway's types and cannot, so it is for setting up and polling.

use std::fmt;
use std::net::SocketAddr;
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use ullage_admin_api::vendors::Invitation;
use ullage_admin_api::{EncodedRequest, JsonRequest};
use ullage_s3_client::signing::sha256_hex;

use crate::credentials::Credentials;
use crate::daemon::binary;
use crate::http1::Body;
use crate::s3::{Request, S3};
use crate::settle;
use crate::standalone::Standalone;

/// The placement class of objects that name none.
pub const DEFAULT_CLASS: &str = "STANDARD";

/// An identifier as the admin API prints it, a string or a number; opaque to the tests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub String);

impl fmt::Display for Id {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Either {
            Text(String),
            Number(u64),
        }
        Ok(match Either::deserialize(deserializer)? {
            Either::Text(text) => Self(text),
            Either::Number(number) => Self(number.to_string()),
        })
    }
}

/// Bytes of room by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Room {
    /// Not given to anybody.
    pub free: u64,
    /// Locked by leases.
    pub leased: u64,
    /// Taken by chunks.
    pub used: u64,
    /// Given up, not yet acknowledged as erased.
    pub erasing: u64,
}

/// `status`.
#[derive(Clone, Debug, Deserialize)]
pub struct Status {
    /// Room of all vendors together.
    pub room: Room,
    /// Number of open leases.
    pub leases: u64,
    /// Number of open sessions.
    pub sessions: u64,
    /// Number of blobs and manifests in the release queue.
    pub release_queue: u64,
    /// All in one sentence.
    #[serde(default)]
    pub summary: String,
    /// Whether all is well.
    #[serde(default)]
    pub healthy: bool,
    /// Chunks by how they do, once they are counted.
    #[serde(default)]
    pub chunks: Option<Chunks>,
    /// The most severe first.
    #[serde(default)]
    pub findings: Vec<Finding>,
}

impl Status {
    /// The first finding with this code.
    #[must_use]
    pub fn finding(&self, code: &str) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.code == code)
    }
}

/// A health finding in `status`.
#[derive(Clone, Debug, Deserialize)]
pub struct Finding {
    /// Its kind.
    pub code: String,
    /// `info`, `warning` or `critical`.
    pub severity: String,
    /// Whether it makes the store unhealthy.
    pub unhealthy: bool,
    /// What it is about.
    pub subject: Subject,
    /// What is wrong.
    pub cause: String,
    /// What to do.
    pub next_step: String,
}

/// What a finding is about.
#[derive(Clone, Debug, Deserialize)]
pub struct Subject {
    /// `cluster`, `vendor`, `device`, `metadata_node`, `class` or `target`.
    pub kind: String,
    /// For a device, the name of its vendor.
    pub name: String,
    /// Only for a device.
    pub device: Option<Id>,
}

/// Numbers of chunks in `status`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Chunks {
    /// With all their copies.
    pub full: u64,
    /// A copy short.
    pub degraded: u64,
    /// With one copy left.
    pub last: u64,
    /// Without one.
    pub lost: u64,
    /// With copies that are to lie elsewhere.
    pub moving: u64,
    /// With all copies on vendors or devices that are offline.
    #[serde(default)]
    pub unreadable: u64,
    /// Whether the leader is still counting those.
    #[serde(default)]
    pub unreadable_is_lower_bound: bool,
}

impl Chunks {
    /// Whether every chunk has its copies, where they should be.
    #[must_use]
    pub fn are_well(&self) -> bool {
        self.degraded + self.last + self.lost + self.moving == 0
    }
}

/// One row of `vendor list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Vendor {
    /// Its id.
    pub vendor: Id,
    /// Its name.
    pub name: String,
    /// `alive`, `stale`, `dead`, `revoked`.
    pub state: String,
    /// `stay`, `drain`, `maintenance`, `given up`, `removed`.
    #[serde(default)]
    pub plan: String,
    /// Its room.
    pub room: Room,
    /// Its devices.
    pub devices: Vec<Device>,
}

/// A device in `vendor list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Device {
    /// Its id.
    pub device: Id,
    /// The directory.
    pub path: String,
    /// `ready`, `read-only`, `gone`.
    pub state: String,
}

/// `fat show BUCKET/KEY`.
#[derive(Clone, Debug, Deserialize)]
pub struct FatObject {
    /// Plaintext length in bytes.
    pub length: u64,
    /// Whether the bytes are kept in the FAT itself.
    pub inline: bool,
    /// The placement class.
    pub class: String,
    /// Its chunks in order; empty if inline.
    pub chunks: Vec<FatChunk>,
}

/// A chunk in `fat show`.
#[derive(Clone, Debug, Deserialize)]
pub struct FatChunk {
    /// Its id.
    pub chunk: Id,
    /// Offset of its first plaintext byte in the object.
    pub offset: u64,
    /// Plaintext length in bytes.
    pub length: u64,
    /// Where it is.
    pub copies: Vec<FatCopy>,
}

/// A copy in `fat show`.
#[derive(Clone, Debug, Deserialize)]
pub struct FatCopy {
    /// The vendor's id.
    pub vendor: Id,
    /// The lease under which it was placed.
    pub lease: Id,
    /// Number of pieces that the vendor cut it into.
    pub pieces: u64,
    /// `good`, `bad`, `missing`.
    pub state: String,
}

/// One row of `lease list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Lease {
    /// Its id.
    pub lease: Id,
    /// The session that holds it.
    pub session: Id,
    /// `open`, `closing`.
    pub state: String,
}

/// A copy as the FAT (`fat copies VENDOR`) or the vendor's own table (`vendor local-fat VENDOR`) lists it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Copy {
    /// The chunk's id.
    pub chunk: Id,
    /// The lease under which it was placed.
    pub lease: Id,
}

/// `bucket show BUCKET`.
#[derive(Clone, Debug, Deserialize)]
pub struct Bucket {
    /// Versions of objects that it holds.
    pub versions: u64,
    /// Plaintext bytes of them.
    pub bytes: u64,
}

/// `metad list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Members {
    /// The members.
    pub members: Vec<Member>,
    /// Whether a change of them is under way.
    pub joint: bool,
}

/// One of them.
#[derive(Clone, Debug, Deserialize)]
pub struct Member {
    /// Its id.
    pub node: Id,
    /// Where it is.
    pub address: String,
    /// Whether it votes; else it learns.
    pub voter: bool,
    /// Whether it leads.
    pub leads: bool,
}

/// `reserve create`, `reserve show` and the others, or one row of `reserve list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Reservation {
    /// Its name.
    pub reservation: String,
    /// Whose it is.
    pub owner: String,
    /// `active`, `short`, `used up`, `expired` or `returned`.
    pub state: String,
    /// Plaintext bytes that it is of.
    pub bytes: u64,
    /// Stored under it.
    pub used: u64,
    /// That can be stored yet.
    pub left: u64,
    /// For which no vendor has room.
    pub short: u64,
    /// When it ends, or ended.
    pub until: String,
    /// Who keeps how much.
    pub vendors: Vec<KeptRoom>,
}

/// Room that a vendor keeps for a reservation, in bytes.
#[derive(Clone, Debug, Deserialize)]
pub struct KeptRoom {
    /// The vendor's name.
    pub name: String,
    /// Kept.
    pub reserved: u64,
    /// In the hands of gateways.
    pub leased: u64,
}

/// One row of `path`.
#[derive(Clone, Debug, Deserialize)]
pub struct PathRow {
    /// The vendor.
    pub vendor: Id,
    /// Round trip in microseconds, once measured.
    pub rtt_us: Option<f64>,
    /// Routers on the way, once measured.
    pub hops: Option<u32>,
    /// Its score: the greater, the better.
    pub score: u64,
    /// Why it is not used at the moment, if so.
    pub discarded: Option<String>,
}

/// Runs `ullage admin` against one cluster.
#[derive(Clone, Debug)]
pub struct Admin {
    address: SocketAddr,
    credentials: Credentials,
}

impl Admin {
    /// With the root credentials of a standalone.
    ///
    /// # Errors
    /// If its credentials cannot be read.
    pub fn of(standalone: &Standalone) -> anyhow::Result<Self> {
        Ok(Self::new(standalone.admin_address(), standalone.credentials()?))
    }

    /// At an address, as a user.
    #[must_use]
    pub fn new(address: SocketAddr, credentials: Credentials) -> Self {
        Self { address, credentials }
    }

    /// Sends one request to the admin API.
    ///
    /// # Errors
    /// If the gateway is unreachable or does not return status 200.
    pub async fn call<R: JsonRequest>(&self, request: &R) -> anyhow::Result<R::Response> {
        Ok(R::decode_response(&self.send(request.encode()?).await?)?)
    }

    async fn send(&self, encoded: EncodedRequest) -> anyhow::Result<Vec<u8>> {
        let query: Vec<_> = encoded.query.iter().map(|it| (it.0, it.1.as_str())).collect();
        let payload_hash = sha256_hex(&encoded.body);
        let mut request = Request::object(encoded.method, &encoded.path[1..], "").query(&query);
        request.payload_hash = &payload_hash;
        let client = S3::of_admin_api(self.address, self.credentials.clone());
        let response = client.send(&request, Body::Bytes(&encoded.body)).await?;
        Ok(response.expect(200)?.body)
    }

    /// Runs a command; returns what it printed.
    ///
    /// # Errors
    /// If it fails; its standard error is part of the error.
    pub fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = self.output(arguments)?;
        let complaint = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "ullage admin {arguments:?}: {}: {complaint}",
            output.status
        );
        String::from_utf8(output.stdout).context("admin output is not UTF-8")
    }

    /// Runs a command that may fail.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn output(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        let mut command = Command::new(binary()?);
        command
            .arg("admin")
            .args(["--endpoint", &format!("http://{}", self.address)])
            .args(arguments);
        command.env("AWS_ACCESS_KEY_ID", &self.credentials.access_key);
        command.env("AWS_SECRET_ACCESS_KEY", &self.credentials.secret_key);
        command
            .output()
            .with_context(|| format!("run ullage admin {arguments:?}"))
    }

    /// The findings of `status`, also when it fails because no metadata leader responds.
    ///
    /// # Errors
    /// If the command prints none.
    pub fn findings(&self) -> anyhow::Result<Vec<Finding>> {
        #[derive(Deserialize)]
        struct Health {
            findings: Vec<Finding>,
        }
        let output = self.output(&["--json", "status"])?;
        let health: Health =
            serde_json::from_slice(&output.stdout).with_context(|| format!("status: {output:?}"))?;
        Ok(health.findings)
    }

    fn json<T: DeserializeOwned>(&self, arguments: &[&str]) -> anyhow::Result<T> {
        let mut all = vec!["--json"];
        all.extend_from_slice(arguments);
        let text = self.run(&all)?;
        serde_json::from_str(&text).with_context(|| format!("read the answer to {arguments:?}: {text}"))
    }

    /// `status`.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn status(&self) -> anyhow::Result<Status> {
        self.json(&["status"])
    }

    /// Waits until every chunk has its copies, where they should be.
    ///
    /// # Errors
    /// How they did when the time was over.
    pub async fn wait_until_well(&self, limit: Duration) -> anyhow::Result<Chunks> {
        settle::until(limit, async || {
            let status = self.status()?;
            let chunks = status.chunks.context("chunks are not counted")?;
            ensure!(chunks.are_well(), "{}: {chunks:?}", status.summary);
            Ok(chunks)
        })
        .await
    }

    /// `vendor list`.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn vendors(&self) -> anyhow::Result<Vec<Vendor>> {
        self.json(&["vendor", "list"])
    }

    /// The vendor that holds most. Copies are placed at random: any one named beforehand may hold nothing.
    ///
    /// # Errors
    /// If the command fails, or there is no vendor.
    pub fn fullest_vendor(&self) -> anyhow::Result<Vendor> {
        let vendors = self.vendors()?.into_iter();
        vendors
            .max_by_key(|vendor| vendor.room.used)
            .context("there is no vendor")
    }

    /// Waits until `status` says that all is well.
    ///
    /// # Errors
    /// What it said when the time was over.
    pub async fn wait_until_healthy(&self, limit: Duration) -> anyhow::Result<()> {
        settle::until(limit, async || {
            let status = self.status()?;
            ensure!(status.healthy, "{}", status.summary);
            Ok(())
        })
        .await
    }

    /// `fat show BUCKET/KEY`.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn fat_show(&self, bucket: &str, key: &str) -> anyhow::Result<FatObject> {
        self.json(&["fat", "show", &format!("{bucket}/{key}")])
    }

    /// `bucket show BUCKET`.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn bucket(&self, bucket: &str) -> anyhow::Result<Bucket> {
        self.json(&["bucket", "show", bucket])
    }

    /// `lease list`.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn leases(&self) -> anyhow::Result<Vec<Lease>> {
        self.json(&["lease", "list"])
    }

    /// The copies that the FAT says a vendor has, sorted.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn fat_copies(&self, vendor: &Id) -> anyhow::Result<Vec<Copy>> {
        let mut copies: Vec<Copy> = self.json(&["fat", "copies", &vendor.0])?;
        copies.sort();
        Ok(copies)
    }

    /// The copies that a vendor says it has, sorted.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn local_fat(&self, vendor: &Id) -> anyhow::Result<Vec<Copy>> {
        let mut copies: Vec<Copy> = self.json(&["vendor", "local-fat", &vendor.0])?;
        copies.sort();
        Ok(copies)
    }

    /// `metad list`.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn members(&self) -> anyhow::Result<Members> {
        self.json(&["metad", "list"])
    }

    /// `path`.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn paths(&self) -> anyhow::Result<Vec<PathRow>> {
        self.json(&["path"])
    }

    /// A command of `reserve` that answers one reservation.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn reservation(&self, arguments: &[&str]) -> anyhow::Result<Reservation> {
        self.json(arguments)
    }

    /// `invite vendor`: the token.
    ///
    /// # Errors
    /// If the command fails or prints something else.
    pub fn invite_vendor(&self) -> anyhow::Result<String> {
        Ok(self.json::<Invitation>(&["invite", "vendor"])?.token)
    }

    /// Requires that every vendor's own table equals the FAT copy by copy.
    ///
    /// # Errors
    /// Names the copies that only one side has.
    pub fn compare_local_fats(&self) -> anyhow::Result<()> {
        for vendor in self.vendors()? {
            let (fat, local) = (self.fat_copies(&vendor.vendor)?, self.local_fat(&vendor.vendor)?);
            let only_fat: Vec<_> = fat
                .iter()
                .filter(|copy| local.binary_search(copy).is_err())
                .collect();
            let only_local: Vec<_> = local
                .iter()
                .filter(|copy| fat.binary_search(copy).is_err())
                .collect();
            let equal = only_fat.is_empty() && only_local.is_empty() && fat.len() == local.len();
            ensure!(
                equal,
                "{}: only in the FAT {only_fat:?}, only at the vendor {only_local:?}",
                vendor.name
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_from_text_and_numbers() {
        let copies: Vec<Copy> =
            serde_json::from_str(r#"[{"chunk":"12.7","lease":12,"length":4},{"chunk":3,"lease":"x"}]"#)
                .expect("json");
        assert_eq!(
            copies[0],
            Copy {
                chunk: Id("12.7".into()),
                lease: Id("12".into())
            }
        );
        assert_eq!(
            copies[1],
            Copy {
                chunk: Id("3".into()),
                lease: Id("x".into())
            }
        );
    }
}
