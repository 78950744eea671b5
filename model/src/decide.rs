//! The state machine. `decide` takes one command and the current rows, and returns the row changes and a
//! reply.

mod events;

use crate::cluster_time::ClusterTime;
use crate::command::{Command, SessionCommand};
use crate::fat::rows::{ClassRow, MemberRow};
use crate::ids::SessionId;
use crate::levels::{ERASURE_LEVEL, RUNNING_AGE_LEVEL};
use crate::limits::{RETAINED_ROWS_PER_COMMAND, ROWS_PER_COMMAND};
use crate::namespace::lock::Removal;
use crate::namespace::refcount::Namespace;
use crate::reply::Reply;
use crate::step::{LogPosition, Step, TransitionError};
use crate::store::{Change, Read, StoreError};
use crate::{admin, fat, namespace, session};

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The rows to write and delete, each at most once, sorted by column and key.
    pub changes: Vec<Change>,
    pub reply: Reply,
}

/// Applies `command` to `rows` and returns the resulting changes.
///
/// # Errors
/// Fails only if the store fails, the rows are inconsistent, or this release does not support their format
/// level. A rejection is returned as a reply.
///
/// # Panics
/// Panics if a transition changed more than `limits::ROWS_PER_COMMAND` rows, which means that one of its
/// bounds is wrong.
pub fn decide(rows: &dyn Read, at: LogPosition, command: &Command) -> Result<Decision, StoreError> {
    let level = fat::member::supported_level(rows)?;
    let mut step = Step::new(rows, at, level);
    match transition(&mut step, command) {
        Ok(reply) => {
            let changed = step.changed_rows();
            let is_bounded = changed <= ROWS_PER_COMMAND
                || changed <= ROWS_PER_COMMAND + RETAINED_ROWS_PER_COMMAND
                    && fat::retained::state(rows)?.was_enabled();
            assert!(is_bounded, "a command changed {changed} rows");
            let changes =
                namespace::encryption::rewrap::flag_stale_key_writes(rows, level, step.into_changes())?;
            Ok(Decision {
                changes: admin::class_deletion::invalidate_scans(rows, at, level, changes)?,
                reply,
            })
        }
        Err(TransitionError::Rejected(rejection)) => Ok(Decision {
            changes: Vec::new(),
            reply: Reply::Refused(rejection.at_level(level)),
        }),
        Err(TransitionError::Store(error)) => Err(error),
    }
}

