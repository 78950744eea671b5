//! Explains what would keep an invited vendor from connecting to the cluster.
//!
//! Addresses are evaluated by their form alone. Only the vendor can test a firewall, and a name may resolve differently in its network.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use ullage_protocol::enrol::{InviteReply, VendorPortState};

/// How many names or addresses one warning lists.
const LISTED_MAX: usize = 5;
const PRIVATE_DOMAINS: [&str; 6] = [
    ".local",
    ".localdomain",
    ".internal",
    ".lan",
    ".home.arpa",
    ".svc",
];

/// From where an address can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Machine,
    PrivateNetwork,
    Internet,
}

/// Returns the addresses to which a vendor behind NAT connects.
pub(super) fn addresses(reply: &InviteReply) -> Vec<String> {
    let all: BTreeSet<&String> = reply.token.metad.iter().chain(vendor_ports(reply)).collect();
    all.into_iter().cloned().collect()
}

/// Returns each obstacle with its remedy, in complete sentences.
pub(super) fn warnings(reply: &InviteReply) -> Vec<String> {
    let mut warnings = Vec::new();
    for (scope, vendor, kind) in [
        (Scope::Machine, "on another machine", "loopback"),
        (Scope::PrivateNetwork, "outside your network or VPN", "private"),
    ] {
        if let Some(list) = list(reply.token.metad.iter().filter(|it| scope_of(it) == scope)) {
            warnings.push(format!(
                "A vendor {vendor} cannot reach the metadata service at a {kind} address ({list}). Restart each node with an \
                 `--address` that the vendor can reach (a separate metadata node: `advertise`), update `--peers` if it is set, \
                 and create a new invitation."
            ));
        }
        if let Some(list) = list(vendor_ports(reply).filter(|it| scope_of(it) == scope)) {
            warnings.push(format!(
                "A vendor {vendor} cannot reach a gateway's vendor port at a {kind} address ({list}), which it needs if it is \
                 behind NAT. Change the node's `--address`, or set `--vendor-advertise` to an address that leads to that port."
            ));
        }
    }
    let gateways = reply.gateways.as_deref().unwrap_or_default();
    let named =
        |state: VendorPortState| list(gateways.iter().filter(|it| it.port == state).map(|it| &it.name));
    if let Some(list) = named(VendorPortState::Closed) {
        warnings.push(format!(
            "A vendor behind NAT cannot serve a gateway that has no vendor port ({list}). Restart each with \
             `--vendor-listen :9330 --vendor-advertise HOST:9330`, or set `outsideVendors` in the Helm chart. \
             A node lacks the port only if it was in use, so choose another one there."
        ));
    }
    let mut seen = BTreeSet::new();
    if let Some(list) = list(vendor_ports(reply).filter(|port| !seen.insert(*port))) {
        warnings.push(format!(
            "A vendor behind NAT reaches only one of the gateways that share a vendor port ({list}). Give each its own \
             `--vendor-advertise`."
        ));
    }
    if let Some(list) = named(VendorPortState::Unknown) {
        warnings.push(format!(
            "A vendor behind NAT needs a vendor port on every gateway, but some have not reported to the metadata leader \
             ({list}). If they are running, create another invitation in a few seconds to check them."
        ));
    }
    warnings
}

fn vendor_ports(reply: &InviteReply) -> impl Iterator<Item = &String> {
    reply
        .gateways
        .iter()
        .flatten()
        .filter_map(|gateway| match &gateway.port {
            VendorPortState::Open(address) => Some(address),
            VendorPortState::Closed | VendorPortState::Unknown => None,
        })
}

/// Returns `None` if there are no items.
fn list<'a>(items: impl Iterator<Item = &'a String>) -> Option<String> {
    let items: BTreeSet<&str> = items.map(String::as_str).collect();
    let listed = Vec::from_iter(items.iter().copied().take(LISTED_MAX)).join(", ");
    match items.len() {
        0 => None,
        1..=LISTED_MAX => Some(listed),
        all => Some(format!("{listed} and {} more", all - LISTED_MAX)),
    }
}

fn scope_of(address: &str) -> Scope {
    let is_private = match address.parse::<SocketAddr>().map(|it| it.ip().to_canonical()) {
        Ok(ip) if ip.is_loopback() || ip.is_unspecified() => return Scope::Machine,
        // Carrier-grade NAT and some VPNs use 100.64.0.0/10.
        Ok(IpAddr::V4(ip)) => {
            ip.is_private() || ip.is_link_local() || matches!(ip.octets(), [100, 64..=127, _, _])
        }
        Ok(IpAddr::V6(ip)) => ip.is_unique_local() || ip.is_unicast_link_local(),
        Err(_) => {
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
            let host = host.trim_end_matches('.').to_ascii_lowercase();
            if host.rsplit('.').next() == Some("localhost") {
                return Scope::Machine;
            }
            !host.contains('.') || PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain))
        }
    };
    if is_private {
        Scope::PrivateNetwork
    } else {
        Scope::Internet
    }
}

#[cfg(test)]
mod tests {
    use super::{InviteReply, Scope, VendorPortState, scope_of, warnings};
    use ullage_protocol::enrol::{GatewayPort, JoinToken};

    #[test]
    fn classifies_addresses_by_their_form() {
        for (scope, hosts) in [
            (
                Scope::Machine,
                "127.0.0.2 [::1] [::ffff:127.0.0.1] 0.0.0.0 LocalHost.",
            ),
            (
                Scope::PrivateNetwork,
                "10.0.0.1 100.64.0.1 [fd00::1] nas a.svc.cluster.local.",
            ),
            (Scope::Internet, "203.0.113.1 [2001:db8::1] lan.example.com"),
        ] {
            for host in hosts.split(' ') {
                assert_eq!(scope_of(&format!("{host}:9310")), scope, "{host}");
            }
        }
    }

    #[test]
    fn warns_once_for_each_obstacle() {
        const PUBLIC: &str = "a.example:1";
        let open = |address: &str| VendorPortState::Open(address.to_owned());
        for (metad, second_port, expected) in [
            (PUBLIC, open("b.example:2"), None),
            (
                "10.0.0.1:1",
                open("b.example:2"),
                Some("service at a private address (10.0.0.1:1)"),
            ),
            (PUBLIC, open("b:2"), Some("port at a private address (b:2)")),
            (
                PUBLIC,
                open("a.example:2"),
                Some("share a vendor port (a.example:2)"),
            ),
            (PUBLIC, VendorPortState::Closed, Some("no vendor port (b)")),
            (PUBLIC, VendorPortState::Unknown, Some("leader (b)")),
        ] {
            let gateways = [("a", open("a.example:2")), ("b", second_port)];
            let reply = InviteReply {
                token: JoinToken {
                    authority: [0; 32],
                    metad: vec![metad.to_owned()],
                    secret: [0; 32],
                },
                gateways: Some(
                    gateways
                        .map(|(name, port)| GatewayPort {
                            name: name.to_owned(),
                            port,
                        })
                        .to_vec(),
                ),
            };
            let found = warnings(&reply);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
            assert!(expected.is_none_or(|text| found[0].contains(text)), "{found:?}");
        }
    }
}
