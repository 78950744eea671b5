//! Settings of `ullage node`: its own, and those of the three services that it does not derive from them. All are keys at the top
//! level of one file.

use super::address::{METAD, METAD_HEALTH, NodeAddress, VENDOR, VENDOR_HEALTH};
use super::disk_setting::{self, Disks};
use crate::BadConfiguration;
use crate::data_directory::has_files;
use crate::host_name::host_name;
use crate::missing_setting;
use crate::services::addresses;
use serde::{Deserialize, Deserializer};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use ullage_gateway::OptionalVendorPort;
use ullage_gateway::config::GatewayConfig;
use ullage_metad::config::MetadFile;
use ullage_model::address::is_same;
use ullage_settings::format::{Directory, File, List, Text};
use ullage_settings::{Declared, Setting, settings};
use ullage_vendor_agent::{Config as AgentConfig, DeviceConfig, Neighbours};

/// The services' settings that a node derives from its own.
const DERIVED: [&str; 14] = [
    "data",
    "name",
    "machine",
    "zone",
    "advertise",
    "metad",
    "peers",
    "cluster_secret_file",
    "kek_file",
    "join_key_file",
    "join_token_file",
    "root_access_key",
    "root_secret_key",
    "outbound_only",
];
/// Names that several services use. In a node they configure the gateway, whose metrics token the others share.
const GATEWAY_ONLY: [&str; 4] = ["listen", "admin_listen", "region", "metrics_token_file"];
/// These would cover only the vendor's share of a node's traffic, and would slow down local reads.
const TRAFFIC_LIMITS: [&str; 3] = ["upload_rate", "download_rate", "monthly_traffic"];
/// The Raft log that a standalone store keeps. It has no follower that could need more.
const STANDALONE_LOG_BYTES: u64 = 256 << 20;

settings! {
    /// The settings that only a node has.
    #[derive(Debug)]
    pub struct NodeSettings {
        /// Directory for the node's metadata and indexes, and for its chunks unless `disk` or `device` is set. It is created on the first start.
        #[setting(Directory, required)]
        pub data: PathBuf,
        /// File with the cluster's secrets, created by `ullage keygen --node`. It is the same on every node.
        ///
        /// A new store of one machine creates the file if it is missing.
        #[setting(File, required)]
        pub secret_file: PathBuf,
        /// A disk, which is a failure domain of its own: `PATH[,capacity=SIZE][,keep_free=SIZE|PERCENT][,class=NAME]`. Repeat the flag for
        /// each disk (in the variable, separate disks with `;`). The options are those of `device`, which the node uses by default.
        ///
        /// A file has a list of such strings, or `[[disk]]` tables. See [Disks](../operating/disks.md#options-of-a-disk).
        #[setting(Disks)]
        pub disk: Vec<DeviceConfig>,
        /// Host name or IP address at which other nodes reach this one. The node uses PORT (9310 by default) and the ports 1, 10, 11
        /// and 20 above it. Required with `peers`.
        #[setting(Text, value_name = "HOST[:PORT]", shown_default = "127.0.0.1")]
        pub address: Option<String>,
        /// Addresses of the nodes that store metadata, usually three, separated by commas. Every node needs the same list in the same
        /// order. A node that is not listed runs only a gateway and a vendor. Required without `disk`.
        #[setting(List, value_name = "HOST[:PORT],...", shown_default = "a store of one machine")]
        pub peers: Vec<String>,
        /// IP address on which the node listens for other nodes.
        #[setting(Text, value_name = "IP", shown_default = "`address` if it is an IP address, otherwise 0.0.0.0, or :: for a name with only IPv6 addresses")]
        pub bind: Option<IpAddr>,
        /// Name of the machine, and of the vendor with its devices. It must be unique in the cluster.
        #[setting(Text, shown_default = "its previous name, or else the host in `address`; without `peers`, the host name")]
        pub name: Option<String>,
        /// Failure zone of the node's vendor. Nodes that fail together belong to the same zone.
        #[setting(Text, shown_default = "`name`")]
        pub zone: Option<String>,
        /// Region of the node's vendor, for placement constraints.
        #[setting(Text, shown_default = "none")]
        pub vendor_region: String,
    }
}

/// The settings as the operator gave them.
#[derive(Debug, Default)]
pub struct Settings {
    node: NodeSettings,
    gateway: GatewayConfig,
    agent: AgentConfig,
    metad: MetadFile,
}

/// The complete settings of a node's services, except the root keys.
#[derive(Debug)]
pub struct NodeConfig {
    pub data: PathBuf,
    pub secret_file: PathBuf,
    pub(super) address: NodeAddress,
    pub(super) bound: NodeAddress,
    pub gateway: GatewayConfig,
    pub(super) default_vendor_port: Option<OptionalVendorPort>,
    /// The node's main vendor, which runs only if it has a device. Its other vendors derive their settings from it.
    pub agent: AgentConfig,
    pub metad: Option<MetadFile>,
    /// Their paths are absolute.
    pub disks: Vec<DeviceConfig>,
    /// Whether `--peers` was given.
    pub has_peers: bool,
    /// Whether `--restore-from` was given, even if this node has metadata or is not one of the peers.
    pub(super) restores: bool,
    pub(super) restores_from_vendors: bool,
    has_default_name: bool,
    has_default_zone: bool,
}

