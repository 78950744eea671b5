//! The network of a test cluster. Each service has its own IP address, either on loopback or in a network
//! namespace behind a bridge. All services can therefore use their standard ports, and none has to wait for a
//! port that an outgoing connection happens to occupy.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::process::Command;
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, bail, ensure};

use super::link::{self, Counters, EmulatedLink, LinkBytes};
use super::nat::Nat;
use crate::clients::find;

/// Where services run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Placement {
    /// All services share the test's network namespace, each with its own loopback address. Needs no
    /// privileges.
    #[default]
    Loopback,
    /// Each service has its own network namespace, attached to a bridge, so that packets between services can
    /// be dropped, throttled and routed. Needs root.
    Namespaces,
}

impl Placement {
    /// Returns the reason why this placement cannot be used on this machine, if any, for
    /// [`crate::clients::skip`].
    #[must_use]
    pub fn unavailable(self) -> Option<String> {
        if self == Self::Loopback {
            return None;
        }
        if !rustix::process::geteuid().is_root() {
            return Some("network namespaces need root".to_owned());
        }
        let missing: Vec<_> = ["ip", "nft", "tc"]
            .into_iter()
            .filter(|tool| tool_path(tool).is_none())
            .collect();
        if !missing.is_empty() {
            return Some(format!(
                "{} not installed (`make test-tools` installs iproute2 and nftables)",
                missing.join(", ")
            ));
        }
        // Root in a container may still be unable to create namespaces. Probe only once, because the tests in
        // one process run concurrently.
        static PROBE_RESULT: OnceLock<Option<String>> = OnceLock::new();
        let probe = || {
            let name = format!("ullage-try-{}", std::process::id());
            let result = ip(&["netns", "add", &name]).and_then(|()| ip(&["netns", "del", &name]));
            result.err().map(|error| format!("{error:#}"))
        };
        PROBE_RESULT.get_or_init(probe).clone()
    }
}

/// The network location of one service.
#[derive(Clone, Debug)]
pub struct Host {
    pub ip: Ipv4Addr,
    /// `None` on loopback.
    namespace: Option<String>,
    /// The bridge interface that leads to this host. `None` on loopback.
    bridge_port: Option<String>,
    /// The counters of the host's emulated link, if it has one.
    link: Option<Arc<Counters>>,
    /// The host's NAT router, if it has one.
    nat: Option<Arc<Nat>>,
}

