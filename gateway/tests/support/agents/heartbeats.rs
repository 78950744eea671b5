//! The vendors' side of the metadata protocol: registration, and heartbeats whose responses close leases and delete copies.

use super::{Agent, Agents};
use std::sync::Arc;
use std::time::Duration;
use ullage_metad::node::Metad as Service;
use ullage_model::fat::query::{CopyVerdict, CopyVerdictRequest};
use ullage_model::fat::rows::{Characteristics, DeviceReport, DeviceState};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::{CopyId, DeviceId, LeaseId, VendorId};
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_model::rejection::Rejection;
use ullage_model::traffic::TrafficReport;
use ullage_protocol::agent::{CommandOutcome, Heartbeat};
use ullage_protocol::metad::MetadError;

/// The pause before a heartbeat that reports outcomes or repeats a failed one.
const SHORT_INTERVAL_MS: u64 = 10;

impl Agents {
    /// Registers the vendors, in two zones. Their ids start at 1.
    pub async fn register(&self, service: &Service) {
        let unregistered = std::mem::take(&mut *self.unregistered.lock());
        for (at, agent) in unregistered.into_iter().enumerate() {
            let request = RegisterRequest {
                public_key: agent.key.public_key(),
                name: format!("vendor {at}"),
                characteristics: Characteristics {
                    zone: format!("zone-{}", at % 2),
                    ..Characteristics::default()
                },
                devices: agent.devices(),
            };
            let vendor = Box::pin(service.register(request)).await.unwrap().vendor;
            self.agents.lock().insert(vendor, agent);
        }
    }

    /// Sets the traffic limits that `vendor` reports from its next heartbeat on.
    pub fn set_traffic(&self, vendor: VendorId, traffic: TrafficReport) {
        self.with(vendor, |agent| agent.traffic = traffic);
    }

    pub fn set_uncompared(&self, vendor: VendorId, is_uncompared: bool) {
        self.with(vendor, |agent| agent.is_uncompared = is_uncompared);
    }

    /// Runs until `vendor` is revoked. A vendor that is down or stopped continues too: those faults affect only gateways.
    pub async fn send_heartbeats(self: Arc<Self>, service: Arc<Service>, vendor: VendorId) {
        let mut outcomes = Vec::new();
        loop {
            let heartbeat = self.with(vendor, |agent| Heartbeat {
                outcomes: outcomes.clone(),
                traffic: agent.traffic,
                is_uncompared: agent.is_uncompared,
                ..Heartbeat::new(vendor, agent.devices())
            });
            let mut interval_ms = SHORT_INTERVAL_MS;
            match Box::pin(service.heartbeat(heartbeat)).await {
                Ok(reply) => {
                    outcomes.clear();
                    for lease in reply.close {
                        self.close(&service, vendor, lease).await;
                        outcomes.push(CommandOutcome::LeaseClosed { lease });
                    }
                    let copies = reply.deletions;
                    if let Some(signature) = self.delete_and_sign(vendor, &copies) {
                        outcomes.push(CommandOutcome::Deleted { copies, signature });
                    }
                    if outcomes.is_empty() {
                        interval_ms = reply.interval_ms;
                    }
                }
                Err(MetadError::Refused(Rejection::VendorRevoked(_))) => return,
                Err(error) => println!("a heartbeat of {vendor} failed: {error}"),
            }
            tokio::time::sleep(Duration::from_millis(interval_ms)).await;
        }
    }

    /// Rejects further copies under `lease`, and deletes those that were not committed.
    async fn close(&self, service: &Service, vendor: VendorId, lease: LeaseId) {
        let copies: Vec<CopyId> = self.with(vendor, |agent| {
            agent.closed.insert(lease);
            let stored = agent.copies.keys().copied();
            stored.filter(|copy| copy.lease == lease).collect()
        });
        for copies in copies.chunks(COPIES_PER_BATCH) {
            let request = CopyVerdictRequest {
                vendor,
                copies: copies.to_vec(),
            };
            let reply = Box::pin(service.evaluate_copies(request)).await.unwrap();
            for (copy, verdict) in copies.iter().zip(reply.verdicts) {
                assert_ne!(verdict, CopyVerdict::Undecided);
                if verdict == CopyVerdict::Delete {
                    self.with(vendor, |agent| agent.copies.remove(copy));
                }
            }
        }
    }
}

impl Agent {
    /// Two devices that are always reported as empty, so that only the FAT limits what is stored.
    fn devices(&self) -> Vec<DeviceReport> {
        let device = |device| DeviceReport {
            device: DeviceId(device),
            class: "ssd".to_owned(),
            capacity: self.capacity / 2,
            free: self.capacity / 2,
            state: DeviceState::Healthy,
        };
        vec![device(0), device(1)]
    }
}
