//! The part of a metadata node that faces its cluster: its ports, its certificate, and the tasks that serve and renew them.

use super::{Node, listen, secret_error};
use crate::config::MetadFile;
use crate::error::Error;
use crate::http::{self, CallMetrics};
use crate::node::{EnrolmentIssuer, Metad};
use crate::raft::Peers;
use crate::service::ca_keeper::CaKeeper;
use crate::store::{DataDirectory, ca_record};
use futures::FutureExt as _;
use prometheus::Registry;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use ullage_model::fat::cluster_ca::CaRow;
use ullage_transport::ca_probe::CaProbe;
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::{Credentials, keep_issued};
use ullage_transport::expiry;
use ullage_transport::health::{self, Health};
use ullage_transport::identity::Identity;
use ullage_transport::join_key::JoinKey;
use ullage_transport::metrics_token::MetricsToken;
use ullage_transport::network::Listener;
use ullage_transport::server::{ServerLimits, serve};

/// How often a stopping node checks whether its calls have finished.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a starting node logs that it is still waiting to catch up.
const READY_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The bound ports of a node that has not opened its data directory yet.
pub(super) struct Ports {
    probe: CaProbe,
    cluster: Box<dyn Listener>,
    admin: Box<dyn Listener>,
    metrics_token: MetricsToken,
}

impl Ports {
    pub(super) async fn bind(file: &MetadFile, probe: CaProbe) -> Result<Self, Error> {
        if let Some(path) = &file.join_key_file {
            JoinKey::read_for(path, &probe.cas).map_err(|error| Error::Setting {
                key: "join_key_file",
                reason: error.to_string(),
            })?;
        }
        Ok(Self {
            metrics_token: file.metrics_token()?,
            cluster: listen(&*probe.network, "listen", &file.listen).await?,
            admin: listen(&*probe.network, "admin_listen", &file.admin_listen).await?,
            probe,
        })
    }

    /// Issues the certificate of the node in `data`.
    pub(super) fn certify(self, data: &DataDirectory, registry: &Registry) -> Result<Member, Error> {
        let CaProbe { cas, wall, .. } = &self.probe;
        let record = ca_record::load_into(data.path(), cas)?;
        let identity = Identity::Metad(data.identity().node);
        let credentials = cas.credentials(identity, wall()).map_err(secret_error)?;
        let credentials = credentials.with_wall_clock(Arc::clone(wall));
        expiry::register_credentials_expiry(registry, "metad", &credentials)?;
        Ok(Member {
            ports: self,
            data: data.path().to_owned(),
            record,
            credentials,
            metrics: CallMetrics::register(registry)?,
        })
    }
}

pub(super) struct Member {
    ports: Ports,
    data: PathBuf,
    record: Option<CaRow>,
    credentials: Credentials,
    metrics: CallMetrics,
}

impl Member {
    pub(super) fn peers(&self, file: &MetadFile) -> Peers {
        let network = Arc::clone(&self.ports.probe.network);
        Peers {
            client: Client::new(network, self.credentials.clone(), ClientLimits::default()),
            first: file.peers.clone(),
        }
    }

    pub(super) fn issuer(&self, file: &MetadFile) -> EnrolmentIssuer {
        EnrolmentIssuer {
            ca: Arc::clone(&self.ports.probe.cas),
            wall: Arc::clone(&self.ports.probe.wall),
            join_key: file.join_key_file.clone(),
        }
    }

    /// Starts the tasks of `node`. Direct calls in flight end when `closed` is cancelled, and a wrong secret is reported to `failed`.
    pub(super) fn serve(
        self,
        file: &MetadFile,
        node: &Node,
        registry: Registry,
        closed: CancellationToken,
        failed: oneshot::Sender<Error>,
    ) {
        let Node {
            metad,
            serving,
            ready,
            tasks,
            ..
        } = node;
        let Self {
            ports,
            credentials,
            metrics,
            ..
        } = self;
        let surroundings = &metad.config().surroundings;
        let endpoint = http::Endpoint {
            address: file.advertised().to_owned(),
            credentials: credentials.clone(),
            wall: Arc::clone(&ports.probe.wall),
            is_ready: Arc::clone(ready),
        };
        let (router, local_callers) = http::servers(metad, metrics.clone(), endpoint, closed);
        surroundings.direct.set(&local_callers);
        let keeper = CaKeeper {
            metad: Arc::clone(metad),
            probe: ports.probe,
            credentials: credentials.clone(),
            data: self.data,
            peers: file.peers.clone(),
        };
        let limits = ServerLimits {
            connections: crate::connections::limit(),
            ..ServerLimits::default()
        };
        tasks.spawn(
            "server",
            serve(ports.cluster, credentials, router, limits, serving.clone()),
        );
        let probing = serving
            .clone()
            .run_until_cancelled_owned(local_callers.probe_while_suspect());
        tasks.spawn("direct calls", probing.map(drop));
        tasks.spawn(
            "certificate renewal",
            keep_certified(keeper, self.record, failed, serving.clone()),
        );
        tasks.spawn(
            "readiness",
            await_ready(Arc::clone(metad), Arc::clone(ready), serving.clone()),
        );
        tasks.spawn(
            "append stream shutdown",
            close_append_streams(Arc::clone(metad), metrics, limits.drain, serving.clone()),
        );
        let health = health_of(metad, ready, registry)
            .with_node_metrics(surroundings.node_metrics.clone())
            .with_metrics_token(ports.metrics_token);
        node.admin_task.spawn(
            "health endpoint",
            health::serve(ports.admin, health, node.admin.clone()),
        );
    }
}

