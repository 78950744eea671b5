//! The progress of a rolling upgrade, and its finalization.

use crate::format::node_name;
use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_protocol::members::MembersReply;
use ullage_protocol::upgrade::ServiceLevel;

routes! {
    /// Returns the cluster's format level, the releases of its metadata nodes, and older gateways and vendors.
    GetUpgrade = GET "/v1/upgrade", Read -> Upgrade;

    /// Raises the format level to the highest that every metadata node supports. Older releases cannot open the cluster's
    /// data afterwards.
    FinalizeUpgrade = POST "/v1/upgrade", Root, body(FinalizeOptions = optional_json) -> Upgrade;
}

/// The options for finalizing an upgrade.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct FinalizeOptions {
    /// Proceeds although gateways or vendors have not been upgraded.
    pub force: bool,
}

/// The progress of an upgrade.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Upgrade {
    /// The cluster's format level.
    pub format_level: u32,
    /// The highest level that every metadata node supports. It equals `format_level` if there is nothing to finalize.
    pub known_by_all: u32,
    /// The metadata nodes.
    pub members: Vec<MemberRelease>,
    /// The gateways and vendors that are not known to support `known_by_all`.
    pub older_services: Vec<OlderService>,
    /// The deletion delay that finalizing sets, or has just set, because the store had the earlier default of one day. Absent
    /// otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raised_deletion_delay_ms: Option<u64>,
}

/// The release that a metadata node runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MemberRelease {
    /// The node's ID: 16 hexadecimal digits, as in its certificate.
    pub node: String,
    /// The address that it advertises.
    pub address: String,
    /// The highest format level that it supports, or null if it has not reported one.
    pub format_level: Option<u32>,
    /// Its version, or empty if it has not reported one.
    pub release: String,
}

/// A gateway or vendor that runs an older release, or whose release is unknown.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct OlderService {
    /// `gateway` or `vendor`.
    pub kind: String,
    /// Its name in the cluster.
    pub name: String,
    /// The highest format level that it supports, or null if it has not contacted the current leader.
    pub format_level: Option<u32>,
    /// Whether the gateway has a session, or the vendor's heartbeats are on time.
    pub online: bool,
    /// The vendor's assigned owner, or null.
    pub owner: Option<String>,
    /// Whether it prevents finalizing without `force`.
    pub blocks: bool,
}

impl Upgrade {
    /// Whether finalizing would raise the format level.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.known_by_all > self.format_level
    }

    /// Returns the services that prevent finalizing.
    pub fn blocking(&self) -> impl Iterator<Item = &OlderService> {
        self.older_services.iter().filter(|service| service.blocks)
    }

    /// Adds `service` to `older_services`, unless it is up to date.
    ///
    /// An offline vendor does not block, because it may never return, and can be upgraded at any time. Nor does another owner's
    /// vendor that is one level behind: the operator cannot upgrade it, and consecutive releases work together.
    pub fn add_service(&mut self, service: ServiceLevel) {
        let level = service.format_level;
        if !level.map_or(self.is_pending(), |level| level < self.known_by_all) {
            return;
        }
        let may_lag = service.owner.is_some() && level.is_some_and(|level| level + 1 == self.known_by_all);
        let blocks = self.is_pending() && service.online && !may_lag;
        self.older_services.push(OlderService {
            kind: service.kind.name().to_owned(),
            name: service.name,
            format_level: level,
            online: service.online,
            owner: service.owner,
            blocks,
        });
    }
}

impl From<MembersReply> for Upgrade {
    fn from(reply: MembersReply) -> Self {
        let level = reply.format_level.unwrap_or_default();
        let supported = reply
            .members
            .iter()
            .map(|member| member.format_level.unwrap_or(level));
        let known_by_all = supported.min().unwrap_or(level).max(level);
        let members = reply.members.into_iter().map(|member| MemberRelease {
            node: node_name(member.node),
            address: member.address,
            format_level: member.format_level,
            release: member.release,
        });
        Self {
            format_level: level,
            known_by_all,
            members: members.collect(),
            older_services: Vec::new(),
            raised_deletion_delay_ms: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ServiceLevel, Upgrade};
    use ullage_protocol::cluster_ca::ServiceKind;

    #[test]
    fn offline_vendors_and_compatible_vendors_of_other_owners_do_not_block() {
        for (cluster_level, format_level, online, owner, blocks) in [
            (7, Some(8), true, None, None),
            (7, Some(7), true, None, Some(true)),
            (7, Some(7), true, Some("bob"), Some(false)),
            (7, Some(6), true, Some("bob"), Some(true)),
            (7, None, true, Some("bob"), Some(true)),
            (7, Some(7), false, None, Some(false)),
            (7, None, false, None, Some(false)),
            (8, Some(7), true, None, Some(false)),
            (8, None, false, None, None),
        ] {
            let mut upgrade = Upgrade {
                format_level: cluster_level,
                known_by_all: 8,
                ..Upgrade::default()
            };
            let vendor = ServiceLevel {
                kind: ServiceKind::Vendor,
                name: "v1".to_owned(),
                format_level,
                online,
                owner: owner.map(str::to_owned),
            };
            upgrade.add_service(vendor.clone());
            let listed = upgrade.older_services.first().map(|service| service.blocks);
            assert_eq!(listed, blocks, "{vendor:?} at level {cluster_level}");
        }
    }
}
