//! Tests authorization by calling every route of every service with each kind of identity and with none. The
//! route tables come from the services themselves, but the permitted callers are deliberately repeated here.
//! The test therefore fails if a route has no rule, or if a service does not enforce a rule.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::{BodyExt as _, Full};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use ullage_gateway_admin as gateway_admin;
use ullage_gateway_core::cluster::network::VENDOR_PORT_ROUTES;
use ullage_gateway_core::kek::Kek;
use ullage_integration::clients::repository;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::credentials::Credentials as Keys;
use ullage_integration::http1::{Body, Connection, Head, http_status};
use ullage_integration::process::visit_files;
use ullage_integration::settle;
use ullage_model::codec::Versioned;
use ullage_model::fat::query::{CopyVerdictReply, CopyVerdictRequest};
use ullage_model::ids::VendorId;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply};
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{
    EmptyMessage, EndSessionRequest, MetadError, OpenSessionReply, OpenSessionRequest, RenewSessionReply,
    RenewSessionRequest,
};
use ullage_protocol::routes;
use ullage_s3_client::signing::ToSign;
use ullage_transport::api::Route;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{CallError, Client, ClientLimits, Target};
use ullage_transport::credentials::{CERTIFICATE_LIFETIME, Chain, Credentials, TlsKey};
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::network::TokioNetwork;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The HTTP/2 client connection preface (RFC 9113, section 3.4), with empty settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00";
const EMPTY_SHA256: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The callers that a route permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PermittedCallers {
    anonymous: bool,
    metad: bool,
    gateway: bool,
    vendor: bool,
}

const NO_CALLERS: PermittedCallers = PermittedCallers {
    anonymous: false,
    metad: false,
    gateway: false,
    vendor: false,
};
const ALL_CALLERS: PermittedCallers = PermittedCallers {
    anonymous: true,
    metad: true,
    gateway: true,
    vendor: true,
};
const METAD: PermittedCallers = PermittedCallers {
    metad: true,
    ..NO_CALLERS
};
const GATEWAY: PermittedCallers = PermittedCallers {
    gateway: true,
    ..NO_CALLERS
};
const VENDOR: PermittedCallers = PermittedCallers {
    vendor: true,
    ..NO_CALLERS
};
/// A metadata node forwards these calls on behalf of a gateway or a vendor.
const GATEWAY_FORWARDED: PermittedCallers = PermittedCallers {
    metad: true,
    ..GATEWAY
};
const VENDOR_FORWARDED: PermittedCallers = PermittedCallers {
    metad: true,
    ..VENDOR
};

/// The permitted callers of each route of the metadata service.
const METAD_RULES: &[(&str, PermittedCallers)] = &[
    (routes::SESSION_OPEN, GATEWAY_FORWARDED),
    (routes::SESSION_RENEW, GATEWAY_FORWARDED),
    (routes::SESSION_END, GATEWAY_FORWARDED),
    (routes::ALLOCATE, GATEWAY_FORWARDED),
    (routes::ALLOCATE_RESERVED, GATEWAY_FORWARDED),
    (routes::RESERVE, GATEWAY_FORWARDED),
    (routes::SUBMIT, GATEWAY_FORWARDED),
    (routes::SUBMIT_MANY, GATEWAY_FORWARDED),
    (routes::RESOLVE, GATEWAY_FORWARDED),
    (routes::QUERY, GATEWAY_FORWARDED),
    (routes::QUERY_MANY, GATEWAY),
    (routes::REPORT_DAMAGED, GATEWAY_FORWARDED),
    (routes::OPERATE, GATEWAY_FORWARDED),
    (routes::STATUS, GATEWAY),
    (routes::MEMBERS, GATEWAY_FORWARDED),
    (routes::INVITE, GATEWAY_FORWARDED),
    (routes::REPAIR_STATUS, GATEWAY_FORWARDED),
    (routes::RECOVERY_PAGE, GATEWAY_FORWARDED),
    (routes::OFF_SITE_CHECK, GATEWAY_FORWARDED),
    (routes::RESTORE, GATEWAY),
    (routes::SCRUB, GATEWAY_FORWARDED),
    (routes::REACHABILITY, GATEWAY_FORWARDED),
    (routes::MACHINE_REPORT, GATEWAY_FORWARDED),
    (routes::LIST_DISKS, GATEWAY_FORWARDED),
    (routes::TRACE_REPORT, GATEWAY_FORWARDED),
    (routes::TRACE_READ, GATEWAY_FORWARDED),
    (routes::ALERT_LEASE, GATEWAY_FORWARDED),
    (routes::OLDER_SERVICES, GATEWAY_FORWARDED),
    (routes::BACKUP, GATEWAY),
    (routes::BACKUP_LOG, GATEWAY),
    (routes::ENROL, ALL_CALLERS),
    (routes::JOIN, ALL_CALLERS),
    (routes::EXTEND_CERTIFICATE, ALL_CALLERS),
    (routes::REGISTER, VENDOR_FORWARDED),
    (routes::HEARTBEAT, VENDOR_FORWARDED),
    (routes::INDEXING, VENDOR_FORWARDED),
    (routes::EVALUATE_COPIES, VENDOR),
    (routes::COMPARE, VENDOR),
    (routes::BACKUP_POLL, VENDOR),
    (routes::OFFER, VENDOR_FORWARDED),
    (routes::OWN_STATUS, VENDOR_FORWARDED),
    (routes::OWN_EARNINGS, VENDOR),
    (routes::DEPARTURE, VENDOR_FORWARDED),
    (routes::OBSERVED_ADDRESS, VENDOR),
    (routes::CHECK_ADDRESSES, VENDOR_FORWARDED),
    (routes::ADDRESS_CHECKS, GATEWAY_FORWARDED),
    (routes::CA_ROTATION, GATEWAY_FORWARDED),
    (
        routes::CA_REPORT,
        PermittedCallers {
            vendor: true,
            ..GATEWAY_FORWARDED
        },
    ),
    ("/v1/member/space", METAD),
    ("/v1/member/cas", METAD),
    ("/v1/member/publish", METAD),
    ("/v1/member/finish-backup", METAD),
    ("/v1/member/has-disks", METAD),
    ("/v1/raft/vote", METAD),
    ("/v1/raft/pre-vote", METAD),
    ("/v1/raft/heartbeat", METAD),
    ("/v1/raft/append", METAD),
    ("/v1/raft/snapshot", METAD),
    ("/v1/raft/transfer", METAD),
    ("/v1/raft/who", METAD),
    ("/v1/raft/disk-stamp", METAD),
    ("/v1/raft/join", METAD),
    ("/v1/raft/read-index", METAD),
    ("/v1/raft/committed", METAD),
    ("/v1/raft/condition", METAD),
    ("/v1/raft/confirm", METAD),
    ("/v1/raft/digests", METAD),
    ("/v1/raft/odd", METAD),
];

