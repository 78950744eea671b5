//! Chooses the next automatic membership change from the leader's view of the members. This module does no
//! I/O.

use std::collections::{BTreeMap, BTreeSet};

/// The leader's view of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberView {
    pub(super) address: String,
    pub(super) is_voter: bool,
    /// Whether it has responded recently.
    pub(super) online: bool,
    /// Whether it is online and has replicated nearly all of the log.
    pub(super) caught_up: bool,
}

pub(super) type MemberViews = BTreeMap<u64, MemberView>;

/// A membership change that the leader should make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AutomaticChange {
    /// The learner `new` replaces the voter `old`.
    Replace { old: u64, new: u64 },
    /// Remove a learner.
    RemoveLearner(u64),
    /// Promote these learners to voters.
    Promote(BTreeSet<u64>),
}

/// Returns the next change, if any. `displaced` maps a member to the node that now has its address.
/// `promotable` holds the learners at addresses in `peers`.
pub(super) fn next_change(
    members: &MemberViews,
    displaced: &BTreeMap<u64, u64>,
    promotable: &BTreeSet<u64>,
) -> Option<AutomaticChange> {
    let votes = |node: &u64| members.get(node).is_some_and(|seen| seen.is_voter);
    let caught_up = |node: &u64| members.get(node).is_some_and(|seen| seen.caught_up);
    if let Some((old, new)) = displaced
        .iter()
        .find(|(old, new)| votes(old) && !votes(new) && caught_up(new))
    {
        return Some(AutomaticChange::Replace { old: *old, new: *new });
    }
    if let Some(old) = displaced.keys().find(|old| !votes(old)) {
        return Some(AutomaticChange::RemoveLearner(*old));
    }
    let mut ready: BTreeSet<u64> = promotable.iter().copied().filter(caught_up).collect();
    let voters = members.values().filter(|seen| seen.is_voter).count();
    if (voters + ready.len()).is_multiple_of(2) {
        // An even number of voters tolerates no more failures than one voter fewer, and has one more node
        // that can fail.
        ready.pop_last();
    }
    (!ready.is_empty()).then_some(AutomaticChange::Promote(ready))
}

/// Explains why caught-up learners are not promoted yet.
pub(super) fn promotion_delay_reason(members: &MemberViews, promotable: &BTreeSet<u64>) -> String {
    let Some(node) = promotable.first() else {
        return String::new();
    };
    let voters = members.values().filter(|seen| seen.is_voter).count();
    format!(
        "node {node:016x} has caught up but remains a learner, because {} voters tolerate no more \
         failures than {voters}. It will be promoted when another node has caught up or a lost node is \
         removed",
        voters + 1
    )
}

#[cfg(test)]
mod tests {
    use super::{AutomaticChange, MemberView, MemberViews, next_change};
    use std::collections::{BTreeMap, BTreeSet};

    /// Returns `voters` voters with ids from 1, and `learners` caught-up learners with ids from 11.
    fn members(voters: u64, learners: u64) -> MemberViews {
        let seen = |node: u64| MemberView {
            address: format!("metad-{node}:9310"),
            is_voter: node < 10,
            online: true,
            caught_up: true,
        };
        let nodes = (1..=voters).chain(11..11 + learners);
        nodes.map(|node| (node, seen(node))).collect()
    }

    fn empty<T: Default>() -> T {
        T::default()
    }

    #[test]
    fn never_promotes_to_even_number_of_voters() {
        for (voters, learners, promoted) in [
            (1, 1, 0),
            (1, 2, 2),
            (2, 1, 1),
            (3, 0, 0),
            (3, 1, 0),
            (3, 2, 2),
            (3, 3, 2),
            (4, 1, 1),
            (4, 2, 1),
            (3, 4, 4),
        ] {
            let members = members(voters, learners);
            let promotable: BTreeSet<u64> = (11..11 + learners).collect();
            let due = next_change(&members, &empty(), &promotable);
            let found = match &due {
                Some(AutomaticChange::Promote(nodes)) => nodes.len(),
                None => 0,
                other => panic!("{other:?}"),
            };
            assert_eq!(found, promoted, "{voters} voters, {learners} learners: {due:?}");
        }
        assert_eq!(
            next_change(&members(3, 2), &empty(), &empty()),
            None,
            "the learners are not at addresses in peers"
        );
    }

    #[test]
    fn replaces_displaced_voter_before_promoting() {
        let mut members = members(3, 3);
        let displaced = BTreeMap::from([(2, 12)]);
        let promotable = BTreeSet::from([11, 12, 13]);
        assert_eq!(
            next_change(&members, &displaced, &promotable),
            Some(AutomaticChange::Replace { old: 2, new: 12 })
        );
        for seen in members.values_mut() {
            seen.caught_up = seen.is_voter;
        }
        assert_eq!(
            next_change(&members, &displaced, &promotable),
            None,
            "no learner has caught up"
        );
        let displaced = BTreeMap::from([(11, 3)]);
        assert_eq!(
            next_change(&members, &displaced, &empty()),
            Some(AutomaticChange::RemoveLearner(11))
        );
    }

    #[test]
    fn voter_at_another_voters_address_does_not_replace_it() {
        let displaced = BTreeMap::from([(2, 3)]);
        assert_eq!(next_change(&members(3, 0), &displaced, &empty()), None);
    }
}
