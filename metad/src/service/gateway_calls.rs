//! Handles the calls of gateways: sessions, commands and status.
//!
//! A gateway opens a session after proving that it has the cluster's KEK, and renews it periodically. Most
//! renewals only update the leader's soft state, and each returns the vendors, classes and leases that the
//! gateway needs. A session's commands carry sequence numbers, so that each is decided at most once, and the
//! gateway can resolve a command whose outcome is unknown. Commands need the leader.
//!
//! When the metadata disk is nearly full, commands that add data are rejected and the others proceed.

use super::{gateway_vendors, unavailable};
use crate::access_tokens::TokenScope;
use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use ullage_model::codec::decode;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::query;
use ullage_model::fat::rows::SessionState;
use ullage_model::ids::{Epoch, KekId, SessionId};
use ullage_model::limits::SESSION_MS;
use ullage_model::namespace::grants::GrantsCommand;
use ullage_model::namespace::lifecycle::LifecycleCommand;
use ullage_model::namespace::reports::ReportsCommand;
use ullage_model::namespace::tenant_limits::LimitsCommand;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::store::StoreError;
use ullage_model::typed::{Request, command};
use ullage_protocol::metad::{
    MetadError, OpenSessionReply, OpenSessionRequest, RenewSessionReply, RenewSessionRequest,
    ReportDamagedRequest, ResolveRequest, StatusReply, SubmitManyRequest, SubmitReply, SubmitRequest,
    SubmitResult, VendorInfo, VendorSelection,
};

/// A renewal is proposed to Raft once this much of the session's TTL has passed. In between, and while the
/// session is idle, the gateway's reports only update the leader's soft state.
const RENEWAL_INTERVAL_MS: u64 = SESSION_MS / 6;
/// Maximum number of rows counted for `status`.
const COUNTED_MAX: u64 = 10_000;

impl Metad {
    /// Opens a session for a gateway that has the correct KEK.
    ///
    /// # Errors
    /// Fails if the KEK is not the cluster's, or the command was not decided.
    pub async fn open_session(&self, request: OpenSessionRequest) -> Result<OpenSessionReply, MetadError> {
        self.open_session_for_instance(request, 0).await
    }

    /// Opens a session that only the gateway process `instance` may use.
    pub(crate) async fn open_session_for_instance(
        &self,
        request: OpenSessionRequest,
        instance: u64,
    ) -> Result<OpenSessionReply, MetadError> {
        let leadership = self.leading().await?;
        let OpenSessionRequest {
            gateway,
            kek,
            kek_value,
        } = request;
        let known = self.checked_kek(kek, &kek_value).await?;
        if known != kek_value {
            return Err(invalid(
                "the KEK has the same id as the cluster's KEK, but the key is different",
            ));
        }
        self.is_kek_accepted.store(true, Ordering::Relaxed);
        if !self.is_preview() {
            Box::pin(self.set_first_layout(&leadership)).await?;
        }
        let session = self.execute(command::OpenSession { gateway, instance }).await?;
        Ok(OpenSessionReply {
            cluster: self.cluster(),
            epoch: Epoch::of(session.0),
            session,
            kek_value: known,
            is_preview: self.is_preview(),
        })
    }

    /// Returns the replicated check value of a KEK. The first KEK that is presented becomes the cluster's. A
    /// gateway with a different one has the wrong key, and is rejected before it encrypts anything.
    async fn checked_kek(&self, kek: KekId, value: &Bytes) -> Result<Bytes, MetadError> {
        // Serialize the checks, so that two gateways with different keys cannot both be the first.
        let _guard = self.lock_kek().await?;
        let state = self.reads.linearizable().await?;
        if let Some(known) = query::kek_value(&**state, kek)? {
            return Ok(known);
        }
        if let Some(other) = query::keks(&**state)?.first() {
            return Err(invalid(&format!(
                "this cluster's data is sealed under KEK {other}, not under {kek}: add that key as a \
                 line to the gateway's kek_file (DIR/kek for a standalone store), or as a line `kek = KEY` to \
                 the node's --secret-file. An old key must stay in the file until `ullage admin kek rotate` has \
                 finished, and is needed again after a restore to a time before that rotation"
            )));
        }
        drop(state);
        let value = value.clone();
        self.execute(command::CheckKek { kek, value }).await
    }

