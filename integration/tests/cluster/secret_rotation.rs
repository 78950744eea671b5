//! Rotates the cluster secret as docs/operating/key-rotation.md describes, and starts services with the wrong secret.

use crate::backup::start_and_accept;
use crate::nodes::ensure_rejected;
use anyhow::{Context as _, ensure};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use ullage_admin_api::secret::{GetSecretRotation, RetireSecret, SecretRotation, SecretRotationOptions};
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{Daemon, ready_deadline, ullage};
use ullage_integration::history::History;
use ullage_integration::http1::Body;
use ullage_integration::nodes::{NODE_PORT, Nodes};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::traffic::{self, Traffic};
use ullage_integration::{metrics, seed, settle, validate};
use ullage_metad_health::commands;
use ullage_model::health::Code;
use ullage_model::ids::VendorId;
use ullage_model::rejection::Rejection;
use ullage_protocol::enrol::JoinToken;
use ullage_transport::client::{CallError, Client, ClientLimits, Target};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::network::TokioNetwork;

use crate::health::advice;

const BUCKET: &str = "vault";
const VENDOR_PORT: u16 = 9330;
const FINDING: &str = "secret_rotation_unfinished";
const WRONG_SECRET: &str = "wrong cluster secret";
/// Makes the leader notice a stopped vendor soon.
const SHORT_STALE: &str = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 3000";

fn new_secret() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

fn small_plan() -> Plan {
    Plan {
        metads: 1,
        agents: vec![AgentPlan::default()],
        gateways: 1,
        copies: 1,
        metad_settings: SHORT_STALE.to_owned(),
        ..Plan::default()
    }
}

async fn write(s3: &S3, key: &str) -> anyhow::Result<()> {
    s3.put(BUCKET, key, Body::Content(Content::new(1, key, 100_000)))
        .await
        .map(drop)
}

async fn wait_until_readable(s3: &S3, key: &str) -> anyhow::Result<()> {
    settle::during(Fault::Restart, ready_deadline(), async || {
        s3.check(BUCKET, key, Content::new(1, key, 100_000)).await
    })
    .await
}

fn start_traffic(s3: &S3, fault: Option<Fault>, round: u64, history: &History) -> Traffic {
    let plan = traffic::Plan {
        writers: 2,
        keys_per_writer: 5,
        lengths: vec![40_000, 300_000],
        fault,
        attempts: 8,
        // Restarts take seconds. Without them, requests must be frequent enough to notice a brief interruption.
        pause: Duration::from_millis(if fault.is_some() {
            seed::ci_or_all(200, 20)
        } else {
            20
        }),
        ..traffic::Plan::varied(BUCKET, 1)
    };
    Traffic::start(s3, &plan, round, history)
}

/// Waits for a few more requests, and checks that none has failed.
async fn finish_traffic(traffic: Traffic, s3: &S3) -> anyhow::Result<History> {
    let enough = traffic.acknowledged() + 10;
    settle::until(ready_deadline(), async || {
        ensure!(traffic.acknowledged() >= enough, "the writers are stuck");
        Ok(())
    })
    .await?;
    let mut history = traffic.finish().await?;
    ensure!(history.unknown == 0, "{} requests failed", history.unknown);
    validate::check(s3, BUCKET, &mut history).await?;
    Ok(history)
}

async fn restart<'a>(nodes: impl IntoIterator<Item = &'a mut Node>) -> anyhow::Result<()> {
    for node in nodes {
        node.stop().await?;
        node.restart().await?;
    }
    Ok(())
}

/// Runs `ullage admin secret`. It is rejected until restarted services have reported.
async fn step(admin: &Admin, arguments: &[&str]) -> anyhow::Result<SecretRotation> {
    let arguments = [&["--json", "secret"], arguments].concat();
    let json = settle::until(ready_deadline(), async || admin.run(&arguments)).await?;
    Ok(serde_json::from_str(&json)?)
}

async fn ensure_step_rejected(admin: &Admin, arguments: &[&str], reason: &str) -> anyhow::Result<()> {
    let was_accepted = settle::until(ready_deadline(), async || {
        let output = admin.output(&[&["secret"], arguments].concat())?;
        let message = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success() || message.contains(reason),
            "{reason}: {message}"
        );
        Ok(output.status.success())
    });
    ensure!(!was_accepted.await?, "{arguments:?} was accepted");
    Ok(())
}