/// The leader never ends its append stream, which would keep a stopping follower's server open for the whole drain timeout.
/// The stream is closed after the last call, because a read may wait for entries, and a forwarded write for this node's
/// acknowledgement.
async fn close_append_streams(
    metad: Arc<Metad>,
    calls: CallMetrics,
    drain: Duration,
    stop: CancellationToken,
) {
    stop.cancelled().await;
    let started = tokio::time::Instant::now();
    loop {
        // Calls still arrive until the clients have learned of the shutdown.
        tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
        if calls.in_flight.get() == 0 || started.elapsed() >= drain {
            break;
        }
    }
    metad.group.close_append_streams();
}

fn health_of(metad: &Arc<Metad>, ready: &Arc<AtomicBool>, registry: Registry) -> Health {
    // Weak references, so that health checks do not keep the databases open.
    let (for_liveness, for_readiness) = (Arc::downgrade(metad), Arc::downgrade(metad));
    let ready = Arc::clone(ready);
    let is_live = move || for_liveness.upgrade().is_some_and(|metad| metad.is_live());
    let is_ready = move || {
        // Without a quorum, a leader keeps its role and a follower remembers its last leader.
        let can_serve = |metad: Arc<Metad>| {
            metad.is_ready() && !metad.lacks_quorum.load(Ordering::Relaxed) && !metad.group.is_sync_stalled()
        };
        // The operator must be able to reach a preview, also through a node that does not run it.
        for_readiness
            .upgrade()
            .is_some_and(|metad| metad.is_preview() || (ready.load(Ordering::Acquire) && can_serve(metad)))
    };
    let to_result = |ok: bool, otherwise| if ok { Ok(()) } else { Err(otherwise) };
    Health::new(registry, move || {
        to_result(
            is_ready(),
            "this node has no leader or no quorum, has not caught up with the leader, cannot sync its log, or is shutting down",
        )
    })
    .with_liveness(move || to_result(is_live(), "a component of this node has stopped"))
}

/// Renews the node's certificates and follows rotations of the secret. Reports a wrong secret to `failed`.
async fn keep_certified(
    keeper: CaKeeper,
    record: Option<CaRow>,
    failed: oneshot::Sender<Error>,
    stop: CancellationToken,
) {
    let CaProbe { cas, wall, .. } = keeper.probe.clone();
    let renewing = keep_issued(keeper.credentials.clone(), cas, wall, stop);
    tokio::select! {
        biased;
        () = renewing => {}
        // The receiver is gone only if the node is already stopping.
        error = Box::pin(keeper.run(record)) => drop(failed.send(error)),
    }
}

/// Marks the node as ready once it has caught up with its cluster.
async fn await_ready(metad: Arc<Metad>, ready: Arc<AtomicBool>, stop: CancellationToken) {
    loop {
        let caught_up = tokio::select! {
            () = stop.cancelled() => return,
            caught_up = metad.group.ready(READY_LOG_INTERVAL) => caught_up,
        };
        match caught_up {
            Ok(()) => {
                tracing::info!(node = format!("{:016x}", metad.node()), cluster = %metad.cluster(), "metadata node is ready");
                ready.store(true, Ordering::Release);
                return;
            }
            Err(Error::Stopped { reason }) => {
                tracing::error!(reason, "this node's Raft group has stopped");
                return;
            }
            Err(_) if metad.is_preview() => {}
            Err(error) => tracing::warn!(%error, "still waiting to join and catch up with the cluster"),
        }
    }
}
