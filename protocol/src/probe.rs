//! Path probes: datagrams with which a gateway measures the round-trip time and hop count to a vendor. A
//! reply is the same size as its probe, and is sent only if the probe has a cookie that the vendor issued
//! over an authenticated connection.

use serde::{Deserialize, Serialize};

/// The length of a probe and of its reply, in bytes.
pub const PROBE_BYTES: usize = 40;
/// The first bytes of every probe and reply.
const MAGIC: [u8; 4] = *b"ULP1";
/// The minimum time for which a cookie is valid, in ms.
pub const COOKIE_MS: u64 = 600_000;

/// The cookie that a vendor issues to a gateway that may probe it: a keyed digest that only the vendor can
/// compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeCookie(pub [u8; 16]);

/// A probe or its reply. The layout is big-endian: the magic `ULP1`, the kind (1 for a probe, 2 for a reply),
/// the TTL that the probe had left on arrival (replies only; 0 if unknown), 2 zero bytes, the nonce (8
/// bytes), the cookie (16 bytes; zero in a reply) and 8 zero bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// Whether this is a reply rather than a probe.
    pub reply: bool,
    /// The TTL that the probe had left on arrival.
    pub ttl_left: u8,
    /// Chosen by the gateway and echoed by the vendor.
    pub nonce: u64,
    /// Proves that the sender is allowed to probe.
    pub cookie: ProbeCookie,
}

impl Probe {
    #[must_use]
    pub fn encode(&self) -> [u8; PROBE_BYTES] {
        let mut bytes = [0; PROBE_BYTES];
        bytes[..4].copy_from_slice(&MAGIC);
        bytes[4] = if self.reply { 2 } else { 1 };
        bytes[5] = self.ttl_left;
        bytes[8..16].copy_from_slice(&self.nonce.to_be_bytes());
        bytes[16..32].copy_from_slice(&self.cookie.0);
        bytes
    }

    /// Decodes a probe or a reply. Returns `None` for any other datagram.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() != PROBE_BYTES || bytes[..4] != MAGIC || !(1..=2).contains(&bytes[4]) {
            return None;
        }
        let nonce = u64::from_be_bytes(*bytes[8..].first_chunk()?);
        let cookie = ProbeCookie(*bytes[16..].first_chunk()?);
        Some(Self {
            reply: bytes[4] == 2,
            ttl_left: bytes[5],
            nonce,
            cookie,
        })
    }
}

ullage_model::codec::versioned!(ProbeCookie);

#[cfg(test)]
mod tests {
    use super::{PROBE_BYTES, Probe, ProbeCookie};

    #[test]
    fn probe_round_trips_and_malformed_datagrams_are_rejected() {
        let probe = Probe {
            reply: true,
            ttl_left: 61,
            nonce: 0x0123_4567_89ab_cdef,
            cookie: ProbeCookie([7; 16]),
        };
        let bytes = probe.encode();
        assert_eq!(Probe::decode(&bytes), Some(probe));
        assert_eq!(Probe::decode(&bytes[..PROBE_BYTES - 1]), None);
        for (at, value) in [(0, b'X'), (4, 0), (4, 3)] {
            let mut other = bytes;
            other[at] = value;
            assert_eq!(Probe::decode(&other), None, "byte {at} = {value}");
        }
    }
}