impl Host {
    /// Returns the socket address of `port` on this host.
    #[must_use]
    pub fn at(&self, port: u16) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(self.ip), port)
    }

    /// Returns the command prefix that runs a program on this host: `ip netns exec`, or nothing on loopback.
    #[must_use]
    pub fn wrapper(&self) -> Vec<String> {
        match &self.namespace {
            None => Vec::new(),
            Some(name) => ["ip", "netns", "exec", name].map(str::to_owned).to_vec(),
        }
    }

    /// Returns a command that runs `program` on this host.
    #[must_use]
    pub fn command(&self, program: &std::path::Path) -> Command {
        crate::daemon::isolated_command(&self.wrapper(), program)
    }

    /// As [`Host::command`], but the program sees the test's later mounts, which `ip netns exec` may hide.
    pub fn command_with_shared_mounts(&self, program: &std::path::Path) -> anyhow::Result<Command> {
        let network = format!("--net=/var/run/netns/{}", self.namespace()?);
        let wrapper = ["nsenter".to_owned(), network];
        Ok(crate::daemon::isolated_command(&wrapper, program))
    }

    /// Returns the bytes that the host's emulated link has carried so far.
    ///
    /// # Errors
    /// If the host has no emulated link.
    pub fn link_bytes(&self) -> anyhow::Result<LinkBytes> {
        Ok(self
            .link
            .as_ref()
            .context("the host has no emulated link")?
            .read())
    }

    /// Returns the host's NAT router.
    ///
    /// # Errors
    /// If the host is not behind NAT.
    pub fn nat(&self) -> anyhow::Result<&Nat> {
        self.nat.as_deref().context("the host is not behind NAT")
    }

    fn namespace(&self) -> anyhow::Result<&str> {
        let name = self.namespace.as_deref();
        name.context("this operation needs Placement::Namespaces")
    }

    /// Drops outgoing packets to `other`, incoming packets from `other`, or both. Rules accumulate until
    /// [`Host::heal`] is called.
    ///
    /// # Errors
    /// If the host has no namespace, or `nft` fails.
    pub fn cut(&self, other: &Self, direction: Direction) -> anyhow::Result<()> {
        let other = other.ip;
        let mut rules = String::from(
            "add table ip cut\n\
             add chain ip cut out { type filter hook output priority 0; }\n\
             add chain ip cut in { type filter hook input priority 0; }\n",
        );
        if direction != Direction::In {
            rules += &format!("add rule ip cut out ip daddr {other} drop\n");
        }
        if direction != Direction::Out {
            rules += &format!("add rule ip cut in ip saddr {other} drop\n");
        }
        self.run_with("nft", &["-f", "-"], &rules)
    }

    /// Removes all rules that [`Host::cut`] added on this host.
    ///
    /// # Errors
    /// If the host has no namespace, or `nft` fails.
    pub fn heal(&self) -> anyhow::Result<()> {
        self.run_with("nft", &["-f", "-"], "add table ip cut\ndelete table ip cut\n")
    }

    /// Limits the host's bandwidth in each direction, or removes the limit if `limit` is `None`. It uses a
    /// token bucket, which kernels without netem also support.
    ///
    /// # Errors
    /// If the host has no namespace, or `tc` fails.
    pub fn limit(&self, limit: Option<BandwidthLimit>) -> anyhow::Result<()> {
        let namespace = Some(self.namespace()?);
        let bridge_port = self
            .bridge_port
            .as_deref()
            .context("the host has no bridge port")?;
        for (namespace, device) in [(namespace, "eth0"), (None, bridge_port)] {
            let rate = limit.map(|limit| format!("{}bit", limit.bytes_per_second * 8));
            let arguments = match &rate {
                None => vec!["qdisc", "del", "dev", device, "root"],
                Some(rate) => {
                    let bucket = ["tbf", "rate", rate, "burst", "64kb", "latency", "400ms"];
                    [&["qdisc", "replace", "dev", device, "root"], &bucket[..]].concat()
                }
            };
            run(namespace, "tc", &arguments, "")?;
        }
        Ok(())
    }

    /// Returns the bytes that the host has sent to other hosts so far, including packet headers.
    ///
    /// # Errors
    /// If the host has no namespace, or the counter cannot be read.
    pub fn sent_bytes(&self) -> anyhow::Result<u64> {
        let mut command = Command::new(tool_path("ip").context("ip is not installed")?);
        command.args([
            "netns",
            "exec",
            self.namespace()?,
            "cat",
            "/sys/class/net/eth0/statistics/tx_bytes",
        ]);
        let output = command.output().context("read the tx_bytes counter")?;
        let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        text.parse()
            .with_context(|| format!("invalid tx_bytes counter: {text:?}"))
    }

    /// Runs a network tool in the namespace.
    fn run_with(&self, tool: &str, arguments: &[&str], input: &str) -> anyhow::Result<()> {
        run(Some(self.namespace()?), tool, arguments, input)
    }
}

/// The direction of the packets to drop, relative to the host that drops them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Out,
    In,
    Both,
}

/// A bandwidth limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BandwidthLimit {
    pub bytes_per_second: u64,
}

/// The network of one cluster, with up to 200 hosts. Dropping it deletes its namespaces and its bridge.
pub struct Network {
    placement: Placement,
    /// The first three bytes of all addresses.
    prefix: [u8; 3],
    hosts: u8,
    namespaces: Vec<String>,
    // Stays bound while the prefix is in use, so that concurrent tests, including those in other processes,
    // pick another prefix.
    _guard: TcpListener,
}