async fn wait_for_finding(admin: &Admin, cause: &str) -> anyhow::Result<()> {
    settle::until(ready_deadline(), async || {
        let status = admin.status()?;
        ensure!(
            status.finding(FINDING).is_some_and(|it| it.cause.contains(cause)),
            "{cause}: {status:?}"
        );
        Ok(())
    })
    .await
}

async fn wait_until_finished(admin: &Admin) -> anyhow::Result<SecretRotation> {
    settle::until(ready_deadline(), async || {
        let rotation = admin.call(&GetSecretRotation {}).await?;
        ensure!(
            rotation.services.iter().all(|it| it.uses == "latest"),
            "{rotation:?}"
        );
        ensure!(admin.status()?.finding(FINDING).is_none(), "the finding remains");
        Ok(rotation)
    })
    .await
}

async fn ensure_start_refused(node: &mut Node, reason: &str) -> anyhow::Result<()> {
    let logged = node.daemon.log().unwrap_or_default().len();
    node.spawn()?;
    let status = node.daemon.wait_exit(ready_deadline()).await?;
    let log = node.daemon.log()?.split_off(logged);
    ensure!(
        !status.success() && log.contains(reason),
        "{reason}: {status}: {log}"
    );
    Ok(())
}

async fn wait_for_log(daemon: &Daemon, text: &str) -> anyhow::Result<()> {
    settle::until(ready_deadline(), async || {
        ensure!(
            daemon.log()?.contains(text),
            "the log lacks {text:?}: {}",
            daemon.log_tail()
        );
        Ok(())
    })
    .await
}

/// Waits until the continuous backup has every write so far.
async fn wait_until_backed_up(metad: &Node) -> anyhow::Result<()> {
    let started = Instant::now();
    settle::until(ready_deadline(), async || {
        let waited = started.elapsed().as_secs_f64();
        let lag = metrics::sum(
            &metad.daemon.metrics().await?,
            "ullage_metad_backup_lag_seconds",
            "",
        );
        ensure!(lag.is_some_and(|lag| lag + 1.0 < waited), "the lag is {lag:?}");
        Ok(())
    })
    .await
}

/// Makes the join token of `agent` name the CA of the first secret in `file`.
fn replace_token_ca(agent: &Node, file: &Path) -> anyhow::Result<()> {
    let token_file = agent.directory.join("join-token");
    let mut token = JoinToken::from_text(&fs::read_to_string(&token_file)?)?;
    token.authority = ClusterCas::read(file)?.fingerprint().0;
    Ok(fs::write(&token_file, token.to_text())?)
}

/// Returns a client that connects like a gateway with the secret in `file`, but never learns of a rotation.
fn client_with(file: &Path) -> anyhow::Result<Client> {
    let credentials = ClusterCas::read(file)?.credentials(Identity::Gateway(7), SystemTime::now())?;
    Ok(Client::new(
        Arc::new(TokioNetwork),
        credentials,
        ClientLimits::default(),
    ))
}

/// Returns whether each metadata node, each gateway's vendor port and the first vendor responds to `client`.
async fn responses(cluster: &Cluster, client: &Client) -> anyhow::Result<Vec<bool>> {
    let vendors = cluster.admin(0).vendors()?;
    let first = vendors
        .iter()
        .find(|it| it.name == "vendor-1")
        .context("the first vendor is missing")?;
    let first_vendor = Expect::Exactly(Identity::Vendor(VendorId(first.vendor.0.parse()?)));
    let metads = cluster.metads.iter().map(|it| (it.address, Expect::AnyMetad));
    let gateways = cluster
        .gateways
        .iter()
        .map(|it| (it.host.at(VENDOR_PORT), Expect::AnyGateway));
    let mut responded = Vec::new();
    for (address, expect) in metads
        .chain(gateways)
        .chain([(cluster.agents[0].address, first_vendor)])
    {
        let target = Target {
            address: address.to_string(),
            expect,
            channel: 0,
        };
        let call = client.call_bytes(
            &target,
            "/none",
            http::HeaderMap::new(),
            bytes::Bytes::new(),
            ready_deadline(),
        );
        responded.push(matches!(call.await, Err(CallError::Status { .. })));
    }
    Ok(responded)
}

