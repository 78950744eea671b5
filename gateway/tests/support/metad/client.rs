//! The gateway's client of the metadata service in the tests. It forwards each call to the service, and injects the faults
//! that a test has set: delays, lost requests and responses, and changes that race with a request.

use super::Metad;
use bytes::Bytes;
use futures::future::join;
use futures::{FutureExt as _, TryFutureExt as _};
use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;
use ullage_gateway_core::cluster::metad_client::{BackupBytes, MetadClient, MetadFuture};
use ullage_model::codec;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::query;
use ullage_model::fat::rows::{SessionState, VendorState};
use ullage_model::ids::SessionId;
use ullage_model::limits::LEASE_MS;
use ullage_model::namespace::rows::Quota;
use ullage_model::query::Query;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_protocol::address_check::AddressCheckOrders;
use ullage_protocol::chunk::AccessTokenBody;
use ullage_protocol::enrol::{InviteReply, InviteRequest};
use ullage_protocol::machine::DiskList;
use ullage_protocol::members::{Member, MembersReply, MembersRequest};
use ullage_protocol::metad::{
    AllocateRequest, AllocateReservedRequest, EmptyMessage, MetadError, OpenSessionReply, OpenSessionRequest,
    ProvisionalFat, QueryReply, RenewSessionReply, RenewSessionRequest, ReportDamagedRequest, ReserveRequest,
    ResolveRequest, StatusReply, SubmitReply, SubmitRequest,
};
use ullage_protocol::off_site::{CheckRequest, CheckResponse};
use ullage_protocol::recovery::{RecoveryRequest, RecoveryResponse};
use ullage_protocol::repair::RepairStatusReply;
use ullage_protocol::restore::{RestoreRequest, RestoreStatus};
use ullage_protocol::routes;
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};
use ullage_protocol::trace::OpenTraces;
use ullage_protocol::upgrade::OlderServices;
use ullage_transport::metad_call::{AnyCall, AnyMessage, AnyResult};

#[derive(Clone, Debug, Default)]
pub struct MetadFaults {
    /// The percentage of submits that are lost before they are decided.
    pub lost_before: u64,
    /// The percentage of submits that are decided but whose response is lost.
    pub lost_after: u64,
    /// The percentage of calls that fail because there is no leader.
    pub unavailable: u64,
    /// The extra latency of every call.
    pub slow: Duration,
    /// The number of upcoming bucket creations that are rejected because of stale settings.
    pub stale_creates: u32,
    /// The number of times that the bucket's settings change just before an upload or copy is committed.
    pub settings_changes: u32,
    /// The number of times that a vendor becomes stale just after it was chosen for an allocation. Needs a
    /// single-threaded runtime.
    pub stale_after_choice: u32,
    /// The losses to inject into the next finalize commands, in order.
    pub finalizes: VecDeque<Loss>,
    /// The percentage of resolve calls that fail because there is no leader.
    pub unresolved: u64,
    /// Changes what the list of metadata nodes reports about each of them.
    pub edit_member: Option<fn(&mut Member)>,
    /// Renewing a session panics in the caller's task.
    pub panic_on_renewal: bool,
    /// Renewals report this format level, as a leader of the previous release may.
    pub format_level: Option<u32>,
    /// Requesting a lease panics in the caller's task.
    pub panic_on_lease: bool,
    /// New sessions belong to the preview of a restore. The service itself still accepts every call.
    pub is_preview: bool,
    /// Renewals list every vendor as dead, as those of a preview do until it has polled.
    pub are_vendors_absent: bool,
    /// The status of the restore. Without one, no node responds to that call.
    pub restore: Option<RestoreStatus>,
}

/// How a command is lost in transit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The request is lost before the command is decided.
    Before,
    /// The command is decided, but the response is lost.
    After,
    /// Like `Before`, and the session also ends.
    BeforeAndEnded,
    /// Like `After`, and the session also ends.
    AfterAndEnded,
}

