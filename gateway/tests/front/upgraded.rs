//! What the metadata service in memory leaves out: at which format level the cluster is.

use super::metad::Metad;
use std::sync::Arc;
use ullage_gateway::cluster::metad_client::{Answered, BackupBytes, MetadClient};
use ullage_model::command::{Command, Reply};
use ullage_model::fat::query;
use ullage_model::ids::SessionId;
use ullage_model::wire::enrol::{InviteReply, InviteRequest};
use ullage_model::wire::members::{MembersReply, MembersRequest};
use ullage_model::wire::metad::{
    AllocateRequest, AllocateReservedRequest, OpenSessionReply, OpenSessionRequest, ProvisionalFat, Query,
    QueryReply, RenewSessionReply, RenewSessionRequest, ReportDamagedRequest, ReserveRequest, ResolveRequest,
    StatusReply, SubmitReply, SubmitRequest,
};
use ullage_model::wire::scrub::{ScrubRequest, ScrubResponse};
use ullage_model::wire::upkeep::UpkeepReply;

/// The service itself, and that.
#[derive(Debug)]
pub struct Told(pub Arc<Metad>);

impl MetadClient for Told {
    fn members(&self, request: MembersRequest) -> Answered<'_, MembersReply> {
        let level = self.0.read(|rows| query::cluster(rows).unwrap());
        let format_level = level.map(|row| row.format_level);
        Box::pin(async move {
            let members = self.0.members(request).await?;
            Ok(MembersReply {
                format_level,
                ..members
            })
        })
    }

    fn open_session(&self, request: OpenSessionRequest) -> Answered<'_, OpenSessionReply> {
        self.0.open_session(request)
    }

    fn renew_session(&self, request: RenewSessionRequest) -> Answered<'_, RenewSessionReply> {
        self.0.renew_session(request)
    }

    fn allocate(&self, request: AllocateRequest) -> Answered<'_, ProvisionalFat> {
        self.0.allocate(request)
    }

    fn allocate_reserved(&self, request: AllocateReservedRequest) -> Answered<'_, ProvisionalFat> {
        self.0.allocate_reserved(request)
    }

    fn reserve(&self, request: ReserveRequest) -> Answered<'_, SubmitReply> {
        self.0.reserve(request)
    }

    fn submit(&self, request: SubmitRequest) -> Answered<'_, SubmitReply> {
        self.0.submit(request)
    }

    fn resolve(&self, request: ResolveRequest) -> Answered<'_, SubmitReply> {
        self.0.resolve(request)
    }

    fn query(&self, query: Query) -> Answered<'_, QueryReply> {
        self.0.query(query)
    }

    fn report_damaged(&self, request: ReportDamagedRequest) -> Answered<'_, ()> {
        self.0.report_damaged(request)
    }

    fn end_session(&self, session: SessionId) -> Answered<'_, ()> {
        self.0.end_session(session)
    }

    fn operate(&self, command: Command) -> Answered<'_, Reply> {
        self.0.operate(command)
    }

    fn status(&self) -> Answered<'_, StatusReply> {
        self.0.status()
    }

    fn upkeep(&self) -> Answered<'_, UpkeepReply> {
        self.0.upkeep()
    }

    fn request_scrub(&self, request: ScrubRequest) -> Answered<'_, ScrubResponse> {
        self.0.request_scrub(request)
    }

    fn invite(&self, request: InviteRequest) -> Answered<'_, InviteReply> {
        self.0.invite(request)
    }

    fn backup(&self) -> Answered<'_, BackupBytes> {
        self.0.backup()
    }
}
