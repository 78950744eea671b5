//! Starts one move: chooses its source and target, takes leased space on the target, and builds the order for
//! the source.

use super::{MovePlanner, PendingMoveCommand, PlannerInputs};
use crate::access_tokens::TokenScope;
use crate::error::Error;
use crate::leader::moves::{Candidate, InFlight, Inner, MovePlacement, Order, Progress};
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::choice::{SpaceRequest, choose_rows_among};
use ullage_model::fat::moves::Vendors;
use ullage_model::fat::rows::{ChunkLocation, Contents, MoveReason, Selection, StoredChunk, VendorState};
use ullage_model::fat::{off_site, query, selection};
use ullage_model::ids::{CopyId, SessionId, VendorId};
use ullage_model::limits::{LEASE_MS, MOVER_INSTANCE};
use ullage_model::store::Read;
use ullage_model::units::disk_space;
use ullage_protocol::chunk::{AccessToken, ChunkHeader, Hop, TokenAction};
use ullage_protocol::repair::SendOrder;

/// The space that a new lease requests at each vendor.
const LEASE_BYTES_PER_VENDOR: u64 = 256 * 1024 * 1024;

/// The possible sources and targets of a move.
pub(super) struct MoveRoute {
    /// The readable copies of the chunk, or of one of its shards, with their vendors.
    pub(super) sources: Vec<(CopyId, VendorId)>,
    /// The eligible targets, best first.
    pub(super) targets: Vec<VendorId>,
    pub(super) reason: MoveReason,
    /// The vendor whose copy is deleted once the new copy is committed.
    pub(super) instead_of: Option<VendorId>,
}

/// The result of an attempt to start a move.
pub(super) enum SendOutcome {
    Started {
        /// The bytes that the move transfers, which count against its rate limit.
        bytes: u64,
    },
    /// The vendors are at their limit of moves in flight. The chunk is retried later.
    Busy,
    /// No target has enough space.
    NoSpace,
    /// Every combination of source and target has failed recently.
    Failed,
    /// No target has reported to this leader yet.
    NoRebuilder,
    /// This command must be committed first.
    NeedsCommand(Box<Command>, PendingMoveCommand),
}

/// The leased space for a new copy.
pub(super) struct Destination {
    pub(super) placed: MovePlacement,
    /// The header under which the target stores the copy.
    pub(super) header: ChunkHeader,
    pub(super) selection: Selection,
    /// The bytes that were taken from the lease.
    pub(super) space: u64,
}

impl MovePlanner {
    /// Starts a move if a source, a target and leased space are available.
    pub(super) fn send(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        (place, chunk): (ChunkLocation, &StoredChunk),
        mut route: MoveRoute,
    ) -> Result<SendOutcome, Error> {
        if route.targets.is_empty() {
            return Ok(SendOutcome::NoSpace);
        }
        inputs.spare_limited_sources(inner, &mut route);
        let (source, targets) = match choose_endpoints(inner, &route, inputs.vendors, inputs.now) {
            Ok(link) => link,
            Err(send_outcome) => return Ok(send_outcome),
        };
        let Some(copy) = chunk.row.find(source.1, source.0) else {
            return Ok(SendOutcome::Failed);
        };
        let contents = chunk.row.contents(copy);
        let destination = match self.reserve(inputs, inner, (chunk, contents), targets)? {
            Ok(destination) => destination,
            Err(outcome) => return Ok(outcome),
        };
        let order = Order::Send(SendOrder {
            copy: source.0,
            header: destination.header,
            digest: contents.digest,
        });
        let bytes = order.transfer_bytes();
        inner.begin(InFlight {
            place,
            chunk: chunk.row.chunk,
            shard: copy.shard(),
            source,
            selection: destination.selection,
            placed: destination.placed,
            order,
            reason: route.reason,
            is_urgent: inputs.is_urgent(chunk),
            instead_of: route.instead_of,
            since: inputs.now,
            progress: Progress::default(),
            is_committing: false,
        });
        Ok(SendOutcome::Started { bytes })
    }

