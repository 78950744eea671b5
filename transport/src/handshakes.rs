//! Bounds the number of handshakes in progress. When the bound is reached, the source address with the most handshakes
//! loses its oldest one. So a host that opens connections and sends nothing displaces only its own.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};
use tokio_util::sync::CancellationToken;

/// At most so many handshakes at a time.
#[derive(Debug)]
pub(crate) struct Handshakes {
    most: usize,
    under_way: Mutex<UnderWay>,
}

#[derive(Debug, Default)]
struct UnderWay {
    begun: u64,
    count: usize,
    /// By source, then by number, which is oldest first. No source is empty.
    sources: BTreeMap<IpAddr, BTreeMap<u64, CancellationToken>>,
}

impl UnderWay {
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
    /// None yet, at most `most` (at least one).
    pub(crate) fn new(most: usize) -> Self {
        Self {
            most: most.max(1),
            under_way: Mutex::default(),
        }
    }

    /// Adds a handshake with `from`, and cancels another one if there are too many.
    pub(crate) fn begin(&self, from: IpAddr) -> Handshake<'_> {
        let mut under_way = self.under_way.lock().unwrap_or_else(PoisonError::into_inner);
        let (source, number) = (source_of(from), under_way.begun);
        under_way.begun += 1;
        under_way.count += 1;
        let give_way = CancellationToken::new();
        let of_source = under_way.sources.entry(source).or_default();
        of_source.insert(number, give_way.clone());
        if under_way.count > self.most
            && let Some(evicted) = under_way.evict()
        {
            evicted.cancel();
        }
        Handshake {
            all: self,
            source,
            number,
            give_way,
        }
    }
}

/// A handshake under way, until dropped.
#[derive(Debug)]
pub(crate) struct Handshake<'a> {
    all: &'a Handshakes,
    source: IpAddr,
    number: u64,
    give_way: CancellationToken,
}

impl Handshake<'_> {
    /// Ends when this handshake is to give way.
    pub(crate) async fn gives_way(&self) {
        self.give_way.cancelled().await;
    }
}

impl Drop for Handshake<'_> {
    fn drop(&mut self) {
        let mut under_way = self.all.under_way.lock().unwrap_or_else(PoisonError::into_inner);
        under_way.remove(self.source, self.number);
    }
}
