//! Large clusters (docs/internals/decisions/many-vendors.md). Vendors without devices or agents make up the
//! numbers.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use ullage_gateway_core::kek::Kek;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::{Body, http_status};
use ullage_integration::retry::Fault;
use ullage_integration::{metrics, seed, settle};
use ullage_model::fat::rows::{Characteristics, VendorState};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::VendorId;
use ullage_model::limits::SMALL_CLUSTER_VENDORS;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply};
use ullage_protocol::calls::{Call, METAD_CALLS};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::enrol::{EnrolReply, EnrolRequest, INVITE_MS_DEFAULT, InviteReply, InviteRequest};
use ullage_protocol::metad::{
    EmptyMessage, MetadError, OpenSessionReply, OpenSessionRequest, RenewSessionReply, RenewSessionRequest,
    VendorSelection,
};
use ullage_protocol::reachability::{FailedChecks, ReachabilityReport};
use ullage_protocol::rebuild::RebuildReport;
use ullage_protocol::repair::{OffloadRequest, VendorPressure};
use ullage_protocol::routes;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{CallError, Client, ClientLimits, Target};
use ullage_transport::credentials::{Credentials, TlsKey};
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::metad_call::Message;
use ullage_transport::metad_nodes::MetadNodes;
use ullage_transport::network::TokioNetwork;

const BUCKET: &str = "large";
const IDLE_VENDORS: usize = SMALL_CLUSTER_VENDORS + 12;

struct Caller(MetadNodes);

impl Caller {
    fn new(cluster: &Cluster, identity: Option<Identity>) -> anyhow::Result<Self> {
        let ca = CertificateAuthority::derive(&ClusterSecret::read(&cluster.cluster_secret())?)?;
        let credentials = match identity {
            Some(identity) => Credentials::issued_by(&ca, identity, SystemTime::now())?,
            None => Credentials::anonymous(ca.fingerprint())?,
        };
        let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
        let addresses = cluster.metads.iter().map(|node| node.address.to_string());
        Ok(Self(MetadNodes::new(
            client,
            0,
            addresses.collect(),
            Box::new(rand::random),
        )))
    }

    async fn call<R: Message>(&self, path: &str, request: &(impl Message + Clone)) -> anyhow::Result<R> {
        let spec = METAD_CALLS.iter().find(|spec| spec.route.path == path);
        let call = Call::new(*spec.context("unknown path")?).with_timeout(settle::deadline());
        Ok(self.0.call(call, request).await?)
    }
}

fn plan(agents: Vec<AgentPlan>, metad_settings: &str) -> Plan {
    Plan {
        metads: 1,
        gateways: 1,
        agents,
        metad_settings: metad_settings.to_owned(),
        ..Plan::default()
    }
}

/// Enrols the idle vendors with `address`, and returns their ids in order.
async fn make_large(cluster: &mut Cluster, address: &str) -> anyhow::Result<Vec<VendorId>> {
    let (operator, anonymous) = (
        &Caller::new(cluster, Some(Identity::Gateway(1)))?,
        &Caller::new(cluster, None)?,
    );
    let enrolments = futures::stream::iter(0..IDLE_VENDORS).map(|number| async move {
        let InviteReply { token, .. } = operator
            .call(
                routes::INVITE,
                &InviteRequest {
                    ttl_ms: INVITE_MS_DEFAULT,
                },
            )
            .await?;
        let (key, tls_key) = (SigningKey::from_seed(&rand::random()), TlsKey::generate()?.spki());
        let signature = key.sign(&EnrolRequest::signed_bytes(&token.authority, &tls_key));
        let request = EnrolRequest {
            secret: Some(token.secret),
            register: RegisterRequest {
                public_key: key.public_key(),
                name: format!("idle-{number}"),
                characteristics: Characteristics {
                    address: address.to_owned(),
                    ..Characteristics::default()
                },
                devices: Vec::new(),
            },
            tls_key: tls_key.into(),
            signature,
        };
        anyhow::Ok(
            anonymous
                .call::<EnrolReply>(routes::ENROL, &request)
                .await?
                .registered
                .vendor,
        )
    });
    let mut vendors: Vec<VendorId> = Box::pin(enrolments.buffered(4).try_collect()).await?;
    vendors.sort_unstable();
    forget_vendors(cluster).await?;
    Ok(vendors)
}

