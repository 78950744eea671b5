//! The load during a measurement. Requests start at fixed rates whether or not earlier ones have finished,
//! so a stall of the leader counts for every request that it delays.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime};

use anyhow::bail;
use futures::{StreamExt as _, TryStreamExt as _};
use ullage_gateway_core::cluster::metad_client::MetadClient as _;
use ullage_gateway_core::cluster::network::NetworkMetad;
use ullage_gateway_core::environment::SystemRandomness;
use ullage_gateway_core::kek::Kek;
use ullage_integration::cluster::Cluster;
use ullage_integration::http1::Body;
use ullage_integration::latencies::Latencies;
use ullage_model::codec;
use ullage_model::command::SessionCommand;
use ullage_model::ids::{LeaseId, SessionId, VendorId};
use ullage_model::limits::LEASE_MS;
use ullage_model::reply::Reply;
use ullage_protocol::metad::{
    AllocateRequest, OpenSessionRequest, RenewSessionRequest, SubmitRequest, VendorSelection,
};
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::Identity;
use ullage_transport::network::TokioNetwork;

pub const BUCKET: &str = "bench";
/// The class whose space is leased on the simulated vendors.
pub const CLASS: &str = "SIMULATED";
const LEASE_INTERVAL: Duration = Duration::from_millis(500);
const LEASE_BYTES: u64 = 64 << 20;
const IN_FLIGHT_MAX: usize = 256;
/// The outcomes of this many commands are kept, which covers all that may be in flight.
const UNACKNOWLEDGED: u64 = 4096;

/// Returns a client that connects to `addresses` as a gateway does.
pub fn connect(cluster: &Cluster, addresses: Vec<String>) -> anyhow::Result<NetworkMetad> {
    let ca = CertificateAuthority::derive(&ClusterSecret::read(&cluster.cluster_secret())?)?;
    let credentials = Credentials::issued_by(&ca, Identity::Gateway(rand::random()), SystemTime::now())?;
    let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
    Ok(NetworkMetad::new(client, addresses, Arc::new(SystemRandomness)))
}

pub struct Timings {
    pub commits: Latencies,
    pub puts: Latencies,
    pub leases: Latencies,
}

pub struct Session<'a> {
    metad: &'a NetworkMetad,
    id: SessionId,
    sequence: AtomicU64,
}

impl<'a> Session<'a> {
    pub async fn open(cluster: &Cluster, metad: &'a NetworkMetad) -> anyhow::Result<Self> {
        let kek = Kek::read(&cluster.kek())?;
        let request = OpenSessionRequest {
            gateway: "bench".to_owned(),
            kek: kek.id(),
            kek_value: kek.check_value().clone(),
        };
        let id = metad.open_session(request).await?.session;
        Ok(Self {
            metad,
            id,
            sequence: AtomicU64::new(0),
        })
    }

    /// Runs `rate` commits and `rate` inline PUTs per second, and takes and returns leases.
    pub async fn run(&self, cluster: &Cluster, rate: u32, duration: Duration) -> anyhow::Result<Timings> {
        let (lease, s3, interval) = (
            self.allocate().await?,
            cluster.s3(0),
            Duration::from_secs(1) / rate,
        );
        let duration_ms = LEASE_MS;
        let (commits, puts, leases, _) = tokio::try_join!(
            repeat(interval, duration, async |_| self
                .submit(SessionCommand::RenewLease { lease, duration_ms })
                .await),
            repeat(interval, duration, async |number| {
                let key = number.to_string();
                s3.put(BUCKET, &key, Body::Bytes(&[7; 100]))
                    .await?
                    .expect(200)
                    .map(drop)
            }),
            repeat(LEASE_INTERVAL, duration, async |_| {
                let lease = self.allocate().await?;
                self.submit(SessionCommand::ReturnLease { lease }).await
            }),
            repeat(Duration::from_secs(2), duration, async |_| self
                .renew(Vec::new())
                .await
                .map(drop)),
        )?;
        self.submit(SessionCommand::ReturnLease { lease }).await?;
        Ok(Timings {
            commits,
            puts,
            leases,
        })
    }

    /// Renews the session as a gateway that uses `vendors` does. Returns the size of the response in bytes.
    pub async fn renew(&self, vendors: Vec<VendorId>) -> anyhow::Result<usize> {
        let request = RenewSessionRequest {
            session: self.id,
            acknowledged_below: self.sequence.load(Relaxed).saturating_sub(UNACKNOWLEDGED),
            observed_index: u64::MAX,
            vendors: VendorSelection::InUse(vendors),
        };
        Ok(codec::encode(&self.metad.renew_session(request).await?).len())
    }

    async fn allocate(&self) -> anyhow::Result<LeaseId> {
        let request = AllocateRequest {
            session: self.id,
            sequence: self.sequence.fetch_add(1, Relaxed),
            class: CLASS.to_owned(),
            bytes: LEASE_BYTES,
            min_bytes: LEASE_BYTES,
            avoid: Vec::new(),
        };
        Ok(self.metad.allocate(request).await?.lease)
    }

    async fn submit(&self, command: SessionCommand) -> anyhow::Result<()> {
        let request = SubmitRequest {
            session: self.id,
            sequence: self.sequence.fetch_add(1, Relaxed),
            command,
        };
        match self.metad.submit(request).await?.reply {
            Reply::Refused(rejection) => bail!("a command was rejected: {rejection}"),
            _ => Ok(()),
        }
    }
}

pub async fn repeat(
    interval: Duration,
    duration: Duration,
    request: impl AsyncFn(u32) -> anyhow::Result<()>,
) -> anyhow::Result<Latencies> {
    let (start, request) = (tokio::time::Instant::now(), &request);
    let numbers = (0..u32::MAX).take_while(|number| interval * *number < duration);
    let due = futures::stream::iter(numbers).then(|number| async move {
        tokio::time::sleep_until(start + interval * number).await;
        number
    });
    let timed = due.map(|number| async move {
        let started = Instant::now();
        request(number).await.map(|()| started.elapsed())
    });
    let mut timed = std::pin::pin!(timed.buffer_unordered(IN_FLIGHT_MAX));
    let mut latencies = Latencies::default();
    while let Some(latency) = timed.try_next().await? {
        latencies.record(latency);
    }
    Ok(latencies)
}
