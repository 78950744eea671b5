//! Handles cluster membership: inviting and enrolling vendors, and listing, changing and publishing metadata
//! nodes.

use super::gateway_calls::invalid;
use super::unavailable;
use crate::error::Error;
use crate::leader::roster::gateway_sessions;
use crate::node::{EnrolmentIssuer, Metad};
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::fat::cluster_ca::{self, CaRow};
use ullage_model::fat::query;
use ullage_model::fat::rows::MemberRow;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::typed::command;
use ullage_protocol::ed25519::verify_strict;
use ullage_protocol::enrol::{EnrolReply, EnrolRequest, GatewayPort, InviteReply, InviteRequest, JoinToken};
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_protocol::restore::PREVIEW_REASON;
use ullage_protocol::upgrade::OlderServices;
use ullage_transport::identity::{Identity, Peer};

/// Timeout for a membership change. It is long because a new node must first receive the whole state.
const MEMBERSHIP_CHANGE_TIMEOUT: Duration = Duration::from_secs(600);

impl Metad {
    /// Creates an invitation for one vendor.
    ///
    /// # Errors
    /// Fails if the TTL is out of range, or this node does not accept remote vendors.
    pub async fn invite(&self, request: InviteRequest) -> Result<InviteReply, MetadError> {
        let leadership = self.leading().await?;
        let issuing = self.issuing().ok_or_else(enrolment_unsupported)?;
        let secret = self.secret();
        let command = command::Invite {
            secret: JoinToken::digest_of(&secret),
            ttl_ms: request.ttl_ms,
        };
        self.execute(command).await?;
        tracing::info!(ttl_ms = request.ttl_ms, "vendor invitation created");
        let token = JoinToken {
            authority: self.ca_row(issuing)?.current.0,
            metad: self.addresses()?,
            secret,
        };
        let sessions = gateway_sessions(&**self.stale())?;
        let now = self.clock().now();
        let gateways = sessions.into_iter().map(|row| GatewayPort {
            port: leadership.soft.reachability.vendor_port(row.instance, now),
            name: row.gateway,
        });
        Ok(InviteReply {
            token,
            gateways: Some(gateways.collect()),
        })
    }

    /// Checks that an enrolment request is signed by the key that it names. A caller without that key learns
    /// nothing.
    ///
    /// # Errors
    /// Fails if the signature is invalid, or this node does not accept remote vendors.
    pub fn check_enrolment(&self, request: &EnrolRequest) -> Result<(), MetadError> {
        let issuing = self.issuing().ok_or_else(enrolment_unsupported)?;
        let mut signed = issuing
            .ca
            .active()
            .into_iter()
            .map(|ca| EnrolRequest::signed_bytes(&ca.0, &request.tls_key));
        if signed.any(|signed| verify_strict(&request.register.public_key, &signed, &request.signature)) {
            return Ok(());
        }
        Err(invalid(
            "the enrolment request is not signed by the key that it names",
        ))
    }

    /// Registers a vendor that is invited or already registered, and issues its certificate.
    ///
    /// # Errors
    /// As [`Metad::check_enrolment`]. Also `Refused(NotInvited)`, `Refused(VendorRevoked)`, and any rejection
    /// of the registration.
    pub async fn enrol(&self, request: EnrolRequest, caller: Peer) -> Result<EnrolReply, MetadError> {
        self.check_enrolment(&request)?;
        let issuing = self.issuing().ok_or_else(enrolment_unsupported)?;
        self.leading().await?;
        // A vendor that got only the new CA's certificate would reject the services that still use the current one. This is
        // checked first, so that the invitation is not used up.
        let lacks_secret = || unavailable("the leader does not have the current cluster secret");
        if issuing.ca.get(self.ca_row(issuing)?.current).is_none() {
            return Err(lacks_secret());
        }
        let EnrolRequest {
            secret,
            register,
            tls_key,
            ..
        } = request;
        let (name, key) = (register.name.clone(), register.public_key);
        let command = match secret {
            None if self.may_join_again(caller, &key).await? => Command::ReadmitVendor(register),
            secret => Command::EnrolVendor {
                register,
                invite: secret.as_ref().map(JoinToken::digest_of),
            },
        };
        let registered = self.register_with_command(key, &command).await;
        if let Some(leadership) = self.active_leadership() {
            let mut conflicts = leadership.health.name_conflicts.lock();
            match &registered {
                Ok(_) => conflicts.resolve(&name),
                Err(MetadError::Refused(Rejection::VendorNameTaken(_))) => {
                    conflicts.record(&name, tokio::time::Instant::now())
                }
                Err(_) => {}
            }
        }
        let registered = registered?;
        let identity = Identity::Vendor(registered.vendor);
        let (row, now) = (self.ca_row(issuing)?, (issuing.wall)());
        let cas = row.in_use().filter_map(|ca| issuing.ca.get(ca));
        let chains: Result<Vec<_>, _> = cas.map(|ca| ca.issue(identity, &tls_key, now)).collect();
        // The TLS key is invalid. The vendor stays registered and may retry with another key.
        let mut chains = chains.map_err(|error| invalid(&error.to_string()))?.into_iter();
        let chain = chains.next().ok_or_else(lacks_secret)?;
        tracing::info!(vendor = %registered.vendor, name, "vendor enrolled");
        Ok(EnrolReply {
            registered,
            certificate: chain.leaf.into(),
            authority: chain.ca.into(),
            next: chains.next().map(|next| (next.leaf.into(), next.ca.into())),
            retired: row.retired,
            metad: self.addresses()?,
        })
    }