#[tokio::test(flavor = "multi_thread")]
async fn rotates_under_load_and_closes_connections_of_the_old_secret() -> anyhow::Result<()> {
    let outbound = AgentPlan {
        outbound_only: true,
        ..AgentPlan::default()
    };
    let agents = vec![AgentPlan::default(), AgentPlan::default(), outbound];
    let mut cluster = Cluster::start(Plan {
        agents,
        copies: 3,
        ..Plan::default()
    })
    .await?;
    let (admin, s3, file) = (cluster.admin(0), cluster.s3(0), cluster.cluster_secret());
    // Every write needs every vendor, so an interruption of any connection fails a request.
    admin.run(&["class", "set", "STANDARD", "--copies=3", "--write-quorum=3"])?;
    s3.create_bucket(BUCKET).await?;
    let (old, new, old_client) = (fs::read_to_string(&file)?, new_secret(), client_with(&file)?);
    ensure_step_rejected(&admin, &["rotate"], "no new cluster secret").await?;
    ensure_step_rejected(&admin, &["retire", "--force"], "no rotation is in progress").await?;

    // The order of the lines does not matter.
    fs::write(&file, format!("\u{feff}{new}\r\n\r\n{old}"))?;
    restart(&mut cluster.gateways[..1]).await?;
    let s3 = cluster.s3(0);
    write(&s3, "first").await?;
    s3.delete(BUCKET, "first").await?;
    let traffic = start_traffic(&s3, Some(Fault::Restart), 0, &History::default());
    restart(&mut cluster.metads).await?;
    let instance = fs::read_to_string(cluster.gateways[1].data().join("instance"))?;
    let end_of_name = format!(":{} {instance:.8}", cluster.gateways[1].address.port());
    ensure_step_rejected(&admin, &["rotate"], &end_of_name).await?;
    restart(&mut cluster.gateways[1..]).await?;
    wait_for_finding(&admin, "second cluster secret").await?;
    let history = finish_traffic(traffic, &s3).await?;

    // The advice applies once all metadata nodes and gateways have the new secret.
    settle::until(ready_deadline(), async || {
        let services = admin.call(&GetSecretRotation {}).await?.services;
        ensure!(
            services.iter().all(|it| it.kind == "vendor" || it.uses == "both"),
            "{services:?}"
        );
        Ok(())
    })
    .await?;
    let traffic = start_traffic(&s3, None, 1, &history);
    advice::run(
        &admin,
        Code::SecretRotationUnfinished,
        commands::ROTATE_SECRET,
        &[],
    )
    .await?;
    let rotating = step(&admin, &["status"]).await?;
    wait_for_finding(&admin, "no service needs it").await?;
    let invited = cluster.add_agent(&AgentPlan::default())?;
    ensure!(responses(&cluster, &old_client).await? == [true; 6]);
    advice::follow(&admin, Code::SecretRotationUnfinished, commands::RETIRE_SECRET).await?;
    let retired = step(&admin, &["status"]).await?;
    ensure!(responses(&cluster, &old_client).await? == [false; 6]);
    ensure!(Some(retired.ca) == rotating.next_ca && retired.retired_cas == [rotating.ca]);
    let mut history = finish_traffic(traffic, &s3).await?;
    wait_for_finding(&admin, "now retired").await?;

    // The invitation is cancelled, also for a holder that replaces the CA in its token.
    let mut invited = cluster.agents.remove(invited);
    replace_token_ca(&invited, &file)?;
    ensure_start_refused(&mut invited, &Rejection::NotInvited.to_string()).await?;

    cluster.metads[0].kill()?;
    cluster.metads[0].restart().await?;
    ensure!(
        responses(&cluster, &old_client).await? == [false; 6],
        "a restart revived the old secret"
    );

    // The vendors still have their old join tokens, and one has only the copy of its key on its devices.
    cluster.kill_all()?;
    fs::write(&file, &old)?;
    ensure_start_refused(&mut cluster.metads[0], "that secret was retired").await?;
    fs::write(&file, &new)?;
    fs::remove_dir_all(cluster.agents[0].data())?;
    cluster.restart_all().await?;
    wait_until_finished(&admin).await?;
    validate::check(&cluster.s3(1), BUCKET, &mut history).await?;
    write(&cluster.s3(1).retrying(Fault::Restart), "last").await
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_vendor_and_earlier_backup_return_under_the_new_secret() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        vendor_port: true,
        ..small_plan()
    })
    .await?;
    let (admin, file) = (cluster.admin(0), cluster.cluster_secret());
    cluster.s3(0).create_bucket(BUCKET).await?;
    write(&cluster.s3(0), "only copy").await?;
    let (old, new, old_client) = (fs::read_to_string(&file)?, new_secret(), client_with(&file)?);
    let [before, after, home] =
        ["before", "after", "home"].map(|name| file.with_file_name(name).display().to_string());
    let mut owner = Daemon::new(
        "owner".to_owned(),
        file.with_file_name("owner.log"),
        cluster.admin_address(0),
    );
    let vendor_command = |arguments: &[&str]| {
        let mut command = ullage(&[])?;
        command.arg("vendor").args(arguments);
        anyhow::Ok(command)
    };
    let token = admin.invite_vendor()?;
    owner.spawn(vendor_command(&[
        "join",
        &token,
        &home,
        "--name=home",
        "--capacity=1GiB",
        "--outbound-only",
        "--admin-listen=127.0.0.1:0",
    ])?)?;
    wait_for_log(&owner, "Joined the cluster").await?;
    step(&admin, &["status"]).await?;
    // All vendors are offline during the rotation, so none could store a backup under the new secret.
    admin.run(&["backup", "disable", "--yes"])?;
    let late = cluster.add_agent(&AgentPlan::default())?;
    let mut late = cluster.agents.remove(late);
    admin.run(&["backup", &before])?;
    late.restart().await?;
    late.kill()?;
    owner.kill()?;
    cluster.agents[0].kill()?;

    fs::write(&file, format!("{old}{new}"))?;
    restart(cluster.metads.iter_mut().chain(&mut cluster.gateways)).await?;
    let rotating = step(&admin, &["rotate"]).await?;
    ensure!(
        rotating
            .services
            .iter()
            .any(|it| it.name == "vendor-1" && !it.online),
        "{rotating:?}"
    );
    wait_for_finding(&admin, "vendor vendor-1").await?;
    let services = advice::run(
        &admin,
        Code::SecretRotationUnfinished,
        commands::SECRET_STATUS,
        &[],
    )
    .await?;
    ensure!(services.contains("vendor-1"), "{services}");
    ensure_step_rejected(&admin, &["retire"], "vendor vendor-1").await?;
    let retired = step(&admin, &["retire", "--force"]).await?;
    admin.run(&["backup", &after])?;

    // A wrong fingerprint does no harm.
    let agent = &mut cluster.agents[0];
    agent.arguments = vec![format!("--cluster-ca={}", new_secret())];
    agent.spawn()?;
    wait_for_log(&agent.daemon, "set `cluster_ca`").await?;
    agent.kill()?;
    agent.arguments = vec![format!("--cluster-ca={}", retired.ca)];
    agent.restart().await?;
    wait_until_readable(&cluster.s3(0), "only copy").await?;
    owner.spawn(vendor_command(&["run", &home, "--cluster-ca", &retired.ca])?)?;
    cluster.wait_for_vendors(2).await?;

    cluster.kill_all()?;
    // Only the KEK opens a backup that was taken under another cluster secret.
    let key_flag = format!("--restore-key-file={}", cluster.kek().display());
    let metad = &mut cluster.metads[0];
    fs::remove_dir_all(metad.data())?;
    let restore = |backup: &str, is_confirmed: bool| {
        let confirmation = is_confirmed.then(|| "--restore-after-rotation".to_owned());
        Vec::from_iter(
            confirmation
                .into_iter()
                .chain([format!("--restore-from={backup}"), key_flag.clone()]),
        )
    };
    for (secrets, arguments, reason) in [
        (
            format!("{old}{new}"),
            restore(&before, true),
            "two cluster secrets",
        ),
        (old, restore(&after, true), "was retired"),
        (new, restore(&before, false), "set restore_after_rotation"),
    ] {
        fs::write(&file, secrets)?;
        metad.arguments = arguments;
        ensure_start_refused(metad, reason).await?;
    }
    metad.arguments = restore(&before, true);
    // A setting that is left over from an earlier rotation is ignored.
    cluster.agents[0].arguments = vec![format!("--cluster-ca={}", rotating.ca)];
    start_and_accept(&mut cluster).await?;
    wait_until_readable(&cluster.s3(0), "only copy").await?;
    // A vendor that joined after the backup needs a new invitation. The one in the backup is cancelled.
    late.arguments = vec![format!("--cluster-ca={}", retired.ca)];
    replace_token_ca(&late, &file)?;
    ensure_start_refused(&mut late, &Rejection::NotInvited.to_string()).await?;
    fs::write(late.directory.join("join-token"), admin.invite_vendor()?)?;
    late.restart().await?;
    let restored = step(&admin, &["status"]).await?;
    ensure!((restored.ca, restored.retired_cas) == (retired.ca, retired.retired_cas));
    ensure!(responses(&cluster, &client_with(&file)?).await? == [true; 3]);
    ensure!(responses(&cluster, &old_client).await? == [false; 3]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_survives_mistakes_and_is_restored_from_a_continuous_backup() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        vendor_port: true,
        ..small_plan()
    })
    .await?;
    let (admin, file) = (cluster.admin(0), cluster.cluster_secret());
    cluster.s3(0).create_bucket(BUCKET).await?;
    let (old, new, old_client) = (fs::read_to_string(&file)?, new_secret(), client_with(&file)?);
    step(&admin, &["status"]).await?;
    let place = file.with_file_name("place");
    fs::create_dir(&place)?;
    let (address, keys) = (cluster.admin_address(0), cluster.credentials());
    let mut follow = ullage(&[])?;
    follow.args(["admin", "--endpoint", &address.to_string(), "backup", "--follow"]);
    follow.arg(&place).env("ULLAGE_ROOT_ACCESS_KEY", &keys.access_key);
    follow.env("ULLAGE_ROOT_SECRET_KEY", &keys.secret_key);
    // Under the store's own secrets, each new one would cause a full backup.
    follow.arg("--key-file").arg(cluster.kek());
    let mut follower = Daemon::new("backup".to_owned(), place.with_extension("log"), address);
    follower.spawn(follow)?;
    wait_until_backed_up(&cluster.metads[0]).await?;

    // The second secret is lost, and a third one replaces it.
    fs::write(&file, format!("{old}{}", new_secret()))?;
    restart(cluster.metads.iter_mut().chain(&mut cluster.gateways)).await?;
    step(&admin, &["rotate"]).await?;
    fs::write(&file, &old)?;
    restart(&mut cluster.metads).await?;
    ensure_step_rejected(&admin, &["rotate"], "no new cluster secret").await?;
    fs::write(&file, format!("{old}{new}"))?;
    restart(cluster.metads.iter_mut().chain(&mut cluster.gateways)).await?;
    step(&admin, &["rotate"]).await?;
    wait_for_finding(&admin, "no service needs it").await?;

    // The old secret is removed too early.
    let invited = cluster.add_agent(&AgentPlan::default())?;
    let mut invited = cluster.agents.remove(invited);
    fs::write(&file, &new)?;
    restart(&mut cluster.metads).await?;
    replace_token_ca(&invited, &file)?;
    invited.spawn()?;
    wait_for_log(&invited.daemon, "does not have the current cluster secret").await?;
    invited.kill()?;

    // This directory keeps the vendor from saving its credentials.
    let obstacle = cluster.agents[0].data().join("credentials.tmp");
    fs::create_dir(&obstacle)?;
    settle::until(ready_deadline(), async || {
        let body = SecretRotationOptions { force: false };
        admin.call(&RetireSecret { body }).await?;
        ensure!(responses(&cluster, &old_client).await? == [false; 3]);
        Ok(())
    })
    .await?;
    wait_for_finding(&admin, "may still accept it: vendor vendor-1").await?;
    fs::remove_dir(obstacle)?;
    let retired = step(&admin, &["retire"]).await?;

    write(&cluster.s3(0).retrying(Fault::Restart), "after").await?;
    wait_until_backed_up(&cluster.metads[0]).await?;
    follower.kill()?;
    let names = fs::read_dir(&place)?.flatten().map(|entry| entry.file_name());
    let full = names.filter(|name| name.to_string_lossy().ends_with(".ullage-backup"));
    ensure!(full.count() == 1, "the rotation must be replayed from the log");
    cluster.kill_all()?;
    fs::remove_dir_all(cluster.metads[0].data())?;
    cluster.metads[0].arguments = vec![
        format!("--restore-from={}", place.display()),
        format!("--restore-key-file={}", cluster.kek().display()),
    ];
    start_and_accept(&mut cluster).await?;
    wait_until_readable(&cluster.s3(0), "after").await?;
    let restored = step(&admin, &["status"]).await?;
    ensure!((restored.ca, restored.retired_cas) == (retired.ca, retired.retired_cas));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn services_refuse_a_wrong_secret() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(small_plan()).await?;
    let (admin, file) = (cluster.admin(0), cluster.cluster_secret());
    let (right, record) = (
        fs::read_to_string(&file)?,
        cluster.metads[0].data().join("cluster-ca"),
    );
    step(&admin, &["status"]).await?;
    fs::write(&file, new_secret())?;
    cluster.gateways[0].kill()?;
    ensure_start_refused(&mut cluster.gateways[0], WRONG_SECRET).await?;
    let empty = cluster.add_metad()?;
    ensure_start_refused(&mut cluster.metads.remove(empty), WRONG_SECRET).await?;

    cluster.kill_all()?;
    ensure_start_refused(&mut cluster.metads[0], WRONG_SECRET).await?;
    fs::remove_file(record)?;
    ensure_start_refused(&mut cluster.metads[0], WRONG_SECRET).await?;
    fs::write(&file, format!("{right}{}\n{}", new_secret(), new_secret()))?;
    ensure_start_refused(&mut cluster.metads[0], "more than two secrets").await?;
    fs::write(&file, right)?;
    cluster.restart_all().await
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_rotate_and_an_offline_node_needs_only_the_new_file() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(4, None)?;
    for machine in &mut nodes.machines {
        machine
            .arguments
            .extend(["--vendors-heartbeat-ms=300", "--vendors-stale-ms=3000"].map(str::to_owned));
    }
    nodes.machines[3].arguments.push("--vendor-region=far".to_owned());
    nodes.start(4).await?;
    let (admin, file) = (nodes.admin(0), nodes.secret_file.clone());
    admin.run(&["class", "set", "STANDARD", "--yes", "--copies=1", "--regions=far"])?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    write(&nodes.s3(0), "only copy").await?;
    let old = fs::read_to_string(&file)?;
    let old_line = old
        .lines()
        .find(|line| line.starts_with("cluster_secret"))
        .context("no cluster secret")?;
    let new_line = format!("cluster_secret = {}", new_secret());

    for machine in &mut nodes.machines {
        machine.daemon.kill()?;
    }
    let mut offline = nodes.machines.remove(3);
    fs::write(&file, old.replace(old_line, &new_line))?;
    ensure_rejected(&mut nodes.machines[0].command()?, WRONG_SECRET)?;
    // Earlier releases did not write this file.
    fs::remove_file(nodes.machines[0].data.join("metad/cluster-ca"))?;
    ensure_rejected(
        &mut nodes.machines[0].command()?,
        "this node's vendor uses the CA",
    )?;

    fs::write(&file, format!("{old}{new_line}\n"))?;
    nodes.start_until_joined(3).await?;
    nodes.machines[2].daemon.kill()?;
    let removed = format!("{}:{NODE_PORT}", nodes.machines[2].ip);
    let removal = ["metad", "remove", &removed, "--if-exists"];
    settle::until(ready_deadline(), async || admin.run(&removal)).await?;
    step(&admin, &["rotate", "--force"]).await?;
    step(&admin, &["retire", "--force"]).await?;
    fs::write(&file, &old)?;
    ensure_rejected(&mut offline.command()?, WRONG_SECRET)?;
    fs::write(&file, old.replace(old_line, &new_line))?;
    let removed = &nodes.machines[2];
    ensure_rejected(&mut removed.command()?, "has missed a rotation: move")?;
    fs::rename(removed.data.join("metad"), nodes.directory().join("old-metad"))?;
    offline.spawn()?;
    nodes.machines.push(offline);
    nodes.start_until_joined(4).await?;
    wait_until_readable(&nodes.s3(0), "only copy").await
}