/// The permitted callers of each route of a vendor agent.
const AGENT_RULES: &[(&str, PermittedCallers)] = &[
    (
        routes::CHUNK_PUT,
        PermittedCallers {
            vendor: true,
            ..GATEWAY
        },
    ),
    (routes::CHUNK_READ, GATEWAY),
    (
        routes::SHARD_READ,
        PermittedCallers {
            vendor: true,
            ..GATEWAY
        },
    ),
    (routes::CHUNK_PROVE, GATEWAY),
    (routes::CONFIRM_DOWNLOADS, GATEWAY),
    (routes::COPIES, GATEWAY),
    (routes::PROBE_COOKIE, GATEWAY),
];

/// The permitted callers of each route on a gateway's vendor port.
const VENDOR_PORT_RULES: &[(&str, PermittedCallers)] =
    &[(routes::CHUNK_PUT, VENDOR), (routes::SHARD_READ, VENDOR)];

/// The users that may call a route of a gateway's admin API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AdminAccess {
    /// Also users with full admin rights.
    Root,
    ReadOnly,
    EveryUser,
}

/// The permitted users of each route of a gateway's admin API.
const ADMIN_RULES: &[(&str, &str, AdminAccess)] = &[
    ("GET", "/v1/status", AdminAccess::ReadOnly),
    ("GET", "/v1/openapi.json", AdminAccess::EveryUser),
    ("GET", "/v1/vendors", AdminAccess::ReadOnly),
    ("POST", "/v1/vendors/{}/revoke", AdminAccess::Root),
    ("POST", "/v1/vendors/{}/drain", AdminAccess::Root),
    ("GET", "/v1/vendors/{}/scrub", AdminAccess::ReadOnly),
    ("POST", "/v1/vendors/{}/scrub", AdminAccess::Root),
    ("POST", "/v1/vendors/{}/cancel", AdminAccess::Root),
    ("POST", "/v1/vendors/{}/maintenance", AdminAccess::Root),
    ("POST", "/v1/vendors/{}/lost-after", AdminAccess::Root),
    ("POST", "/v1/vendors/{}/remove", AdminAccess::Root),
    ("GET", "/v1/disks", AdminAccess::ReadOnly),
    ("POST", "/v1/disks/{}/drain", AdminAccess::Root),
    ("POST", "/v1/disks/{}/forget", AdminAccess::Root),
    ("GET", "/v1/upkeep", AdminAccess::ReadOnly),
    ("GET", "/v1/audits", AdminAccess::ReadOnly),
    ("GET", "/v1/imports", AdminAccess::ReadOnly),
    ("GET", "/v1/imports/{}", AdminAccess::ReadOnly),
    ("PUT", "/v1/imports/{}", AdminAccess::Root),
    ("DELETE", "/v1/imports/{}", AdminAccess::Root),
    ("GET", "/v1/imports/{}/problems", AdminAccess::ReadOnly),
    ("POST", "/v1/imports/{}/pause", AdminAccess::Root),
    ("POST", "/v1/imports/{}/resume", AdminAccess::Root),
    ("POST", "/v1/imports/{}/verify", AdminAccess::Root),
    ("POST", "/v1/imports/{}/finish", AdminAccess::Root),
    ("POST", "/v1/imports/{}/cancel", AdminAccess::Root),
    ("GET", "/v1/targets", AdminAccess::ReadOnly),
    ("PUT", "/v1/targets/{}", AdminAccess::Root),
    ("DELETE", "/v1/targets/{}", AdminAccess::Root),
    ("POST", "/v1/targets/{}/test", AdminAccess::Root),
    ("GET", "/v1/replication/{}", AdminAccess::ReadOnly),
    ("POST", "/v1/replication/{}/resync", AdminAccess::Root),
    ("GET", "/v1/settlement", AdminAccess::ReadOnly),
    ("GET", "/v1/fat/history", AdminAccess::ReadOnly),
    ("GET", "/v1/fat/why", AdminAccess::ReadOnly),
    ("GET", "/v1/fat/what-if", AdminAccess::ReadOnly),
    ("GET", "/v1/fat/proof", AdminAccess::Root),
    ("GET", "/v1/vendors/{}/copies", AdminAccess::ReadOnly),
    ("POST", "/v1/invitations", AdminAccess::Root),
    ("GET", "/v1/metad", AdminAccess::ReadOnly),
    ("POST", "/v1/metad", AdminAccess::Root),
    ("DELETE", "/v1/metad/{}", AdminAccess::Root),
    ("POST", "/v1/metad/transfer", AdminAccess::Root),
    ("GET", "/v1/backup", AdminAccess::Root),
    ("POST", "/v1/backup", AdminAccess::Root),
    ("GET", "/v1/backup/keys", AdminAccess::Root),
    ("GET", "/v1/backup/log", AdminAccess::Root),
    ("PUT", "/v1/backup/progress", AdminAccess::Root),
    ("DELETE", "/v1/backup/progress", AdminAccess::Root),
    ("PUT", "/v1/backup/vendors", AdminAccess::Root),
    ("DELETE", "/v1/quarantine", AdminAccess::Root),
    ("GET", "/v1/kms", AdminAccess::ReadOnly),
    ("POST", "/v1/kms", AdminAccess::Root),
    ("GET", "/v1/secret", AdminAccess::ReadOnly),
    ("POST", "/v1/secret/rotate", AdminAccess::Root),
    ("POST", "/v1/secret/retire", AdminAccess::Root),
    ("GET", "/v1/kek", AdminAccess::ReadOnly),
    ("POST", "/v1/kek", AdminAccess::Root),
    ("GET", "/v1/upgrade", AdminAccess::ReadOnly),
    ("POST", "/v1/upgrade", AdminAccess::Root),
    ("GET", "/v1/fat/vendor/{}", AdminAccess::ReadOnly),
    ("GET", "/v1/fat/object", AdminAccess::ReadOnly),
    ("GET", "/v1/fat/user", AdminAccess::EveryUser),
    ("GET", "/v1/fat/lost", AdminAccess::ReadOnly),
    ("DELETE", "/v1/fat/lost", AdminAccess::Root),
    ("GET", "/v1/classes", AdminAccess::ReadOnly),
    ("PUT", "/v1/classes/{}", AdminAccess::Root),
    ("POST", "/v1/classes/{}", AdminAccess::Root),
    ("DELETE", "/v1/classes/{}", AdminAccess::Root),
    ("POST", "/v1/vendors/{}/approve-price", AdminAccess::Root),
    ("POST", "/v1/vendors/{}/owner", AdminAccess::Root),
    ("POST", "/v1/vendors/{}/probation", AdminAccess::Root),
    ("GET", "/v1/price-approval", AdminAccess::ReadOnly),
    ("PUT", "/v1/price-approval", AdminAccess::Root),
    ("GET", "/v1/leases", AdminAccess::ReadOnly),
    ("GET", "/v1/reservations", AdminAccess::EveryUser),
    ("POST", "/v1/reservations", AdminAccess::Root),
    ("GET", "/v1/reservations/{}", AdminAccess::EveryUser),
    ("PUT", "/v1/reservations/{}", AdminAccess::Root),
    ("DELETE", "/v1/reservations/{}", AdminAccess::Root),
    ("GET", "/v1/paths", AdminAccess::ReadOnly),
    ("GET", "/v1/rates", AdminAccess::ReadOnly),
    ("POST", "/v1/alerts/test", AdminAccess::Root),
    ("GET", "/v1/trace", AdminAccess::ReadOnly),
    ("GET", "/v1/accounts", AdminAccess::ReadOnly),
    ("POST", "/v1/accounts", AdminAccess::Root),
    ("DELETE", "/v1/accounts", AdminAccess::Root),
    ("PUT", "/v1/accounts/key", AdminAccess::Root),
    ("PUT", "/v1/accounts/quota", AdminAccess::Root),
    ("PUT", "/v1/accounts/rate-limit", AdminAccess::Root),
    ("PUT", "/v1/date", AdminAccess::Root),
    ("GET", "/v1/deletion-delay", AdminAccess::ReadOnly),
    ("PUT", "/v1/deletion-delay", AdminAccess::Root),
    ("GET", "/v1/off-site", AdminAccess::ReadOnly),
    ("PUT", "/v1/off-site/limit", AdminAccess::Root),
    ("POST", "/v1/off-site/abandon", AdminAccess::Root),
    ("GET", "/v1/restore", AdminAccess::Root),
    ("POST", "/v1/restore/accept", AdminAccess::Root),
    ("POST", "/v1/off-site/check", AdminAccess::Root),
    ("PUT", "/v1/vendors/{}/off-site", AdminAccess::Root),
    ("GET", "/v1/repair", AdminAccess::ReadOnly),
    ("PUT", "/v1/repair", AdminAccess::Root),
    ("GET", "/v1/rebalance", AdminAccess::ReadOnly),
    ("PUT", "/v1/rebalance", AdminAccess::Root),
    ("GET", "/v1/conversion", AdminAccess::ReadOnly),
    ("PUT", "/v1/conversion", AdminAccess::Root),
    ("GET", "/v1/reservation-limits", AdminAccess::ReadOnly),
    ("PUT", "/v1/reservation-limits", AdminAccess::Root),
    ("GET", "/v1/users", AdminAccess::ReadOnly),
    ("POST", "/v1/users", AdminAccess::Root),
    ("DELETE", "/v1/users", AdminAccess::Root),
    ("GET", "/v1/users/policy", AdminAccess::ReadOnly),
    ("PUT", "/v1/users/policy", AdminAccess::Root),
    ("PUT", "/v1/users/rights", AdminAccess::Root),
    ("PUT", "/v1/iam/policy", AdminAccess::Root),
    ("PUT", "/v1/iam/group", AdminAccess::Root),
    ("PUT", "/v1/iam/user", AdminAccess::Root),
    ("GET", "/v1/keys", AdminAccess::ReadOnly),
    ("DELETE", "/v1/keys/{}", AdminAccess::Root),
    ("GET", "/v1/buckets", AdminAccess::ReadOnly),
    ("GET", "/v1/buckets/{}", AdminAccess::ReadOnly),
    ("PUT", "/v1/buckets/{}", AdminAccess::Root),
    ("PUT", "/v1/buckets/{}/quota", AdminAccess::Root),
    ("POST", "/v1/buckets/{}/recover", AdminAccess::Root),
];