    /// Returns the cluster's CAs, or this node's own until they are recorded.
    fn ca_row(&self, issuing: &EnrolmentIssuer) -> Result<CaRow, MetadError> {
        let row = cluster_ca::get(&**self.stale())?;
        Ok(row.unwrap_or_else(|| CaRow::new(issuing.ca.fingerprint())))
    }

    /// Returns the addresses of the metadata nodes.
    fn addresses(&self) -> Result<Vec<String>, MetadError> {
        let state = self.stale();
        query::member_addresses(&**state).map_err(unavailable)
    }

    /// Lists the members, or applies an operator's change, and returns the resulting membership.
    ///
    /// # Errors
    /// `Refused` if the change is not possible in the current state. Otherwise fails like any call to the
    /// leader.
    pub async fn members(&self, request: MembersRequest) -> Result<MembersReply, MetadError> {
        let mut reply = if request == MembersRequest::List {
            self.members_with_confirmed_leader().await
        } else if self.is_preview() {
            // A new member would durably join a group that is about to be thrown away.
            return Err(unavailable(PREVIEW_REASON));
        } else {
            self.leading().await?;
            tracing::info!(?request, "membership change requested");
            self.activity().record();
            self.save_time_before_leaving().await;
            let changed = self
                .group
                .change_members(request, MEMBERSHIP_CHANGE_TIMEOUT)
                .await;
            changed.map_err(|error| match error {
                Error::Members { .. } | Error::Peer { .. } => invalid(&error.to_string()),
                error => error.into(),
            })?
        };
        let state = self.stale();
        let rows = query::members(&**state)?;
        for member in &mut reply.members {
            if let Some(row) = rows.iter().find(|row| row.node == member.node) {
                member.issuer = Some(row.issuer);
                member.format_level = Some(row.format_level);
                member.release.clone_from(&row.release);
            }
        }
        let cluster = query::cluster(&**state)?;
        reply.format_level = cluster.map(|row| row.format_level);
        Ok(reply)
    }

    /// Lists the gateways and vendors that may run an older release than this leader.
    pub(crate) async fn older_services(&self) -> Result<OlderServices, MetadError> {
        let leadership = self.leading().await?;
        let state = self.confirmed(&leadership).await?;
        let permit = self.long_query()?;
        let read = move || {
            let _permit = permit;
            leadership.service_levels.older(&**state)
        };
        self.run_blocking(read).await?.map_err(unavailable)
    }

    /// Records the row that a metadata node publishes about itself.
    ///
    /// # Errors
    /// Fails if the row describes another node, or the caller is not a member.
    pub(crate) async fn record_member_row(
        &self,
        node: u64,
        command: Command,
    ) -> Result<EmptyMessage, MetadError> {
        self.leading().await?;
        let described = match &command {
            Command::SetMember { node, .. } | Command::SetMemberRow(MemberRow { node, .. }) => Some(*node),
            _ => None,
        };
        if described != Some(node) {
            return Err(invalid("a metadata node may publish only its own member row"));
        }
        if !self.group.status().members.contains_key(&node) {
            return Err(invalid("the calling node is not a member of the cluster"));
        }
        match self.propose(&command).await? {
            Reply::Done => Ok(EmptyMessage),
            Reply::Refused(rejection) => Err(MetadError::Refused(rejection)),
            other => Err(unavailable(format!(
                "unexpected reply to a member row update: {other:?}"
            ))),
        }
    }
}

pub(super) fn enrolment_unsupported() -> MetadError {
    invalid("this is a standalone store, whose vendors run in the same process; other vendors cannot join")
}
