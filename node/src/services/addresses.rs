//! Rejects addresses that are well-formed but cannot work. The checks use no DNS and open no socket, so `--check-config` gives the
//! same result beside a running service.

use crate::BadConfiguration;
use std::net::{IpAddr, SocketAddr};
use ullage_gateway::config::GatewayConfig;
use ullage_metad::config::MetadFile;
use ullage_model::address::is_same;
use ullage_vendor_agent::Config as AgentConfig;

/// Checks that `address` is HOST:PORT.
///
/// # Errors
/// `BadConfiguration`, naming the setting.
pub fn check_address(name: &str, address: &str) -> Result<(), BadConfiguration> {
    let parts = address.rsplit_once(':');
    match parts.map(|(host, port)| {
        (
            host.is_empty() || host.contains([' ', ',', ';', '/']),
            port.parse::<u16>(),
        )
    }) {
        Some((false, Ok(_))) => Ok(()),
        _ => Err(BadConfiguration(format!("{name} = {address:?} is not HOST:PORT"))),
    }
}

pub fn check_metad(config: &MetadFile) -> Result<(), BadConfiguration> {
    check_dialled("advertise", config.advertised())?;
    for peer in &config.peers {
        check_dialled("peers", peer)?;
        reject_wildcard("peers", peer)?;
    }
    check_listeners(&[("listen", &config.listen), ("admin_listen", &config.admin_listen)])
}

pub fn check_agent(config: &AgentConfig) -> Result<(), BadConfiguration> {
    let listeners = [
        ("listen", config.listen.as_str()),
        ("admin_listen", config.admin_listen.as_str()),
    ];
    for (name, address) in listeners
        .into_iter()
        .chain([("advertise", config.advertise.as_str())])
    {
        if !address.is_empty() {
            check_address(name, address)?;
        }
    }
    config
        .metad
        .iter()
        .try_for_each(|it| check_dialled("metad", it))?;
    if config.outbound_only {
        return Ok(());
    }
    check_advertised("advertise", &config.advertise, &config.metad)?;
    check_listeners(&listeners)
}

/// `others` has the names and addresses of the other services' listeners in the same process.
pub fn check_gateway(config: &GatewayConfig, others: &[(&str, &str)]) -> Result<(), BadConfiguration> {
    config
        .metad
        .iter()
        .try_for_each(|it| check_dialled("metad", it))?;
    check_advertised("vendor_advertise", &config.vendor_advertise, &config.metad)?;
    let (s3, admin) = (config.listen.to_string(), config.admin_listen.to_string());
    let vendor = config.vendor_listen.map(|it| it.to_string());
    let mut listeners = vec![("listen", s3.as_str()), ("admin_listen", admin.as_str())];
    listeners.extend(vendor.as_deref().map(|it| ("vendor_listen", it)));
    listeners.extend_from_slice(others);
    check_listeners(&listeners)
}

/// Checks an address to which a service connects.
pub fn check_dialled(name: &str, address: &str) -> Result<(), BadConfiguration> {
    check_address(name, address)?;
    match fixed_port(address) {
        Some(_) => Ok(()),
        None => Err(BadConfiguration(format!(
            "{name} = {address}: nothing can connect to port 0; specify the port on which the service listens"
        ))),
    }
}

fn check_advertised(name: &str, address: &str, metad: &[String]) -> Result<(), BadConfiguration> {
    if address.is_empty() {
        return Ok(());
    }
    check_dialled(name, address)?;
    // A connection to a wildcard address reaches the local machine, which works if the whole cluster runs there.
    let is_local = |it: &String| {
        it.starts_with("localhost:") || ip(it).is_some_and(|ip| ip.is_loopback() || ip.is_unspecified())
    };
    if metad.iter().all(is_local) {
        return Ok(());
    }
    reject_wildcard(name, address)
}

fn reject_wildcard(name: &str, address: &str) -> Result<(), BadConfiguration> {
    if ip(address).is_some_and(|ip| ip.is_unspecified()) {
        return Err(BadConfiguration(format!(
            "{name} = {address}: other machines cannot connect to a wildcard address; specify a host name or IP address that they can reach"
        )));
    }
    Ok(())
}

fn check_listeners(listeners: &[(&str, &str)]) -> Result<(), BadConfiguration> {
    for (index, (name, address)) in listeners.iter().enumerate() {
        if let Some((other_name, other)) = listeners[..index]
            .iter()
            .find(|(_, other)| overlap(address, other))
        {
            return Err(BadConfiguration(format!(
                "{other_name} ({other}) and {name} ({address}) use the same port: give each its own port"
            )));
        }
    }
    Ok(())
}

/// `[::]` covers both address families, and `0.0.0.0` only IPv4.
fn overlap(one: &str, other: &str) -> bool {
    let covers = |wide: &str, narrow: &str| {
        ip(wide).is_some_and(|wide| {
            wide.is_unspecified() && (wide.is_ipv6() || ip(narrow).is_some_and(|it| it.is_ipv4()))
        })
    };
    fixed_port(one).is_some()
        && fixed_port(one) == fixed_port(other)
        && (is_same(one, other) || covers(one, other) || covers(other, one))
}

fn ip(address: &str) -> Option<IpAddr> {
    address.parse::<SocketAddr>().ok().map(|it| it.ip())
}

/// Returns `None` for port 0, with which a listener gets any free port.
fn fixed_port(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok().filter(|port| *port != 0)
}
