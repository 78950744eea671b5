//! Cluster membership: adding and removing metadata nodes, and inviting vendors.

use super::client::{Client, Raw, is_server_error};
use super::print::{self, Cell, Printer, Table, ToCell as _};
use super::units::Unit;
use crate::progress;
use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use std::fmt;
use std::time::{Duration, Instant};
use ullage_admin_api::members::{
    self as api, AddMember, ListMembers, Members, NewLeader, NodeId, RemoveMember, TransferLeadership,
};
use ullage_admin_api::vendors::{InviteVendor, NewInvitation};
use ullage_model::address;
use ullage_model::units::parse_duration;

/// How long a membership change waits for a leader to be elected.
const LEADER_ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before a failed membership change is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Subcommand)]
pub(super) enum MetadCommand {
    /// List all metadata nodes and show which one is the leader.
    List,
    /// Add the node at an address as a member. The node must be running, be empty and have the cluster
    /// secret.
    Add(NewMember),
    /// Remove members one at a time. A removal is rejected if the remaining members that are online would not
    /// form a majority. A removed node does not rejoin automatically while it still has its data.
    Remove(RemoveOptions),
    /// Transfer leadership to another node, for example before maintenance.
    Transfer {
        /// The new leader [default: any node that has caught up].
        node: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(super) struct NewMember {
    /// The HOST:PORT that the node advertises.
    address: String,
    /// A member to remove in the same change. Use this to replace a node that is lost or has lost its disk
    /// [default: none].
    #[arg(long, value_name = "NODE")]
    replaces: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct RemoveOptions {
    /// The ID or advertised HOST:PORT of each node, as shown by `metad list`.
    #[arg(required = true, value_name = "NODE", value_parser = MemberSelector::parse)]
    nodes: Vec<MemberSelector>,
    /// Do not fail if a node is not a member or was already removed.
    #[arg(long)]
    if_exists: bool,
}

/// Identifies a member on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
enum MemberSelector {
    Id(NodeId),
    Address(String),
}

impl MemberSelector {
    fn parse(text: &str) -> Result<Self, String> {
        let address = address::parse_tls(text)?;
        let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        if port.is_some_and(|(_, port)| port.parse::<u16>().is_ok()) {
            return Ok(Self::Address(address.to_owned()));
        }
        NodeId::parse(address)
            .map(Self::Id)
            .map_err(|_| "expected a metadata node ID or HOST:PORT".to_owned())
    }

    /// Returns the IDs of the matching members. An address can match both a lost node and its replacement.
    fn find(&self, members: &Members) -> Vec<NodeId> {
        let found = members.members.iter().filter_map(|member| {
            let node = NodeId::parse(&member.node).ok()?;
            let is_match = match self {
                Self::Id(id) => node == *id,
                Self::Address(address) => address::is_same(address, &member.address),
            };
            is_match.then_some(node)
        });
        found.collect()
    }
}

impl fmt::Display for MemberSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{:016x}", id.0),
            Self::Address(address) => f.write_str(address),
        }
    }
}

#[derive(Debug, Subcommand)]
pub(super) enum InviteCommand {
    /// Create a single-use join token for a new vendor, and print it on standard output.
    Vendor(Invitation),
}

#[derive(Debug, Args)]
pub(super) struct Invitation {
    /// How long the token is valid, such as 90m, 24h or 7d.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = ttl)]
    ttl: Duration,
    /// The vendor's owner, for placement and billing. It overrides the owner in the vendor's own settings
    /// [default: none].
    #[arg(long, value_name = "NAME")]
    owner: Option<String>,
    /// Put the vendor on probation until it has passed this many audits. All vendors on probation together
    /// hold at most one copy of a chunk [default: no probation; 100 audits if the flag has no value].
    #[arg(long, value_name = "AUDITS", num_args = 0..=1, default_missing_value = "100")]
    probation: Option<u32>,
    /// Invite a friend, who holds only the encrypted off-site copy. No read or write waits for a friend.
    #[arg(long)]
    off_site: bool,
}

/// Parses a token's TTL, which must not be zero.
fn ttl(text: &str) -> Result<Duration, String> {
    let ttl = parse_duration(text)?;
    if ttl.is_zero() {
        return Err(format!(
            "{text:?} is too short: the duration must be greater than zero"
        ));
    }
    Ok(ttl)
}

pub(super) async fn metad(client: &Client, command: &MetadCommand, out: Printer) -> anyhow::Result<()> {
    let members = match command {
        MetadCommand::List => client.call_raw(&ListMembers {}).await?,
        MetadCommand::Add(member) => {
            let body = api::NewMember {
                address: member.address.clone(),
                replaces: member.replaces.clone(),
            };
            progress::during("Adding the node", client.call_raw(&AddMember { body })).await?
        }
        MetadCommand::Remove(options) => remove(client, options).await?,
        MetadCommand::Transfer { node } => {
            let body = NewLeader { to: node.clone() };
            client.call_raw(&TransferLeadership { body }).await?
        }
    };
    let table = Table::rows(
        &members.typed.members,
        &[
            ("NODE", |member| member.node.cell()),
            ("ADDRESS", |member| member.address.cell()),
            ("VOTER", |member| member.voter.cell()),
            ("LEADER", |member| member.leads.cell()),
            ("MATCH INDEX", |member| member.matched_index.cell()),
            ("LAST SEEN ms", |member| {
                Cell::with_unit(member.silent_ms, Unit::Milliseconds)
            }),
        ],
    );
    out.table(&members.json, &table)
}