impl MetadClient for Metad {
    /// Responds like a store without a network, disks or traces.
    fn send<'a>(&'a self, call: &'a dyn AnyCall) -> MetadFuture<'a, AnyMessage> {
        let rejected = |reason: &str| Err(MetadError::Refused(Rejection::Invalid(reason.to_owned())));
        let result: AnyResult = match call.spec().route.path {
            routes::OLDER_SERVICES => Ok(Box::new(OlderServices::default())),
            routes::LIST_DISKS => Ok(Box::new(DiskList::default())),
            routes::REACHABILITY => Ok(Box::new(EmptyMessage)),
            routes::ADDRESS_CHECKS => {
                self.changes.fetch_add(1, Ordering::Relaxed);
                Ok(Box::new(AddressCheckOrders::default()))
            }
            routes::RESTORE => self.restore(*call.request().downcast().unwrap()),
            routes::TRACE_REPORT => Ok(Box::new(OpenTraces::default())),
            routes::TRACE_READ => rejected("this metadata client cannot relay traces"),
            routes::CA_ROTATION => rejected("a standalone store has no cluster secret"),
            path => panic!("the tests' metadata client does not implement {path}"),
        };
        std::future::ready(result).boxed()
    }

    fn open_session(&self, request: OpenSessionRequest) -> MetadFuture<'_, OpenSessionReply> {
        let is_preview = self.faults.lock().is_preview;
        let reply = self.service.open_session(request);
        self.delayed(
            reply
                .map_ok(move |reply| OpenSessionReply { is_preview, ..reply })
                .boxed(),
        )
    }

    fn renew_session(&self, request: RenewSessionRequest) -> MetadFuture<'_, RenewSessionReply> {
        assert!(
            !self.faults.lock().panic_on_renewal,
            "deliberate panic for the test"
        );
        let faults = self.faults();
        let reply = self.service.renew_session(request).map_ok(move |mut reply| {
            reply.format_level = faults.format_level.unwrap_or(reply.format_level);
            for info in reply.vendors.iter_mut().filter(|_| faults.are_vendors_absent) {
                info.row.state = VendorState::Dead;
            }
            reply
        });
        self.delayed(reply.boxed())
    }

    fn allocate(&self, request: AllocateRequest) -> MetadFuture<'_, ProvisionalFat> {
        assert!(
            !self.faults.lock().panic_on_lease,
            "deliberate panic for the test"
        );
        self.lease(self.service.allocate(request).boxed())
    }

    fn allocate_reserved(&self, request: AllocateReservedRequest) -> MetadFuture<'_, ProvisionalFat> {
        self.lease(self.service.allocate_reserved(request).boxed())
    }

    fn reserve(&self, request: ReserveRequest) -> MetadFuture<'_, SubmitReply> {
        self.lossy(self.with_outdated_choice(self.service.reserve(request).boxed()))
    }

    fn submit(&self, request: SubmitRequest) -> MetadFuture<'_, SubmitReply> {
        self.changes.fetch_add(1, Ordering::Relaxed);
        Box::pin(async move {
            if matches!(request.command, SessionCommand::CreateBucket { .. })
                && self.take_fault(|faults| &mut faults.stale_creates)
            {
                return Ok(SubmitReply {
                    index: self.service.applied().0,
                    reply: Reply::Refused(Rejection::StaleSettings),
                    leader: None,
                });
            }
            self.change_settings(&request.command).await;
            let loss = match request.command {
                SessionCommand::FinalizeObject(_) => self.faults.lock().finalizes.pop_front(),
                _ => None,
            };
            let session = request.session;
            let call = self.service.submit(request).boxed();
            let Some(loss) = loss else {
                return self.lossy(call).await;
            };
            if matches!(loss, Loss::After | Loss::AfterAndEnded) {
                call.await.unwrap();
            }
            if matches!(loss, Loss::BeforeAndEnded | Loss::AfterAndEnded) {
                self.end_session(session).await.unwrap();
            }
            Err(MetadError::Unknown("lost".to_owned()))
        })
    }

    fn resolve(&self, request: ResolveRequest) -> MetadFuture<'_, SubmitReply> {
        Box::pin(async move {
            if self.random.percent(self.faults().unresolved) {
                return Err(no_leader());
            }
            self.lossy(self.service.resolve(request).boxed()).await
        })
    }

    fn query(&self, query: Query) -> MetadFuture<'_, QueryReply> {
        self.delayed(self.service.query(query).boxed())
    }

    fn report_damaged(&self, request: ReportDamagedRequest) -> MetadFuture<'_, ()> {
        self.changes.fetch_add(1, Ordering::Relaxed);
        self.delayed(self.service.report_damaged(request).boxed())
    }

    fn end_session(&self, session: SessionId) -> MetadFuture<'_, ()> {
        self.service.end_session(session).boxed()
    }

    fn operate(&self, command: Command) -> MetadFuture<'_, Reply> {
        self.service.operate(command).boxed()
    }

    fn status(&self) -> MetadFuture<'_, StatusReply> {
        std::future::ready(self.service.status()).boxed()
    }

    fn members(&self, request: MembersRequest) -> MetadFuture<'_, MembersReply> {
        Box::pin(async move {
            let mut reply = self.service.members(request).boxed().await?;
            if let Some(edit) = self.faults().edit_member {
                reply.members.iter_mut().for_each(edit);
            }
            Ok(reply)
        })
    }

    fn repair_status(&self) -> MetadFuture<'_, RepairStatusReply> {
        Box::pin(self.delayed(self.service.repair_status().boxed()))
    }

    fn recovery_page(&self, request: RecoveryRequest) -> MetadFuture<'_, RecoveryResponse> {
        self.service.recovery_page(request)
    }

    fn check_off_site(&self, request: CheckRequest) -> MetadFuture<'_, CheckResponse> {
        self.service.check_off_site(request)
    }

    fn request_scrub(&self, request: ScrubRequest) -> MetadFuture<'_, ScrubResponse> {
        self.service.request_scrub(request).boxed()
    }

    fn invite(&self, request: InviteRequest) -> MetadFuture<'_, InviteReply> {
        self.service.invite(request).boxed()
    }

    fn backup_log(&self, after: Option<u64>) -> MetadFuture<'_, Option<Bytes>> {
        self.delayed(self.service.backup_log(after).boxed())
    }

    fn backup(&self) -> MetadFuture<'_, BackupBytes> {
        self.delayed(self.service.backup().boxed())
    }
}

