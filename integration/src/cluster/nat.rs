//! A home router that masquerades one host with nftables and drops all unsolicited inbound packets.
//!
//! The host's private address is in the same /24 as the rest of the test network, but the router lets only the test process
//! reach it. The test can therefore poll the host's health and metrics, while no service of the cluster can connect to it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::network::run;

/// The NAT router in front of a host.
#[derive(Debug)]
pub struct Nat {
    namespace: String,
    public: Mutex<Ipv4Addr>,
    /// The connection tracking zone that holds the current mappings.
    zone: AtomicU16,
}

impl Nat {
    /// Configures a router whose `eth0` faces the bridge and whose `in0` faces the host. `test` is the test's own address.
    pub(super) fn install(namespace: &str, public: Ipv4Addr, test: Ipv4Addr) -> anyhow::Result<Self> {
        let nat = Self {
            namespace: namespace.to_owned(),
            public: Mutex::new(public),
            zone: AtomicU16::new(0),
        };
        nat.address("add", public)?;
        nat.nft(&format!(
            "table ip home {{
                chain zones {{ type filter hook prerouting priority raw; }}
                chain inbound {{ type filter hook input priority filter; policy drop; }}
                chain through {{
                    type filter hook forward priority filter; policy drop;
                    ip saddr {test} accept
                    ct state established,related accept
                    iifname \"in0\" ct state new accept
                }}
                chain outbound {{ type nat hook postrouting priority srcnat; oifname \"eth0\" masquerade; }}
            }}\n"
        ))?;
        // Otherwise a packet in the middle of a forgotten connection would create its mapping again.
        nat.set("nf_conntrack_tcp_loose", 0)?;
        Ok(nat)
    }

    /// Returns the address from which the host's connections appear to come.
    #[must_use]
    pub fn public_address(&self) -> Ipv4Addr {
        *self.public.lock()
    }

    /// Moves the router to an address from [`super::Cluster::unused_address`]. Open connections go silent: neither end is
    /// notified.
    ///
    /// # Errors
    /// If `ip` or `nft` fails.
    pub fn change_public_address(&self, new: Ipv4Addr) -> anyhow::Result<()> {
        let mut public = self.public.lock();
        // In this order, because an interface that loses its last address also loses its routes.
        self.address("add", new)?;
        self.address("del", *public)?;
        *public = new;
        self.expire_mappings()
    }

    /// Forwards a TCP port of the current public address to the same port at `host`.
    ///
    /// # Errors
    /// If `nft` fails.
    pub fn forward_port(&self, host: SocketAddr) -> anyhow::Result<()> {
        let (public, ip, port) = (self.public_address(), host.ip(), host.port());
        self.nft(&format!(
            "add chain ip home forwarded {{ type nat hook prerouting priority dstnat; }}
             flush chain ip home forwarded
             add rule ip home forwarded iifname \"eth0\" ip daddr {public} tcp dport {port} dnat to {ip}
             add rule ip home through ct status dnat accept\n"
        ))
    }

    /// Drops all packets to `address`, as the internet does for an address in a remote private network.
    ///
    /// # Errors
    /// If `nft` fails.
    pub fn block(&self, address: IpAddr) -> anyhow::Result<()> {
        self.nft(&format!("insert rule ip home through ip daddr {address} drop\n"))
    }

    /// Forgets all mappings at once, as a router does when it restarts. Open connections go silent: neither end is notified.
    ///
    /// # Errors
    /// If `nft` fails.
    pub fn expire_mappings(&self) -> anyhow::Result<()> {
        // Switching to an empty zone is atomic, and unlike a flush it needs no additional tool.
        let zone = self.zone.fetch_add(1, Ordering::Relaxed) + 1;
        self.nft(&format!(
            "flush chain ip home zones\nadd rule ip home zones ct zone set {zone}\n"
        ))
    }

    /// Makes the mapping of a TCP connection expire when it is idle for `timeout`, in whole seconds. An open
    /// connection gets the new timeout with its next packet.
    ///
    /// # Errors
    /// If the kernel rejects the setting.
    pub fn set_idle_timeout(&self, timeout: Duration) -> anyhow::Result<()> {
        self.set("nf_conntrack_tcp_timeout_established", timeout.as_secs())
    }

    fn address(&self, action: &str, address: Ipv4Addr) -> anyhow::Result<()> {
        let arguments = ["addr", action, &format!("{address}/32"), "dev", "eth0"];
        run(Some(&self.namespace), "ip", &arguments, "")
    }

    fn nft(&self, rules: &str) -> anyhow::Result<()> {
        run(Some(&self.namespace), "nft", &["-f", "-"], rules)
    }

    fn set(&self, name: &str, value: u64) -> anyhow::Result<()> {
        let path = format!("/proc/sys/net/netfilter/{name}");
        run(Some(&self.namespace), "tee", &[&path], &value.to_string())
    }
}
