//! The nodes of the metadata service.

use crate::error::InvalidRequest;
use crate::format::node_name;
use crate::route::{PathParameter, routes};
use serde::{Deserialize, Serialize};
use ullage_model::address;
use ullage_protocol::members::MembersReply;

routes! {
    /// Lists the metadata nodes.
    ListMembers = GET "/v1/metad", Read -> Members;

    /// Adds a metadata node, or replaces one.
    AddMember = POST "/v1/metad", Root, body(NewMember = json) -> Members;

    /// Removes a metadata node.
    RemoveMember = DELETE "/v1/metad/{}", Root, path(node: NodeId) -> Members;

    /// Transfers the Raft leadership to another node.
    TransferLeadership = POST "/v1/metad/transfer", Root, body(NewLeader = json) -> Members;
}

/// The ID of a metadata node. The API writes it in hexadecimal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeId(pub u64);

impl NodeId {
    /// Parses up to 16 hexadecimal digits, and rejects any other text.
    pub fn parse(text: &str) -> Result<Self, InvalidRequest> {
        let is_id = text.len() <= 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let node = u64::from_str_radix(text, 16).ok().filter(|_| is_id);
        node.map(Self).ok_or_else(|| {
            InvalidRequest(format!(
                "{text:?} is not a valid metadata node ID: expected up to 16 hexadecimal digits"
            ))
        })
    }
}

impl PathParameter for NodeId {
    fn from_text(text: &str) -> Result<Self, InvalidRequest> {
        Self::parse(text)
    }

    fn to_text(&self) -> String {
        node_name(self.0)
    }
}

/// The membership of the metadata service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Members {
    /// The nodes.
    pub members: Vec<Member>,
    /// Whether a membership change is in progress (Raft joint consensus).
    pub joint: bool,
}

/// A metadata node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Member {
    /// The node's ID: 16 hexadecimal digits, as in its certificate.
    pub node: String,
    /// The address that it advertises.
    pub address: String,
    /// Whether it votes. Otherwise it is a learner.
    pub voter: bool,
    /// Whether it is the leader.
    pub leads: bool,
    /// The Raft match index: the last log entry that is known to be replicated to this node.
    pub matched_index: Option<u64>,
    /// Milliseconds since the leader last saw it, or null if that is unknown.
    pub silent_ms: Option<u64>,
}

impl From<MembersReply> for Members {
    fn from(reply: MembersReply) -> Self {
        let members = reply.members.into_iter().map(|member| Member {
            node: node_name(member.node),
            address: member.address,
            voter: member.voter,
            leads: member.leads,
            matched_index: member.matched_index,
            silent_ms: member.silent_ms,
        });
        Self {
            members: members.collect(),
            joint: reply.joint,
        }
    }
}

/// A metadata node to add.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewMember {
    /// The address that the node advertises, as `HOST:PORT`.
    #[serde(deserialize_with = "address::deserialize_secured")]
    pub address: String,
    /// The ID of a node to remove in the same change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
}

/// The target of a leadership transfer.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewLeader {
    /// The ID of the new leader. By default the current leader chooses one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::{NewMember, NodeId};

    #[test]
    fn node_address_accepts_https_scheme_but_not_http() {
        let address = |json| serde_json::from_str::<NewMember>(json).map(|new| new.address);
        assert_eq!(
            address(r#"{"address": "https://m:9310"}"#).ok().as_deref(),
            Some("m:9310")
        );
        assert!(
            address(r#"{"address": "http://m:9310"}"#).is_err_and(|error| error.to_string().contains("TLS"))
        );
    }

    #[test]
    fn parses_node_ids_as_hexadecimal() {
        assert_eq!(NodeId::parse("00000000000000ff"), Ok(NodeId(255)));
        assert_eq!(NodeId::parse("FF"), Ok(NodeId(255)));
        for text in ["", "g", "+1", "00000000000000001", "é"] {
            assert!(NodeId::parse(text).is_err(), "{text:?}");
        }
    }
}
