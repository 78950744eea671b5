//! Runs `ullage admin`, and calls the admin API directly. The queries that tests poll use the API, because a
//! process for each poll costs far more than the request.
//!
//! The structs here deliberately duplicate the schema of the JSON responses. They ignore unknown fields but
//! fail on a missing one, so the tests detect a renamed field. [`Admin::call`] shares the gateway's types and
//! cannot detect one, so use it only for setup and polling.

use std::fmt;
use std::net::SocketAddr;
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use ullage_admin_api::moves::GetConversion;
use ullage_admin_api::vendors::Invitation;
use ullage_admin_api::{EncodedRequest, JsonRequest};
use ullage_s3_client::signing::sha256_hex;

use crate::credentials::Credentials;
use crate::daemon::binary;
use crate::http1::Body;
use crate::s3::{DEFAULT_REGION, Request, Response, S3};
use crate::settle;
use crate::standalone::Standalone;

/// The placement class of objects that do not specify one.
pub const DEFAULT_CLASS: &str = "STANDARD";

/// The same as that of `ullage admin`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// An identifier from the admin API, which prints it as a string or a number. The tests treat it as opaque.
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

/// Space by state, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct SpaceUsage {
    /// Not allocated.
    pub free: u64,
    /// Locked by leases.
    pub leased: u64,
    /// Occupied by chunks.
    pub used: u64,
    /// No longer needed, but the vendor has not yet confirmed its deletion.
    pub erasing: u64,
}

/// The output of `status`.
#[derive(Clone, Debug, Deserialize)]
pub struct Status {
    /// The total over all vendors.
    pub room: SpaceUsage,
    /// Number of open leases.
    pub leases: u64,
    /// Number of open sessions.
    pub sessions: u64,
    /// Number of blobs and manifests in the garbage queue.
    pub release_queue: u64,
    /// A one-sentence summary.
    #[serde(default)]
    pub summary: String,
    #[serde(default)]
    pub healthy: bool,
    /// `None` until the leader has counted the chunks.
    #[serde(default)]
    pub chunks: Option<ChunkCounts>,
    /// Sorted by severity, most severe first.
    #[serde(default)]
    pub findings: Vec<Finding>,
}

impl Status {
    /// Returns the first finding with this code.
    #[must_use]
    pub fn finding(&self, code: &str) -> Option<&Finding> {
        self.findings.iter().find(|finding| finding.code == code)
    }
}

/// A health finding in `status`.
#[derive(Clone, Debug, Deserialize)]
pub struct Finding {
    pub code: String,
    /// `info`, `warning` or `critical`.
    pub severity: String,
    /// Whether it makes the store unhealthy.
    pub unhealthy: bool,
    pub subject: Subject,
    pub cause: String,
    pub next_step: String,
    /// The code of the finding that causes it.
    pub caused_by: Option<String>,
    /// The arguments after `ullage admin`.
    pub command: Option<Vec<String>>,
}

/// The component that a finding refers to.
#[derive(Clone, Debug, Deserialize)]
pub struct Subject {
    /// `cluster`, `vendor`, `device`, `metadata_node`, `class`, `target` or `import`.
    pub kind: String,
    /// For a device, the name of its vendor.
    pub name: String,
    /// Set only for a device.
    pub device: Option<Id>,
}

/// The chunk counts in `status`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct ChunkCounts {
    /// Fully replicated.
    pub full: u64,
    /// Under-replicated.
    pub degraded: u64,
    /// Only one copy is left.
    pub last: u64,
    /// No copy is left.
    pub lost: u64,
    /// Some copies have to be moved to other vendors.
    pub moving: u64,
    /// All copies are on vendors or devices that are offline.
    #[serde(default)]
    pub unreadable: u64,
    /// Whether the leader is still counting unreadable chunks.
    #[serde(default)]
    pub unreadable_is_lower_bound: bool,
}

impl ChunkCounts {
    /// Returns whether every chunk is fully replicated and correctly placed.
    #[must_use]
    pub fn are_healthy(&self) -> bool {
        self.degraded + self.last + self.lost + self.moving == 0
    }
}