/// The only plain HTTP routes that need no authentication.
const PUBLIC: [&str; 3] = ["/health/live", "/health/ready", "/metrics"];

/// A client that calls the services with one identity.
struct TestCaller {
    description: &'static str,
    client: Client,
}

impl TestCaller {
    fn new(description: &'static str, credentials: Credentials) -> Self {
        let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
        Self { description, client }
    }

    fn with_identity(
        description: &'static str,
        ca: &CertificateAuthority,
        identity: Identity,
    ) -> anyhow::Result<Self> {
        let credentials = Credentials::issued_by(ca, identity, SystemTime::now())?;
        Ok(Self::new(description, credentials))
    }

    /// Sends an invalid body to `path`, and returns the response status.
    async fn probe(&self, target: &Target, path: &str) -> anyhow::Result<u16> {
        let body = Full::new(Bytes::from_static(b"?")).map_err(|never| match never {});
        let opened = self
            .client
            .open(target, path, HeaderMap::new(), body.boxed_unsync());
        let response_result = tokio::time::timeout(CALL_TIMEOUT, opened).await;
        let context = || format!("{} calls {path}", self.description);
        Ok(response_result
            .with_context(context)?
            .with_context(context)?
            .status()
            .as_u16())
    }

    /// Calls a metadata node, optionally on behalf of another identity.
    async fn call<Req: Versioned, Resp: Versioned>(
        &self,
        target: &Target,
        path: &str,
        request: &Req,
        forwarded_for: Option<Identity>,
    ) -> Result<Resp, CallError<MetadError>> {
        let mut headers = HeaderMap::new();
        if let Some(value) = forwarded_for.and_then(|forwarded_for| forwarded_for.to_string().parse().ok()) {
            headers.insert(routes::FORWARDED_FOR, value);
        }
        self.client
            .call_with(target, path, headers, request, CALL_TIMEOUT)
            .await
    }
}

