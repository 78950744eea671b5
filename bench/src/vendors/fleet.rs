//! Simulated vendors. Each has its own keys, enrols with an invitation, and keeps its own mutual TLS
//! connection to the leader. It sends heartbeats at the interval that the leader sets, reports its CAs, and
//! confirms closing leases. It stores nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Context as _;
use tokio::time::{Instant, sleep, sleep_until};
use ullage_model::fat::rows::{Characteristics, DeviceReport, DeviceState};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{DeviceId, VendorId};
use ullage_protocol::agent::{CommandOutcome, Heartbeat};
use ullage_protocol::calls;
use ullage_protocol::cluster_ca::{CaReport, REPORT_INTERVAL_MS};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::enrol::{EnrolReply, EnrolRequest, JoinToken};
use ullage_protocol::metad::MetadError;
use ullage_protocol::rebuild::RebuildReport;
use ullage_transport::api::Api;
use ullage_transport::certificate_authority::Fingerprint;
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::{Chain, Credentials, TlsKey};
use ullage_transport::metad_nodes::MetadNodes;
use ullage_transport::network::{Listener, Network as _, TokioNetwork};
use ullage_transport::server::{ServerLimits, serve};

pub const DEVICE_CLASS: &str = "simulated";
/// This many vendors accept connections, so that they pass a gateway's reachability checks. The others share
/// a port that never responds, which saves a file descriptor each.
pub const LISTENERS: usize = 1024;
const DEVICES: u32 = 2;
const DEVICE_BYTES: u64 = 4 << 40;
const ZONES: usize = 50;
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The real agent's interval until the leader has specified one.
const FIRST_CA_REPORT_INTERVAL_MS: u64 = 10_000;
const ENROL_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Fleet {
    /// The metadata nodes, with the leader first.
    metad: Vec<String>,
    shared_port: String,
    pub heartbeats: AtomicU64,
    pub failed_heartbeats: AtomicU64,
    pub confirmed_closes: AtomicU64,
    pub ca_reports: AtomicU64,
    pub is_failing_over: AtomicBool,
    /// The vendors that have had a response from a new leader since `is_failing_over` was set.
    pub failed_over: AtomicU64,
}

impl Fleet {
    pub fn new(metad: Vec<String>, shared_port: String) -> Self {
        Self {
            metad,
            shared_port,
            heartbeats: AtomicU64::new(0),
            failed_heartbeats: AtomicU64::new(0),
            confirmed_closes: AtomicU64::new(0),
            ca_reports: AtomicU64::new(0),
            is_failing_over: AtomicBool::new(false),
            failed_over: AtomicU64::new(0),
        }
    }

    /// Enrols a vendor, which then runs until the current runtime stops.
    pub async fn add(self: Arc<Self>, number: usize, token: JoinToken) -> anyhow::Result<()> {
        let (listener, address): (Option<Box<dyn Listener>>, _) = if number < LISTENERS {
            let listener = TokioNetwork.listen("127.0.0.1:0").await?;
            let address = listener.local_address()?.to_string();
            (Some(listener), address)
        } else {
            (None, self.shared_port.clone())
        };
        let enrolled = self.enrol(number, address, &token).await;
        let (vendor, credentials) = enrolled.with_context(|| format!("cannot enrol vendor {number}"))?;
        if let Some(listener) = listener {
            let (router, limits) = (Api::new(()).into_router(), ServerLimits::default());
            tokio::spawn(serve(
                listener,
                credentials.clone(),
                router,
                limits,
                Default::default(),
            ));
        }
        let report = CaReport {
            cas: credentials.cas(),
            has_retired_secret: false,
        };
        let metad = self.client(credentials);
        tokio::spawn(async move {
            futures::future::join(
                self.send_heartbeats(vendor, &metad),
                self.send_ca_reports(&report, &metad),
            )
            .await;
        });
        Ok(())
    }

