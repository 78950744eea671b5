//! Handles the services' reports of their CAs, and the operator's requests to rotate the cluster secret.

use super::gateway_calls::invalid;
use super::member_calls::enrolment_unsupported;
use super::unavailable;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use ullage_metad_health::service_names;
use ullage_model::command::Command;
use ullage_model::fat::cluster_ca::{self, CaChange, CaRow};
use ullage_model::fat::query;
use ullage_model::reply::Reply;
use ullage_protocol::cluster_ca::{CAS_MAX, CaReply, CaReport, RotationRequest, RotationStatus, ServiceKind};
use ullage_protocol::metad::MetadError;
use ullage_transport::identity::{Identity, Peer};

impl Metad {
    /// Records which CAs `from` uses, and returns those of the cluster.
    pub(crate) async fn report_cas(&self, from: Peer, report: CaReport) -> Result<CaReply, MetadError> {
        let leadership = self.leading().await?;
        let from = from.identity().filter(|_| report.cas.len() <= CAS_MAX);
        let from =
            from.ok_or_else(|| invalid("a report needs a certificate, and may list at most two CAs"))?;
        if let Identity::Vendor(vendor) = from {
            self.admitted_vendor(vendor)?;
        }
        leadership.ca_reports.record(from, report, self.clock().now());
        let row = cluster_ca::get(&**self.stale())?;
        let is_rotating = self
            .issuing()
            .is_some_and(|issuing| issuing.ca.active().len() > 1);
        Ok(CaReply {
            row,
            interval_ms: leadership.ca_reports.vendor_interval_ms(is_rotating),
        })
    }

    /// Performs one step of a rotation, unless it is already done, and returns the resulting status.
    ///
    /// # Errors
    /// `Refused` if the step would lock out a service.
    pub(crate) async fn rotate_secret(&self, request: RotationRequest) -> Result<RotationStatus, MetadError> {
        let leadership = self.leading().await?;
        self.confirmed(&leadership).await?;
        let row = self.recorded_ca()?;
        let change = match request {
            RotationRequest::Status => None,
            RotationRequest::Rotate { force } => self.plan_rotation(&leadership, row, force)?,
            RotationRequest::Retire { force } => self.plan_retirement(&leadership, row, force)?,
        };
        if let Some(CaChange::Finish(new)) = change {
            self.require_backup_under_new_secret(&leadership)?;
            // `secret retire` recognizes this wording, and retries.
            if self
                .recovery
                .mirror_status()
                .secrets
                .iter()
                .any(|cas| !cas.contains(&new))
            {
                return Err(invalid(
                    "a metadata mirror has no backup of the metadata under the new cluster secret yet. It is rewritten \
                     automatically: check the node's log for `a metadata mirror has failed`, and run this command again",
                ));
            }
        }
        if let Some(change) = change
            && let Reply::Refused(rejection) = self.propose(&Command::ChangeCa(change)).await?
        {
            return Err(MetadError::Refused(rejection));
        }
        self.rotation_status(&leadership, self.recorded_ca()?)
    }

    fn plan_rotation(
        &self,
        leadership: &Leadership,
        row: CaRow,
        force: bool,
    ) -> Result<Option<CaChange>, MetadError> {
        const ADVICE: &str = "Add the same new secret to the secret file of every metadata node and gateway, and restart them one at a time";
        let Some(new) = self.new_ca(&row)? else {
            return Err(invalid(&format!(
                "the metadata leader has no new cluster secret. {ADVICE}. A retired secret cannot be used again"
            )));
        };
        if row.next == Some(new) {
            return Ok(None);
        }
        let status = self.rotation_status(
            leadership,
            CaRow {
                next: Some(new),
                ..row
            },
        )?;
        match service_names(&status, |it| {
            !it.usage.has_newest() && blocks(it.kind, force) && it.kind != ServiceKind::Vendor
        }) {
            Some(services) => Err(invalid(&format!(
                "these services have not reported the new cluster secret: {services}. {ADVICE}. A crashed gateway is listed for \
                 up to a minute, and a lost metadata node until `ullage admin metad remove`"
            ))),
            None => Ok(Some(CaChange::RotateTo(new))),
        }
    }

    fn plan_retirement(
        &self,
        leadership: &Leadership,
        row: CaRow,
        force: bool,
    ) -> Result<Option<CaChange>, MetadError> {
        let Some(new) = row.next else {
            if row.retired.is_empty() || self.new_ca(&row)?.is_some() {
                return Err(invalid(
                    "no rotation is in progress; run `ullage admin secret rotate` first",
                ));
            }
            return Ok(None);
        };
        let status = self.rotation_status(leadership, row)?;
        match service_names(&status, |it| !it.usage.has_newest() && blocks(it.kind, force)) {
            Some(services) => Err(invalid(&format!(
                "retiring the old cluster secret would lock out these services, which have not reported the new CA: {services}. \
                 Start or upgrade them, and watch `ullage admin secret status`. With --force, vendors and gateways are not waited \
                 for; a lost metadata node must be removed"
            ))),
            None => Ok(Some(CaChange::Finish(new))),
        }
    }

    /// Returns the CA of this node's second secret, unless it is retired.
    fn new_ca(&self, row: &CaRow) -> Result<Option<cluster_ca::Fingerprint>, MetadError> {
        let active = self.issuing().ok_or_else(enrolment_unsupported)?.ca.active();
        Ok(active
            .into_iter()
            .find(|ca| *ca != row.current && !row.retired.contains(ca)))
    }

    fn recorded_ca(&self) -> Result<CaRow, MetadError> {
        let state = self.stale();
        let row = cluster_ca::get(&**state)?;
        row.ok_or_else(|| {
            unavailable("the cluster secret has not been confirmed yet; at least one vendor must be online")
        })
    }

    fn rotation_status(&self, leadership: &Leadership, row: CaRow) -> Result<RotationStatus, MetadError> {
        let state = self.stale();
        let vendors = query::vendors(&**state, query::Kinds::All)?;
        let members = self.group.status().members;
        leadership
            .ca_reports
            .status(row, &**state, members, &vendors)
            .map_err(unavailable)
    }
}

/// Whether a service that is not ready prevents a step. Metadata nodes always do, because the quorum depends on them.
fn blocks(kind: ServiceKind, force: bool) -> bool {
    !force || kind == ServiceKind::Metad
}