impl NodeConfig {
    /// Returns the settings of a node without peers, disks, devices or cluster ports, whose only secret is the KEK in `kek_file`.
    pub(super) fn standalone(
        data: &Path,
        kek_file: PathBuf,
        gateway: GatewayConfig,
        mut metad: MetadFile,
    ) -> Result<Self, BadConfiguration> {
        // Nothing listens at this address.
        let address = NodeAddress::parse("--address", "127.0.0.1")?;
        metad.raft.keep_log_bytes = Some(STANDALONE_LOG_BYTES);
        Ok(Self {
            data: data.to_owned(),
            bound: address.bound_to(None),
            address,
            gateway: GatewayConfig {
                store_data: std::path::absolute(data).ok(),
                kek_file: Some(kek_file.clone()),
                ..gateway
            },
            default_vendor_port: None,
            agent: AgentConfig {
                name: host_name().unwrap_or_default(),
                device: Vec::new(),
                ..AgentConfig::default()
            },
            metad: Some(MetadFile {
                data: data.join("metad"),
                advertise: Some(String::new()),
                // Only a restore reads it, for the keys of an external backup.
                cluster_secret_file: kek_file.clone(),
                ..metad
            }),
            secret_file: kek_file,
            disks: Vec::new(),
            has_peers: false,
            restores: false,
            restores_from_vendors: false,
            has_default_name: false,
            has_default_zone: false,
        })
    }

    /// Returns the addresses of the metadata nodes, or nothing if this node is the only one.
    pub(super) fn cluster_peers(&self) -> &[String] {
        match &self.metad {
            Some(metad) if metad.peers.len() == 1 => &[],
            _ => &self.agent.metad,
        }
    }

    /// Whether this start may become the preview of a restore. Nothing is then written to a disk until the replica has decided.
    pub(super) fn may_preview(&self) -> bool {
        self.restores && self.metad.is_some()
    }

    pub(super) fn disk_paths(&self) -> Vec<PathBuf> {
        self.disks.iter().map(|disk| disk.path.clone()).collect()
    }

    /// Whether the absolute `path` is also a device of the main vendor.
    pub(super) fn is_device(&self, path: &Path) -> bool {
        self.agent
            .device
            .iter()
            .any(|it| std::path::absolute(&it.path).is_ok_and(|it| it == path))
    }

    /// Uses `name`, unless the settings or the data directory have one.
    pub(super) fn set_default_name(&mut self, name: &str) {
        if self.has_default_name {
            name.clone_into(&mut self.agent.name);
        }
        if self.has_default_zone {
            self.agent.zone.clone_from(&self.agent.name);
        }
    }
}

impl Settings {
    /// Returns the services' settings that a node has too: those of the gateway, the agent and the metadata node.
    pub fn shared() -> [Vec<Setting>; 3] {
        let without = |mut settings: Vec<Setting>, excluded: &[&[&str]]| {
            settings.retain(|setting| !excluded.iter().any(|keys| keys.contains(&setting.key)));
            settings
        };
        [
            without(GatewayConfig::settings(), &[&DERIVED]),
            without(
                AgentConfig::settings(),
                &[&DERIVED, &GATEWAY_ONLY, &TRAFFIC_LIMITS],
            ),
            without(MetadFile::settings(), &[&DERIVED, &GATEWAY_ONLY]),
        ]
    }

    /// Fails if the store's files belong to another user. Call this before [`Self::resolve`], which reads some of them.
    pub fn check_owner(&self) -> Result<(), BadConfiguration> {
        let disks = self.node.disk.iter().map(|it| crate::disk::directory(&it.path));
        let devices = disks.chain(self.agent.device.iter().map(|it| it.path.clone()));
        crate::ownership::check(&self.node.data, Some(&self.node.secret_file), devices.collect())
    }

