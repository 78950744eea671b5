//! Derives the port at which vendors behind NAT connect to a node's gateway.
//!
//! A port that the operator has configured must work. The default port is optional, because earlier releases left it to other
//! programs, including other nodes on the same machine.

use super::address::{METAD, METAD_HEALTH, NodeAddress, VENDOR, VENDOR_HEALTH, VENDOR_PORT};
use ullage_gateway::OptionalVendorPort;
use ullage_gateway::config::GatewayConfig;

/// Completes the settings of `gateway` if it has either of them. Otherwise returns the default port, unless a peer needs it.
pub(super) fn resolve(
    gateway: &mut GatewayConfig,
    address: &NodeAddress,
    bound: &NodeAddress,
) -> anyhow::Result<Option<OptionalVendorPort>> {
    match (gateway.vendor_listen, gateway.vendor_advertise.is_empty()) {
        (None, true) => {
            let advertise = address.of(VENDOR_PORT);
            for peer in &gateway.metad {
                let peer = NodeAddress::parse("--peers", peer)?;
                if [METAD, METAD_HEALTH, VENDOR, VENDOR_HEALTH]
                    .iter()
                    .any(|offset| peer.of(*offset) == advertise)
                {
                    return Ok(None);
                }
            }
            let listen = bound.of(VENDOR_PORT);
            return Ok(Some(OptionalVendorPort { listen, advertise }));
        }
        (None, false) => gateway.vendor_listen = Some(bound.of(VENDOR_PORT).parse()?),
        (Some(listen), true) if listen.ip().is_unspecified() => {
            gateway.vendor_advertise = address.with_port(listen.port());
        }
        (Some(_), _) => {}
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::{GatewayConfig, NodeAddress, resolve};

    #[test]
    fn completes_settings_and_leaves_the_ports_of_peers_free() -> anyhow::Result<()> {
        let address = NodeAddress::parse("--address", "a")?;
        for (listen, advertise, peer, expected) in [
            ("", "", "b:9330", "optional 0.0.0.0:9330 a:9330"),
            ("", "", "a:9330", "none"),
            ("", "router:1", "b:9310", "0.0.0.0:9330 router:1"),
            ("[::]:2", "", "b:9310", "[::]:2 a:2"),
        ] {
            let mut gateway = GatewayConfig {
                vendor_listen: listen.parse().ok(),
                vendor_advertise: advertise.to_owned(),
                metad: vec![peer.to_owned()],
                ..GatewayConfig::default()
            };
            let optional = resolve(&mut gateway, &address, &address.bound_to(None))?;
            let found = match (optional, gateway.vendor_listen) {
                (Some(port), _) => format!("optional {} {}", port.listen, port.advertise),
                (None, Some(listen)) => format!("{listen} {}", gateway.vendor_advertise),
                (None, None) => "none".to_owned(),
            };
            assert_eq!(found, expected);
        }
        Ok(())
    }
}