    /// Takes leased space for `contents` of `chunk` at the first of `targets` that has some, or returns the
    /// reason why the move cannot start yet.
    pub(super) fn reserve(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        (chunk, contents): (&StoredChunk, Contents),
        targets: Vec<VendorId>,
    ) -> Result<Result<Destination, SendOutcome>, Error> {
        let Some(session) = inner.session else {
            let command = Command::OpenSession {
                gateway: "the leader, for copies on their way".to_owned(),
                instance: MOVER_INSTANCE,
            };
            return Ok(Err(SendOutcome::NeedsCommand(
                Box::new(command),
                PendingMoveCommand::OpenSession,
            )));
        };
        let class = match contents == chunk.row.off_site_contents() {
            true => Some(off_site::lease_rule()),
            false => query::class(inputs.rows, &chunk.class)?,
        };
        let Some(class) = class else {
            return Ok(Err(SendOutcome::NoSpace));
        };
        let bytes_needed = disk_space(contents.plaintext_bytes, class.pieces);
        let time = inputs.vendors.now;
        let Some(placed) = inner.leases.take(&class.name, &targets, bytes_needed, time) else {
            if !inner.leases.may_request(&class.name, &targets, inputs.now) {
                return Ok(Err(SendOutcome::NoSpace));
            }
            let choice = SpaceRequest {
                class: &class.name,
                bytes: LEASE_BYTES_PER_VENDOR,
                min_bytes: bytes_needed,
                avoid: &[],
                for_moves: true,
            };
            let load = |vendor| inputs.context.leadership.load_of(vendor);
            let Some(chosen) = choose_rows_among(inputs.rows, &class, &targets, &choice, &load)? else {
                if let Some(best) = targets.first().filter(|_| chunk.retained.is_none()) {
                    inputs
                        .context
                        .leadership
                        .reclaim
                        .request(*best, bytes_needed, inputs.now);
                }
                inner.leases.record_rejection(&class.name, targets, inputs.now);
                return Ok(Err(SendOutcome::NoSpace));
            };
            let allocate = SessionCommand::Allocate {
                class: class.name.clone(),
                rows: chosen.clone(),
                duration_ms: 2 * LEASE_MS,
            };
            let pending = PendingMoveCommand::Allocate {
                class: class.name,
                rows: chosen,
                targets,
            };
            let command = self.in_session(session, allocate);
            return Ok(Err(SendOutcome::NeedsCommand(Box::new(command), pending)));
        };
        let action = TokenAction::Write {
            lease: placed.lease,
            bytes: 2 * LEASE_BYTES_PER_VENDOR,
            device_class: placed.device_class.clone(),
        };
        let hop = Hop {
            vendor: placed.vendor,
            lease: placed.lease,
            access_token: inputs.sign_token(session, placed.vendor, action),
        };
        if class.name != off_site::RULE {
            let good = chunk.row.count_distinct(|copy| copy.state.is_readable());
            let wanted = u64::from(class.rule_for(chunk.row.shape()).copies);
            inner
                .estimate
                .record_chunk(chunk.health, wanted.saturating_sub(good as u64));
        }
        Ok(Ok(Destination {
            space: bytes_needed,
            header: ChunkHeader {
                owner: session,
                chunk: contents.chunk,
                route: vec![hop],
                pieces: class.pieces,
                plaintext_bytes: contents.plaintext_bytes,
                request_id: 0,
                sequence: None,
            },
            selection: selection::explain_move(inputs.vendors, &class, chunk, placed.vendor),
            placed,
        }))
    }
}

impl<R: Read> PlannerInputs<'_, R> {
    /// Signs a token that allows the leader's `session` to perform `action` at `vendor`.
    pub(super) fn sign_token(
        &self,
        session: SessionId,
        vendor: VendorId,
        action: TokenAction,
    ) -> AccessToken {
        let scope = TokenScope {
            cluster: self.context.metad.cluster(),
            session,
            vendor,
            now: self.vendors.now,
        };
        self.context.metad.token_signer().sign(scope, action)
    }
}

/// Returns the least busy of the best sources, and the targets that have a free slot and to which that source
/// has not recently failed to send.
fn choose_endpoints(
    inner: &Inner,
    route: &MoveRoute,
    vendors: &Vendors,
    now: MonotonicTime,
) -> Result<((CopyId, VendorId), Vec<VendorId>), SendOutcome> {
    let reachable = |from: VendorId| {
        let targets = route.targets.iter().copied();
        targets.filter(move |to| !inner.has_failed(from, *to, now))
    };
    let candidate = |vendor: VendorId| {
        let view = vendors.get(vendor);
        Candidate {
            vendor,
            is_online: view.is_some_and(|view| view.row.state == VendorState::Healthy),
            is_leaving: route.instead_of == Some(vendor)
                || view.is_some_and(|view| view.plan.drain.is_some()),
        }
    };
    let holders = route.sources.iter().map(|source| source.1);
    let mut best: Vec<Candidate> = holders
        .filter(|from| reachable(*from).next().is_some())
        .map(candidate)
        .collect();
    if best.is_empty() {
        return Err(SendOutcome::Failed);
    }
    inner.links.keep_best(&mut best, now);
    let mut sources = route.sources.clone();
    sources.retain(|(_, from)| best.iter().any(|it| it.vendor == *from) && inner.can_send(*from, now));
    sources.sort_by_cached_key(|(_, from)| inner.source_rank(*from));
    for source in sources {
        let free: Vec<VendorId> = reachable(source.1)
            .filter(|to| inner.can_receive(*to, now))
            .collect();
        if !free.is_empty() {
            return Ok((source, free));
        }
    }
    Err(SendOutcome::Busy)
}
