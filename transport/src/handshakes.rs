//! Limits the number of handshakes in progress. At the limit, the source address with the most handshakes
//! loses its oldest one. A host that opens connections and sends nothing therefore evicts only its own.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use tokio_util::sync::CancellationToken;

/// Tracks the handshakes in progress and enforces the limit.
#[derive(Debug)]
pub(crate) struct Handshakes {
    limit: usize,
    active: Mutex<ActiveHandshakes>,
}

#[derive(Debug, Default)]
struct ActiveHandshakes {
    next_number: u64,
    count: usize,
    /// Keyed by source, then by sequence number (oldest first). Sources without handshakes are removed.
    sources: BTreeMap<IpAddr, BTreeMap<u64, CancellationToken>>,
}

impl ActiveHandshakes {
    fn remove(&mut self, source: IpAddr, number: u64) -> Option<CancellationToken> {
        let of_source = self.sources.get_mut(&source)?;
        let removed = of_source.remove(&number)?;
        if of_source.is_empty() {
            self.sources.remove(&source);
        }
        self.count -= 1;
        Some(removed)
    }

    fn evict(&mut self) -> Option<CancellationToken> {
        let oldest = self.sources.iter().filter_map(|(source, handshakes)| {
            let (number, _) = handshakes.first_key_value()?;
            Some((std::cmp::Reverse(handshakes.len()), *number, *source))
        });
        let (_, number, source) = oldest.min()?;
        self.remove(source, number)
    }
}

/// One IPv6 host usually has a whole /64 network.
fn source_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

impl Handshakes {
    /// `limit` is raised to 1 if it is 0.
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            limit: limit.max(1),
            active: Mutex::default(),
        }
    }

    /// Registers a handshake with `from`, and evicts another one if there are too many.
    pub(crate) fn begin(&self, from: IpAddr) -> Handshake<'_> {
        let mut active = self.active.lock();
        let (source, number) = (source_of(from), active.next_number);
        active.next_number += 1;
        active.count += 1;
        let eviction = CancellationToken::new();
        let of_source = active.sources.entry(source).or_default();
        of_source.insert(number, eviction.clone());
        if active.count > self.limit
            && let Some(evicted) = active.evict()
        {
            evicted.cancel();
        }
        Handshake {
            all: self,
            source,
            number,
            eviction,
        }
    }
}

/// A handshake that counts as in progress until it is dropped.
#[derive(Debug)]
pub(crate) struct Handshake<'a> {
    all: &'a Handshakes,
    source: IpAddr,
    number: u64,
    eviction: CancellationToken,
}

impl Handshake<'_> {
    /// Returns when this handshake has been evicted.
    pub(crate) async fn evicted(&self) {
        self.eviction.cancelled().await;
    }
}

impl Drop for Handshake<'_> {
    fn drop(&mut self) {
        let mut active = self.all.active.lock();
        active.remove(self.source, self.number);
    }
}