/// Restarts the gateway until it knows no vendors, which shows that the leader treats the cluster as large.
async fn forget_vendors(cluster: &mut Cluster) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        cluster.gateways[0].stop().await?;
        cluster.gateways[0].restart().await?;
        let known = cluster.admin(0).paths()?.len();
        ensure!(known == 0, "the gateway knows {known} vendors");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_writes_reads_and_deletes_knowing_only_the_vendors_in_use() -> anyhow::Result<()> {
    let seed = seed::announce("gateway_writes_reads_and_deletes_knowing_only_the_vendors_in_use");
    // A chunk waits only 2 s for the next hop's address, so agents must request it ahead of this interval.
    let settings = "vendors.heartbeat_ms = 6000\nvendors.stale_ms = 50000\nvendors.metrics_limit = 1";
    // The deletion must reach the vendors.
    let mut cluster =
        Cluster::start(plan(vec![AgentPlan::default(); 3], settings).without_deletion_delay()).await?;
    make_large(&mut cluster, "").await?;
    let admin = cluster.admin(0);
    cluster.s3(0).create_bucket(BUCKET).await?;
    // Restarted agents no longer have the addresses from when the cluster was small.
    for agent in &mut cluster.agents {
        agent.kill()?;
    }
    cluster.restart_all().await?;
    let content = Content::new(seed, "object", 300_000);
    settle::during(Fault::Restart, settle::deadline(), async || {
        cluster
            .s3(0)
            .put(BUCKET, "object", Body::Content(content))
            .await?;
        let mut forwarded = 0.0;
        for agent in &cluster.agents {
            let page = agent.daemon.metrics().await?;
            forwarded += metrics::sum(&page, "ullage_agent_chunks_forwarded_total", "").unwrap_or(0.0);
        }
        ensure!(forwarded > 0.0, "no chunk was sent through a chain");
        Ok(())
    })
    .await?;
    let page = cluster.gateways[0].daemon.metrics().await?;
    assert_eq!(metrics::sum(&page, "ullage_gateway_links_failed_total", ""), None);
    assert_eq!(admin.paths()?.len(), 3);

    forget_vendors(&mut cluster).await?;
    cluster.s3(0).check(BUCKET, "object", content).await?;
    let vendors = admin.vendors_without_paths()?;
    assert_eq!(vendors.len(), 3 + IDLE_VENDORS);
    assert!((2..=3).contains(&admin.paths()?.len()));
    assert_ne!(admin.vendors()?[0].devices[0].path, "");

    let page = cluster.metads[0].daemon.metrics().await?;
    assert_eq!(metrics::sum(&page, "ullage_metad_vendor_info", ""), Some(1.0));
    assert_eq!(
        metrics::sum(&page, "ullage_metad_vendors", ""),
        Some(vendors.len() as f64)
    );
    assert!(metrics::sum(&page, "ullage_metad_capacity_bytes", "vendor=\"(others)\"") > Some(0.0));

    cluster.s3(0).delete(BUCKET, "object").await?;
    forget_vendors(&mut cluster).await?;
    settle::until(settle::deadline(), async || {
        for vendor in &vendors[..3] {
            ensure!(
                admin.local_fat(&vendor.vendor)?.is_empty(),
                "{} still has copies",
                vendor.name
            );
        }
        ensure!(admin.leases()?.is_empty(), "a lease is not closed yet");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_copy_is_repaired_through_a_gateway_that_knew_neither_vendor() -> anyhow::Result<()> {
    let seed = seed::announce("lost_copy_is_repaired_through_a_gateway_that_knew_neither_vendor");
    let agent = AgentPlan {
        outbound_only: true,
        ..AgentPlan::default()
    };
    let mut cluster = Cluster::start(plan(vec![agent; 3], "")).await?;
    let (admin, content) = (cluster.admin(0), Content::new(seed, "object", 60_000));
    cluster.s3(0).create_bucket(BUCKET).await?;
    cluster
        .s3(0)
        .put(BUCKET, "object", Body::Content(content))
        .await?;
    admin.wait_until_replicated(settle::deadline()).await?;
    let holder = admin.fullest_vendor()?;
    make_large(&mut cluster, "").await?;
    admin.run(&["vendor", "revoke", "--yes", &holder.name])?;
    settle::until(settle::deadline(), async || {
        let vendors = admin.vendors_without_paths()?;
        let alive = vendors.iter().filter(|vendor| vendor.state == "alive");
        let has_copy: Vec<bool> = alive.map(|vendor| vendor.room.used > 0).collect();
        // The idle vendors, which fill more than one page of the leader's scan, must all be found offline.
        ensure!(has_copy == [true, true], "{has_copy:?}");
        Ok(())
    })
    .await?;
    cluster.s3(0).check(BUCKET, "object", content).await
}

#[tokio::test(flavor = "multi_thread")]
async fn health_check_covers_vendors_that_the_gateway_does_not_know() -> anyhow::Result<()> {
    // The leader considers all vendors healthy throughout, so only the gateway's own checks show the outage.
    let settings = "vendors.stale_ms = 500000\nvendors.dead_ms = 550000";
    let mut cluster = Cluster::start(plan(vec![AgentPlan::default(); 2], settings)).await?;
    make_large(&mut cluster, "").await?;
    let address = cluster.admin_address(0);
    let passes = async || {
        ensure!(http_status(address, "/health/cluster").await? == 200);
        Ok(())
    };
    settle::until(settle::deadline(), passes).await?;

    forget_vendors(&mut cluster).await?;
    for agent in &mut cluster.agents {
        agent.kill()?;
    }
    // The first request searches, and the second has the sample in its view.
    for _ in 0..2 {
        assert_eq!(http_status(address, "/health/cluster").await?, 503);
    }
    cluster.agents[0].restart().await?;
    settle::until(settle::deadline(), passes).await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_sends_each_caller_only_what_it_needs() -> anyhow::Result<()> {
    let settings = "vendors.heartbeat_ms = 10\nvendors.stale_ms = 500000\nvendors.dead_ms = 550000";
    let mut cluster = Cluster::prepare(plan(Vec::new(), settings))?;
    cluster.metads[0].wrapper = ["prlimit", "--nofile=200:320"].map(str::to_owned).to_vec();
    cluster.start_all().await?;
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let address = silent.local_addr()?.to_string();
    let (ids, admin) = (make_large(&mut cluster, &address).await?, cluster.admin(0));
    let (used, unreachable, revoked) = (ids[50], ids[60], ids[70]);
    admin.run(&["vendor", "revoke", "--yes", &revoked.0.to_string()])?;

    let vendor = Caller::new(&cluster, Some(Identity::Vendor(unreachable)))?;
    let heartbeat = Heartbeat {
        rebuilds: Some(RebuildReport::default()),
        ..Heartbeat::new(unreachable, Vec::new())
    };
    let reply: HeartbeatReply = vendor.call(routes::HEARTBEAT, &heartbeat).await?;
    assert!((90..=112).contains(&reply.interval_ms), "{reply:?}");
    assert_eq!(reply.directory.context("no directory")?.vendors, []);
    let offloading = Heartbeat {
        offload: Some(OffloadRequest {
            reason: VendorPressure::Full,
            copies: Vec::new(),
        }),
        ..heartbeat.clone()
    };
    let reply: HeartbeatReply = vendor.call(routes::HEARTBEAT, &offloading).await?;
    assert_eq!(reply.interval_ms, 10);

    let (gateway, kek) = (
        Caller::new(&cluster, Some(Identity::Gateway(2)))?,
        Kek::read(&cluster.kek())?,
    );
    let open = OpenSessionRequest {
        gateway: "test".to_owned(),
        kek: kek.id(),
        kek_value: kek.check_value().clone(),
    };
    let OpenSessionReply { session, .. } = gateway.call(routes::SESSION_OPEN, &open).await?;
    let complete = RenewSessionRequest {
        vendors: VendorSelection::All,
        session,
        acknowledged_below: 0,
        observed_index: 0,
    };
    let reply: RenewSessionReply = gateway.call(routes::SESSION_RENEW, &complete).await?;
    assert_eq!(reply.vendors.len(), IDLE_VENDORS);

    let renewal = RenewSessionRequest {
        vendors: VendorSelection::InUse(vec![used]),
        ..complete
    };
    let report = ReachabilityReport {
        failed: vec![FailedChecks {
            vendor: unreachable,
            address,
            first_ago_ms: 60_000,
            last_ago_ms: 0,
            error: "filtered".to_owned(),
        }],
        ..ReachabilityReport::default()
    };
    settle::until(settle::deadline(), async || {
        let orders: HeartbeatReply = vendor.call(routes::HEARTBEAT, &heartbeat).await?;
        gateway
            .call::<EmptyMessage>(routes::REACHABILITY, &report)
            .await?;
        let reply: RenewSessionReply = gateway.call(routes::SESSION_RENEW, &renewal).await?;
        let sent: Vec<VendorId> = reply.vendors.iter().map(|info| info.row.vendor).collect();
        ensure!(sent == [ids[0], ids[1], used, unreachable], "{sent:?}");
        ensure!(reply.revoked == [revoked] && orders.revoked == [revoked]);
        Ok(())
    })
    .await?;

    // A new leader has no verdict, but must still have the vendor checked before it returns.
    cluster.metads[0].kill()?;
    cluster.metads[0].restart().await?;
    settle::until(settle::deadline(), async || {
        vendor
            .call::<HeartbeatReply>(routes::HEARTBEAT, &heartbeat)
            .await?;
        let reply: RenewSessionReply = gateway.call(routes::SESSION_RENEW, &renewal).await?;
        let sent = reply.vendors.iter().find(|info| info.row.vendor == unreachable);
        let state = sent.map(|info| info.row.state);
        ensure!(state == Some(VendorState::Stale), "{state:?}");
        admin.vendors_without_paths().map(drop)
    })
    .await?;

    let findings = admin.findings()?;
    let finding = findings
        .iter()
        .find(|finding| finding.code == "metadata_file_limit");
    assert!(
        finding.is_some_and(|finding| finding.cause.contains("160 connections")),
        "{findings:?}"
    );

    admin.run(&["class", "set", "NEAR", "--copies", "2", "--max-latency", "20ms"])?;
    let reply: RenewSessionReply = gateway.call(routes::SESSION_RENEW, &renewal).await?;
    assert_eq!((reply.is_partial, reply.vendors.len()), (false, IDLE_VENDORS));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_marks_no_vendor_stale_while_vendors_keep_arriving() -> anyhow::Result<()> {
    let settings = "vendors.heartbeat_ms = 10\nvendors.stale_ms = 500000\nvendors.dead_ms = 550000";
    let mut cluster = Cluster::start(plan(Vec::new(), settings)).await?;
    let ids = make_large(&mut cluster, "").await?;
    cluster.metads[0].kill()?;
    cluster.metads[0].wrapper = ["env", "ULLAGE_VENDORS_STALE_MS=5000"]
        .map(str::to_owned)
        .to_vec();
    cluster.metads[0].restart().await?;
    let marked_stale = || {
        anyhow::Ok(
            cluster.metads[0]
                .daemon
                .log()?
                .matches("vendor is unresponsive")
                .count(),
        )
    };

    // The arrivals take longer than the timeout.
    let mut arrivals = tokio::time::interval(Duration::from_millis(200));
    for &id in &ids[..40] {
        arrivals.tick().await;
        Caller::new(&cluster, Some(Identity::Vendor(id)))?
            .call::<HeartbeatReply>(routes::HEARTBEAT, &Heartbeat::new(id, Vec::new()))
            .await?;
    }
    assert_eq!(marked_stale()?, 0);
    settle::until(settle::deadline(), async || {
        let stale = marked_stale()?;
        ensure!(stale >= IDLE_VENDORS, "only {stale} silent vendors are stale");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_holds_heartbeats_during_an_election() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        metads: 3,
        ..plan(Vec::new(), "vendors.stale_ms = 500000\nvendors.dead_ms = 550000")
    })
    .await?;
    let id = make_large(&mut cluster, "").await?[0];
    let leader = cluster.wait_for_leader(0).await?;
    let targets = [0, 1, 2].map(|node| Target {
        address: cluster.metads[node].address.to_string(),
        expect: Expect::AnyMetad,
        channel: 0,
    });
    let vendor = Caller::new(&cluster, Some(Identity::Vendor(id)))?;
    let (client, heartbeat) = (vendor.0.client(), Heartbeat::new(id, Vec::new()));
    let send = |node: usize| {
        client.call::<_, HeartbeatReply, MetadError>(
            &targets[node],
            routes::HEARTBEAT,
            &heartbeat,
            settle::deadline(),
        )
    };
    cluster.metads[leader].kill()?;

    // Immediate rejections would let this loop run hundreds of times a second.
    let (killed, mut failures) = (Instant::now(), 0);
    while let Err(error) = send((leader + 1) % 3).await {
        failures += 1;
        let elapsed = killed.elapsed();
        ensure!(
            failures <= 3 + elapsed.as_secs() && elapsed < settle::deadline(),
            "{failures} heartbeats failed in {elapsed:?}, the last with: {error}"
        );
    }

    // Without a quorum, no election succeeds. The hold must end so that the vendor can try another node.
    let successor = settle::until(settle::deadline(), async || {
        let current = cluster.leader(0)?;
        ensure!(
            current != leader,
            "the killed node is still reported as the leader"
        );
        Ok(current)
    })
    .await?;
    cluster.metads[successor].kill()?;
    let survivor = 3 - leader - successor;
    settle::until(settle::deadline(), async || {
        let sent = Instant::now();
        let result = send(survivor).await;
        let held = sent.elapsed();
        let is_retryable = matches!(
            result,
            Err(CallError::Application(
                MetadError::NotLeader { .. } | MetadError::Unavailable(_)
            ))
        );
        ensure!(is_retryable && held.as_secs() == 2, "after {held:?}: {result:?}");
        Ok(())
    })
    .await
}
