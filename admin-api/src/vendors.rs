//! Vendors with their devices and space, and how they join and leave the cluster.

use crate::repair::{describe_shutdown, find_by_vendor, plan_label, report_of};
use crate::route::routes;
use crate::trust::Probation;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::prices::{IncreaseState, PriceIncreaseRow};
use ullage_model::fat::rows::DeviceState;
use ullage_model::fat::rows::TrustRow;
use ullage_model::fat::rows::{SpaceRow, VendorRow, VendorState};
use ullage_model::health::Code;
use ullage_model::ids::{DeviceId, VendorId};
use ullage_model::traffic::TrafficReport;
use ullage_model::units;
use ullage_protocol::disks::DeviceSpace;
use ullage_protocol::repair::RepairStatusReply;

routes! {
    /// Lists all vendors with their devices.
    ListVendors = GET "/v1/vendors", Read, query(
        /// `false` omits the devices' paths, so that an unresponsive vendor cannot delay the response.
        /// It is the default with more than 4,096 vendors that are not revoked.
        device_paths: Option<bool> = opt_out,
    ) -> Vec<Vendor>;

    /// Revokes a vendor immediately, without checking its copies.
    RevokeVendor = POST "/v1/vendors/{}/revoke", Root, path(vendor: VendorId) -> RevokedVendor;

    /// Creates a token with which one vendor can join the cluster.
    InviteVendor = POST "/v1/invitations", Root, body(NewInvitation = json) -> Invitation;
}

/// A vendor, which is a storage node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Vendor {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// `alive`, `stale`, `dead` or `revoked`.
    pub state: String,
    /// It sends heartbeats, but no gateway can connect to it. `state` is then `stale` or `dead`.
    pub unreachable: bool,
    /// `stay`, `drain`, `maintenance`, `given up` (declared lost) or `removed`.
    pub plan: String,
    /// The release of its agent, or empty if it has not reported one.
    pub version: String,
    /// The leader's response to its shutdown request, or null if it is not shutting down.
    pub leaving: Option<String>,
    /// The address at which it accepts connections, or `outbound-only`.
    pub address: String,
    /// Its owner.
    pub owner: String,
    /// Whether the operator assigned `owner`. Otherwise it is the vendor's own claim, which placement ignores.
    pub owner_assigned: bool,
    /// Its progress on probation, or null if it is not on probation.
    pub probation: Option<Probation>,
    /// It holds only the off-site copy. Absent if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub off_site: bool,
    /// Its region.
    pub region: String,
    /// Its zone.
    pub zone: String,
    /// Its rack.
    pub rack: String,
    /// The name of its node. Present only if the vendor is a disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Its `--disk` path. Present only if the vendor is a disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Its price, in millionths of the cluster's currency per GiB-month.
    pub price: u64,
    /// A higher price that is awaiting the operator's approval.
    pub requested_price: Option<u64>,
    /// The price before a recent increase that was accepted automatically.
    pub previous_price: Option<u64>,
    /// Its space on all devices.
    pub room: SpaceByState,
    /// Copies from earlier epochs that it stores and that are not in the metadata.
    pub quarantined_copies: u64,
    /// The bytes that those copies occupy.
    pub quarantined_bytes: u64,
    /// Its traffic limits and usage, or null if it has not reported them.
    pub traffic: Option<Traffic>,
    /// Its own timeout before it is declared lost, in milliseconds. Absent if it uses the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_after_ms: Option<u64>,
    /// The remainder of that timeout in milliseconds. Present only while the vendor is dead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_in_ms: Option<u64>,
    /// Its space by device class.
    pub rooms: Vec<DeviceClassSpace>,
    /// Its devices.
    pub devices: Vec<Device>,
}

/// Storage space by state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SpaceByState {
    /// Bytes that are available.
    pub free: u64,
    /// Bytes that users have reserved and not leased yet.
    pub reserved: u64,
    /// Bytes that gateways have leased for writes.
    pub leased: u64,
    /// Bytes that copies occupy.
    pub used: u64,
    /// Bytes of copies that are awaiting deletion.
    pub erasing: u64,
    /// The total in bytes.
    pub capacity: u64,
}

/// A vendor's space on the devices of one class.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeviceClassSpace {
    /// The device class, such as `hdd`.
    pub device_class: String,
    /// The space by state.
    #[serde(flatten)]
    pub room: SpaceByState,
}