/// A caller, and a predicate that returns whether a rule permits that caller.
type CallerCase = (TestCaller, fn(&PermittedCallers) -> bool);

/// Checks that every route has exactly one rule, and that every rule has a route.
fn covered(routes: &[Route], rules: &'static [(&'static str, PermittedCallers)]) -> anyhow::Result<()> {
    let served: Vec<&str> = routes.iter().map(|route| route.path).collect();
    for path in &served {
        let count = rules.iter().filter(|(covered, _)| covered == path).count();
        ensure!(
            count == 1,
            "{path} has {count} rules in this test, but needs exactly one that lists its permitted callers"
        );
    }
    for (path, _) in rules {
        ensure!(
            served.contains(path),
            "{path} has a rule in this test but is not a route"
        );
    }
    Ok(())
}

/// Calls every route of the service at `target` as each caller, and checks the responses against the rules.
async fn check_authorization(
    target: &Target,
    routes: &[Route],
    rules: &'static [(&'static str, PermittedCallers)],
    all: &[CallerCase],
) -> anyhow::Result<()> {
    let rules: BTreeMap<&str, PermittedCallers> = rules.iter().copied().collect();
    for route in routes {
        let rule = rules.get(route.path).context("a route has no rule")?;
        for (caller, is_permitted) in all {
            let response = caller.probe(target, route.path).await?;
            let rejected = matches!(response, 401 | 403);
            let description = caller.description;
            ensure!(
                rejected != is_permitted(rule),
                "{} returned {response} to {description}, but its rule is {rule:?}",
                route.path
            );
            let expected = if description == "an anonymous client" {
                401
            } else {
                403
            };
            ensure!(
                !rejected || response == expected,
                "{} rejected {description} with the wrong status {response}",
                route.path
            );
        }
        let unknown = format!("{}/x", route.path);
        let response = all[0].0.probe(target, &unknown).await?;
        ensure!(response == 404, "{unknown} returned {response}");
    }
    Ok(())
}

/// Returns one caller of each kind, with its predicate.
fn all_callers(ca: &CertificateAuthority) -> anyhow::Result<Vec<CallerCase>> {
    let anonymous = Credentials::anonymous(ca.fingerprint())?;
    let unknown_vendor = Identity::Vendor(VendorId(0xdead));
    Ok(vec![
        (TestCaller::new("an anonymous client", anonymous), |rule| {
            rule.anonymous
        }),
        (
            TestCaller::with_identity("a metadata node", ca, Identity::Metad(0xdead))?,
            |rule| rule.metad,
        ),
        (
            TestCaller::with_identity("a gateway", ca, Identity::Gateway(0xdead))?,
            |rule| rule.gateway,
        ),
        (
            TestCaller::with_identity("a vendor", ca, unknown_vendor)?,
            |rule| rule.vendor,
        ),
    ])
}

#[tokio::test(flavor = "multi_thread")]
async fn services_accept_only_permitted_callers() -> anyhow::Result<()> {
    let plan = Plan {
        agents: vec![AgentPlan::default(); 2],
        gateways: 1,
        vendor_port: true,
        // These checks call individual nodes and use their first response, so a brief load spike must not
        // trigger an election.
        metad_settings: "raft.election_min_ms = 5000\nraft.election_max_ms = 6000".to_owned(),
        ..Plan::default()
    };
    let cluster = Cluster::start(plan).await?;
    let secret = ClusterSecret::read(&cluster.cluster_secret())?;
    let ca = CertificateAuthority::derive(&secret)?;
    plain_http_serves_only_health_and_metrics(&cluster)
        .await
        .context("plain_http_serves_only_health_and_metrics")?;
    vendor_cannot_act_for_another_vendor(&cluster, &ca)
        .await
        .context("vendor_cannot_act_for_another_vendor")?;
    s3_api_rejects_unsigned_requests(&cluster)
        .await
        .context("s3_api_rejects_unsigned_requests")?;
    admin_api_requires_root_except_for_user_routes(&cluster)
        .await
        .context("admin_api_requires_root_except_for_user_routes")?;
    only_metadata_nodes_may_forward_calls_for_other_identities(&cluster, &ca)
        .await
        .context("only_metadata_nodes_may_forward_calls_for_other_identities")?;
    tls_handshake_fails_with_invalid_client_certificates(&cluster, &ca)
        .await
        .context("tls_handshake_fails_with_invalid_client_certificates")?;
    every_route_rejects_unauthorized_callers(&cluster, &ca)
        .await
        .context("every_route_rejects_unauthorized_callers")
}

fn metad_at(address: SocketAddr) -> Target {
    Target {
        address: address.to_string(),
        expect: Expect::AnyMetad,
        channel: 0,
    }
}

/// Returns the vendors' ids, in the order of the agents.
fn vendors(cluster: &Cluster) -> anyhow::Result<Vec<VendorId>> {
    let rows = cluster.admin(0).vendors()?;
    let ids = cluster.agents.iter().map(|agent| {
        let row = rows.iter().find(|row| row.name == agent.name);
        let row = row.with_context(|| format!("{} is not in the vendor list", agent.name))?;
        Ok(VendorId(row.vendor.0.parse()?))
    });
    ids.collect()
}

