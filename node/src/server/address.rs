//! The address of a node. Its services listen at fixed offsets from one port, so a single setting places all of them.

use crate::BadConfiguration;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _};
use ullage_model::address;

/// With this port, every service has the default ports of its own command.
const DEFAULT_PORT: u16 = 9310;
/// Leaves space for every offset.
const PORT_MAX: u16 = 65_000;

pub(crate) const METAD: u16 = 0;
pub(super) const METAD_HEALTH: u16 = 1;
pub(super) const VENDOR: u16 = 10;
pub(super) const VENDOR_HEALTH: u16 = 11;
/// The gateway's port for outbound-only vendors.
pub(super) const VENDOR_PORT: u16 = 20;
/// Vendor N of a former standalone store listens at this offset plus N.
pub(super) const STANDALONE_VENDORS: u16 = 90;

#[derive(Clone, Debug)]
pub(crate) struct NodeAddress {
    /// A name or an IP address, without brackets.
    host: String,
    port: u16,
}

impl NodeAddress {
    /// Parses `HOST` or `HOST:PORT`. `flag` is used in the error.
    pub(crate) fn parse(flag: &str, text: &str) -> Result<Self, BadConfiguration> {
        let invalid = |reason: &str| BadConfiguration(format!("{flag} {text}: {reason}"));
        let text = address::parse_tls(text.trim()).map_err(|reason| invalid(&reason))?;
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !text.ends_with(']') && text.parse::<Ipv6Addr>().is_err() => {
                (host, port.parse().ok())
            }
            _ => (text, Some(DEFAULT_PORT)),
        };
        let port = port.filter(|port| (1..=PORT_MAX).contains(port));
        let port = port.ok_or_else(|| invalid(&format!("the port must be between 1 and {PORT_MAX}")))?;
        let host = host.trim_matches(['[', ']']);
        let is_valid = match host.parse::<IpAddr>() {
            Ok(ip) => !ip.is_unspecified(),
            Err(_) => {
                !host.is_empty()
                    && host
                        .chars()
                        .all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
            }
        };
        if !is_valid {
            return Err(invalid(
                "expected the host name or IP address at which other nodes reach the machine",
            ));
        }
        Ok(Self {
            host: host.to_ascii_lowercase(),
            port,
        })
    }

    /// Returns HOST:PORT of the service at `offset`.
    pub(crate) fn of(&self, offset: u16) -> String {
        self.with_port(self.port + offset)
    }

    pub(super) fn host(&self) -> &str {
        &self.host
    }

    pub(super) fn with_port(&self, port: u16) -> String {
        address::with_ipv6_brackets(format!("{}:{port}", self.host))
    }

    /// Returns the same ports on the address to listen on. A host name may resolve to loopback on its own machine, so it is not used.
    pub(super) fn bound_to(&self, bind: Option<IpAddr>) -> Self {
        let for_name = if self.host == "localhost" {
            Ipv4Addr::LOCALHOST
        } else {
            Ipv4Addr::UNSPECIFIED
        };
        let ip = bind.or(self.host.parse().ok()).unwrap_or(for_name.into());
        Self {
            host: ip.to_string(),
            port: self.port,
        }
    }

    /// Returns `::` if the host is a name at which other machines cannot reach an IPv4 listener. A name that does not resolve yet is
    /// assumed to be for IPv4.
    pub(super) fn ipv6_wildcard(&self) -> Option<IpAddr> {
        if self.host.parse::<IpAddr>().is_ok() {
            return None;
        }
        let resolved = (self.host.as_str(), self.port).to_socket_addrs().ok()?;
        let mut external = resolved.filter(|at| !at.ip().is_loopback()).peekable();
        (external.peek().is_some() && external.all(|at| at.is_ipv6())).then_some(Ipv6Addr::UNSPECIFIED.into())
    }

    /// Returns a vendor name that is unique if the address is.
    pub(super) fn name(&self) -> String {
        match self.port {
            DEFAULT_PORT => self.host.clone(),
            port => format!("{}-{port}", self.host),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeAddress, VENDOR};

    #[test]
    fn derives_advertised_and_listen_addresses() {
        for (text, advertised, listen) in [
            ("10.0.0.1", "10.0.0.1:9320", "10.0.0.1:9320"),
            (" https://Store-1:8000", "store-1:8010", "0.0.0.0:8010"),
            ("localhost", "localhost:9320", "127.0.0.1:9320"),
            ("fd00::1", "[fd00::1]:9320", "[fd00::1]:9320"),
            ("[fd00::1]", "[fd00::1]:9320", "[fd00::1]:9320"),
            ("[::1]:8000", "[::1]:8010", "[::1]:8010"),
        ] {
            let address = NodeAddress::parse("--address", text).expect(text);
            assert_eq!(address.of(VENDOR), advertised);
            assert_eq!(address.bound_to(None).of(VENDOR), listen);
        }
        for text in ["", ":9310", "0.0.0.0", "a b", "a:0", "a:65535", "a:b", "http://a"] {
            assert!(NodeAddress::parse("--address", text).is_err(), "{text}");
        }
    }
}
