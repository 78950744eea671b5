//! Limited trust: the limit on copies per owner, owners assigned by invitations, probation, and which
//! addresses vendors learn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::s3::{DEFAULT_REGION, Request, S3};
use ullage_integration::{seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;
use ullage_model::ids::VendorId;
use ullage_model::traffic::TrafficReport;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply};
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{Client, ClientLimits, Target};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::network::TokioNetwork;

use crate::advice;

const BUCKET: &str = "trust";
const TIMEOUT: Duration = Duration::from_secs(90);
/// One chunk that is large enough to be sent along a chain.
const OBJECT_BYTES: u64 = 1_200_000;
/// The leader audits each vendor about once a second.
const SETTINGS: &str = "vendors.heartbeat_ms = 300\nvendors.audits_per_day = 864000";

struct Store {
    cluster: Cluster,
    admin: Admin,
    s3: S3,
    seed: u64,
}

fn agent() -> AgentPlan {
    AgentPlan {
        devices: 1,
        ..AgentPlan::default()
    }
}

impl Store {
    /// Starts a cluster without audits and rebalancing. Its vendors claim the owner "tests".
    async fn start(test: &str, vendors: usize) -> anyhow::Result<Self> {
        let mut cluster = Cluster::prepare(Plan {
            metads: 1,
            gateways: 1,
            agents: vec![agent(); vendors],
            metad_settings: SETTINGS.to_owned(),
            ..Plan::default()
        })?;
        cluster.metads[0].arguments = vec!["--vendors-audits-per-day=0".to_owned()];
        cluster.start_all().await?;
        let (admin, s3) = (cluster.admin(0), cluster.s3(0));
        s3.create_bucket(BUCKET).await?;
        let store = Self {
            cluster,
            admin,
            s3,
            seed: seed::announce(test),
        };
        store.run("rebalance pause")?;
        Ok(store)
    }

    fn run(&self, command: &str) -> anyhow::Result<String> {
        self.admin.run(&command.split(' ').collect::<Vec<_>>())
    }