async fn every_route_rejects_unauthorized_callers(
    cluster: &Cluster,
    ca: &CertificateAuthority,
) -> anyhow::Result<()> {
    let (metad, agent) = (
        ullage_metad::http::routes_served(),
        ullage_protocol::calls::AGENT_ROUTES,
    );
    covered(&metad, METAD_RULES)?;
    covered(agent, AGENT_RULES)?;
    let all = all_callers(ca)?;
    // The vendor port closes connections without a certificate, so the anonymous client gets no response.
    covered(VENDOR_PORT_ROUTES, VENDOR_PORT_RULES)?;
    let vendor_port = Target {
        address: cluster.gateways[0].host.at(9330).to_string(),
        expect: Expect::AnyGateway,
        channel: 0,
    };
    ensure!(all[0].0.probe(&vendor_port, routes::CHUNK_PUT).await.is_err());
    check_authorization(&vendor_port, VENDOR_PORT_ROUTES, VENDOR_PORT_RULES, &all[1..]).await?;
    // Check both the leader and the followers.
    for node in &cluster.metads {
        check_authorization(&metad_at(node.address), &metad, METAD_RULES, &all)
            .await
            .with_context(|| node.name.clone())?;
    }
    for (node, vendor) in cluster.agents.iter().zip(vendors(cluster)?) {
        let target = Target {
            address: node.address.to_string(),
            expect: Expect::Exactly(Identity::Vendor(vendor)),
            channel: 0,
        };
        check_authorization(&target, agent, AGENT_RULES, &all)
            .await
            .with_context(|| node.name.clone())?;
    }
    // The cluster still works after all these calls.
    cluster.s3(0).create_bucket("after").await?;
    cluster.wait_for_vendors(cluster.agents.len()).await
}

async fn tls_handshake_fails_with_invalid_client_certificates(
    cluster: &Cluster,
    ca: &CertificateAuthority,
) -> anyhow::Result<()> {
    let other = CertificateAuthority::derive(&ClusterSecret::new([7; 32]))?;
    let now = SystemTime::now();
    let identities = [
        Identity::Metad(1),
        Identity::Gateway(1),
        Identity::Vendor(VendorId(1)),
    ];
    for node in cluster.metads.iter().chain(&cluster.agents) {
        let accepts_client = |key: TlsKey, chain: Chain| accepts_client(node.address, Some((key, chain)));
        for identity in identities {
            let name = format!("{identity} at {}", node.name);
            let key = TlsKey::generate()?;
            let good = ca.issue(identity, &key.spki(), now)?;
            ensure!(
                accepts_client(key.clone(), good.clone()).await?,
                "{name} was rejected despite a valid certificate"
            );
            let foreign = other.issue(identity, &key.spki(), now)?;
            let served = accepts_client(key.clone(), foreign.clone()).await?;
            ensure!(
                !served,
                "{name} was accepted with a certificate from another cluster"
            );
            let mixed_chain = Chain {
                ca: good.ca.clone(),
                ..foreign
            };
            let served = accepts_client(key.clone(), mixed_chain).await?;
            ensure!(
                !served,
                "{name} was accepted with a certificate from another cluster, chained to this cluster's CA"
            );
            let old = ca.issue(identity, &key.spki(), now - 2 * CERTIFICATE_LIFETIME)?;
            ensure!(
                !accepts_client(key, old).await?,
                "{name} was accepted with an expired certificate"
            );
            let stolen = accepts_client(TlsKey::generate()?, good).await;
            ensure!(
                !stolen?,
                "{name} was accepted without the certificate's private key"
            );
        }
        let plain = exchange_bytes(
            &mut TcpStream::connect(node.address).await?,
            b"GET / HTTP/1.1\r\n\r\n",
        )
        .await?;
        ensure!(
            !plain.starts_with(b"HTTP/"),
            "{} responds to plain HTTP: {plain:?}",
            node.name
        );
    }
    Ok(())
}

/// Returns whether the service at `address` accepts an HTTP/2 connection from a client that presents
/// `client_certificate`. The server's certificate is not verified.
async fn accepts_client(
    address: SocketAddr,
    client_certificate: Option<(TlsKey, Chain)>,
) -> anyhow::Result<bool> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyServer));
    let mut config = match client_certificate {
        Some((key, chain)) => {
            let certificates = [chain.leaf, chain.ca].map(CertificateDer::from).to_vec();
            let signing = PrivatePkcs8KeyDer::from(key.to_pkcs8().to_vec()).into();
            let signing = rustls::crypto::aws_lc_rs::sign::any_supported_type(&signing)?;
            // Present the certificate without checking that it matches the key.
            let certified_key = rustls::sign::CertifiedKey::new(certificates, signing);
            builder.with_client_cert_resolver(Arc::new(FixedClientCertificate(Arc::new(certified_key))))
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let stream = TcpStream::connect(address).await?;
    let name = ServerName::try_from("nobody.internal")?;
    let Ok(mut stream) = connector.connect(name, stream).await else {
        return Ok(false);
    };
    // In TLS 1.3 the client finishes its handshake before the server has verified the client's certificate.
    let reply = exchange_bytes(&mut stream, PREFACE).await?;
    Ok(!reply.is_empty())
}

/// Sends `request` and returns the first bytes of the response, or no bytes if the connection is closed.
async fn exchange_bytes<S>(stream: &mut S, request: &[u8]) -> anyhow::Result<Vec<u8>>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    if stream.write_all(request).await.is_err() || stream.flush().await.is_err() {
        return Ok(Vec::new());
    }
    let mut response = vec![0; 64];
    let read = tokio::time::timeout(Duration::from_secs(30), stream.read(&mut response));
    let count = read
        .await
        .context("the server neither responded nor closed the connection")?
        .unwrap_or(0);
    response.truncate(count);
    Ok(response)
}

/// Presents the same client certificate to every server.
#[derive(Debug)]
struct FixedClientCertificate(Arc<rustls::sign::CertifiedKey>);

