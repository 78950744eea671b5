//! Registers vendors, and finds the registration of a vendor that calls.

use crate::node::Metad;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::VendorId;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;
use ullage_protocol::agent::RegisterReply;
use ullage_protocol::metad::MetadError;

impl Metad {
    /// Registers a vendor, or updates its registration.
    ///
    /// # Errors
    /// Fails if its name belongs to another key, or its values are out of range.
    pub async fn register(&self, request: RegisterRequest) -> Result<RegisterReply, MetadError> {
        self.register_with_command(request.public_key, &Command::RegisterVendor(request))
            .await
    }

    /// Registers the vendor with `key` by proposing `command`.
    pub(crate) async fn register_with_command(
        &self,
        key: PublicKey,
        command: &Command,
    ) -> Result<RegisterReply, MetadError> {
        let leadership = self.leading().await?;
        // Without an invitation, the vendor is either rejected below or already registered.
        let is_invited = match command {
            Command::EnrolVendor { invite: None, .. } => false,
            Command::EnrolVendor {
                invite: Some(digest), ..
            } => query::invite(&**self.stale(), digest)?.is_some(),
            _ => true,
        };
        self.check_disk_claim(command)?;
        let _registering = leadership.soft.registering(key);
        let increase = self.price_increase(&key)?;
        // A clone that renews its certificate must not replace the registration of the running agent.
        let running = self.running_vendor(&leadership, &key)?.filter(|_| !is_invited);
        let reply = match running.or(self.redundant_registration(&leadership, command)?) {
            Some(vendor) => Reply::Vendor(vendor),
            None => self.propose(command).await?,
        };
        let vendor = match reply {
            Reply::Vendor(vendor) => {
                leadership.soft.registered(vendor, self.clock().now());
                super::prices::audit(increase, self.price_increase(&key)?);
                vendor
            }
            Reply::Refused(rejection) => return Err(MetadError::Refused(rejection)),
            other => {
                return Err(MetadError::Unavailable(format!(
                    "unexpected reply to a vendor registration: {other:?}"
                )));
            }
        };
        let epoch = query::cluster(&**self.stale())?.map(|row| row.epoch);
        Ok(RegisterReply {
            vendor,
            cluster: self.cluster(),
            epoch: epoch.unwrap_or_default(),
        })
    }

    /// Returns the row of a vendor that has not been revoked.
    pub(crate) fn admitted_vendor(&self, vendor: VendorId) -> Result<VendorRow, MetadError> {
        let row = query::vendor(&**self.stale(), vendor)?
            .ok_or(MetadError::Refused(Rejection::NoSuchVendor(vendor)))?;
        if row.state == VendorState::Revoked {
            return Err(MetadError::Refused(Rejection::VendorRevoked(vendor)));
        }
        Ok(row)
    }
}