    /// Renews a session and returns the cluster state that its gateway needs.
    ///
    /// # Errors
    /// `Refused(SessionGone)` if the session has ended.
    pub async fn renew_session(&self, request: RenewSessionRequest) -> Result<RenewSessionReply, MetadError> {
        let RenewSessionRequest {
            session,
            acknowledged_below,
            observed_index,
            vendors,
        } = request;
        let leadership = self.leading().await?;
        let row = query::session(&**self.stale(), session)?
            .filter(|row| row.state == SessionState::Live)
            .ok_or(MetadError::Refused(Rejection::SessionGone))?;
        if matches!(vendors, VendorSelection::Lookup(_)) {
            return self.renewal_reply(leadership, session, vendors).await;
        }
        let now = query::cluster_time(&**self.stale())?;
        let window_used = acknowledged_below.saturating_sub(row.window_start);
        if !leadership.renewals.renew(session, now, self.clock().now()) {
            return Err(MetadError::Refused(Rejection::SessionGone));
        }
        // A proposal in flight may be stuck on a hung disk. The renewal then fails too, and the gateway stops being ready.
        let needs_commit =
            row.forgotten_below < acknowledged_below || self.group.metrics().proposals_in_flight.get() > 0;
        if (needs_commit && now.since(row.renewed) >= RENEWAL_INTERVAL_MS)
            || window_used >= ullage_model::limits::SESSION_WINDOW / 4
        {
            let command = command::RenewSession {
                session,
                acknowledged_below,
                observed_index,
            };
            self.execute(command).await?;
        }
        leadership.soft.observed(session, observed_index);
        self.renewal_reply(leadership, session, vendors).await
    }

    /// Reads the state with quorum confirmation, so that a gateway never relies on a deposed leader.
    async fn renewal_reply(
        &self,
        leadership: Arc<Leadership>,
        session: SessionId,
        selection: VendorSelection,
    ) -> Result<RenewSessionReply, MetadError> {
        let index = self.group.applied_index();
        let state = self.confirmed(&leadership).await?;
        let (cluster, signer) = (self.cluster(), Arc::clone(self.token_signer()));
        let is_large = leadership.roster().is_some();
        let read = move || -> Result<RenewSessionReply, StoreError> {
            let rows = state.snapshot();
            let now = query::cluster_time(&rows)?;
            let selected = gateway_vendors::select(&rows, &leadership, session, selection)?;
            let info = |row: ullage_model::fat::rows::VendorRow| VendorInfo {
                read_token: signer.read(TokenScope {
                    cluster,
                    session,
                    vendor: row.vendor,
                    now,
                }),
                row,
            };
            let level = query::cluster(&rows)?.map_or(0, |row| row.format_level);
            Ok(RenewSessionReply {
                unconverted: query::unconverted_count(&rows)?,
                cluster_time: now,
                index,
                leases: query::session_leases(&rows, session)?,
                vendors: selected.vendors.into_iter().map(info).collect(),
                classes: query::classes(&rows)?,
                inline: query::inline(&rows)?,
                traffic: selected.traffic,
                format_level: level,
                trust: selected.trust,
                is_partial: selected.is_partial,
                revoked: selected.revoked,
            })
        };
        let reply = if is_large {
            self.run_blocking(read).await?
        } else {
            read()
        };
        let mut reply = reply.map_err(unavailable)?;
        if self.is_preview() {
            reply
                .vendors
                .iter_mut()
                .for_each(|info| self.preview.lock().update(&mut info.row));
        }
        Ok(reply)
    }

    /// Decides a session's command. A rejection is returned as a reply.
    ///
    /// # Errors
    /// See [`MetadError`]. After `Unknown`, call `resolve` to learn the outcome.
    pub async fn submit(&self, request: SubmitRequest) -> Result<SubmitReply, MetadError> {
        let SubmitRequest {
            session,
            sequence,
            command,
        } = request;
        self.admit(&command)?;
        self.leading().await?;
        self.check_history().await?;
        let change = self.begin_change()?;
        let (index, reply) = self
            .proposer
            .propose_indexed(&Command::InSession {
                session,
                sequence,
                command,
            })
            .await?;
        change.acknowledge()?;
        if may_create_garbage(&reply) {
            self.wake();
        }
        Ok(SubmitReply {
            index,
            reply,
            leader: None,
        })
    }

    /// Rejects `command` if it needs space that the disks lack.
    fn admit(&self, command: &SessionCommand) -> Result<(), MetadError> {
        match command {
            SessionCommand::Recovery(_) => self.admit_recovery(),
            _ if adds_data(command) => self.admit_data(),
            _ => Ok(()),
        }
    }