impl Metad {
    /// Starts or ends the preview of a restore. As in a real one, the open sessions end.
    pub async fn set_preview(&self, is_preview: bool) {
        self.faults.lock().is_preview = is_preview;
        for row in self.read(|rows| query::sessions(rows).unwrap()) {
            if row.state == SessionState::Live {
                self.end_session(row.session).await.unwrap();
            }
        }
    }

    /// Returns the number of commands, damage reports and polls for address checks so far. A preview would refuse all of them.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    fn restore(&self, request: RestoreRequest) -> AnyResult {
        let status = self.faults().restore.ok_or_else(no_leader)?;
        let RestoreRequest::Accept { id, consent } = request else {
            return Ok(Box::new(status));
        };
        match status {
            RestoreStatus::Preview(report) if report.id == id && report.needs == consent => {
                Ok(Box::new(RestoreStatus::Accepting))
            }
            _ => Err(MetadError::Refused(Rejection::Invalid("not accepted".to_owned()))),
        }
    }

    /// Delays `call` like a network, or fails it for lack of a leader.
    fn delayed<'a, T: Send + 'a>(&'a self, call: MetadFuture<'a, T>) -> MetadFuture<'a, T> {
        Box::pin(async move {
            let faults = self.faults();
            if !faults.slow.is_zero() {
                // Sleeps in steps, so that after a stall of the whole process, shorter timers still fire well
                // before this one.
                for _ in 0..10 {
                    sleep(faults.slow / 10).await;
                }
            }
            sleep(Duration::from_millis(self.random.below(3))).await;
            if self.random.percent(faults.unavailable) {
                return Err(no_leader());
            }
            call.await
        })
    }

    /// Like [`Metad::delayed`], and may also lose the request or the response.
    fn lossy<'a, T: Send + 'a>(&'a self, call: MetadFuture<'a, T>) -> MetadFuture<'a, T> {
        self.delayed(Box::pin(async move {
            let faults = self.faults();
            if self.random.percent(faults.lost_before) {
                return Err(MetadError::Unknown("the request was lost".to_owned()));
            }
            let response = call.await;
            if self.random.percent(faults.lost_after) {
                return Err(MetadError::Unknown("the response was lost".to_owned()));
            }
            response
        }))
    }

    /// Runs an allocation. Shortening an access token's TTL invalidates its signature, which the in-memory
    /// vendors do not check.
    fn lease<'a>(&'a self, call: MetadFuture<'a, ProvisionalFat>) -> MetadFuture<'a, ProvisionalFat> {
        Box::pin(async move {
            let mut fat = self.lossy(self.with_outdated_choice(call)).await?;
            if self.short_lived_tokens {
                for row in &mut fat.rows {
                    let mut body: AccessTokenBody = codec::decode(&row.access_token.body).unwrap();
                    body.deadline = self.now().plus(LEASE_MS);
                    row.access_token.body = codec::encode(&body);
                }
            }
            Ok(fat)
        })
    }

    /// Makes the first healthy vendor stale between the leader's choice of vendors and the command that locks their space.
    /// Among equal vendors, the leader always chooses that one.
    fn with_outdated_choice<'a, T: Send + 'a>(&'a self, call: MetadFuture<'a, T>) -> MetadFuture<'a, T> {
        Box::pin(async move {
            if !self.take_fault(|faults| &mut faults.stale_after_choice) {
                return call.await;
            }
            let vendors = self.read(|rows| query::vendor_rows(rows, query::Kinds::All).unwrap());
            let healthy = vendors.iter().find(|row| row.state == VendorState::Healthy);
            let vendor = healthy.unwrap().vendor;
            self.stop_heartbeats(vendor).await;
            // `join` polls in order, so the state change is proposed first. The leader chooses in the same poll, before
            // Raft has applied the change.
            join(self.declare_stale(vendor), call).await.1
        })
    }

    /// Changes the settings of the command's target bucket, if that fault is pending.
    async fn change_settings(&self, command: &SessionCommand) {
        let target = match command {
            SessionCommand::FinalizeObject(finalize) => finalize.bucket,
            SessionCommand::FinalizePart(finalize) => finalize.bucket,
            SessionCommand::CopyObject(copy) => copy.target,
            SessionCommand::CopyPart(copy) => copy.target,
            _ => return,
        };
        if !self.take_fault(|faults| &mut faults.settings_changes) {
            return;
        }
        let open = Command::OpenSession {
            gateway: "another".to_owned(),
            instance: 1,
        };
        let Reply::Session(session) = self.command(&open).await else {
            panic!("failed to open a session")
        };
        let quota = Quota {
            bytes: Some((1 << 40) + u64::from(self.faults().settings_changes)),
            objects: None,
        };
        let set_quota = Command::InSession {
            session,
            sequence: 1,
            command: SessionCommand::SetBucketQuota {
                bucket: target.bucket,
                quota,
            },
        };
        self.apply(&set_quota).await;
    }

    fn faults(&self) -> MetadFaults {
        self.faults.lock().clone()
    }

    /// Uses up one occurrence of a counted fault. Returns false if none is left.
    fn take_fault(&self, counter: fn(&mut MetadFaults) -> &mut u32) -> bool {
        let mut faults = self.faults.lock();
        let left = counter(&mut faults);
        let is_due = *left > 0;
        *left -= u32::from(is_due);
        is_due
    }
}

fn no_leader() -> MetadError {
    MetadError::Unavailable("no leader".to_owned())
}
