//! The topology of a test cluster, and the settings files of its services. The files have the form that
//! operators write; see docs/examples/cluster.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::link::EmulatedLink;
use super::network::{Host, Placement};

/// The metadata service's main port. All ports here are the standard ones.
pub(super) const METAD_PORT: u16 = 9310;
/// The metadata service's port for health and metrics.
pub(super) const METAD_ADMIN_PORT: u16 = 9311;
/// The vendor agent's main port.
pub(super) const AGENT_PORT: u16 = 9320;
/// The vendor agent's port for health and metrics.
pub(super) const AGENT_ADMIN_PORT: u16 = 9321;
/// The port at which a gateway accepts outbound-only vendors.
pub(super) const VENDOR_PORT: u16 = 9330;
pub(super) const S3_PORT: u16 = 9000;
/// The gateway's port for the admin API, health and metrics.
pub(super) const GATEWAY_ADMIN_PORT: u16 = 9001;

/// For [`Plan::metad_settings`]: declares a vendor lost after a few seconds instead of ten minutes, but still
/// tolerates a busy disk that stalls it for a second or two.
pub const SHORT_VENDOR_TIMEOUTS: &str = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 3000\nvendors.dead_ms = 4000\n\
                             vendors.lost_after_ms = 5000";

/// The topology of a cluster. The default is 3 metadata nodes, 4 vendors with 2 devices each, and 2 gateways.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Number of metadata nodes that bootstrap the cluster.
    pub metads: usize,
    /// One entry for each vendor.
    pub agents: Vec<AgentPlan>,
    pub gateways: usize,
    /// Number of copies in the STANDARD class.
    pub copies: u32,
    pub placement: Placement,
    /// Extra lines at the top of every metadata node's settings file.
    pub metad_settings: String,
    /// Extra lines in every gateway's settings file.
    pub gateway_settings: String,
    /// Opens the gateways' vendor port even if none of [`Plan::agents`] is outbound-only, for vendors that
    /// join later.
    pub vendor_port: bool,
    /// Environment variables for every service.
    pub environment: Vec<(String, String)>,
}

impl Plan {
    /// Has the effect of [`crate::daemon::NO_DELETION_DELAY`].
    #[must_use]
    pub fn without_deletion_delay(mut self) -> Self {
        self.metad_settings
            .insert_str(0, "initial_deletion_delay_ms = 0\n");
        self
    }
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            metads: 3,
            agents: vec![AgentPlan::default(); 4],
            gateways: 2,
            copies: 2,
            placement: Placement::Loopback,
            metad_settings: String::new(),
            gateway_settings: String::new(),
            vendor_port: false,
            environment: Vec::new(),
        }
    }
}

/// The configuration of one vendor.
#[derive(Clone, Debug)]
pub struct AgentPlan {
    /// Number of devices.
    pub devices: u32,
    /// Capacity of each device, in bytes. All devices share one file system, so each would otherwise offer all of its free space.
    pub device_capacity: u64,
    pub device_class: String,
    pub region: String,
    /// If `None`, the vendor gets its own zone.
    pub zone: Option<String>,
    pub price: u64,
    /// Number of routers between the vendor and all other hosts. Needs [`Placement::Namespaces`].
    pub routers: u8,
    /// Round-trip time to add to that of loopback. Works only for vendors that are part of the initial plan.
    pub round_trip: Duration,
    /// An emulated link that carries all of the vendor's packets. Needs [`Placement::Namespaces`].
    pub link: Option<EmulatedLink>,
    /// Puts the vendor behind a NAT router, which implies `outbound_only`. Needs [`Placement::Namespaces`].
    pub nat: bool,
    /// Makes the vendor connect to the gateways instead of listening.
    pub outbound_only: bool,
    /// Extra lines at the top of the vendor's settings file.
    pub settings: String,
}

impl AgentPlan {
    fn is_outbound_only(&self) -> bool {
        self.outbound_only || self.nat
    }
}