    /// Decides a batch of session commands, except those that `authorize` rejects. Returns the results in the
    /// same order.
    ///
    /// # Errors
    /// Fails if it is certain that none of the commands was decided, all for the same reason; see
    /// [`MetadError`].
    pub async fn submit_many(
        &self,
        request: SubmitManyRequest,
        mut authorize: impl FnMut(SessionId) -> Result<(), MetadError>,
    ) -> Result<Vec<Result<SubmitResult, MetadError>>, MetadError> {
        self.leading().await?;
        self.wait_for_witnesses().await?;
        let change = self.reject_if_rolled_back().and_then(|()| self.begin_change());
        let SubmitManyRequest { commands } = request;
        let check = |command: &Bytes| match decode(command) {
            Ok(Command::InSession { session, command, .. }) => {
                authorize(session)?;
                change.as_ref().map_err(Clone::clone)?;
                self.admit(&command)
            }
            Ok(_) => Err(invalid("this is not a session command")),
            Err(error) => Err(invalid(&error.to_string())),
        };
        let checked: Vec<_> = commands.iter().map(check).collect();
        let admitted = commands
            .into_iter()
            .zip(&checked)
            .filter(|(_, checked)| checked.is_ok());
        let admitted: Vec<_> = admitted.map(|(command, _)| command).collect();
        let mut decided = self.proposer.propose_batch(admitted).await;
        // Raft accepts either all commands of a batch or none.
        if let Some(Err(Error::NotLeader { .. } | Error::LeaderNotReady)) = decided.first() {
            return Err(decided
                .swap_remove(0)
                .err()
                .map_or(MetadError::Overloaded, Into::into));
        }
        let creates_garbage =
            |(_, reply): &(u64, Bytes)| decode(reply).is_ok_and(|reply| may_create_garbage(&reply));
        if decided.iter().flatten().any(creates_garbage) {
            self.wake();
        }
        let mirrored = match change {
            Ok(change) if decided.is_empty() => {
                change.cancel();
                Ok(())
            }
            Ok(change) if decided.iter().all(Result::is_ok) => change.acknowledge(),
            _ => self.check_mirror(MetadError::Unknown),
        };
        let mut decided = decided.into_iter();
        let to_result = |checked: Result<(), MetadError>| {
            checked?;
            let (index, reply) = decided.next().ok_or(MetadError::Overloaded)??;
            mirrored.clone()?;
            Ok(SubmitResult { index, reply })
        };
        Ok(checked.into_iter().map(to_result).collect())
    }

    /// Returns the outcome of a sequence. If it was never decided, records it as abandoned.
    pub async fn resolve(&self, request: ResolveRequest) -> Result<SubmitReply, MetadError> {
        let ResolveRequest { session, sequence } = request;
        self.leading().await?;
        let (index, reply) = self
            .proposer
            .propose_indexed(&Command::Resolve { session, sequence })
            .await?;
        self.check_mirror(MetadError::Unknown)?;
        Ok(SubmitReply {
            index,
            reply,
            leader: None,
        })
    }

    /// Proposes an operator's command. A rejection by `decide` is returned as a reply.
    ///
    /// # Errors
    /// `Refused` for a session command or one that is internal to the service. Otherwise see [`MetadError`].
    pub async fn operate(&self, command: Command) -> Result<Reply, MetadError> {
        if !command.requires_operator() {
            return Err(invalid("this is not an operator command"));
        }
        let leadership = self.leading().await?;
        self.check_mirror(MetadError::Unavailable)?;
        let Command::EndQuarantine { forced } = command else {
            let reply = self.propose(&command).await?;
            return self.check_mirror(MetadError::Unknown).map(|()| reply);
        };
        if self.rollback()?.is_some() {
            return Err(invalid(
                "nothing can be deleted, because the metadata was rolled back; see `ullage admin status`",
            ));
        }
        if !forced {
            self.check_losses_are_known(&leadership)?;
        }
        let closed = query::closed_leases(&self.stale().snapshot())?;
        let reply = self.propose(&command).await?;
        if reply == Reply::Done {
            leadership.witnesses.lock().released = closed;
        }
        Ok(reply)
    }

    /// Ends a session at its gateway's request.
    pub async fn end_session(&self, session: SessionId) -> Result<(), MetadError> {
        self.leading().await?;
        self.execute(command::EndSession { session }).await?;
        self.wake();
        Ok(())
    }

    /// Marks copies as damaged after a gateway failed to verify them.
    pub async fn report_damaged(&self, request: ReportDamagedRequest) -> Result<(), MetadError> {
        let ReportDamagedRequest {
            session,
            vendor,
            copies,
        } = request;
        let leadership = self.leading().await?;
        // A copy that the vendor did not find was usually moved or deleted, and a scrub cannot find missing
        // copies.
        let corrupt = copies.iter().filter(|damaged| !damaged.lost);
        let corrupt = corrupt.map(|damaged| damaged.copy);
        leadership.soft.scrubs.damage_found(vendor, corrupt);
        tracing::warn!(%session, %vendor, copies = copies.len(), "gateway reported damaged copies");
        self.execute(command::ReportDamaged { vendor, copies }).await
    }