/// One row of `vendor list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Vendor {
    pub vendor: Id,
    pub name: String,
    /// `alive`, `stale`, `dead`, `revoked`.
    pub state: String,
    /// `stay`, `drain`, `maintenance`, `written off`, `removed`.
    #[serde(default)]
    pub plan: String,
    pub room: SpaceUsage,
    pub devices: Vec<Device>,
}

/// A device in `vendor list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Device {
    pub device: Id,
    /// The device's directory.
    pub path: String,
    /// `ready`, `read-only`, `gone`.
    pub state: String,
}

/// The output of `fat show BUCKET/KEY`.
#[derive(Clone, Debug, Deserialize)]
pub struct FatObject {
    /// Plaintext length in bytes.
    pub length: u64,
    /// Whether the data is stored inline in the FAT.
    pub inline: bool,
    pub class: String,
    /// In object order. Empty for an inline object.
    pub chunks: Vec<FatChunk>,
}

/// A chunk in `fat show`.
#[derive(Clone, Debug, Deserialize)]
pub struct FatChunk {
    pub chunk: Id,
    /// Offset of its first plaintext byte in the object.
    pub offset: u64,
    /// Plaintext length in bytes.
    pub length: u64,
    pub copies: Vec<FatCopy>,
}

/// A copy in `fat show`.
#[derive(Clone, Debug, Deserialize)]
pub struct FatCopy {
    pub vendor: Id,
    /// The lease under which the copy was placed.
    pub lease: Id,
    /// Number of pieces that the vendor split the copy into.
    pub pieces: u64,
    /// The number of the shard, or `None` for a whole copy.
    pub shard: Option<u8>,
    /// `good`, `bad`, `missing`.
    pub state: String,
}

/// One row of `lease list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Lease {
    pub lease: Id,
    /// The session that holds the lease.
    pub session: Id,
    /// `open`, `closing`.
    pub state: String,
}

/// A copy as listed by the FAT (`fat copies VENDOR`) or by the vendor's local FAT (`vendor local-fat
/// VENDOR`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Copy {
    pub chunk: Id,
    /// The lease under which the copy was placed.
    pub lease: Id,
}

/// The output of `bucket show BUCKET`.
#[derive(Clone, Debug, Deserialize)]
pub struct Bucket {
    /// Number of object versions in the bucket.
    pub versions: u64,
    /// Total plaintext size of those versions.
    pub bytes: u64,
}

/// The output of `metad list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Members {
    pub members: Vec<Member>,
    /// Whether a membership change is in progress.
    pub joint: bool,
}

/// A metadata node in `metad list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Member {
    pub node: Id,
    pub address: String,
    /// False for a learner.
    pub voter: bool,
    pub leads: bool,
    pub matched_index: Option<u64>,
}

/// The output of `reserve create`, `reserve show` and related commands, or one row of `reserve list`.
#[derive(Clone, Debug, Deserialize)]
pub struct Reservation {
    /// The reservation's name.
    pub reservation: String,
    pub owner: String,
    /// `active`, `short`, `used up`, `expired` or `returned`.
    pub state: String,
    /// The reserved size, in plaintext bytes.
    pub bytes: u64,
    /// Bytes stored under the reservation.
    pub used: u64,
    /// Bytes that can still be stored.
    pub left: u64,
    /// Bytes for which no vendor has space.
    pub short: u64,
    /// The end time, which may be in the past.
    pub until: String,
    /// The space that each vendor has reserved.
    pub vendors: Vec<VendorReservedSpace>,
}

/// The space that one vendor holds for a reservation, in bytes.
#[derive(Clone, Debug, Deserialize)]
pub struct VendorReservedSpace {
    pub name: String,
    pub reserved: u64,
    /// Currently leased to gateways.
    pub leased: u64,
}

/// One row of `path`.
#[derive(Clone, Debug, Deserialize)]
pub struct PathRow {
    pub vendor: Id,
    /// Round-trip time in microseconds, once measured.
    pub rtt_us: Option<f64>,
    /// Number of routers on the path, once measured.
    pub hops: Option<u32>,
    /// Higher is better.
    pub score: u64,
    /// The reason why the path is currently not used, if any.
    pub discarded: Option<String>,
}