    /// Derives and validates the settings of the services.
    pub fn resolve(self) -> anyhow::Result<NodeConfig> {
        let Self {
            node,
            gateway,
            mut agent,
            metad,
        } = self;
        let peers = node.peers.iter().filter(|peer| !peer.trim().is_empty());
        let peers = peers.map(|peer| Ok(NodeAddress::parse("--peers", peer)?.of(METAD)));
        let mut peers = peers.collect::<Result<Vec<String>, BadConfiguration>>()?;
        let has_peers = !peers.is_empty();
        // A preview needs no disk.
        if !has_peers && node.disk.is_empty() && metad.restore_from.is_none() {
            anyhow::bail!(
                "{}. A store of one machine needs --disk instead",
                missing_setting(None, "peers")
            );
        }
        if has_peers && node.address.is_none() {
            anyhow::bail!(missing_setting(None, "address"));
        }
        let address = NodeAddress::parse("--address", node.address.as_deref().unwrap_or("127.0.0.1"))?;
        let bound = address.bound_to(node.bind.or_else(|| address.ipv6_wildcard()));
        if !has_peers {
            peers.push(address.of(METAD));
        }
        let name = match node.name {
            Some(name) => Some(name),
            None => super::layout::vendor_name(&node.data)?,
        };
        let has_default_name = name.is_none();
        let has_default_zone = node.zone.is_none();
        let name = name
            .or_else(|| host_name().filter(|_| !has_peers))
            .unwrap_or_else(|| address.name());
        // The default device stays in use when others are added, because it holds copies.
        let default_device = node.data.join("device");
        let is_unlisted = |path: PathBuf| {
            !agent
                .device
                .iter()
                .any(|it| it.path.canonicalize().is_ok_and(|it| it == path))
        };
        let uses_default_device = match agent.device.is_empty() {
            true => {
                node.disk.is_empty()
                    || (default_device.exists()
                        && (has_files(&node.data.join("vendor")) || has_files(&default_device)))
            }
            false => default_device.canonicalize().is_ok_and(is_unlisted),
        };
        if uses_default_device {
            agent.device.insert(
                0,
                DeviceConfig {
                    path: default_device,
                    ..DeviceConfig::default()
                },
            );
        }
        let mut gateway = GatewayConfig {
            data: Some(node.data.join("gateway")),
            store_data: std::path::absolute(&node.data).ok(),
            host_names: host_name()
                .into_iter()
                .chain([address.host().to_owned()])
                .collect(),
            metad: peers.clone(),
            cluster_secret_file: Some(node.secret_file.clone()),
            kek_file: Some(node.secret_file.clone()),
            ..gateway
        };
        let default_vendor_port = super::vendor_port::resolve(&mut gateway, &address, &bound)?;
        let agent = AgentConfig {
            data: node.data.join("vendor"),
            zone: node.zone.unwrap_or_else(|| name.clone()),
            name,
            region: node.vendor_region,
            listen: bound.of(VENDOR),
            advertise: address.of(VENDOR),
            admin_listen: bound.of(VENDOR_HEALTH),
            metad: peers.clone(),
            join_key_file: Some(node.secret_file.clone()),
            metrics_token_file: gateway.metrics_token_file.clone(),
            ..agent
        };
        let metad = MetadFile {
            data: node.data.join("metad"),
            listen: bound.of(METAD),
            advertise: Some(address.of(METAD)),
            admin_listen: bound.of(METAD_HEALTH),
            peers,
            cluster_secret_file: node.secret_file.clone(),
            join_key_file: Some(node.secret_file.clone()),
            metrics_token_file: gateway.metrics_token_file.clone(),
            ..metad
        };
        let source = crate::backups::source::from_settings(&metad)?;
        metad.check()?;
        if !agent.device.is_empty() {
            agent.check()?;
        }
        let mut disks = disk_setting::resolve(node.disk, &agent)?;
        let neighbours = Neighbours {
            devices: disks
                .iter()
                .map(|disk| (disk.path.clone(), disk.capacity))
                .collect(),
            metadata: Some(metad.data.clone()),
        };
        for disk in &mut disks {
            disk.neighbours = neighbours.clone();
        }
        gateway.check()?;
        let is_peer = metad.peers.iter().any(|peer| is_same(peer, metad.advertised()));
        let mut listeners = vec![
            ("the node's vendor", agent.listen.as_str()),
            ("the vendor's health endpoint", agent.admin_listen.as_str()),
        ];
        if is_peer {
            listeners.push(("the metadata node", &metad.listen));
            listeners.push(("the metadata node's health endpoint", &metad.admin_listen));
        }
        addresses::check_gateway(&gateway, &listeners)?;
        Ok(NodeConfig {
            data: node.data,
            secret_file: node.secret_file,
            address,
            bound,
            gateway,
            default_vendor_port,
            agent,
            metad: is_peer.then_some(metad),
            disks,
            has_peers,
            restores: source.is_some(),
            restores_from_vendors: source.is_some_and(|it| it.vendors().is_some()),
            has_default_name,
            has_default_zone,
        })
    }
}

impl Declared for Settings {
    fn settings() -> Vec<Setting> {
        [NodeSettings::settings(), Self::shared().concat()].concat()
    }

    fn set<'de, D: Deserializer<'de>>(&mut self, key: &str, value: D) -> Result<(), D::Error> {
        match Self::shared().map(|settings| settings.iter().any(|setting| setting.key == key)) {
            [true, _, _] => self.gateway.set(key, value),
            [_, true, _] => self.agent.set(key, value),
            [_, _, true] => self.metad.set(key, value),
            _ => self.node.set(key, value),
        }
    }
}

impl<'de> Deserialize<'de> for Settings {
    fn deserialize<D: Deserializer<'de>>(table: D) -> Result<Self, D::Error> {
        ullage_settings::deserialize(table)
    }
}