    fn json(&self, command: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("--json {command}"))?)?)
    }

    fn expect_output(&self, command: &str, text: &str) -> anyhow::Result<()> {
        let output = self.run(command)?;
        ensure!(output.contains(text), "{command}: {output}");
        Ok(())
    }

    fn expect_rejection(&self, command: &str, text: &str) -> anyhow::Result<()> {
        let error = self
            .run(command)
            .err()
            .with_context(|| format!("{command} succeeded"))?;
        ensure!(error.to_string().contains(text), "{error}");
        Ok(())
    }

    /// Starts another vendor with an invitation that has these flags.
    async fn invite(&mut self, flags: &str) -> anyhow::Result<()> {
        let token = self.run(&format!("invite vendor {flags}"))?;
        self.join(&token).await
    }

    async fn join(&mut self, token: &str) -> anyhow::Result<()> {
        let index = self.cluster.add_agent(&agent())?;
        std::fs::write(self.cluster.agents[index].directory.join("join-token"), token)?;
        self.cluster.agents[index].restart().await?;
        self.cluster.wait_for_vendors(index + 1).await
    }

    async fn put(&self, key: &str) -> anyhow::Result<()> {
        let content = Content::new(self.seed, key, OBJECT_BYTES);
        settle::until(TIMEOUT, async || {
            self.s3.put(BUCKET, key, Body::Content(content)).await?;
            self.s3.check(BUCKET, key, content).await
        })
        .await
    }

    /// Waits until a write is rejected for lack of space, with `text` in the error.
    async fn expect_put_rejection(&self, text: &str) -> anyhow::Result<()> {
        let body = Body::Content(Content::new(self.seed, "rejected", 100_000));
        settle::until(TIMEOUT, async || {
            let response = self
                .s3
                .send(&Request::object("PUT", BUCKET, "rejected"), body)
                .await?
                .expect(507)?;
            let error = response.text();
            ensure!(error.contains(text), "{error}");
            Ok(())
        })
        .await
    }

    /// Returns the agent's entry in `vendor list`.
    fn vendor(&self, agent: usize) -> anyhow::Result<Value> {
        let vendors: Vec<Value> = serde_json::from_value(self.json("vendor list")?)?;
        let name = &self.cluster.agents[agent].name;
        let found = vendors.into_iter().find(|row| row["name"] == **name);
        found.context("the vendor is not listed")
    }

    /// Waits until the set of agents with a good copy of a single-chunk object is one of the `allowed` sets.
    async fn wait_for_holders(&self, key: &str, allowed: &[&[usize]]) -> anyhow::Result<()> {
        settle::until(TIMEOUT, async || {
            let vendors = self.admin.vendors()?.into_iter();
            let names: BTreeMap<_, _> = vendors.map(|row| (row.vendor, row.name)).collect();
            let mut holders = BTreeSet::new();
            let chunks = self.admin.fat_show(BUCKET, key)?.chunks;
            for copy in chunks.iter().flat_map(|chunk| &chunk.copies) {
                let agent = self
                    .cluster
                    .agent_named(names.get(&copy.vendor).context("unknown vendor")?)?;
                holders.extend((copy.state == "good").then_some(agent));
            }
            ensure!(
                allowed.iter().any(|set| holders.iter().eq(*set)),
                "{key} is stored at {holders:?}"
            );
            Ok(())
        })
        .await
    }

    /// Waits until each of `codes` has a finding whose cause contains `text`.
    async fn wait_for_findings(&self, codes: &[&str], text: &str) -> anyhow::Result<()> {
        settle::until(TIMEOUT, async || {
            let findings = self.admin.findings()?;
            for code in codes {
                let found = findings
                    .iter()
                    .any(|it| it.code == *code && it.cause.contains(text));
                ensure!(found, "no {code} with {text:?}: {findings:?}");
            }
            Ok(())
        })
        .await
    }

    /// Sends a heartbeat in place of a stopped agent, and returns the other agents whose addresses it learns.
    async fn directory(&self, agent: usize, traffic: TrafficReport) -> anyhow::Result<Vec<usize>> {
        let vendor = VendorId(
            self.vendor(agent)?["vendor"]
                .as_u64()
                .context("no vendor number")?,
        );
        let ca = CertificateAuthority::derive(&ClusterSecret::read(&self.cluster.cluster_secret())?)?;
        let credentials = Credentials::issued_by(&ca, Identity::Vendor(vendor), SystemTime::now())?;
        let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
        let metad = Target {
            address: self.cluster.metads[0].address.to_string(),
            expect: Expect::AnyMetad,
            channel: 0,
        };
        let heartbeat = Heartbeat {
            traffic,
            ..Heartbeat::new(vendor, Vec::new())
        };
        let call =
            client.call::<_, HeartbeatReply, MetadError>(&metad, routes::HEARTBEAT, &heartbeat, TIMEOUT);
        let known = call.await?.directory.context("no directory")?.vendors;
        let is_known = |other: &usize| {
            let address = self.cluster.agents[*other].address.to_string();
            *other != agent && known.iter().any(|(_, known)| *known == address)
        };
        Ok((0..self.cluster.agents.len()).filter(is_known).collect())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn class_limits_copies_per_owner() -> anyhow::Result<()> {
    let mut store = Store::start("owner_limit", 2).await?;
    store.put("earlier").await?;
    store.run("class update STANDARD --max-copies-per-owner 1")?;
    advice::run(
        &store.admin,
        Code::ClassUnwritable,
        commands::SET_OWNER_LIMIT,
        &["2"],
    )
    .await?;
    store.admin.wait_until_healthy(TIMEOUT).await?;

    store.run("class update STANDARD --max-copies-per-owner 1")?;
    store.expect_put_rejection("1 copy per owner").await?;
    store
        .wait_for_findings(&["class_unwritable", "repair_blocked"], "1 copy per owner")
        .await?;

    // The copy moves between owners, so its sender learns the address from the send order.
    let token = advice::run(
        &store.admin,
        Code::ClassUnwritable,
        commands::INVITE_OWNER,
        &["bob"],
    )
    .await?;
    store.join(&token).await?;
    store.wait_for_holders("earlier", &[&[0, 2], &[1, 2]]).await?;
    store.put("later").await?;
    store.wait_for_holders("later", &[&[0, 2], &[1, 2]]).await?;
    store.expect_output("fat why trust/later", "at most 1 per owner")?;
    store.expect_output("fat what-if --without vendor-3", "1 copy per owner")?;
    store.expect_rejection("vendor drain vendor-3", "1 copy per owner")?;

    store.cluster.agents[2].kill()?;
    store.cluster.agents[2].restart().await?;
    let row = store.vendor(2)?;
    ensure!(row["owner"] == "bob" && row["owner_assigned"] == true, "{row}");
    store.expect_output("vendor list", "bob (assigned)")?;
    store.expect_output("vendor list", "tests (claimed)")?;

    store.run("vendor set-owner vendor-1 bob")?;
    for key in ["earlier", "later"] {
        store.wait_for_holders(key, &[&[0, 1], &[1, 2]]).await?;
    }
    let cleared = store.json("vendor set-owner vendor-1 --clear")?;
    ensure!(cleared["owner_assigned"] == false, "{cleared}");

    store.expect_rejection("class update STANDARD --max-copies-per-owner 0", "must be 1 to")?;
    store.expect_rejection("invite vendor --owner=", "is empty")?;
    check_limit_changes(&store)?;

    // The console and older clients replace the rule without this field.
    let rule = br#"{"copies": 2, "zones": 0, "device_class": null, "max_price": null, "pieces": 1, "chunk_bytes": "2MiB"}"#;
    let api = S3::for_admin_api(
        store.cluster.admin_address(0),
        store.cluster.credentials().clone(),
        DEFAULT_REGION,
    );
    let digest = hex::encode(Sha256::digest(rule));
    let request = Request {
        payload_hash: &digest,
        ..Request::object("PUT", "v1", "classes/STANDARD")
    };
    let class: Value =
        serde_json::from_slice(&api.send(&request, Body::Bytes(rule)).await?.expect(200)?.body)?;
    ensure!(
        class["max_copies_per_owner"] == 1 && class["chunk_bytes"] == 2 << 20,
        "{class}"
    );
    Ok(())
}

fn check_limit_changes(store: &Store) -> anyhow::Result<()> {
    let document = store.cluster.gateways[0].directory.join("classes.yaml");
    std::fs::write(&document, "classes:\n  STANDARD: {max_copies_per_owner: 2}\n")?;
    for (command, limit) in [
        ("class update STANDARD --clear max-copies-per-owner", Value::Null),
        (&format!("apply {}", document.display()), json!(2)),
        ("class update STANDARD --pieces 1", json!(2)),
        ("class set STANDARD --copies 2", json!(2)),
        ("class set STANDARD --copies 2 --max-copies-per-owner 1", json!(1)),
    ] {
        store.run(command)?;
        let classes = store.json("class list")?;
        ensure!(
            classes[0]["max_copies_per_owner"] == limit,
            "after {command}: {classes}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn vendors_on_probation_hold_one_copy_until_they_pass_their_audits() -> anyhow::Result<()> {
    let mut store = Store::start("probation", 1).await?;
    store.invite("--probation 2").await?;
    store.put("object").await?;
    store.invite("--probation").await?;
    store.expect_output("vendor list", "0/100")?;
    store
        .wait_for_findings(&["probation_stalled"], "vendor-3")
        .await?;

    store.run("class set STANDARD --copies 3 --write-quorum 3")?;
    store.expect_put_rejection("on probation").await?;
    store
        .wait_for_findings(&["class_unwritable", "repair_blocked"], "on probation")
        .await?;
    store.wait_for_holders("object", &[&[0, 1]]).await?;

    let metad = &mut store.cluster.metads[0];
    metad.kill()?;
    metad.arguments.clear();
    metad.restart().await?;
    store.wait_for_holders("object", &[&[0, 1, 2]]).await?;
    settle::until(TIMEOUT, async || {
        let (first, second) = (store.vendor(1)?, store.vendor(2)?);
        let has_progressed = second["probation"]["passed"].as_u64() > Some(0);
        ensure!(
            first["probation"].is_null() && has_progressed,
            "{first}, {second}"
        );
        Ok(())
    })
    .await?;
    let ended = store.json("vendor probation vendor-3 --end")?;
    ensure!(ended["probation"].is_null(), "{ended}");
    store.expect_rejection("vendor probation vendor-3 --audits 0", "at least 1 audit")
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_learns_only_addresses_that_it_may_forward_to() -> anyhow::Result<()> {
    let mut store = Store::start("directory", 5).await?;
    for vendor in ["vendor-3", "vendor-4", "vendor-5"] {
        store.run(&format!("vendor set-owner {vendor} bob"))?;
    }
    store.run("vendor probation vendor-5 --audits 10")?;
    for agent in &mut store.cluster.agents {
        agent.kill()?;
    }
    let limited = TrafficReport {
        monthly_limit: Some(1 << 40),
        ..TrafficReport::default()
    };
    for (agent, traffic, expected) in [
        (0, TrafficReport::default(), &[1][..]),
        (2, TrafficReport::default(), &[3, 4]),
        (3, limited, &[]),
        (4, TrafficReport::default(), &[]),
    ] {
        let known = store.directory(agent, traffic).await?;
        ensure!(
            known == expected,
            "agent {agent} learns the addresses of {known:?}"
        );
    }
    Ok(())
}