/// The possible second bytes of a prefix. 198.18.0.0/15 is reserved for network testing (RFC 2544), and
/// loopback prefixes in 127/8 use the same second bytes.
const SECOND_BYTES: [u8; 2] = [18, 19];
/// The port of the listener that marks a prefix as in use.
const GUARD_PORT: u16 = 9309;
/// The last address byte of the test process on the bridge, and of the guard listener.
const OWN_HOST: u8 = 254;
/// The last address byte of the first router.
const FIRST_ROUTER: u8 = 201;

impl Network {
    /// Creates a network with a prefix that no other test is using.
    ///
    /// # Errors
    /// If no prefix is free, or the bridge cannot be created.
    pub fn new(placement: Placement) -> anyhow::Result<Self> {
        let start: u16 = rand::random();
        for step in 0..512 {
            let number = start.wrapping_add(step) % 512;
            let [high, third] = number.to_be_bytes();
            let second = SECOND_BYTES[usize::from(high)];
            let guard = Ipv4Addr::new(127, second, third, OWN_HOST);
            let Ok(guard) = TcpListener::bind((guard, GUARD_PORT)) else {
                continue;
            };
            let first = if placement == Placement::Loopback {
                127
            } else {
                198
            };
            let network = Self {
                placement,
                prefix: [first, second, third],
                hosts: 0,
                namespaces: Vec::new(),
                _guard: guard,
            };
            if placement == Placement::Namespaces {
                network.create_bridge()?;
            }
            return Ok(network);
        }
        bail!("all 512 test networks are in use")
    }

    /// Adds a host that is `routers` hops behind the bridge. On loopback, `routers` must be 0.
    pub fn add(&mut self, routers: u8) -> anyhow::Result<Host> {
        let ip = self.unused_address()?;
        let (namespace, bridge_port) = match self.placement {
            Placement::Loopback => {
                ensure!(routers == 0, "routers need Placement::Namespaces");
                (None, None)
            }
            Placement::Namespaces => (
                Some(self.create_host(ip, routers)?),
                Some(self.name("v", self.hosts)),
            ),
        };
        Ok(Host {
            ip,
            namespace,
            bridge_port,
            link: None,
            nat: None,
        })
    }

    /// Adds a host behind a home router, with an emulated link between the two, NAT on the router, or both.
    ///
    /// # Errors
    /// If the network does not use namespaces, or the host cannot be set up.
    pub fn add_behind_router(&mut self, link: Option<EmulatedLink>, nat: bool) -> anyhow::Result<Host> {
        ensure!(
            self.placement == Placement::Namespaces,
            "emulated links and NAT need Placement::Namespaces"
        );
        let address = self.unused_address()?;
        let number = self.hosts;
        let host = self.create_namespace("h", number)?;
        let router = self.create_namespace("r", number)?;
        let link = if let Some(link) = link {
            let host_end = tun(&self.name("t", number), &host, "eth0")?;
            let router_end = tun(&self.name("u", number), &router, "in0")?;
            Some(Arc::new(link::connect(link, host_end, router_end)?))
        } else {
            veth(&host, "eth0", &router, "in0")?;
            None
        };
        self.forward_to(&router, FIRST_ROUTER, address)?;
        self.bring_up(&host, address, true)?;
        let bridge_port = self.name("v", number);
        veth_to_test_namespace(&bridge_port, &router)?;
        ip(&["link", "set", &bridge_port, "master", &self.name("b", 0), "up"])?;
        self.bring_up(&router, address, false)?;
        let nat = if nat {
            let public = self.unused_address()?;
            Some(Arc::new(Nat::install(&router, public, self.own_address())?))
        } else {
            None
        };
        Ok(Host {
            ip: address,
            namespace: Some(host),
            bridge_port: Some(bridge_port),
            link,
            nat,
        })
    }

    /// Reserves an address that no host has.
    ///
    /// # Errors
    /// If none is left.
    pub fn unused_address(&mut self) -> anyhow::Result<Ipv4Addr> {
        ensure!(
            self.hosts < FIRST_ROUTER - 1,
            "a test network is limited to 200 hosts"
        );
        self.hosts += 1;
        Ok(self.address(self.hosts))
    }

