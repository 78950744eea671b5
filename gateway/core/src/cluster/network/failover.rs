//! Selects the members of the metadata service to which a gateway may fail over, in addition to its configured addresses.
//!
//! A cloned majority still lists the nodes that were not cloned. They serve the original cluster, so a gateway of the clone would
//! change the original's objects through them. A gateway therefore learns only members that have accepted the leader's log. If
//! those are a majority, every quorum includes one of them, so the others are not needed for a failover.

use ullage_protocol::members::MembersReply;

/// Removes the members that may belong to another cluster. The gateway currently uses the `known` addresses.
pub(super) fn candidates(mut reply: MembersReply, known: &[String]) -> MembersReply {
    let voters = || reply.members.iter().filter(|member| member.voter);
    let replicated = voters().filter(|member| member.matched_index.is_some()).count();
    // A follower, or a leader that was just elected, does not know which members have the leader's log.
    let is_conclusive = !reply.joint && 2 * replicated > voters().count();
    reply.members.retain(|member| match is_conclusive {
        true => member.matched_index.is_some(),
        false => member.leads || known.contains(&member.address),
    });
    reply
}

#[cfg(test)]
mod tests {
    use super::{MembersReply, candidates};
    use ullage_protocol::members::Member;

    /// Each letter is the address of a voter.
    fn selected(leader: &str, replicated: &str, known: &str) -> String {
        let members = ["a", "b", "c"].map(|address| Member {
            address: address.to_owned(),
            voter: true,
            leads: leader == address,
            matched_index: replicated.contains(address).then_some(1),
            ..Member::default()
        });
        let reply = MembersReply {
            members: members.into(),
            ..MembersReply::default()
        };
        let known: Vec<String> = known.chars().map(String::from).collect();
        let members = candidates(reply, &known).members;
        members.into_iter().map(|member| member.address).collect()
    }

    #[test]
    fn selects_only_members_with_the_leaders_log() {
        assert_eq!(selected("a", "abc", "a"), "abc");
        assert_eq!(selected("a", "ab", "a"), "ab");
        assert_eq!(selected("a", "ab", "abc"), "ab");
    }

    #[test]
    fn followers_list_adds_only_the_leader_and_removes_no_member() {
        assert_eq!(selected("", "b", "ab"), "ab");
        assert_eq!(selected("", "b", "abc"), "abc");
        assert_eq!(selected("a", "b", "b"), "ab");
    }
}
