//! Membership of the metadata service.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::members::{AddMember, ListMembers, Members, NodeId, RemoveMember, TransferLeadership};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::limits::NAME_BYTES_MAX;
use ullage_protocol::members::MembersRequest;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListMembers => list),
    handler!(AddMember => add),
    handler!(RemoveMember => remove),
    handler!(TransferLeadership => transfer),
];

async fn list(call: &Call, _: ListMembers) -> Result<Members> {
    Ok(call.store.members(MembersRequest::List).await?.into())
}

async fn add(call: &Call, AddMember { body: new }: AddMember) -> Result<Members> {
    let port = new.address.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    if !matches!(port, Some(Ok(_))) || new.address.len() > NAME_BYTES_MAX {
        return Err(AdminError::invalid(format!(
            "invalid address {:?}: expected HOST:PORT, as advertised by the node",
            new.address
        )));
    }
    let replaces = optional_node(new.replaces.as_deref())?;
    let request = MembersRequest::Add {
        address: new.address.clone(),
        replaces,
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, address = new.address, ?replaces, outcome, "metadata node addition");
    });
    let added = async { Ok(call.store.members(request).await?.into()) };
    line.during(added, |error: &AdminError| error.code).await
}

async fn remove(call: &Call, request: RemoveMember) -> Result<Members> {
    let node = request.node.0;
    Ok(call.store.members(MembersRequest::Remove { node }).await?.into())
}

async fn transfer(call: &Call, request: TransferLeadership) -> Result<Members> {
    let to = optional_node(request.body.to.as_deref())?;
    Ok(call.store.members(MembersRequest::Transfer { to }).await?.into())
}

fn optional_node(text: Option<&str>) -> Result<Option<u64>> {
    Ok(text.map(NodeId::parse).transpose()?.map(|node| node.0))
}