/// Administers one cluster through one gateway.
#[derive(Clone, Debug)]
pub struct Admin {
    address: SocketAddr,
    credentials: Credentials,
    region: String,
}

impl Admin {
    /// Uses the root credentials of a standalone server.
    pub fn for_standalone(standalone: &Standalone) -> anyhow::Result<Self> {
        Ok(Self::new(standalone.admin_address(), standalone.credentials()?))
    }

    #[must_use]
    pub fn new(address: SocketAddr, credentials: Credentials) -> Self {
        Self::in_region(address, credentials, DEFAULT_REGION)
    }

    #[must_use]
    pub fn in_region(address: SocketAddr, credentials: Credentials, region: &str) -> Self {
        Self {
            address,
            credentials,
            region: region.to_owned(),
        }
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends one request to the admin API.
    ///
    /// # Errors
    /// If the gateway is unreachable or does not return status 200.
    pub async fn call<R: JsonRequest>(&self, request: &R) -> anyhow::Result<R::Response> {
        let response = self.send(request.encode()?).await?;
        Ok(R::decode_response(&successful_body(response)?)?)
    }

    async fn send(&self, encoded: EncodedRequest) -> anyhow::Result<Response> {
        let query: Vec<_> = encoded.query.iter().map(|it| (it.0, it.1.as_str())).collect();
        let payload_hash = sha256_hex(&encoded.body);
        let mut request = Request::object(encoded.method, &encoded.path[1..], "").query(&query);
        request.payload_hash = &payload_hash;
        let client = S3::for_admin_api(self.address, self.credentials.clone(), &self.region);
        let response = client.send(&request, Body::Bytes(&encoded.body)).await;
        // Only the text is kept, because tests poll the admin API to find out whether a cluster has recovered.
        response.map_err(|error| anyhow!("{error:#}"))
    }

    /// Sends a GET request and blocks until the response arrives, as running a command does.
    fn fetch(&self, path: &str, query: &[(&'static str, &str)]) -> anyhow::Result<Response> {
        let request = EncodedRequest {
            method: "GET",
            path: path.to_owned(),
            query: query
                .iter()
                .map(|&(name, value)| (name, value.to_owned()))
                .collect(),
            body: Vec::new(),
        };
        let exchange = || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let sent =
                runtime.block_on(async { tokio::time::timeout(REQUEST_TIMEOUT, self.send(request)).await });
            sent.with_context(|| format!("GET {path}"))?
        };
        // The caller's thread usually belongs to a runtime, and cannot start another.
        std::thread::scope(|scope| scope.spawn(exchange).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Returns the response to a GET request, which is what the corresponding command prints with `--json`.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        self.query(path, &[])
    }

    /// Returns an unencrypted full backup, which is what releases before 0.5.0 stored by default.
    pub fn plain_backup(&self) -> anyhow::Result<Vec<u8>> {
        successful_body(self.fetch("/v1/backup", &[])?)
    }

    fn query<T: DeserializeOwned>(&self, path: &str, query: &[(&'static str, &str)]) -> anyhow::Result<T> {
        let body = successful_body(self.fetch(path, query)?).with_context(|| format!("GET {path}"))?;
        serde_json::from_slice(&body)
            .with_context(|| format!("parse {path}: {}", String::from_utf8_lossy(&body)))
    }

    /// Returns all pages of a listing of copies, sorted.
    fn copies(&self, path: &str) -> anyhow::Result<Vec<Copy>> {
        #[derive(Deserialize)]
        struct Page {
            copies: Vec<Copy>,
            next: Option<String>,
        }
        let mut all: Page = self.get(path)?;
        while let Some(after) = &all.next {
            let page: Page = self.query(path, &[("after", after)])?;
            ensure!(page.next != all.next, "the listing of {path} does not advance");
            all.copies.extend(page.copies);
            all.next = page.next;
        }
        all.copies.sort();
        Ok(all.copies)
    }

    /// Runs a command and returns its standard output.
    ///
    /// # Errors
    /// If the command fails. The error includes its standard error.
    pub fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = self.output(arguments)?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "ullage admin {arguments:?}: {}: {stderr}",
            output.status
        );
        String::from_utf8(output.stdout).context("admin output is not UTF-8")
    }

    /// Runs a command and returns its output regardless of the exit code.
    pub fn output(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        self.command(arguments)?
            .output()
            .with_context(|| format!("run ullage admin {arguments:?}"))
    }

    pub fn command(&self, arguments: &[&str]) -> anyhow::Result<Command> {
        let mut command = Command::new(binary()?);
        command
            .arg("admin")
            .args(["--endpoint", &format!("http://{}", self.address)])
            .args(arguments);
        command.env("AWS_ACCESS_KEY_ID", &self.credentials.access_key);
        command.env("AWS_SECRET_ACCESS_KEY", &self.credentials.secret_key);
        command.env("AWS_REGION", &self.region);
        Ok(command)
    }

    /// Returns the status. If no metadata leader responds, returns the error, which also has `healthy` and `findings`.
    pub fn health(&self) -> anyhow::Result<Value> {
        let response = self.fetch("/v1/status", &[])?;
        let health: Value = serde_json::from_slice(&response.body).with_context(|| response.text())?;
        let has_findings = health["findings"].as_array().is_some_and(|it| !it.is_empty());
        ensure!(response.status() == 200 || has_findings, "{health}");
        Ok(health)
    }

    /// Returns the findings, even if no metadata leader responds.
    pub fn findings(&self) -> anyhow::Result<Vec<Finding>> {
        Ok(Vec::deserialize(&self.health()?["findings"])?)
    }

    /// Runs a command with `--json`, and parses its output.
    pub fn json<T: DeserializeOwned>(&self, arguments: &[&str]) -> anyhow::Result<T> {
        let mut all = vec!["--json"];
        all.extend_from_slice(arguments);
        let text = self.run(&all)?;
        serde_json::from_str(&text).with_context(|| format!("parse the output of {arguments:?}: {text}"))
    }

    pub fn status(&self) -> anyhow::Result<Status> {
        self.get("/v1/status")
    }

    /// Waits until every chunk has the layout of its class. A write gets fewer data shards if a vendor responds late.
    ///
    /// # Errors
    /// Fails if chunks still await conversion after `limit`.
    pub async fn wait_until_converted(&self, limit: Duration) -> anyhow::Result<()> {
        settle::until(limit, async || {
            let state = self.call(&GetConversion {}).await?;
            ensure!(state.chunks_remaining == 0, "{state:?}");
            Ok(())
        })
        .await
    }

    /// Waits until every chunk is fully replicated and correctly placed.
    ///
    /// # Errors
    /// On timeout. The error includes the last chunk counts.
    pub async fn wait_until_replicated(&self, limit: Duration) -> anyhow::Result<ChunkCounts> {
        settle::until(limit, async || {
            let status = self.status()?;
            let chunks = status
                .chunks
                .context("the leader has not counted the chunks yet")?;
            ensure!(chunks.are_healthy(), "{}: {chunks:?}", status.summary);
            Ok(chunks)
        })
        .await
    }

    pub fn vendors(&self) -> anyhow::Result<Vec<Vendor>> {
        self.get("/v1/vendors")
    }

    /// Lists the vendors without making the gateway call the vendors.
    pub fn vendors_without_paths(&self) -> anyhow::Result<Vec<Vendor>> {
        self.query("/v1/vendors", &[("device_paths", "false")])
    }

    /// Returns the vendor that stores the most data. Copies are placed at random, so a vendor that the test
    /// picks in advance might store nothing.
    pub fn fullest_vendor(&self) -> anyhow::Result<Vendor> {
        let vendors = self.vendors()?.into_iter();
        vendors
            .max_by_key(|vendor| vendor.room.used)
            .context("the cluster has no vendors")
    }

    /// Waits until `status` reports a healthy store whose vendors, including the empty ones, are online.
    ///
    /// # Errors
    /// On timeout. The error includes the last status summary.
    pub async fn wait_until_healthy(&self, limit: Duration) -> anyhow::Result<()> {
        settle::until(limit, async || {
            let status = self.status()?;
            let codes = ["vendor_offline", "vendor_unreachable", "vendor_lost"];
            let are_online = codes.iter().all(|code| status.finding(code).is_none());
            ensure!(status.healthy && are_online, "{}", status.summary);
            Ok(())
        })
        .await
    }

    pub fn fat_show(&self, bucket: &str, key: &str) -> anyhow::Result<FatObject> {
        self.query("/v1/fat/object", &[("bucket", bucket), ("key", key)])
    }

    /// Runs `bucket show BUCKET`.
    pub fn bucket(&self, bucket: &str) -> anyhow::Result<Bucket> {
        self.json(&["bucket", "show", bucket])
    }

    pub fn leases(&self) -> anyhow::Result<Vec<Lease>> {
        self.get("/v1/leases")
    }

    /// Returns the vendor's copies according to the FAT, sorted.
    pub fn fat_copies(&self, vendor: &Id) -> anyhow::Result<Vec<Copy>> {
        self.copies(&format!("/v1/fat/vendor/{vendor}"))
    }

    /// Returns the vendor's copies according to its local FAT, sorted.
    pub fn local_fat(&self, vendor: &Id) -> anyhow::Result<Vec<Copy>> {
        self.copies(&format!("/v1/vendors/{vendor}/copies"))
    }

    pub fn members(&self) -> anyhow::Result<Members> {
        self.get("/v1/metad")
    }

    /// Waits until the metadata has exactly `count` members, all of which vote.
    pub async fn wait_for_voters(&self, count: usize) -> anyhow::Result<()> {
        settle::until(settle::deadline(), async || {
            let members = self.members()?.members;
            ensure!(
                members.len() == count && members.iter().all(|member| member.voter),
                "{members:?}"
            );
            Ok(())
        })
        .await
    }

    pub fn paths(&self) -> anyhow::Result<Vec<PathRow>> {
        self.get("/v1/paths")
    }

    /// Runs a `reserve` subcommand that prints a single reservation.
    pub fn reservation(&self, arguments: &[&str]) -> anyhow::Result<Reservation> {
        self.json(arguments)
    }

    /// Runs `invite vendor` and returns the join token.
    pub fn invite_vendor(&self) -> anyhow::Result<String> {
        Ok(self.json::<Invitation>(&["invite", "vendor"])?.token)
    }

    /// Ends the wait of leftovers, unless that would also delete copies that may have been committed.
    pub fn release_leftovers(&self) -> anyhow::Result<()> {
        let status = self.status()?;
        let has = |code| status.finding(code).is_some();
        if has("leftovers_held") && !has("copies_quarantined") && !has("copies_unknown") {
            self.run(&["vendor", "delete-quarantined", "--yes", "--force"])?;
        }
        Ok(())
    }

    /// Checks that every vendor's local FAT lists exactly the same copies as the FAT.
    /// Vendors hold the leftovers of a crash for hours, so this releases them, and a later call can succeed.
    ///
    /// # Errors
    /// If they differ. The error lists the copies that only one side has.
    pub fn compare_local_fats(&self) -> anyhow::Result<()> {
        for vendor in self.vendors()?.into_iter().filter(|it| it.plan != "removed") {
            let (fat, local) = (self.fat_copies(&vendor.vendor)?, self.local_fat(&vendor.vendor)?);
            let only_fat: Vec<_> = fat
                .iter()
                .filter(|copy| local.binary_search(copy).is_err())
                .collect();
            let only_local: Vec<_> = local
                .iter()
                .filter(|copy| fat.binary_search(copy).is_err())
                .collect();
            if !only_local.is_empty() {
                self.release_leftovers()?;
            }
            let equal = only_fat.is_empty() && only_local.is_empty() && fat.len() == local.len();
            ensure!(
                equal,
                "{}: copies only in the FAT: {only_fat:?}; copies only in the local FAT: {only_local:?}",
                vendor.name
            );
        }
        Ok(())
    }
}

fn successful_body(response: Response) -> anyhow::Result<Vec<u8>> {
    ensure!(
        response.status() == 200,
        "got status {}: {}",
        response.status(),
        response.text()
    );
    Ok(response.body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_ids_from_strings_and_numbers() {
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
