//! Decides which empty node restores from the vendors, and when.
//!
//! The restore starts only while no peer has data, and is abandoned as soon as one has, so the setting can stay on. A disaster may
//! have taken whole machines, but an unreachable peer may also have later writes than the backup. A majority of empty peers is
//! therefore enough only with the operator's confirmation. The first of them restores, and gives each
//! absent peer a voter's place under an ID that no node has. A node joins only one group, so two founders can never both have
//! a quorum. Automatic promotion hands such a place to the node that later appears at its address.

use super::core::Core;
use super::link::Link;
use super::recovery::LateRestore;
use super::wire::PeerInfo;
use futures::future::join_all;
use openraft::impls::BasicNode;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_metad_store::Error;
use ullage_model::address;

/// Shown by default, like the rest of a restore's progress.
const LOG_TARGET: &str = "ullage_backup";
/// How long a majority of empty peers waits for the others.
const ABSENT_PEER_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a restoring node checks that its peers are still empty.
const PEER_POLL_INTERVAL: Duration = Duration::from_secs(1);
const START_AGAIN: &str = "move the data directories of the waiting nodes (for `ullage node`, only DATA/metad) away and restart them";

#[derive(Debug)]
pub(super) struct PendingRestore {
    source: Box<dyn LateRestore>,
    is_running: AtomicBool,
    failure: OnceLock<String>,
    /// The peers that do not respond, and since when that list is unchanged.
    absence: Mutex<Option<(Vec<String>, Instant)>>,
}

impl PendingRestore {
    pub(super) fn new(source: Box<dyn LateRestore>) -> Self {
        Self {
            source,
            is_running: AtomicBool::new(false),
            failure: OnceLock::new(),
            absence: Mutex::default(),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_running.load(Ordering::Relaxed)
    }

    /// Whether this node restores, or has found all its peers empty. A wait for absent peers may never end, so it does not count.
    pub(super) fn is_under_way(&self) -> bool {
        let has_all_peers = matches!(&*self.absence.lock(), Some((absent, _)) if absent.is_empty());
        has_all_peers || self.is_running()
    }

    /// Returns why the restore failed, which stops the node.
    pub(super) fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }

    /// Runs one step, given that none of the other `peers` has data. Returns what the node is waiting for, if anything.
    pub(super) async fn step(
        &self,
        core: &Core,
        link: &Link,
        first: &[String],
        peers: &[(&String, Result<PeerInfo, Error>)],
    ) -> Result<Option<String>, Error> {
        let mine = &core.config.address;
        let mut members = BTreeMap::from([(core.me.node, BasicNode::new(mine))]);
        let mut absent = Vec::new();
        for (address, response) in peers {
            let node = response
                .as_ref()
                .map_or_else(|_| rand::random(), |peer| peer.node);
            absent.extend(response.is_err().then(|| (*address).clone()));
            if members.insert(node, BasicNode::new(address)).is_some() {
                let reason = "two of the addresses belong to the same node".to_owned();
                return Err(Error::Setting { key: "peers", reason });
            }
        }
        if let Some(obstacle) = self.failure().or_else(|| self.obstacle(mine, first, &absent)) {
            return Ok(Some(obstacle));
        }
        // An absent founder may have adopted this node. A second state under its group's ID could be mixed with the first.
        if core.me.cluster().is_some() && !absent.is_empty() {
            return Ok(Some(format!(
                "waiting for {}, which may have restored the metadata already. If it is lost, {START_AGAIN}",
                absent.join(", ")
            )));
        }
        if core.restored().is_none() {
            self.restore(core, link, first, &absent).await;
            // The peers may have changed meanwhile, so the next step bootstraps.
            return Ok(None);
        }
        if !absent.is_empty() {
            tracing::warn!(target: LOG_TARGET, peers = absent.join(", "), "starting the restored cluster without the peers that do not respond");
        }
        core.adopt(core.me.cluster().unwrap_or(core.data.fresh_cluster()))
            .await?;
        core.bootstrap(members).await?;
        // Raft silently ignores a snapshot from a lower term than its vote, so the restore would repeat forever.
        if !core.initialised().await? {
            let reason = format!("this node has a Raft vote from an interrupted restore; {START_AGAIN}");
            self.failure.get_or_init(|| self.source.error(reason).to_string());
        }
        Ok(None)
    }

    fn obstacle(&self, mine: &str, first: &[String], absent: &[String]) -> Option<String> {
        let mut absence = self.absence.lock();
        absence.take_if(|(before, _)| before.as_slice() != absent);
        let (_, since) = absence.get_or_insert_with(|| (absent.to_vec(), Instant::now()));
        let has_majority = 2 * absent.len() < first.len();
        if !absent.is_empty() && has_majority && !self.source.allows_absent_peers() {
            return Some(format!(
                "waiting for {} before restoring from the vendors, because an unreachable peer may have later writes. If it is lost, \
                 restart the other peers with --restore-without-peers",
                absent.join(", ")
            ));
        }
        if !absent.is_empty() && (!has_majority || since.elapsed() < ABSENT_PEER_TIMEOUT) {
            return Some(format!(
                "waiting for {} before restoring from the vendors; a majority of the peers must be running and empty",
                absent.join(", ")
            ));
        }
        let founder = first.iter().find(|peer| !absent.contains(peer))?;
        (!address::is_same(founder, mine))
            .then(|| format!("waiting for {founder} to restore the metadata from the vendors"))
    }

    async fn restore(&self, core: &Core, link: &Link, first: &[String], absent_peers: &[String]) {
        self.is_running.store(true, Ordering::Relaxed);
        tokio::select! {
            biased;
            () = until_cluster_exists(link, first) => {
                tracing::warn!(target: LOG_TARGET, "a peer has metadata; joining it instead of restoring from the vendors");
            }
            result = self.source.run(&core.states, link, absent_peers) => match result {
                Ok(restored) => *core.restored() = Some(restored),
                Err(error) => {
                    self.failure.get_or_init(|| error.to_string());
                }
            },
        }
        self.is_running.store(false, Ordering::Relaxed);
    }
}

async fn until_cluster_exists(link: &Link, peers: &[String]) {
    loop {
        sleep(PEER_POLL_INTERVAL).await;
        let probes: Vec<_> = peers.iter().map(|address| link.identify(address)).collect();
        if join_all(probes)
            .await
            .iter()
            .flatten()
            .any(|peer| peer.initialised)
        {
            return;
        }
    }
}
