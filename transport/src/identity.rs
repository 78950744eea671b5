//! Service identities, as stated in certificates.

use crate::certificate_authority::{TrustError, unusable};
use std::str::FromStr;
use ullage_model::ids::VendorId;

pub use ullage_protocol::calls::Callers;

/// The identity of a peer. A certificate carries it as its only subject alternative name, a URI:
/// `ullage:metad/<16 hex digits>`, `ullage:gateway/<16 hex digits>` or `ullage:vendor/<16 hex digits>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub enum Identity {
    /// A metadata node, identified by the ID that was generated with its data directory.
    #[display("ullage:metad/{_0:016x}")]
    Metad(u64),
    /// A gateway, identified by a random number chosen per process.
    #[display("ullage:gateway/{_0:016x}")]
    Gateway(u64),
    /// A registered vendor.
    #[display("ullage:vendor/{:016x}", _0.0)]
    Vendor(VendorId),
}

/// The server identity that a client requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub enum Expect {
    /// Any metadata node of the cluster.
    #[display("any metadata node")]
    AnyMetad,
    /// Any gateway of the cluster.
    #[display("any gateway")]
    AnyGateway,
    /// Exactly this service.
    Exactly(Identity),
}

/// The authenticated origin of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Peer {
    /// The caller presented no certificate.
    #[display("a caller without a certificate")]
    Anonymous,
    /// Authenticated by a certificate from this cluster's CA.
    Authenticated(Identity),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid service identity")]
pub struct InvalidIdentity(String);

impl FromStr for Identity {
    type Err = InvalidIdentity;

    /// Accepts exactly the output of `Display`, which has 16 lower-case hex digits.
    fn from_str(text: &str) -> Result<Self, InvalidIdentity> {
        let parse = || {
            let (kind, digits) = text.strip_prefix("ullage:")?.split_once('/')?;
            let number = u64::from_str_radix(digits, 16).ok()?;
            let identity = match kind {
                "metad" => Self::Metad(number),
                "gateway" => Self::Gateway(number),
                "vendor" => Self::Vendor(VendorId(number)),
                _ => return None,
            };
            (identity.to_string() == text).then_some(identity)
        };
        parse().ok_or_else(|| InvalidIdentity(text.chars().take(64).collect()))
    }
}

impl Expect {
    /// Whether `identity` meets this requirement.
    #[must_use]
    pub fn admits(&self, identity: Identity) -> bool {
        match self {
            Self::AnyMetad => matches!(identity, Identity::Metad(_)),
            Self::AnyGateway => matches!(identity, Identity::Gateway(_)),
            Self::Exactly(expected) => *expected == identity,
        }
    }
}

impl Peer {
    /// Whether a route for `callers` allows this peer.
    #[must_use]
    pub const fn is_among(&self, callers: Callers) -> bool {
        callers.includes(match self {
            Self::Anonymous => Callers::NONE,
            Self::Authenticated(Identity::Metad(_)) => Callers::METAD,
            Self::Authenticated(Identity::Gateway(_)) => Callers::GATEWAY,
            Self::Authenticated(Identity::Vendor(_)) => Callers::VENDOR,
        })
    }

    /// Returns the peer's identity if it is authenticated.
    #[must_use]
    pub const fn identity(&self) -> Option<Identity> {
        match self {
            Self::Anonymous => None,
            Self::Authenticated(identity) => Some(*identity),
        }
    }
}

/// Extracts the identity from the certificate `der`, without verifying its signature.
pub(crate) fn of_certificate(der: &[u8]) -> Result<Identity, TrustError> {
    use x509_parser::extensions::GeneralName;
    let what = "invalid certificate";
    let (rest, certificate) =
        x509_parser::parse_x509_certificate(der).map_err(|error| unusable(what, error))?;
    if !rest.is_empty() {
        return Err(unusable(what, "it has trailing bytes"));
    }
    let names = certificate
        .subject_alternative_name()
        .map_err(|error| unusable(what, error))?
        .ok_or_else(|| unusable(what, "it has no subject alternative name"))?;
    match names.value.general_names.as_slice() {
        [GeneralName::URI(uri)] => uri.parse().map_err(|error| unusable(what, error)),
        _ => Err(unusable(
            what,
            "its subject alternative name must be exactly one URI",
        )),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{Callers, Expect, Identity, Peer};
    use ullage_model::ids::VendorId;

    const ALL: [Identity; 3] = [
        Identity::Metad(0xabc),
        Identity::Gateway(u64::MAX),
        Identity::Vendor(VendorId(1)),
    ];

    #[test]
    fn identity_round_trips_and_rejects_malformed_text() {
        for identity in ALL {
            assert_eq!(identity.to_string().parse::<Identity>().unwrap(), identity);
        }
        for text in [
            "",
            "ullage:metad/abc",
            "ullage:metad/0000000000000ABC",
            "ullage:metad/00000000000000abc",
            "ullage:metad/+00000000000abc",
            "ullage:metad/0000000000000abc ",
            "ullage:metads/0000000000000abc",
            "Ullage:metad/0000000000000abc",
            "metad/0000000000000abc",
            "ullage:metad/0000000000000abc/0",
        ] {
            assert!(text.parse::<Identity>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn callers_and_expect_match_only_listed_identities() {
        let peers = ALL.map(Peer::Authenticated);
        let admitted = |callers: Callers| peers.map(|peer| peer.is_among(callers));
        assert_eq!(admitted(Callers::METAD), [true, false, false]);
        assert_eq!(
            admitted(Callers::GATEWAY.and(Callers::VENDOR)),
            [false, true, true]
        );
        assert_eq!(admitted(Callers::ANYONE), [true; 3]);
        assert!(Peer::Anonymous.is_among(Callers::ANYONE));
        assert_eq!(admitted(Callers::NONE), [false; 3]);
        assert!(!Peer::Anonymous.is_among(Callers::NONE));
        let services = Callers::METAD.and(Callers::GATEWAY).and(Callers::VENDOR);
        assert!(!Peer::Anonymous.is_among(services));
        assert_eq!(
            ALL.map(|identity| Expect::AnyMetad.admits(identity)),
            [true, false, false]
        );
        assert_eq!(
            ALL.map(|identity| Expect::Exactly(ALL[2]).admits(identity)),
            [false, false, true]
        );
    }
}