/// A storage device of a vendor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Device {
    /// The device's number within its vendor.
    pub device: u32,
    /// The device class, such as `hdd`.
    pub class: String,
    /// The bytes that it stores plus `free`.
    pub capacity: u64,
    /// The bytes that it can still store.
    pub free: u64,
    /// `ready`, `read-only` or `gone` (offline).
    pub state: String,
    /// Its directory on the vendor's machine, or empty if that is unknown.
    pub path: String,
    /// The free bytes of its file system, or null if the vendor has not reported them.
    pub file_system_free: Option<u64>,
    /// The bytes that it leaves free on that file system, or null if the vendor has not reported them.
    pub keep_free: Option<u64>,
}

/// The network limits that a vendor's owner has set, and their usage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Traffic {
    /// `normal`, `near_limit`, `at_limit` or `exhausted`.
    pub state: String,
    /// The upload limit in bytes per second, or null for no limit.
    pub upload_rate: Option<u64>,
    /// The download limit in bytes per second, or null for no limit.
    pub download_rate: Option<u64>,
    /// The limit on bytes sent and received per calendar month, or null for no limit.
    pub monthly_limit: Option<u64>,
    /// Bytes sent in this calendar month.
    pub sent_bytes: u64,
    /// Bytes received in this calendar month.
    pub received_bytes: u64,
}

/// The result of revoking a vendor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RevokedVendor {
    /// The vendor's ID.
    pub revoked: u64,
}

/// The conditions of an invitation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewInvitation {
    /// The token's TTL in milliseconds.
    #[serde(
        default,
        deserialize_with = "units::milliseconds",
        skip_serializing_if = "Option::is_none"
    )]
    #[cfg_attr(test, schemars(with = "Option<crate::contract_tests::Quantity>"))]
    pub life_ms: Option<u64>,
    /// The owner to assign to the vendor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Puts the vendor on probation until it has passed this many audits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probation_audits: Option<u32>,
    /// Makes the vendor a friend, which holds only the off-site copy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub off_site: bool,
}

/// An invitation for one vendor.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Invitation {
    /// The secret join token. It cannot be retrieved again.
    pub token: String,
    /// The TCP addresses that a vendor behind NAT must be able to reach.
    pub addresses: Vec<String>,
    /// What would keep some vendors from connecting, each with its remedy.
    pub warnings: Vec<String>,
    /// The token's TTL in milliseconds.
    pub life_ms: u64,
    /// The owner that is assigned to the vendor.
    pub owner: Option<String>,
    /// The number of audits that the vendor must pass on probation.
    pub probation_audits: Option<u32>,
}

/// Data about all vendors that the metadata service reports in addition to their rows.
#[derive(Debug)]
pub struct VendorReports {
    /// `None` if the leader did not respond to this query.
    pub repair: Option<RepairStatusReply>,
    pub now: ClusterTime,
    /// Pending and recently accepted price increases.
    pub increases: Vec<PriceIncreaseRow>,
    /// Assigned owners and probations.
    pub trust: Vec<(VendorId, TrustRow)>,
}

