//! The [`Link`] of each peer that a client calls. Measurements outlive connections, because they are needed
//! most when a new connection has to be opened over a congested link.

use super::Target;
use crate::link::Link;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long the link of a peer without connections is remembered after it was last used.
const TTL: Duration = Duration::from_secs(3600);

/// Links by peer, with the time of their last use. All channels to a peer share one link.
#[derive(Debug, Default)]
pub(super) struct Links(Mutex<BTreeMap<Target, (Arc<Link>, Instant)>>);

impl Links {
    /// Returns the link to `target`, or `None` for a new peer.
    pub(super) fn get(&self, target: &Target) -> Option<Arc<Link>> {
        self.0
            .lock()
            .get(&peer_of(target))
            .map(|(link, _)| Arc::clone(link))
    }

    pub(super) fn insert(&self, target: &Target, link: Arc<Link>) {
        self.0.lock().insert(peer_of(target), (link, Instant::now()));
    }

    /// Returns the link to `target`, creating it for a new peer.
    pub(super) fn get_or_create(&self, target: &Target) -> Arc<Link> {
        let peer = peer_of(target);
        let (mut links, now) = (self.0.lock(), Instant::now());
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
        channel: 0,
        ..target.clone()
    }
}