    /// Returns the address at which hosts reach the test process.
    #[must_use]
    pub fn own_address(&self) -> Ipv4Addr {
        self.address(OWN_HOST)
    }

    fn address(&self, host: u8) -> Ipv4Addr {
        let [a, b, c] = self.prefix;
        Ipv4Addr::new(a, b, c, host)
    }

    /// Names are short because Linux limits interface names to 15 bytes.
    fn name(&self, kind: &str, number: u8) -> String {
        let [_, second, third] = self.prefix;
        format!("ul{second}-{third}{kind}{number}")
    }

    fn create_bridge(&self) -> anyhow::Result<()> {
        let bridge = self.name("b", 0);
        // Delete any bridge that a killed test left behind.
        let _ = ip(&["link", "del", &bridge]);
        ip(&["link", "add", &bridge, "type", "bridge", "forward_delay", "0"])?;
        let own = format!("{}/24", self.address(OWN_HOST));
        ip(&["addr", "add", &own, "dev", &bridge])?;
        ip(&["link", "set", &bridge, "up"])
    }

    fn create_namespace(&mut self, kind: &str, number: u8) -> anyhow::Result<String> {
        let name = self.name(kind, number);
        // Delete any namespace that a killed test left behind.
        let _ = ip(&["netns", "del", &name]);
        ip(&["netns", "add", &name])?;
        self.namespaces.push(name.clone());
        run(Some(&name), "ip", &["link", "set", "lo", "up"], "")?;
        Ok(name)
    }

    /// Creates a namespace with `ip` on `eth0`, attached to the bridge either directly or through `routers`
    /// forwarding namespaces. The routers use proxy ARP for the addresses behind them, so the hosts need no
    /// routes.
    fn create_host(&mut self, ip: Ipv4Addr, routers: u8) -> anyhow::Result<String> {
        let number = ip.octets()[3];
        let host = self.create_namespace("h", number)?;
        let bridge = self.name("b", 0);
        let outer = self.name("v", number);
        let mut inner = host.clone();
        for router in 0..routers {
            // The first router is next to the host. Each subsequent one is inserted between the previous
            // router and the bridge.
            let index = FIRST_ROUTER
                .checked_add(router)
                .filter(|index| *index < OWN_HOST)
                .context("too many routers in a row")?;
            let name = self.create_namespace(&format!("r{number}-"), index)?;
            veth(&inner, "eth0", &name, "in0")?;
            self.forward_to(&name, index, ip)?;
            self.bring_up(&inner, ip, inner == host)?;
            inner = name;
        }
        veth_to_test_namespace(&outer, &inner)?;
        self::ip(&["link", "set", &outer, "master", &bridge, "up"])?;
        self.bring_up(&inner, ip, inner == host)?;
        Ok(host)
    }

    /// Configures a namespace as a router that reaches `host` through `in0`. `index` is the last byte of the
    /// router's address.
    fn forward_to(&self, router: &str, index: u8, host: Ipv4Addr) -> anyhow::Result<()> {
        set_sysctl(router, "ip_forward", "1")?;
        set_sysctl(router, "conf/all/rp_filter", "0")?;
        enable_proxy_arp(router, "in0")?;
        let own = format!("{}/32", self.address(index));
        run(Some(router), "ip", &["addr", "add", &own, "dev", "in0"], "")?;
        run(Some(router), "ip", &["link", "set", "in0", "up"], "")?;
        run(
            Some(router),
            "ip",
            &["route", "add", &host.to_string(), "dev", "in0"],
            "",
        )
    }