fn transition(step: &mut Step<'_>, command: &Command) -> Result<Reply, TransitionError> {
    match command {
        Command::Initialise {
            cluster,
            classes,
            inline,
        } => fat::cluster::initialise(step, *cluster, classes, inline),
        Command::Tick { to } => tick(step, *to, SessionExpiry::ByTick),
        Command::DatedTick { to, .. } => tick(step, *to, SessionExpiry::ByLeader),
        Command::CheckKek { kek, value } => fat::cluster::check_kek(step, *kek, value),
        Command::SetInline(settings) => fat::cluster::set_inline(step, settings),
        Command::RegisterVendor(request) => fat::vendor::register(step, request),
        Command::UpdateDevices { vendor, devices } => fat::vendor::update_devices(step, *vendor, devices),
        Command::SetVendorState { vendor, state } => fat::vendor::set_state(step, *vendor, *state),
        Command::SetClass(class) => {
            // Older gateways send neither the write quorum nor placement constraints, so keep the stored
            // values.
            let mut row = ClassRow::from(class.clone());
            if let Some(before) = fat::query::class(step, &row.name)? {
                if before.copies == row.copies {
                    row.write_quorum = before.write_quorum;
                    row.data_shards = before.data_shards;
                }
                row.bounds = before.bounds;
            }
            fat::class::set(step, &row)
        }
        Command::OpenSession { gateway, instance } => fat::session::open(step, gateway, *instance),
        Command::RenewSession {
            session,
            acknowledged_below,
            observed_index,
        } => session::renew(step, *session, *acknowledged_below, *observed_index),
        Command::EndSession { session } => fat::session::end(step, *session),
        Command::AbandonStep { session } => session::abandon_step(step, *session),
        Command::RecallLease { lease } => fat::close::recall(step, *lease),
        Command::ExpireLease { lease } => fat::close::expire(step, *lease),
        Command::ConfirmClose { lease, vendor } => fat::close::confirm(step, *lease, *vendor),
        Command::CollectGarbage { permit } => fat::garbage::collect(step, &Namespace, permit),
        Command::AcknowledgeDeleted { vendor, copies } => {
            fat::garbage::acknowledge(step, &Namespace, *vendor, copies, None)
        }
        Command::AcknowledgeSigned {
            vendor,
            copies,
            receipt,
        } => fat::garbage::acknowledge_signed(step, &Namespace, *vendor, copies, receipt),
        Command::Retained(command) => fat::retained::decide(step, &Namespace, command),
        Command::OffSite(command) => fat::off_site::decide(step, command),
        Command::ForgetCheckouts => fat::checkout::prune(step),
        Command::ExpireHistory => fat::history::prune(step),
        Command::ReportDamaged { vendor, copies } => fat::damage::report(step, *vendor, copies),
        Command::ReportFound { vendor, copies } => fat::damage::report_found(step, *vendor, copies),
        Command::InSession {
            session,
            sequence,
            command,
        } => session::decide_once(step, *session, *sequence, |step| {
            in_session(step, *session, command)
        }),
        Command::Resolve { session, sequence } => session::resolve(step, *session, *sequence),
        Command::SetMember {
            node,
            address,
            issuer,
            format_level,
        } => {
            let member = MemberRow {
                node: *node,
                address: address.clone(),
                issuer: *issuer,
                format_level: *format_level,
                left: None,
                release: String::new(),
            };
            fat::member::set(step, member)
        }
        Command::SetMemberRow(member) => fat::member::set(step, member.clone()),
        Command::RemoveMember { node } => fat::member::remove(step, *node),
        Command::RaiseFormat { to } => {
            let reply = fat::member::raise_format(step, *to)?;
            namespace::tenant_limits::reservations::set_first_default(step, step.level, *to);
            if step.level < RUNNING_AGE_LEVEL && *to >= RUNNING_AGE_LEVEL {
                namespace::lifecycle::timeline::on_level_raised(step)?;
            }
            Ok(reply)
        }
        Command::Invite {
            secret,
            ttl_ms: life_ms,
        } => fat::invite::invite(step, secret, *life_ms),
        Command::EnrolVendor { register, invite } => fat::invite::enrol(step, register, invite.as_ref()),
        Command::ReadmitVendor(request) => fat::vendor::readmit(step, request),
        Command::RevokeVendor { vendor } => fat::vendor::revoke(step, *vendor),
        Command::SetClassRow(class) => {
            fat::copies::check_level(step)?;
            let mut row = ClassRow::from(class.clone());
            if let Some(before) = fat::query::class(step, &row.name)? {
                row.data_shards = before.data_shards.filter(|_| before.copies == row.copies);
                row.bounds = before.bounds;
            }
            fat::class::set(step, &row)
        }
        Command::SetClassBounds(class) => {
            fat::class::check_bounds_level(step)?;
            let row = fat::class::with_stored_owner_limit(step, class)?;
            fat::class::set(step, &row)
        }
        Command::NoteAudit {
            vendor,
            copy,
            outcome,
        } => fat::audit::record(step, *vendor, *copy, *outcome),
        Command::DrainVendor {
            vendor,
            drain,
            forced,
        } => fat::departure::drain_by_operator(step, *vendor, *drain, *forced),
        Command::ChangeDeparture { vendor, change } => fat::departure::change(step, *vendor, *change),
        Command::MaintainVendor {
            vendor,
            ttl_ms: life_ms,
        } => fat::plan::set_maintenance(step, *vendor, *life_ms),
        Command::DeclareVendorLost { vendor } => fat::plan::declare_lost(step, *vendor),
        Command::ScanVendor { vendor } => fat::plan::scan_step(step, &Namespace, *vendor),
        Command::ScanPlacement => fat::placement_scan::step(step),
        Command::AddCopy(add) => fat::copies::add(step, add, None, &[]),
        Command::AddSelectedCopy(add, selection) => fat::copies::add(step, add, Some(selection), &[]),
        Command::AddRebuiltShard {
            add,
            selection,
            other_sources,
        } => {
            crate::rejection::check_level(step.level, ERASURE_LEVEL)?;
            // A friend is not selected among the vendors of the chunk's class.
            let selection = (!add.copy.is_off_site()).then_some(selection);
            fat::copies::add(step, add, selection, other_sources)
        }
        Command::DropCopy { place, copy, vendor } => fat::copies::drop_copy(step, *place, *copy, *vendor),
        Command::RemoveSurplusCopies(places) => fat::copies::trim_surplus(step, places),
        Command::SetVendorRelease { vendor, release } => fat::vendor::set_release(step, *vendor, release),
        Command::SetBackupProgress(progress) => fat::backup_progress::set(step, progress.as_ref()),
        Command::SetPlaceProgress(place, progress) => fat::backup_progress::set_place(step, place, progress),
        Command::NoteBackup { time } => fat::epoch::record_backup(step, *time),
        Command::FinishRestoreCheck => fat::restore::finish_check(step),
        Command::RaiseEpoch { above } => fat::epoch::raise(step, *above),
        Command::EndQuarantine { forced } => fat::epoch::end_quarantine(step, *forced),
        Command::AdoptCopies { vendor, offered } => fat::adopt::adopt(step, *vendor, offered),
        Command::PlaceReserved {
            reservation,
            less,
            more,
        } => fat::reservation::relocate(step, *reservation, less, more),
        Command::SetFirstLayout(class) => fat::layout::set_first(step, class),
        Command::ChangeVendorBackup(change) => fat::vendor_backup::change(step, change),
        Command::ChangeLineage(change) => fat::lineage::change(step, change),
        Command::ChangeCa(change) => fat::cluster_ca::change(step, *change),
        Command::SetLostAfter { vendor, offline_ms } => fat::lost_after::set(step, *vendor, *offline_ms),
        Command::ControlMoves { kind, change } => fat::move_controls::change(step, *kind, *change),
        Command::CloseLedgerPeriods { now } => {
            namespace::reports::follow_clock(step, *now)?;
            fat::ledger::settle(step, *now)
        }
        Command::Lifecycle(due) => namespace::lifecycle::apply_step(step, due),
    }
}