impl Default for AgentPlan {
    fn default() -> Self {
        Self {
            devices: 2,
            device_capacity: 4 << 30,
            device_class: "ssd".to_owned(),
            region: "here".to_owned(),
            zone: None,
            price: 0,
            routers: 0,
            round_trip: Duration::ZERO,
            link: None,
            nat: false,
            outbound_only: false,
            settings: String::new(),
        }
    }
}

/// Renders a metadata node's settings file.
pub(super) fn metad_toml(plan: &Plan, data: &Path, host: &Host, secret: &Path, peers: &[Host]) -> String {
    format!(
        "{}\ndata = {data:?}\nlisten = \"{}\"\nadvertise = \"{}\"\nadmin_listen = \"{}\"\n\
         cluster_secret_file = {secret:?}\npeers = {:?}\n",
        plan.metad_settings,
        host.at(METAD_PORT),
        host.at(METAD_PORT),
        host.at(METAD_ADMIN_PORT),
        addresses(peers),
    )
}

/// Renders the settings file of a vendor that is reached at `advertised`.
pub(super) fn agent_toml(
    agent: &AgentPlan,
    name: &str,
    directory: &Path,
    (host, advertised): (&Host, SocketAddr),
    metads: &[Host],
) -> String {
    let zone = agent.zone.clone().unwrap_or_else(|| format!("zone-{name}"));
    let reachability = if agent.is_outbound_only() {
        "outbound_only = true".to_owned()
    } else {
        format!(
            "listen = \"{}\"\nadvertise = \"{advertised}\"",
            host.at(AGENT_PORT)
        )
    };
    let mut text = format!(
        "{}\ndata = {:?}\nname = {name:?}\n{reachability}\nadmin_listen = \"{}\"\n\
         metad = {:?}\njoin_token_file = {:?}\nowner = \"tests\"\nregion = {:?}\nzone = {zone:?}\n\
         price = {}\n",
        agent.settings,
        directory.join("data"),
        host.at(AGENT_ADMIN_PORT),
        addresses(metads),
        directory.join(JOIN_TOKEN),
        agent.region,
        agent.price,
    );
    for device in 1..=agent.devices {
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "\n[[device]]\npath = {:?}\ncapacity = {}\nclass = {:?}\n",
            device_path(directory, device),
            agent.device_capacity,
            agent.device_class,
        );
    }
    text
}

/// Renders a gateway's settings file.
pub(super) fn gateway_toml(
    plan: &Plan,
    data: &Path,
    host: &Host,
    metads: &[Host],
    files: &Secrets<'_>,
) -> String {
    let insecure = if host.ip.is_loopback() {
        ""
    } else {
        "insecure = true\n"
    };
    let vendor_port = if plan.vendor_port || plan.agents.iter().any(AgentPlan::is_outbound_only) {
        let address = host.at(VENDOR_PORT);
        format!("vendor_listen = \"{address}\"\nvendor_advertise = \"{address}\"\n")
    } else {
        String::new()
    };
    format!(
        "{}\n{vendor_port}data = {data:?}\nlisten = \"{}\"\nadmin_listen = \"{}\"\nmetad = {:?}\n\
         cluster_secret_file = {:?}\nkek_file = {:?}\nroot_access_key = {:?}\nroot_secret_key = {:?}\n{insecure}",
        plan.gateway_settings,
        host.at(S3_PORT),
        host.at(GATEWAY_ADMIN_PORT),
        addresses(metads),
        files.cluster_secret,
        files.kek,
        files.root.access_key,
        files.root.secret_key,
    )
}

/// The secret files and root credentials that a gateway is configured with.
pub(super) struct Secrets<'a> {
    pub(super) cluster_secret: &'a Path,
    pub(super) kek: &'a Path,
    pub(super) root: &'a crate::credentials::Credentials,
}

/// The name of the join token file in a vendor's directory.
pub(super) const JOIN_TOKEN: &str = "join-token";

/// Returns the path of a vendor's device. Devices are numbered from 1.
pub(super) fn device_path(directory: &Path, number: u32) -> std::path::PathBuf {
    directory.join(format!("d{number}"))
}

fn addresses(metads: &[Host]) -> Vec<String> {
    metads
        .iter()
        .map(|host| host.at(METAD_PORT).to_string())
        .collect()
}
