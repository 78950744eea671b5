//! The network links and workloads that `bench links` measures, with their goals.

use std::time::Duration;

use anyhow::Context as _;
use ullage_integration::cluster::EmulatedLink;

/// A set of vendors with their network links, and a workload.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Selects the scenario on the command line.
    pub name: &'static str,
    /// The network link of each vendor.
    pub links: Vec<EmulatedLink>,
    /// Whether the vendors are outbound-only and behind NAT.
    pub nat: bool,
    pub copies: u32,
    /// Concurrent clients, each with one object.
    pub clients: usize,
    pub object_bytes: u64,
    /// The share of the combined uplink capacity that reads must reach.
    pub min_uplink_share: f64,
}

impl Scenario {
    /// Returns the scenarios with these names, or all of them if no name is given. Fails if a name is
    /// unknown.
    pub fn select(names: &[String]) -> anyhow::Result<Vec<Self>> {
        let all = Self::all();
        if names.is_empty() {
            return Ok(all);
        }
        let known = all
            .iter()
            .map(|scenario| scenario.name)
            .collect::<Vec<_>>()
            .join(", ");
        let find = |name: &String| {
            let found = all.iter().find(|scenario| scenario.name == name).cloned();
            found.with_context(|| format!("unknown scenario {name}; choose from {known}"))
        };
        names.iter().map(find).collect()
    }

    fn all() -> Vec<Self> {
        let residential = |name, lines: [EmulatedLink; 3]| Self {
            name,
            links: lines.to_vec(),
            nat: false,
            copies: 2,
            clients: 4,
            object_bytes: 8 << 20,
            min_uplink_share: 0.8,
        };
        let (fast, medium, slow) = (
            EmulatedLink::mbit(100, 20, 50),
            EmulatedLink::mbit(100, 10, 30),
            EmulatedLink::mbit(50, 5, 150),
        );
        vec![
            residential("100-20", [fast; 3]),
            residential("100-10", [medium; 3]),
            residential("50-5", [slow; 3]),
            residential("20-2", [EmulatedLink::mbit(20, 2, 200); 3]),
            residential("10-1", [EmulatedLink::mbit(10, 1, 300); 3]),
            residential("unequal", [fast, medium, slow]),
            Self {
                nat: true,
                ..residential("nat", [slow; 3])
            },
            Self {
                name: "gigabit",
                links: vec![EmulatedLink::mbit(1000, 1000, 100)],
                nat: false,
                copies: 1,
                clients: 1,
                object_bytes: 1 << 30,
                min_uplink_share: 0.7,
            },
        ]
    }

    /// Returns each vendor's uplink rate in bytes per second.
    pub(super) fn uplinks(&self) -> impl Iterator<Item = f64> {
        self.links
            .iter()
            .map(|line| line.from_vendor_bits_per_s as f64 / 8.0)
    }

    /// Returns the request timeout: the time that the slowest uplink alone needs to carry all the data twice,
    /// plus two minutes.
    pub(super) fn timeout(&self) -> Duration {
        let bytes = self.clients as f64 * self.object_bytes as f64;
        let slowest = self.uplinks().fold(f64::INFINITY, f64::min);
        Duration::from_secs_f64(120.0 + 2.0 * bytes / slowest)
    }

    /// Returns the scenario's links without duplicates.
    #[must_use]
    pub fn distinct_links(&self) -> Vec<EmulatedLink> {
        let mut lines = self.links.clone();
        lines.dedup();
        lines
    }
}
