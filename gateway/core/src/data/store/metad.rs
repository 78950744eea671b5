//! Operates the metadata service: its status, members, secret and format level.

use super::Store;
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::reply::Reply;
use ullage_protocol::alerts::AlertLease;
use ullage_protocol::calls;
use ullage_protocol::cluster_ca::{RotationRequest, RotationStatus};
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{EmptyMessage, StatusReply};
use ullage_protocol::repair::RepairStatusReply;
use ullage_protocol::upgrade::OlderServices;

impl Store {
    /// Returns the status of the metadata service.
    pub async fn status(&self) -> Result<StatusReply, Error> {
        Ok(self.engine.context.metad.status().await?)
    }

    /// Returns the status of repair and rebalancing.
    pub async fn repair_status(&self) -> Result<RepairStatusReply, Error> {
        Ok(self.engine.context.metad.repair_status().await?)
    }

    /// Requests the lease to send alerts. Returns `None` if no leader responds.
    pub async fn take_alert_lease(&self, request: AlertLease) -> Option<AlertLease> {
        let metad = &self.engine.context.metad;
        metad.call(calls::ALERT_LEASE, request).await.ok()
    }

    /// Lists or changes the members of the metadata service.
    ///
    /// # Errors
    /// `OutcomeUnknown` if a change may or may not have been applied.
    pub async fn members(&self, request: MembersRequest) -> Result<MembersReply, Error> {
        Ok(self.engine.context.metad.members(request).await?)
    }

    /// Returns or advances the rotation of the cluster secret.
    ///
    /// # Errors
    /// Fails if the step would lock out a service.
    pub async fn rotate_secret(&self, request: RotationRequest) -> Result<RotationStatus, Error> {
        Ok(self
            .engine
            .context
            .metad
            .call(calls::CA_ROTATION, request)
            .await?)
    }

    /// Lists the gateways and vendors that may run an older release than the leader.
    pub async fn older_services(&self) -> Result<OlderServices, Error> {
        Ok(self
            .engine
            .context
            .metad
            .call(calls::OLDER_SERVICES, EmptyMessage)
            .await?)
    }

    /// Raises the cluster's format level.
    ///
    /// # Errors
    /// Rejected if a metadata node does not support that level.
    pub async fn raise_format(&self, to: u32) -> Result<(), Error> {
        self.operate(Command::RaiseFormat { to }, "raise format level")
            .await
    }

    pub(super) async fn operate(&self, command: Command, request_name: &'static str) -> Result<(), Error> {
        self.operate_without_refresh(command, request_name).await?;
        self.refresh().await
    }

    pub(super) async fn operate_without_refresh(
        &self,
        command: Command,
        request_name: &'static str,
    ) -> Result<(), Error> {
        match self.engine.context.metad.operate(command).await? {
            Reply::Done => Ok(()),
            Reply::Refused(rejection) => Err(rejection.into()),
            _ => Err(Error::UnexpectedResponse(request_name)),
        }
    }
}
