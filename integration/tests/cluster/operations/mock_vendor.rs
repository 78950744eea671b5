//! Replaces the agents of a test cluster with mocks that send heartbeats to the real metadata node. A mock can do
//! what no agent does: ignore an audit, or report exabytes of space.

use std::sync::Arc;
use std::time::SystemTime;

use anyhow::Context as _;
use ullage_integration::cluster::{AgentPlan, Plan};
use ullage_model::fat::rows::{DeviceReport, DeviceState};
use ullage_model::ids::{DeviceId, VendorId};
use ullage_model::limits::DEVICE_BYTES_MAX;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply};
use ullage_protocol::audit::{AuditOrder, AuditResponse};
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{Client, ClientLimits, Target};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::network::TokioNetwork;

use super::fixture::{self, Fixture, TIMEOUT};

/// Returns a plan with two vendors, which stay online however rarely their mocks send heartbeats.
pub fn plan(metad_settings: &str) -> Plan {
    let agent = AgentPlan {
        devices: 1,
        ..AgentPlan::default()
    };
    let timeouts = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 800000\nvendors.dead_ms = 900000\n\
                    vendors.lost_after_ms = 1800000";
    fixture::plan(vec![agent; 2], &format!("{timeouts}\n{metad_settings}"))
}

pub struct MockVendor {
    client: Client,
    metad: Target,
    vendor: VendorId,
    devices: Vec<DeviceReport>,
}

impl MockVendor {
    /// Kills both agents and returns their mocks, each with empty devices of 16 PiB. A gateway that reaches no vendor
    /// counts as isolated, so the mocks are not declared unreachable although they accept no connections.
    pub fn replace_agents(store: &mut Fixture, devices: u32) -> anyhow::Result<[Self; 2]> {
        let mocks = [
            Self::new(store, "vendor-1", devices)?,
            Self::new(store, "vendor-2", devices)?,
        ];
        for agent in &mut store.cluster.agents {
            agent.kill()?;
        }
        Ok(mocks)
    }

    fn new(store: &Fixture, name: &str, devices: u32) -> anyhow::Result<Self> {
        let row = store.vendor(name)?;
        let vendor = VendorId(row.vendor.0.parse()?);
        let ca = CertificateAuthority::derive(&ClusterSecret::read(&store.cluster.cluster_secret())?)?;
        let credentials = Credentials::issued_by(&ca, Identity::Vendor(vendor), SystemTime::now())?;
        let first: u32 = row.devices.first().context("no device")?.device.0.parse()?;
        let device = |number| DeviceReport {
            device: DeviceId(number),
            class: "ssd".to_owned(),
            capacity: DEVICE_BYTES_MAX,
            free: DEVICE_BYTES_MAX,
            state: DeviceState::Healthy,
        };
        Ok(Self {
            client: Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default()),
            metad: Target {
                address: store.cluster.metads[0].address.to_string(),
                expect: Expect::AnyMetad,
                channel: 0,
            },
            vendor,
            devices: (first..first + devices).map(device).collect(),
        })
    }

    /// Sends one heartbeat with the responses to `audits`, and returns the vendor's open audit.
    pub async fn heartbeat(&self, audits: Vec<AuditResponse>) -> anyhow::Result<Option<AuditOrder>> {
        let heartbeat = Heartbeat {
            audits: Some(audits),
            ..Heartbeat::new(self.vendor, self.devices.clone())
        };
        let call = self.client.call::<_, HeartbeatReply, MetadError>(
            &self.metad,
            routes::HEARTBEAT,
            &heartbeat,
            TIMEOUT,
        );
        Ok(call.await?.audits.pop())
    }
}
