//! The agents of a host, for its readiness check, its metrics, its probes and the transfers between them. Nothing here does I/O.
//!
//! Each agent has its own metrics registry, so its series end when it stops and can be registered again.

use crate::agent::Agent;
use crate::config::Disk;
use crate::network::probe::Cookies;
use parking_lot::RwLock;
use prometheus::Registry;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{LabelPair, MetricFamily};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use ullage_model::ids::VendorId;
use ullage_protocol::probe::PROBE_BYTES;

/// The agents in the order in which they were started. Clones share the list.
#[derive(Clone, Default)]
pub(super) struct Roster(Arc<RwLock<Vec<Arc<Member>>>>);

struct Member {
    disk: Option<Disk>,
    registry: Registry,
    opened: OnceLock<Opened>,
}

struct Opened {
    agent: Arc<Agent>,
    cookies: Arc<Cookies>,
}

impl Roster {
    /// Lists an agent that is starting.
    pub(super) fn add(&self, disk: Option<Disk>, registry: Registry) -> RosterEntry {
        let member = Arc::new(Member {
            disk,
            registry,
            opened: OnceLock::new(),
        });
        self.0.write().push(Arc::clone(&member));
        RosterEntry {
            roster: self.clone(),
            member,
        }
    }

    pub(super) fn readiness(&self, is_ready: fn(&Agent) -> bool) -> Result<(), &'static str> {
        let any =
            |check: fn(&Agent) -> bool| self.find(|opened| check(&opened.agent).then_some(())).is_some();
        if any(is_ready) {
            Ok(())
        } else if any(|agent| !agent.is_ready()) {
            Err("waiting for the metadata service, or shutting down")
        } else if self.0.read().iter().any(|member| member.opened.get().is_none()) {
            Err("starting")
        } else {
            Err("no disk is online")
        }
    }

    pub(super) fn reply_to_probe(&self, bytes: &[u8], ttl_left: Option<u8>) -> Option<[u8; PROBE_BYTES]> {
        self.find(|opened| {
            opened
                .cookies
                .reply(bytes, ttl_left)
                .filter(|_| opened.agent.can_serve())
        })
    }

    /// Returns the agent that acts as `vendor`. An inactive one may be a clone of a vendor on another machine.
    pub(super) fn active(&self, vendor: VendorId) -> Option<Arc<Agent>> {
        self.find(|Opened { agent, .. }| {
            (agent.vendor() == Some(vendor) && agent.is_active()).then(|| Arc::clone(agent))
        })
    }

    fn find<T>(&self, select: impl Fn(&Opened) -> Option<T>) -> Option<T> {
        self.0
            .read()
            .iter()
            .find_map(|member| select(member.opened.get()?))
    }
}

impl Collector for Roster {
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        // While the agent of a replaced disk is still stopping, only its successor is exported: they have the same labels.
        let by_disk = |member: &Arc<Member>| (member.disk.clone(), member.registry.clone());
        let registries: BTreeMap<_, _> = self.0.read().iter().map(by_disk).collect();
        let mut all = Vec::new();
        for (disk, registry) in registries {
            let mut families = registry.gather();
            if let Some(disk) = disk {
                for metric in families.iter_mut().flat_map(|family| family.mut_metric()) {
                    let mut labels = metric.take_label();
                    labels.extend([label("disk", &disk.path), label("machine", &disk.machine)]);
                    metric.set_label(labels);
                }
            }
            all.extend(families);
        }
        all
    }
}

fn label(name: &str, value: &str) -> LabelPair {
    let mut label = LabelPair::default();
    label.set_name(name.to_owned());
    label.set_value(value.to_owned());
    label
}

/// Removes an agent from the roster when it is dropped.
pub(super) struct RosterEntry {
    roster: Roster,
    member: Arc<Member>,
}

impl RosterEntry {
    pub(super) fn set_opened(&self, agent: Arc<Agent>, cookies: Arc<Cookies>) {
        self.member.opened.get_or_init(|| Opened { agent, cookies });
    }
}

impl Drop for RosterEntry {
    fn drop(&mut self) {
        self.roster
            .0
            .write()
            .retain(|member| !Arc::ptr_eq(member, &self.member));
    }
}