    /// Brings up `eth0` in a namespace, either with the host's address or as a router's interface towards the
    /// bridge.
    fn bring_up(&self, namespace: &str, address: Ipv4Addr, is_host: bool) -> anyhow::Result<()> {
        let network = format!("{}/24", self.address(0));
        if is_host {
            let address = format!("{address}/24");
            run(
                Some(namespace),
                "ip",
                &["addr", "add", &address, "dev", "eth0"],
                "",
            )?;
            return run(Some(namespace), "ip", &["link", "set", "eth0", "up"], "");
        }
        enable_proxy_arp(namespace, "eth0")?;
        run(Some(namespace), "ip", &["link", "set", "eth0", "up"], "")?;
        run(
            Some(namespace),
            "ip",
            &["route", "add", &network, "dev", "eth0"],
            "",
        )
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for name in &self.namespaces {
            // Deleting a namespace deletes its end of each veth pair, which also deletes the other end.
            if let Err(error) = ip(&["netns", "del", name]) {
                println!("{error:#}");
            }
        }
        if self.placement == Placement::Namespaces
            && let Err(error) = ip(&["link", "del", &self.name("b", 0)])
        {
            println!("{error:#}");
        }
    }
}

/// Creates a veth pair between two namespaces, with both ends down.
fn veth(one: &str, one_name: &str, other: &str, other_name: &str) -> anyhow::Result<()> {
    ip(&[
        "link", "add", one_name, "netns", one, "type", "veth", "peer", "name", other_name, "netns", other,
    ])
}

/// Creates a TUN device under a temporary name and moves it into a namespace, where it is called `name`.
fn tun(temporary: &str, namespace: &str, name: &str) -> anyhow::Result<std::fs::File> {
    let device = link::open_tun(temporary)?;
    // The kernel's queue is long so that only the link's own queue drops packets.
    ip(&[
        "link",
        "set",
        temporary,
        "netns",
        namespace,
        "name",
        name,
        "txqueuelen",
        "10000",
    ])?;
    Ok(device)
}

/// Creates a veth pair between `outer` in the test's namespace and `eth0` in another namespace.
fn veth_to_test_namespace(outer: &str, namespace: &str) -> anyhow::Result<()> {
    let _ = ip(&["link", "del", outer]);
    ip(&[
        "link", "add", outer, "type", "veth", "peer", "name", "eth0", "netns", namespace,
    ])
}

/// Sets an IPv4 sysctl in a namespace.
fn set_sysctl(namespace: &str, name: &str, value: &str) -> anyhow::Result<()> {
    run(
        Some(namespace),
        "tee",
        &[&format!("/proc/sys/net/ipv4/{name}")],
        value,
    )
}

/// Enables proxy ARP without delay on an interface, and disables reverse path filtering.
fn enable_proxy_arp(namespace: &str, interface: &str) -> anyhow::Result<()> {
    set_sysctl(namespace, &format!("conf/{interface}/proxy_arp"), "1")?;
    set_sysctl(namespace, &format!("conf/{interface}/rp_filter"), "0")?;
    set_sysctl(namespace, &format!("neigh/{interface}/proxy_delay"), "0")
}

fn tool_path(tool: &str) -> Option<std::path::PathBuf> {
    let sbin_paths = ["/usr/sbin", "/sbin"].map(|directory| std::path::Path::new(directory).join(tool));
    find(tool).or_else(|| sbin_paths.into_iter().find(|path| path.is_file()))
}

fn ip(arguments: &[&str]) -> anyhow::Result<()> {
    run(None, "ip", arguments, "")
}

/// Runs a network tool, in a namespace if one is given.
pub(super) fn run(
    namespace: Option<&str>,
    tool: &str,
    arguments: &[&str],
    input: &str,
) -> anyhow::Result<()> {
    use std::io::Write as _;
    use std::process::Stdio;
    let path = tool_path(tool).with_context(|| format!("{tool} is not installed"))?;
    let mut command = match namespace {
        None => Command::new(path),
        Some(name) => {
            let mut command = Command::new(tool_path("ip").context("ip is not installed")?);
            command.args(["netns", "exec", name]).arg(path);
            command
        }
    };
    command
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("start {tool}"))?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin
            .write_all(input.as_bytes())
            .with_context(|| format!("write to {tool}"))?;
    }
    let output = child
        .wait_with_output()
        .with_context(|| format!("wait for {tool}"))?;
    ensure!(
        output.status.success(),
        "{tool} {arguments:?} in {namespace:?}: {}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