/// Returns whether a `DatedTick` to `to` would change more than the time.
pub fn tick_has_work(rows: &dyn Read, to: ClusterTime) -> Result<bool, StoreError> {
    let cluster_time = fat::query::committed_time(rows)?;
    let at = LogPosition {
        index: 0,
        cluster_time,
    };
    let mut step = Step::new(rows, at, fat::member::supported_level(rows)?);
    match tick(&mut step, to, SessionExpiry::ByLeader) {
        Ok(_) => Ok(step.changed_rows() > usize::from(to > cluster_time)),
        Err(TransitionError::Rejected(_)) => Ok(false),
        Err(TransitionError::Store(error)) => Err(error),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SessionExpiry {
    ByTick,
    /// From format level 8, only the leader knows an idle session's last renewal, and proposes `EndSession`.
    ByLeader,
}

/// Advances cluster time and runs a bounded part of the work that is due. It closes overdue leases, ends
/// expired reservations and unresponsive sessions, and prunes long-ended sessions, completed uploads, expired
/// invitations and long-departed members. The next tick continues with any remaining work.
fn tick(step: &mut Step<'_>, to: ClusterTime, expiry: SessionExpiry) -> Result<Reply, TransitionError> {
    let now = fat::cluster::advance_time(step, to)?;
    fat::close::close_overdue(step, now)?;
    fat::reservation::end_due(step, now)?;
    if expiry == SessionExpiry::ByTick {
        fat::session::end_expired(step, now)?;
    }
    session::prune_ended(step, now)?;
    namespace::refcount::expire_completed_uploads(step, now)?;
    namespace::recovery::staging::expire(step, now)?;
    fat::invite::prune_expired(step, now)?;
    fat::member::prune_departed(step, now)?;
    Ok(Reply::Done)
}

/// Applies a session command, and queues its notifications and replication.
fn in_session(
    step: &mut Step<'_>,
    session: SessionId,
    command: &SessionCommand,
) -> Result<Reply, TransitionError> {
    let reply = session_transition(step, session, command)?;
    events::record(step, command, &reply)?;
    Ok(reply)
}

fn session_transition(
    step: &mut Step<'_>,
    session: SessionId,
    command: &SessionCommand,
) -> Result<Reply, TransitionError> {
    crate::rejection::check_level(step.level, command.level())?;
    match command {
        SessionCommand::Allocate {
            class,
            rows,
            duration_ms,
        } => fat::allocate::allocate(step, session, class, rows, *duration_ms),
        SessionCommand::RenewLease { lease, duration_ms } => {
            fat::allocate::renew(step, session, *lease, *duration_ms)
        }
        SessionCommand::ShrinkLease { lease, rows } => fat::close::shrink(step, session, *lease, rows),
        SessionCommand::ReturnLease { lease } => fat::close::return_lease(step, session, *lease),
        SessionCommand::Slice(slice) => namespace::blob::slice(step, session, slice, &[]),
        SessionCommand::NotedSlice { slice, notes } => namespace::blob::slice(step, session, slice, notes),
        SessionCommand::AbandonBlob { blob } => namespace::blob::abandon(step, session, *blob),
        SessionCommand::FinalizeObject(finalize) => namespace::finalize::object(step, session, finalize),
        SessionCommand::FinalizePart(finalize) => namespace::upload::finalize_part(step, session, finalize),
        SessionCommand::CreateBucket {
            actor,
            name,
            region,
            access,
            now,
        } => {
            let new = namespace::bucket::NewBucket {
                name,
                region,
                access: *access,
                now: *now,
            };
            namespace::bucket::create(step, *actor, &new)
        }
        SessionCommand::DeleteBucket { actor, bucket } => namespace::bucket::delete(step, *actor, *bucket),
        SessionCommand::DeleteObject(delete) => {
            namespace::delete::object(step, delete, Removal::at(delete.now))
        }
        SessionCommand::CheckOut(checkout) => namespace::checkout::release(step, checkout),
        SessionCommand::CreateUpload {
            actor,
            bucket,
            key,
            random,
            class,
            metadata,
            checksum,
            now,
        } => {
            let new = namespace::upload::NewUpload {
                actor: *actor,
                bucket: *bucket,
                key,
                random: *random,
                class,
                metadata,
                checksum: *checksum,
                now: *now,
                reservation: None,
            };
            namespace::upload::create(step, &new)
        }
        SessionCommand::CreateReservedUpload {
            reservation,
            actor,
            bucket,
            key,
            random,
            class,
            metadata,
            checksum,
            now,
        } => {
            fat::reservation::usable(step, actor.user, *reservation, class)?;
            let new = namespace::upload::NewUpload {
                actor: *actor,
                bucket: *bucket,
                key,
                random: *random,
                class,
                metadata,
                checksum: *checksum,
                now: *now,
                reservation: Some(*reservation),
            };
            namespace::upload::create(step, &new)
        }
        SessionCommand::CompleteSlice(slice) => namespace::complete::slice(step, slice),
        SessionCommand::CompleteUpload(complete) => namespace::complete::complete(step, complete),
        SessionCommand::AbortUpload {
            actor,
            bucket,
            key,
            upload,
        } => namespace::upload::abort(step, *actor, *bucket, key, *upload),
        SessionCommand::CreateUser {
            name,
            policy,
            access_key,
            sealed_secret,
        } => namespace::user::create(step, name, policy, access_key, sealed_secret),
        SessionCommand::CreateDatedUser { name, policy, key } => {
            namespace::identity::creation_dates::create_user(step, name, policy, key)
        }
        SessionCommand::DeleteAccessKey { access_key } => {
            namespace::user::delete_access_key(step, access_key)
        }
        SessionCommand::CopyObject(copy) => namespace::copy::object(step, copy),
        SessionCommand::SetObjectTags(set) => namespace::tags::set(step, set),
        SessionCommand::SetBucketDocument {
            actor,
            bucket,
            kind,
            document,
        } => namespace::document::set(step, *actor, *bucket, *kind, document.as_deref()),
        SessionCommand::SetBucketQuota { bucket, quota } => {
            namespace::bucket::set_quota(step, *bucket, *quota)
        }
        SessionCommand::SetVersioning {
            actor,
            bucket,
            versioning,
        } => namespace::bucket::set_versioning(step, *actor, *bucket, *versioning),
        SessionCommand::SetUserPolicy { user, policy } => namespace::user::set_policy(step, *user, policy),
        SessionCommand::SetBucketAccess {
            actor,
            bucket,
            access,
        } => namespace::access::set_bucket(step, *actor, *bucket, *access),
        SessionCommand::SetObjectAcl {
            actor,
            bucket,
            key,
            version,
            seen,
            acl,
        } => {
            let (who, object) = ((*actor, *bucket), (key.as_str(), *version));
            namespace::access::set_object(step, who, object, seen.as_ref(), *acl)
        }
        SessionCommand::CopyPart(copy) => namespace::copy_part::copy(step, copy),
        SessionCommand::Reserve { new, rows } => namespace::reservation::create_within_limit(step, new, rows),
        SessionCommand::ExtendReservation {
            user,
            reservation,
            ttl_ms: life_ms,
            now,
        } => namespace::reservation::extend(step, *user, *reservation, *life_ms, *now),
        SessionCommand::ReturnReservation { user, reservation } => {
            fat::reservation::return_reservation(step, *user, *reservation)
        }
        SessionCommand::AllocateReserved {
            reservation,
            user,
            class,
            rows,
            duration_ms,
        } => {
            let from = (*reservation, *user);
            fat::reservation::draw::lease(step, session, from, class, rows, *duration_ms)
        }
        SessionCommand::NoteTransfers(transfers) => fat::ledger::record_transfers(step, transfers),
        SessionCommand::Lock(command) => namespace::lock::decide(step, command),
        SessionCommand::Edit(command) => namespace::edit::decide(step, session, command),
        SessionCommand::Identity(command) => namespace::identity::decide(step, command),
        SessionCommand::Grants(command) => namespace::grants::decide(step, command),
        SessionCommand::Encryption(command) => namespace::encryption::decide(step, session, command),
        SessionCommand::Lifecycle(command) => namespace::lifecycle::decide(step, command),
        SessionCommand::Outbox(command) => {
            namespace::outbox::decide(step, session, command, |step, requested| {
                step.origin = Some(requested.origin);
                in_session(step, session, &requested.command()?)
            })
        }
        SessionCommand::Reports(command) => namespace::reports::decide(step, session, command),
        SessionCommand::Conversion(command) => fat::conversion::decide(step, session, command),
        // Unlike `in_session`, this queues no notifications or replicas.
        SessionCommand::Import(command) => {
            namespace::import::decide(step, session, command, |step, write| {
                session_transition(step, session, &write.command()?)
            })
        }
        SessionCommand::Admin(command) => admin::decide(step, command),
        SessionCommand::Recovery(command) => namespace::recovery::decide(step, command),
        SessionCommand::Limits(command) => namespace::tenant_limits::decide(step, command),
        SessionCommand::RecordKeyUses(uses) => namespace::identity::key_use::record(step, uses),
        SessionCommand::RecordSignOuts(user, row) => namespace::identity::sign_outs::record(step, *user, row),
    }
}