/// Removes the selected nodes and returns the remaining members.
async fn remove(client: &Client, options: &RemoveOptions) -> anyhow::Result<Raw<Members>> {
    for selector in &options.nodes {
        if !progress::during("Removing the node", remove_member(client, selector)).await? {
            if !options.if_exists {
                bail!("{selector} is not a member: see `ullage admin metad list`");
            }
            eprintln!("{selector} is not a member.");
        }
    }
    client.call_raw(&ListMembers {}).await
}

/// Removes the members that match `selector`, and returns whether there were any. During a leader change,
/// such as after the leader itself is removed, the outcome of a request may be unknown. The next attempt then
/// learns it from the member list.
async fn remove_member(client: &Client, selector: &MemberSelector) -> anyhow::Result<bool> {
    let deadline = Instant::now() + LEADER_ELECTION_TIMEOUT;
    // The targets are fixed on the first listing, because a node that joins at the same address later must
    // not be removed.
    let mut targets: Option<Vec<NodeId>> = None;
    loop {
        let attempt = async {
            let current = selector.find(&client.call(&ListMembers {}).await?);
            let targets = targets.get_or_insert_with(|| current.clone());
            for node in current.iter().filter(|node| targets.contains(node)) {
                client.call(&RemoveMember { node: *node }).await?;
            }
            anyhow::Ok(!targets.is_empty())
        };
        match attempt.await {
            Ok(was_member) => return Ok(was_member),
            Err(error) => {
                if !is_server_error(&error) || Instant::now() > deadline {
                    return Err(error.context(format!("cannot remove {selector}")));
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

/// Prints only the token on standard output, so that it can be redirected into a file. Instructions go to standard error.
pub(super) async fn invite(client: &Client, invitation: &Invitation, out: Printer) -> anyhow::Result<()> {
    let body = NewInvitation {
        life_ms: Some(u64::try_from(invitation.ttl.as_millis()).unwrap_or(u64::MAX)),
        owner: invitation.owner.clone(),
        probation_audits: invitation.probation,
        off_site: invitation.off_site,
    };
    let response = client.call_raw(&InviteVendor { body }).await?;
    if out.is_json() {
        return print::json(&response.json);
    }
    let token = response.typed.token;
    ensure!(!token.is_empty(), "the gateway's response contains no token");
    if invitation.off_site {
        eprintln!(
            "Send your friend this command, which works once. The friend replaces DIRECTORY, and keeps it running:\n"
        );
        eprintln!("    ullage vendor join {token} DIRECTORY\n\nThe token alone, for a script:\n");
        println!("{token}");
    } else {
        eprintln!(
            "This token admits one vendor and can be used once. Save it on the vendor in a file that only \
         the agent can read,\nand set `join_token_file` in the agent's settings (or --join-token-file) \
         to that file.\n"
        );
        println!("{token}");
        eprintln!("\nOr send this command to the owner of the disk, who then needs no settings file:\n");
        eprintln!("    ullage vendor join {token} DIRECTORY");
    }
    if !response.typed.addresses.is_empty() {
        let addresses = response.typed.addresses.join(", ");
        eprintln!("\nYour firewall must allow TCP connections from the vendor to {addresses}.");
    }
    for warning in &response.typed.warnings {
        eprintln!("\nwarning: {warning}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{MemberSelector, ttl};
    use crate::admin::client::decoded;
    use serde_json::json;
    use std::time::Duration;
    use ullage_admin_api::members::{ListMembers, NodeId};

    #[test]
    fn selects_member_by_id_or_address() {
        let members = json!({"members": [
            {"node": "00000000000000af", "address": "metad-0:9310"},
            {"node": "9f00000000000001", "address": "[::1]:9310"},
            {"node": "0000000000000001", "address": "metad-0:9310"},
        ]});
        let members = decoded::<ListMembers>(members).typed;
        for (text, node) in [
            ("af", vec!["00000000000000af"]),
            ("00000000000000AF", vec!["00000000000000af"]),
            (
                "https://Metad-0:9310",
                vec!["00000000000000af", "0000000000000001"],
            ),
            ("[0:0:0:0:0:0:0:1]:9310", vec!["9f00000000000001"]),
            ("metad-1:9310", vec![]),
            ("b", vec![]),
        ] {
            let found = MemberSelector::parse(text).map(|selector| selector.find(&members));
            let node = node.into_iter().map(|id| NodeId::parse(id).unwrap()).collect();
            assert_eq!(found, Ok(node), "{text}");
        }
        for text in [
            "",
            "metad-0",
            "metad-0:",
            ":9310",
            "00000000000000000af",
            "http://metad-0:9310",
            "-1",
        ] {
            assert!(MemberSelector::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn ttl_must_be_positive_and_have_a_unit() {
        for (text, seconds) in [
            ("90m", 5400),
            ("1h30m", 5400),
            ("30 min", 1800),
            ("7d", 7 * 24 * 3600),
        ] {
            assert_eq!(ttl(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for text in ["", "h", "24", "-1h", "0s", "99999999999999999999d", "1é"] {
            assert!(ttl(text).is_err(), "{text}");
        }
    }
}