impl Vendor {
    /// Combines a vendor's row with its space by device class, its devices' paths and the leader's reports.
    #[must_use]
    pub fn new(
        row: VendorRow,
        spaces: Vec<(String, SpaceRow)>,
        paths: &[(DeviceId, String)],
        reports: &VendorReports,
    ) -> Self {
        let (id, repair) = (row.vendor, reports.repair.as_ref());
        let report = repair.and_then(|it| report_of(it, id));
        let plan = report.map(|it| it.plan).unwrap_or_default();
        let quarantined = report.map(|it| it.quarantined).unwrap_or_default();
        let lost_after = repair.and_then(|it| find_by_vendor(&it.lost_after, id));
        let lost_in_ms = lost_after.and_then(|it| it.remaining_ms);
        let health = repair.and_then(|it| it.health.as_ref());
        let mut findings = health.into_iter().flat_map(|it| &it.findings);
        let trust = find_by_vendor(&reports.trust, id).copied().unwrap_or_default();
        let (requested_price, previous_price) = match reports.increases.iter().find(|it| it.vendor == id) {
            Some(it) if it.state == IncreaseState::Pending => (Some(it.requested), None),
            accepted => (None, accepted.map(|it| it.previous)),
        };
        let space = repair
            .filter(|_| row.state == VendorState::Healthy)
            .map(|it| it.space.of(id));
        let devices = devices(&row, paths, space.unwrap_or_default());
        let state = match row.state {
            VendorState::Healthy => "alive",
            VendorState::Stale => "stale",
            VendorState::Dead => "dead",
            VendorState::Revoked => "revoked",
        };
        Self {
            vendor: id.0,
            name: row.name,
            state: state.to_owned(),
            unreachable: findings.any(|it| it.subject.vendor() == Some(id) && it.is(Code::VendorUnreachable)),
            plan: plan_label(&plan, row.state, lost_in_ms, reports.now).to_owned(),
            version: report.map_or_else(String::new, |it| it.release.clone()),
            leaving: describe_shutdown(report.and_then(|it| it.leaving.as_ref())),
            off_site: row.characteristics.is_off_site(),
            machine: row.characteristics.disk().map(|disk| disk.machine.to_owned()),
            path: row.characteristics.disk().map(|disk| disk.path.to_owned()),
            rack: row.characteristics.location.rack().to_owned(),
            address: row.characteristics.address,
            owner: row.characteristics.owner,
            owner_assigned: trust.owner_assigned,
            probation: Probation::of(&trust),
            region: row.characteristics.region,
            zone: row.characteristics.zone,
            price: row.characteristics.price,
            requested_price,
            previous_price,
            room: spaces
                .iter()
                .fold(SpaceByState::default(), |sum, (_, row)| sum.plus(row)),
            quarantined_copies: quarantined.copies,
            quarantined_bytes: quarantined.bytes,
            traffic: repair
                .and_then(|it| find_by_vendor(&it.traffic, id))
                .map(Traffic::new),
            lost_after_ms: lost_after.map(|it| it.offline_ms),
            lost_in_ms,
            rooms: spaces
                .into_iter()
                .map(|(device_class, row)| DeviceClassSpace {
                    device_class,
                    room: SpaceByState::default().plus(&row),
                })
                .collect(),
            devices,
        }
    }
}

/// Returns a vendor's devices. The figures in `reported`, from its last heartbeat, replace the older ones in the FAT.
fn devices(row: &VendorRow, paths: &[(DeviceId, String)], reported: &[DeviceSpace]) -> Vec<Device> {
    let devices = row.devices.iter().map(|stored| {
        let path = paths.iter().find(|(device, _)| *device == stored.device);
        let space = reported.iter().find(|space| space.device == stored.device);
        let state = match stored.state {
            DeviceState::Healthy => "ready",
            DeviceState::ReadOnly => "read-only",
            DeviceState::Gone => "gone",
        };
        Device {
            device: stored.device.0,
            class: stored.class.clone(),
            capacity: space.map_or(stored.capacity, |space| space.capacity),
            free: space.map_or(stored.free, |space| space.free),
            state: state.to_owned(),
            path: path.map_or_else(String::new, |(_, path)| path.clone()),
            file_system_free: space.and_then(|space| space.file_system_free),
            keep_free: space.and_then(|space| space.keep_free),
        }
    });
    devices.collect()
}

impl SpaceByState {
    /// Returns the total space of the vendors that have not been removed, except friends.
    #[must_use]
    pub fn total(vendors: &[(VendorRow, Vec<(String, SpaceRow)>)]) -> Self {
        let admitted = vendors
            .iter()
            .filter(|(row, _)| row.state != VendorState::Revoked && !row.characteristics.is_off_site());
        let spaces = admitted.flat_map(|(_, spaces)| spaces);
        spaces.fold(Self::default(), |sum, (_, row)| sum.plus(row))
    }

    fn plus(self, row: &SpaceRow) -> Self {
        Self {
            free: self.free + row.free(),
            reserved: self.reserved + row.reserved,
            leased: self.leased + row.leased,
            used: self.used + row.used,
            erasing: self.erasing + row.deleting,
            capacity: self.capacity + row.capacity,
        }
    }
}

impl Traffic {
    fn new(report: &TrafficReport) -> Self {
        Self {
            state: report.state().name().to_owned(),
            upload_rate: report.upload_rate,
            download_rate: report.download_rate,
            monthly_limit: report.monthly_limit,
            sent_bytes: report.sent_bytes,
            received_bytes: report.received_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::NewInvitation;

    #[test]
    fn invitation_ttl_accepts_number_string_or_null() {
        for (json, life_ms) in [
            (r#"{"life_ms": 5000}"#, Some(5000)),
            (r#"{"life_ms": "1h30m"}"#, Some(5_400_000)),
            (r#"{"life_ms": null}"#, None),
            ("{}", None),
        ] {
            let new = serde_json::from_str::<NewInvitation>(json);
            assert_eq!(new.map(|new| new.life_ms).ok(), Some(life_ms), "{json}");
        }
    }
}