impl rustls::client::ResolvesClientCert for FixedClientCertificate {
    fn resolve(
        &self,
        _hints: &[&[u8]],
        _schemes: &[rustls::SignatureScheme],
    ) -> Option<Arc<rustls::sign::CertifiedKey>> {
        Some(Arc::clone(&self.0))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Accepts any server certificate, because these tests check only the server's verification of the client.
#[derive(Debug)]
pub(super) struct AcceptAnyServer;

impl rustls::client::danger::ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
        Ok(rustls::client::danger::ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("TLS 1.3 only".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        vec![rustls::SignatureScheme::ED25519]
    }
}

async fn vendor_cannot_act_for_another_vendor(
    cluster: &Cluster,
    ca: &CertificateAuthority,
) -> anyhow::Result<()> {
    let ids = vendors(cluster)?;
    let (own, other) = (ids[0], ids[1]);
    let vendor = TestCaller::with_identity("a vendor", ca, Identity::Vendor(own))?;
    let query_for = |vendor| CopyVerdictRequest {
        vendor,
        copies: Vec::new(),
    };
    let (own_query, other_query) = (query_for(own), query_for(other));
    let report = Heartbeat::new(other, Vec::new());
    for node in &cluster.metads {
        let target = metad_at(node.address);
        let forwarded_for = [None, Some(Identity::Vendor(other))];
        for forwarded_for in forwarded_for {
            let response =
                vendor.call::<_, HeartbeatReply>(&target, routes::HEARTBEAT, &report, forwarded_for);
            expect_rejected(&response.await, "a heartbeat for another vendor")?;
            let response = vendor.call::<_, CopyVerdictReply>(
                &target,
                routes::EVALUATE_COPIES,
                &other_query,
                forwarded_for,
            );
            expect_rejected(&response.await, "a query for another vendor")?;
        }
        // The same query succeeds for the caller's own id, so the rejection was caused by the identity.
        settle::until(settle::deadline(), async || {
            let response =
                vendor.call::<_, CopyVerdictReply>(&target, routes::EVALUATE_COPIES, &own_query, None);
            Ok(response.await.map(drop)?)
        })
        .await?;
    }
    // The forged heartbeat listed no devices. It was not applied, so the other vendor still has all its
    // devices.
    let rows = cluster.admin(0).vendors()?;
    ensure!(rows.iter().all(|row| row.devices.len() == 2), "{rows:?}");
    Ok(())
}

/// Checks that the service processed a call and rejected it.
fn expect_rejected<T: std::fmt::Debug>(
    response: &Result<T, CallError<MetadError>>,
    what: &str,
) -> anyhow::Result<()> {
    ensure!(
        matches!(response, Err(CallError::Application(MetadError::Refused(_)))),
        "not rejected as expected: {what}: {response:?}"
    );
    Ok(())
}

/// Retries a call until the metadata service is available and the call succeeds.
async fn call_with_retries<Req: Versioned, Resp: Versioned>(
    caller: &TestCaller,
    target: &Target,
    path: &str,
    request: &Req,
    forwarded_for: Option<Identity>,
) -> anyhow::Result<Resp> {
    settle::until(settle::deadline(), async || {
        Ok(caller.call(target, path, request, forwarded_for).await?)
    })
    .await
}

async fn only_metadata_nodes_may_forward_calls_for_other_identities(
    cluster: &Cluster,
    ca: &CertificateAuthority,
) -> anyhow::Result<()> {
    let (owner, thief) = (Identity::Gateway(0xa), Identity::Gateway(0xb));
    let gateway = TestCaller::with_identity("the owner", ca, owner)?;
    let forger = TestCaller::with_identity("a gateway", ca, thief)?;
    let metad = TestCaller::with_identity("a metadata node", ca, Identity::Metad(0xc))?;
    let vendor = TestCaller::with_identity("a vendor", ca, Identity::Vendor(vendors(cluster)?[0]))?;
    let leader = metad_at(cluster.metads[cluster.wait_for_leader(0).await?].address);
    let kek = Kek::read(&cluster.kek())?;
    let opening = OpenSessionRequest {
        gateway: "identities".to_owned(),
        kek: kek.id(),
        kek_value: kek.check_value().clone(),
    };
    let opened: OpenSessionReply =
        call_with_retries(&gateway, &leader, routes::SESSION_OPEN, &opening, None).await?;
    let renew = RenewSessionRequest {
        session: opened.session,
        acknowledged_below: 0,
        observed_index: 0,
        vendors: Default::default(),
    };
    let end = EndSessionRequest {
        session: opened.session,
    };
    for node in &cluster.metads {
        let target = metad_at(node.address);
        // Only metadata nodes may send the forwarding header. A gateway that sends it keeps its own identity.
        for forwarded_for in [None, Some(owner)] {
            let response = forger.call::<_, EmptyMessage>(&target, routes::SESSION_END, &end, forwarded_for);
            expect_rejected(&response.await, "ending another gateway's session")?;
            let response =
                forger.call::<_, RenewSessionReply>(&target, routes::SESSION_RENEW, &renew, forwarded_for);
            expect_rejected(&response.await, "renewing another gateway's session")?;
        }
        // The header does not turn a vendor into a gateway.
        let response = vendor.call::<_, EmptyMessage>(&target, routes::SESSION_END, &end, Some(owner));
        let response = response.await;
        ensure!(
            matches!(response, Err(CallError::Status { status: 403, .. })),
            "a vendor that claims to forward for a gateway should get 403: {response:?}"
        );
        // A metadata node may make these calls only on behalf of another identity, and only if that identity
        // is permitted.
        let unauthorized = [
            None,
            Some(Identity::Metad(0xc)),
            Some(Identity::Vendor(VendorId(1))),
        ];
        for forwarded_for in unauthorized {
            let response = metad.call::<_, EmptyMessage>(&target, routes::SESSION_END, &end, forwarded_for);
            let what = format!("a metadata node ending a session on behalf of {forwarded_for:?}");
            expect_rejected(&response.await, &what)?;
        }
        let members = metad.call::<_, MembersReply>(&target, routes::MEMBERS, &MembersRequest::List, None);
        expect_rejected(
            &members.await,
            "a metadata node listing the members on its own behalf",
        )?;
    }
    // A call that is forwarded for the other gateway has only that gateway's permissions.
    let stolen = settle::until(settle::deadline(), async || {
        let response = metad.call::<_, EmptyMessage>(&leader, routes::SESSION_END, &end, Some(thief));
        let response = response.await;
        let is_unavailable = matches!(response, Err(CallError::Application(MetadError::Unavailable(_))));
        ensure!(!is_unavailable, "{response:?}");
        Ok(response)
    });
    expect_rejected(
        &stolen.await?,
        "ending another gateway's session through a metadata node",
    )?;
    // The session is still live. Its owner can renew and end it, directly or through a metadata node.
    let _renewed: RenewSessionReply =
        call_with_retries(&metad, &leader, routes::SESSION_RENEW, &renew, Some(owner)).await?;
    let _ended: EmptyMessage = call_with_retries(&gateway, &leader, routes::SESSION_END, &end, None).await?;
    Ok(())
}

async fn plain_http_serves_only_health_and_metrics(cluster: &Cluster) -> anyhow::Result<()> {
    let expected = PUBLIC.to_vec();
    ensure!(ullage_metad::http::PUBLIC_ROUTES.to_vec() == expected);
    ensure!(ullage_vendor_agent::PUBLIC_ROUTES.to_vec() == expected);
    ensure!(
        gateway_admin::PUBLIC_ROUTES.to_vec()
            == [&expected[..], &["/health/cluster", "/health/store"]].concat()
    );
    let nodes = cluster.metads.iter().zip(std::iter::repeat(9311));
    let nodes = nodes.chain(cluster.agents.iter().zip(std::iter::repeat(9321)));
    for (node, port) in nodes {
        let address = node.host.at(port);
        for path in PUBLIC {
            let status = http_status(address, path).await?;
            ensure!(status == 200, "{path} on {} returned {status}", node.name);
        }
        let served = METAD_RULES.iter().chain(AGENT_RULES).map(|(path, _)| *path);
        let guesses = ["/", "/health", "/metrics/", "/debug", "/debug/pprof", "/config"];
        for path in served.chain(guesses) {
            for method in ["GET", "POST", "PUT", "DELETE"] {
                let status = unsigned_status(address, method, path).await?;
                ensure!(
                    status == 404,
                    "{method} {path} on {} returned {status}",
                    node.name
                );
            }
        }
        for path in PUBLIC {
            let status = unsigned_status(address, "POST", path).await?;
            ensure!(status == 405, "POST {path} on {} returned {status}", node.name);
        }
    }
    Ok(())
}

/// Sends an unsigned request without a body, and returns the status.
async fn unsigned_status(address: SocketAddr, method: &str, path: &str) -> anyhow::Result<u16> {
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: {address}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
    );
    Ok(send_head(address, method, head).await?.status)
}

async fn send_head(address: SocketAddr, method: &str, head: String) -> anyhow::Result<Head> {
    let mut connection = Connection::open(address).await?;
    connection.send(head.into_bytes(), Body::Empty).await?;
    let mut head = connection.read_head(method == "HEAD").await?;
    connection.skip_body(&mut head).await?;
    Ok(head)
}

/// Sends a request without a body, signed with `keys` for `service`, and returns the status.
async fn signed_status(
    address: SocketAddr,
    method: &str,
    path: &str,
    keys: &Keys,
    service: &str,
) -> anyhow::Result<u16> {
    let host = address.to_string();
    let to_sign = ToSign {
        method,
        path,
        query: "",
        host: &host,
        headers: &[],
        payload_hash: EMPTY_SHA256,
    };
    let signer = keys.signer("us-east-1", service);
    let (stamp, authorization) = signer.sign(&to_sign);
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: {host}\r\ncontent-length: 0\r\nconnection: close\r\n\
         x-amz-content-sha256: {EMPTY_SHA256}\r\nx-amz-date: {stamp}\r\nauthorization: {authorization}\r\n\r\n"
    );
    Ok(send_head(address, method, head).await?.status)
}

