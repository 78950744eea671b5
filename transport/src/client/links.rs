//! The [`Link`] of each peer that a client calls. Measurements outlive connections, because they are needed most when a
//! new connection has to be made over a congested line.

use super::Target;
use crate::link::Link;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long the link of a peer without connections is remembered after it was last used.
const TTL: Duration = Duration::from_secs(3600);

/// Links by peer, with the time of their last use. All lanes to a peer share one.
#[derive(Debug, Default)]
pub(super) struct Links(Mutex<BTreeMap<Target, (Arc<Link>, Instant)>>);

impl Links {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Target, (Arc<Link>, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The link to `target`, unless the peer is new.
    pub(super) fn known(&self, target: &Target) -> Option<Arc<Link>> {
        self.lock()
            .get(&peer_of(target))
            .map(|(link, _)| Arc::clone(link))
    }

    /// Stores `link` as the link to `target`.
    pub(super) fn remember(&self, target: &Target, link: Arc<Link>) {
        self.lock().insert(peer_of(target), (link, Instant::now()));
    }

    /// The link to `target`, which is created if the peer is new.
    pub(super) fn of(&self, target: &Target) -> Arc<Link> {
        let peer = peer_of(target);
        let (mut links, now) = (self.lock(), Instant::now());
        if !links.contains_key(&peer) {
            links.retain(|_, (link, used)| Arc::strong_count(link) > 1 || now - *used < TTL);
        }
        let (link, used) = links.entry(peer).or_insert_with(|| (Arc::default(), now));
        *used = now;
        Arc::clone(link)
    }
}

fn peer_of(target: &Target) -> Target {
    Target {
        lane: 0,
        ..target.clone()
    }
}