    /// Proposes a command and returns its own response type. A rejection becomes an error.
    pub(super) async fn execute<C: Request<Command>>(&self, command: C) -> Result<C::Response, MetadError> {
        match self.propose(&command.into_message()).await? {
            Reply::Refused(rejection) => Err(MetadError::Refused(rejection)),
            reply => C::extract(reply).map_err(unavailable),
        }
    }

    /// Returns the status of the service.
    pub fn status(&self) -> Result<StatusReply, MetadError> {
        let status = self.group.status();
        let state = self.stale();
        let rows = state.snapshot();
        let counts = query::counts(&rows, COUNTED_MAX)?;
        let epoch = query::cluster(&rows)?.map(|row| row.epoch).unwrap_or_default();
        Ok(StatusReply {
            cluster: self.cluster(),
            epoch,
            node: status.identity.node,
            leader: status.leader,
            term: status.term,
            applied_index: status.applied_index.unwrap_or(0),
            cluster_time: query::cluster_time(&rows)?,
            sessions: counts.live_sessions,
            leases: counts.leases,
            deletion_backlog: counts.deletion_orders,
            garbage_backlog: counts.garbage_entries,
            issuers: query::issuers(&rows)?,
        })
    }
}

/// Whether a command grows the metadata. Commands that only delete, return, renew or read are still allowed
/// when the disk is nearly full.
fn adds_data(command: &SessionCommand) -> bool {
    match command {
        SessionCommand::Identity(command) => command.adds_data(),
        SessionCommand::Outbox(command) => command.adds_data(adds_data),
        SessionCommand::Import(command) => command.adds_data(adds_data),
        SessionCommand::Grants(it) => matches!(**it, GrantsCommand::CreateBucket(_)),
        SessionCommand::Reports(it) => matches!(&**it, ReportsCommand::Set(set) if set.document.is_some()),
        SessionCommand::Lifecycle(it) => matches!(**it, LifecycleCommand::Configure { rules: Some(_), .. }),
        SessionCommand::Limits(it) => matches!(**it, LimitsCommand::ReserveAsOperator { .. }),
        SessionCommand::Allocate { .. }
        | SessionCommand::AllocateReserved { .. }
        | SessionCommand::Reserve { .. }
        | SessionCommand::Edit(_)
        | SessionCommand::Conversion(_)
        | SessionCommand::Slice(_)
        | SessionCommand::Recovery(_)
        | SessionCommand::NotedSlice { .. }
        | SessionCommand::FinalizeObject(_)
        | SessionCommand::FinalizePart(_)
        | SessionCommand::CreateBucket { .. }
        | SessionCommand::CreateUpload { .. }
        | SessionCommand::CreateReservedUpload { .. }
        | SessionCommand::CompleteSlice(_)
        | SessionCommand::CompleteUpload(_)
        | SessionCommand::CopyObject(_)
        | SessionCommand::SetObjectTags(_)
        | SessionCommand::CopyPart(_)
        | SessionCommand::CreateUser { .. }
        | SessionCommand::CreateDatedUser { .. }
        | SessionCommand::SetBucketDocument {
            document: Some(_), ..
        } => true,
        SessionCommand::RenewLease { .. }
        | SessionCommand::CheckOut(_)
        | SessionCommand::NoteTransfers(_)
        | SessionCommand::RecordKeyUses(_)
        | SessionCommand::ExtendReservation { .. }
        | SessionCommand::ReturnReservation { .. }
        | SessionCommand::ShrinkLease { .. }
        | SessionCommand::ReturnLease { .. }
        | SessionCommand::AbandonBlob { .. }
        | SessionCommand::DeleteBucket { .. }
        | SessionCommand::DeleteObject(_)
        | SessionCommand::SetVersioning { .. }
        | SessionCommand::SetBucketQuota { .. }
        | SessionCommand::AbortUpload { .. }
        // Revoking access must always be possible. These commands grow a row by one policy at most.
        | SessionCommand::SetUserPolicy { .. }
        | SessionCommand::SetBucketAccess { .. }
        | SessionCommand::SetObjectAcl { .. }
        | SessionCommand::Lock(_)
        | SessionCommand::Admin(_)
        | SessionCommand::Encryption(_)
        | SessionCommand::DeleteAccessKey { .. }
        | SessionCommand::RecordSignOuts(..)
        | SessionCommand::SetBucketDocument { document: None, .. } => false,
    }
}

/// Whether the command may have added replaced, deleted or aborted data to the garbage queue.
fn may_create_garbage(reply: &Reply) -> bool {
    matches!(
        reply,
        Reply::Stored { .. } | Reply::Deleted { .. } | Reply::Recovered(_) | Reply::Done
    )
}

pub(super) fn invalid(message: &str) -> MetadError {
    MetadError::Refused(Rejection::Invalid(message.to_owned()))
}