    async fn enrol(
        &self,
        number: usize,
        address: String,
        token: &JoinToken,
    ) -> anyhow::Result<(VendorId, Credentials)> {
        let (key, tls_key) = (SigningKey::from_seed(&rand::random()), TlsKey::generate()?);
        let signature = key.sign(&EnrolRequest::signed_bytes(&token.authority, &tls_key.spki()));
        let request = EnrolRequest {
            secret: Some(token.secret),
            register: RegisterRequest {
                public_key: key.public_key(),
                name: format!("simulated-{number}"),
                characteristics: Characteristics {
                    owner: format!("owner-{number}"),
                    region: "here".to_owned(),
                    zone: format!("zone-{}", number % ZONES),
                    address,
                    ..Characteristics::default()
                },
                devices: devices(),
            },
            tls_key: tls_key.spki().into(),
            signature,
        };
        let ca = Fingerprint(token.authority);
        let (metad, started) = (self.client(Credentials::anonymous(ca)?), Instant::now());
        let reply: EnrolReply = loop {
            match metad.call(calls::ENROL, &request).await {
                Err(MetadError::Overloaded | MetadError::Unavailable(_) | MetadError::Unknown(_))
                    if started.elapsed() < ENROL_TIMEOUT =>
                {
                    sleep(RETRY_PAUSE).await
                }
                result => break result?,
            }
        };
        let chain = Chain {
            leaf: reply.certificate.to_vec(),
            ca: reply.authority.to_vec(),
        };
        Ok((
            reply.registered.vendor,
            Credentials::enrolled(tls_key, &chain, ca)?,
        ))
    }

    async fn send_ca_reports(&self, report: &CaReport, metad: &MetadNodes) {
        let mut interval_ms = FIRST_CA_REPORT_INTERVAL_MS;
        loop {
            if let Some(reply) = metad.report_cas(report).await {
                self.ca_reports.fetch_add(1, Relaxed);
                interval_ms = reply.interval_ms.max(REPORT_INTERVAL_MS);
            }
            sleep(metad.with_jitter(Duration::from_millis(interval_ms))).await;
        }
    }

    async fn send_heartbeats(&self, vendor: VendorId, metad: &MetadNodes) {
        let (mut term, mut has_failed_over) = (None, false);
        let mut heartbeat = Heartbeat {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            audits: Some(Vec::new()),
            rebuilds: Some(RebuildReport::default()),
            ..Heartbeat::new(vendor, devices())
        };
        loop {
            let started = Instant::now();
            let call = metad.call(calls::HEARTBEAT, &heartbeat);
            let Ok(reply) = call.await else {
                self.failed_heartbeats.fetch_add(1, Relaxed);
                sleep(RETRY_PAUSE).await;
                continue;
            };
            self.heartbeats.fetch_add(1, Relaxed);
            let is_new_term = term.replace(reply.term) != Some(reply.term);
            if is_new_term && !has_failed_over && self.is_failing_over.load(Relaxed) {
                has_failed_over = true;
                self.failed_over.fetch_add(1, Relaxed);
            }
            self.confirmed_closes
                .fetch_add(heartbeat.outcomes.len() as u64, Relaxed);
            heartbeat.incarnation = Some(ullage_model::ids::ClusterIncarnation {
                founded: reply.founded,
                epoch: reply.epoch,
            });
            if let Some(directory) = reply.directory {
                heartbeat.directory = directory.revision;
            }
            let closed = reply.close.into_iter();
            heartbeat.outcomes = closed
                .map(|lease| CommandOutcome::LeaseClosed { lease })
                .collect();
            if heartbeat.outcomes.is_empty() {
                sleep_until(started + Duration::from_millis(reply.interval_ms)).await;
            }
        }
    }

    fn client(&self, credentials: Credentials) -> MetadNodes {
        let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
        MetadNodes::new(
            client.for_slow_links(),
            0,
            self.metad.clone(),
            Box::new(rand::random),
        )
    }
}

fn devices() -> Vec<DeviceReport> {
    let device = |number| DeviceReport {
        device: DeviceId(number),
        class: DEVICE_CLASS.to_owned(),
        capacity: DEVICE_BYTES,
        free: DEVICE_BYTES,
        state: DeviceState::Healthy,
    };
    (0..DEVICES).map(device).collect()
}