async fn admin_api_requires_root_except_for_user_routes(cluster: &Cluster) -> anyhow::Result<()> {
    for ullage_admin_api::Route { method, path, .. } in ullage_admin_api::routes() {
        let rules = ADMIN_RULES
            .iter()
            .filter(|rule| (rule.0, rule.1) == (*method, *path));
        let count = rules.count();
        ensure!(
            count == 1,
            "{method} {path} has {count} rules in this test, but needs exactly one that lists its permitted users"
        );
    }
    ensure!(
        ullage_admin_api::routes().count() == ADMIN_RULES.len(),
        "a rule in this test has no route"
    );
    cluster.s3(0).create_bucket("walked").await?;
    let (admin, root) = (cluster.admin(0), cluster.credentials());
    let user = Keys {
        access_key: "VINTNERKEY0000000001".to_owned(),
        secret_key: "a secret long enough".to_owned(),
    };
    admin.run(&[
        "user",
        "create",
        "vintner",
        "--policy=readwrite",
        "--access-key",
        &user.access_key,
        "--secret-key",
        &user.secret_key,
    ])?;
    let viewer = crate::operators::create(cluster, "viewer", "readonly")?;
    let operator = crate::operators::create(cluster, "operator", "full")?;
    // A user can see only their own resources, so create a reservation for this user.
    let new = [
        "reserve", "create", "--size", "1MiB", "--for", "1h", "--user", "vintner",
    ];
    let reservation = admin.reservation(&new)?.reservation;
    let members = admin.members()?.members.len();
    let vendor = vendors(cluster)?[0].0;
    let address = cluster.admin_address(0);
    let impostor = Keys {
        secret_key: "another secret of his".to_owned(),
        ..root.clone()
    };
    for (method, pattern, rule) in ADMIN_RULES {
        let parameter = match *pattern {
            "/v1/keys/{}" => user.access_key.clone(),
            "/v1/classes/{}" => "STANDARD".to_owned(),
            "/v1/buckets/{}" | "/v1/buckets/{}/quota" | "/v1/buckets/{}/recover" => "walked".to_owned(),
            "/v1/reservations/{}" => reservation.clone(),
            _ => vendor.to_string(),
        };
        let path = pattern.replace("{}", &parameter);
        let unsigned = unsigned_status(address, method, &path).await?;
        ensure!(
            unsigned == 403,
            "{method} {path} returned {unsigned} to an unsigned request"
        );
        let forged = signed_status(address, method, &path, &impostor, "ullage").await?;
        ensure!(
            forged == 403,
            "{method} {path} returned {forged} to a request signed with the wrong secret"
        );
        let other = signed_status(address, method, &path, root, "s3").await?;
        ensure!(
            other == 400,
            "{method} {path} returned {other} to a request signed for S3"
        );
        let by_user = signed_status(address, method, &path, &user, "ullage").await?;
        let expected = if *rule == AdminAccess::EveryUser { 200 } else { 403 };
        ensure!(
            by_user == expected,
            "{method} {path} returned {by_user} to a non-root user"
        );
        ensure!(
            *method == "GET" || *rule == AdminAccess::Root,
            "{method} {path} must require full rights"
        );
        let by_viewer = signed_status(address, method, &path, &viewer, "ullage").await?;
        ensure!(
            (by_viewer == 403) == (*rule == AdminAccess::Root),
            "{method} {path} returned {by_viewer} to a read-only operator"
        );
        // The same GET succeeds for root, so the rejections were caused by the caller. Routes that need a
        // specific subject are skipped.
        if *method == "GET"
            && ![
                "/v1/backup/keys",
                "/v1/fat/object",
                "/v1/fat/history",
                "/v1/fat/why",
                "/v1/fat/proof",
                "/v1/users/policy",
                "/v1/replication/{}",
                "/v1/imports/{}",
                "/v1/imports/{}/problems",
            ]
            .contains(pattern)
        {
            let by_root = signed_status(address, method, &path, root, "ullage").await?;
            ensure!(
                by_root == 200,
                "{method} {path} returned {by_root} to the root user"
            );
            let by_operator = signed_status(address, method, &path, &operator, "ullage").await?;
            ensure!(
                by_operator == 200,
                "{method} {path} returned {by_operator} to a full operator"
            );
        }
    }
    for path in PUBLIC {
        let (read, written) = (
            unsigned_status(address, "GET", path).await?,
            unsigned_status(address, "POST", path).await?,
        );
        ensure!(
            (read, written) == (200, 403),
            "{path} returned {read} to GET and {written} to POST"
        );
    }
    // None of the requested changes was applied.
    ensure!(admin.members()?.members.len() == members);
    ensure!(admin.run(&["--json", "key", "list"])?.contains(&user.access_key));
    cluster.wait_for_vendors(cluster.agents.len()).await
}

