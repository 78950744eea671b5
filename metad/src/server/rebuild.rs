//! Replaces a damaged replica with an empty one, which joins under a new node ID and receives the metadata from the leader.
//!
//! The replica is left in place until the other nodes have elected a leader without it. That proves that they hold every committed
//! entry. Until then the node takes no part in Raft, and the operator can still recover from what is readable.

use super::{Environment, listen, secret_error};
use crate::config::MetadFile;
use crate::error::Error;
use crate::node::FIRST_GROUP;
use crate::raft::{cluster_led_at, is_recoverable, is_repairable};
use crate::store::{DataDirectory, NO_CLUSTER, ca_record, quarantine, run_blocking};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use ullage_model::address;
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::credentials::WallClock;
use ullage_transport::health::{self, Health};
use ullage_transport::identity::Identity;
use ullage_transport::network::Network;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Returns what is wrong with the replica of a node that has failed with `error`.
///
/// # Errors
/// Returns the error with which the process must exit, if a rebuild is no remedy for it.
pub fn reason(file: &MetadFile, error: Error) -> Result<String, Error> {
    damage(file, &error)
        .filter(|_| other_peers(file).next().is_some())
        .ok_or(error)
}

/// Returns what is wrong with the replica, if an intact one is the remedy for `error`.
pub(super) fn damage(file: &MetadFile, error: &Error) -> Option<String> {
    let reason = match (error, quarantine::reason(&file.data)) {
        (Error::Damaged { .. } | Error::Quarantined { .. } | Error::Stopped { .. }, Ok(Some(reason))) => {
            reason
        }
        (Error::Damaged { .. }, _) => error.to_string(),
        // A failed start of a standalone store leaves a replica with a cluster ID, which does not count as empty.
        (Error::MetadataMissing { .. }, _) if file.restore_from.is_some() => {
            "the replica is empty".to_owned()
        }
        _ => return None,
    };
    // A node that was started for a restore follows the one that the operator has accepted elsewhere.
    let follows_restore = file.restore_from.is_some() && !is_recoverable(&reason);
    (is_repairable(&reason) || follows_restore).then_some(reason)
}

/// Waits until the replica can be rebuilt, and moves it aside. Returns early if `stop` is cancelled.
pub(super) async fn run(
    file: &MetadFile,
    environment: Environment,
    reason: String,
    stop: &CancellationToken,
) -> Result<(), Error> {
    environment.surroundings.startup.end();
    let Environment {
        network,
        wall,
        mut random,
        registry,
        databases,
        surroundings,
        ..
    } = environment;
    let cas = ClusterCas::read(&file.cluster_secret_file).map_err(secret_error)?;
    ca_record::load_into(&file.data, &cas)?;
    let node = random.next_u64();
    let listener = listen(&*network, "admin_listen", &file.admin_listen).await?;
    let health = Health::new(registry, || {
        Err("this node's replica is damaged, and waits to be rebuilt from the other nodes")
    })
    .with_node_metrics(surroundings.node_metrics)
    .with_metrics_token(file.metrics_token()?);
    let done = stop.child_token();
    let replace = async {
        let mut next_log = Instant::now();
        loop {
            // The wait may outlast a certificate.
            let client = client(&cas, node, &network, &wall)?;
            let Err(obstacle) = try_replace(file, &client, node, &reason, databases.blocks()).await else {
                return Ok(());
            };
            if Instant::now() >= next_log {
                next_log = Instant::now() + LOG_INTERVAL;
                tracing::error!(
                    reason,
                    obstacle,
                    "this metadata replica does not vote until it is rebuilt"
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let serving = health::serve(listener, health, done.clone());
    let replacing = async {
        let result = stop.run_until_cancelled(Box::pin(replace)).await;
        done.cancel();
        result.unwrap_or(Ok(()))
    };
    tokio::join!(serving, replacing).1
}

/// Returns the obstacle if the replica has to stay for now.
async fn try_replace(
    file: &MetadFile,
    client: &Client,
    node: u64,
    reason: &str,
    blocks: bool,
) -> Result<(), String> {
    if !has_leader(file, client, node, false).await {
        return Err("the other metadata nodes have no leader. Start them. If no majority of them is intact, use --recover-alone and \
                    then move this node's metadata directory away, or start them all with --restore-from"
            .to_owned());
    }
    let data = file.data.clone();
    let recorded = reason.to_owned();
    let moved = run_blocking(blocks, move || quarantine::move_aside(&data, &recorded)).await;
    let kept = moved.flatten().map_err(|error| error.to_string())?;
    tracing::warn!(reason, kept = %kept.display(), "rebuilding this metadata replica from the other nodes");
    Ok(())
}

/// Whether one of the other peers leads the Raft group that the replica belongs to. `node` is the ID in the client's certificate.
pub async fn has_leader(file: &MetadFile, client: &Client, node: u64, is_any_group: bool) -> bool {
    let own = DataDirectory::identity_of(&file.data).map_or(NO_CLUSTER, |identity| identity.cluster);
    let probes: Vec<_> = other_peers(file)
        .map(|address| cluster_led_at(client, FIRST_GROUP, node, address))
        .collect();
    let clusters = futures::future::join_all(probes).await;
    clusters
        .into_iter()
        .flatten()
        .any(|cluster| is_any_group || own == NO_CLUSTER || cluster == own)
}

pub(super) fn client(
    cas: &ClusterCas,
    node: u64,
    network: &Arc<dyn Network>,
    wall: &WallClock,
) -> Result<Client, Error> {
    let credentials = cas
        .credentials(Identity::Metad(node), wall())
        .map_err(secret_error)?;
    Ok(Client::new(
        Arc::clone(network),
        credentials.with_wall_clock(Arc::clone(wall)),
        ClientLimits::default(),
    ))
}

pub(super) fn other_peers(file: &MetadFile) -> impl Iterator<Item = &String> {
    file.peers
        .iter()
        .filter(|peer| !address::is_same(peer, file.advertised()))
}