async fn s3_api_rejects_unsigned_requests(cluster: &Cluster) -> anyhow::Result<()> {
    let address = cluster.gateways[0].address;
    cluster.s3(0).create_bucket("cellar").await?;
    cluster.s3(0).put("cellar", "bottle", Body::Bytes(b"red")).await?;
    let bucket = [
        "",
        "?list-type=2",
        "?versions",
        "?uploads",
        "?location",
        "?delete",
    ];
    let object = [
        "",
        "?uploads",
        "?uploadId=x",
        "?uploadId=x&partNumber=1",
        "?attributes",
    ];
    let of_bucket = bucket.iter().map(|query| format!("/cellar{query}"));
    let of_object = object.iter().map(|query| format!("/cellar/bottle{query}"));
    for target in of_bucket.chain(of_object).chain(["/".to_owned()]) {
        for method in ["GET", "HEAD", "PUT", "POST", "DELETE"] {
            let status = unsigned_status(address, method, &target).await?;
            // A POST to a bucket returns 412 if it is not a form upload, and 501 with a parameter that it does not know.
            ensure!(
                matches!((method, status), (_, 400 | 403 | 405) | ("POST", 412 | 501)),
                "{method} {target} returned {status} to an unsigned request"
            );
        }
    }
    // On the S3 port these paths name buckets that do not exist, which S3 reports even to anonymous clients.
    // "v1" is too short for a bucket name.
    for (target, expected) in [("/health/live", 404), ("/metrics", 404), ("/v1/status", 400)] {
        let status = unsigned_status(address, "GET", target).await?;
        ensure!(status == expected, "GET {target} returned {status}");
        let status = unsigned_status(address, "PUT", target).await?;
        ensure!(
            status == expected || status == 403,
            "PUT {target} returned {status}"
        );
    }
    cluster.s3(0).get("cellar", "bottle").await?.expect(200)?;
    Ok(())
}

/// Handlers must be served only through the route tables. This test fails if a router or a route is added
/// anywhere else.
#[test]
fn routes_are_registered_only_through_route_tables() -> anyhow::Result<()> {
    let allowed = [("transport/src/api.rs", 1), ("transport/src/health.rs", 3)];
    let mut found: BTreeMap<String, usize> = BTreeMap::new();
    for krate in ["transport", "metad", "vendor-agent", "gateway", "node", "cli"] {
        visit_files(&repository().join(krate).join("src"), &mut |path| {
            // The struct update syntax `..route(…)` does not register a route.
            let text = std::fs::read_to_string(path)
                .unwrap_or_default()
                .replace("..route(", "");
            let patterns = [
                ".route(",
                ".route_service(",
                ".nest(",
                ".nest_service(",
                ".fallback(",
                ".fallback_service(",
            ];
            let count: usize = patterns.iter().map(|pattern| text.matches(pattern).count()).sum();
            let name = path
                .strip_prefix(repository())
                .unwrap_or(path)
                .display()
                .to_string();
            if count > 0 {
                found.insert(name, count);
            }
        });
    }
    let allowed: BTreeMap<String, usize> = allowed
        .iter()
        .map(|(name, count)| ((*name).to_owned(), *count))
        .collect();
    ensure!(
        found == allowed,
        "routes are registered outside the route tables: {found:?}"
    );
    Ok(())
}
