//! Notifications and replication: no version comes or goes untold, no entry goes unacknowledged, and no replica waits for an
//! entry that is not there.

use super::{Versions, key_name};
use crate::cluster::{Cluster, ROOT};
use proptest::prelude::{Just, Strategy, any, prop, prop_oneof};
use std::collections::BTreeMap;
use ullage_model::command::SessionCommand;
use ullage_model::ids::{AccountId, TargetId};
use ullage_model::namespace::outbox::{
    Configuration, ENTRIES_PER_PAGE, Endpoint, Entry, Event, NotificationRule, OutboxCommand, OutboxQuery,
    OutboxResponse, Outcome, ReplicationRule, Rules, Target, TargetRow,
};
use ullage_model::namespace::rows::{Replica, ReplicaState, VersionEntry};
use ullage_model::query::{Query, QueryResponse};

/// So few that queues are full now and then.
const QUEUE_LIMIT: u64 = 8;
/// All by which a version or a delete marker comes or goes.
const EVENTS: [Event; 7] = [
    Event::Put,
    Event::Copy,
    Event::Complete,
    Event::Delete,
    Event::DeleteMarkerCreated,
    Event::Expired,
    Event::ExpiredMarkerCreated,
];

/// The two targets, in the order in which they are made.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Events,
    Replicas,
}

#[derive(Clone, Debug)]
pub enum Action {
    /// Sets a rule for the whole bucket, or deletes it.
    Configure { kind: Kind, is_on: bool },
    /// Claims a queue, and acknowledges its first entries.
    Deliver { kind: Kind, entries: usize, fail: bool },
    /// Begins a resync, and takes a step of it.
    Resync { all: bool },
}

pub fn action() -> impl Strategy<Value = Action> {
    let kind = || prop_oneof![Just(Kind::Events), Just(Kind::Replicas)];
    prop_oneof![
        3 => (kind(), prop::bool::weighted(0.85)).prop_map(|(kind, is_on)| Action::Configure { kind, is_on }),
        5 => (kind(), 1..10_usize, prop::bool::weighted(0.2)).prop_map(|(kind, entries, fail)| {
            Action::Deliver { kind, entries, fail }
        }),
        1 => any::<bool>().prop_map(|all| Action::Resync { all }),
    ]
}

/// What the test knows of each target, by its [`Kind`].
pub(super) type Outbox = [Known; 2];

#[derive(Debug, Default)]
pub(super) struct Known {
    has_rule: bool,
    /// Entries that were seen and not acknowledged.
    waiting: BTreeMap<u64, Entry>,
}

impl Cluster {
    pub(super) fn add_targets(&mut self) {
        let store = Endpoint::S3 {
            bucket: "far".to_owned(),
            region: String::new(),
            access_key: String::new(),
        };
        for (name, endpoint) in [("events", Endpoint::Webhook), ("replicas", store)] {
            let row = TargetRow {
                name: name.to_owned(),
                account: AccountId::FIRST,
                url: String::new(),
                endpoint,
                secret: Some(self.wrapped_key()),
                authorities: None,
                queue_limit: QUEUE_LIMIT,
            };
            assert!(self.change_outbox(0, OutboxCommand::AddTarget { row, replace: false }));
        }
    }

    pub(super) fn act_on_outbox(&mut self, at: usize, action: &Action) {
        match *action {
            Action::Configure { kind, is_on } => self.set_outbox_rule(at, kind, is_on),
            Action::Deliver { kind, entries, fail } => {
                let outcome = if fail {
                    Outcome::Failed("refused".to_owned())
                } else {
                    Outcome::Delivered
                };
                self.deliver(at, kind, entries, &outcome);
            }
            Action::Resync { all } => {
                let bucket = self.bucket.bucket;
                if self.change_outbox(at, OutboxCommand::StartResync { bucket, all }) {
                    self.change_outbox(at, OutboxCommand::ContinueResync(bucket));
                }
            }
        }
    }

    pub(super) fn check_outbox(&mut self, before: &Versions, now: &Versions) {
        let told = self.new_entries(Kind::Events);
        self.new_entries(Kind::Replicas);
        let [events, replicas] = &self.features.outbox;
        for place in before.keys().chain(now.keys()) {
            if events.has_rule && before.contains_key(place) != now.contains_key(place) {
                assert!(
                    told.iter().any(|entry| entry.key == key_name(place.0)),
                    "no event of {place:?}"
                );
            }
        }
        let target = self.target(Kind::Replicas).id;
        for (place, entry) in now {
            let VersionEntry::Object(row) = entry else {
                continue;
            };
            match Replica::of(&row.metadata, target).map(|replica| replica.state) {
                None => assert!(
                    !replicas.has_rule || before.contains_key(place),
                    "{row:?} is not replicated"
                ),
                Some(ReplicaState::Pending(number)) => {
                    assert_eq!(replicas.waiting[&number].key, key_name(place.0))
                }
                Some(ReplicaState::Completed | ReplicaState::Failed) => {}
            }
        }
    }

    /// Without rules, and with everything delivered, the targets can be removed.
    pub(super) fn end_outbox(&mut self, at: usize) {
        for kind in [Kind::Replicas, Kind::Events] {
            self.set_outbox_rule(at, kind, false);
            self.deliver(at, kind, ENTRIES_PER_PAGE, &Outcome::Delivered);
            let name = self.target(kind).row.name;
            assert!(self.change_outbox(at, OutboxCommand::RemoveTarget { name, force: false }));
        }
    }

    fn set_outbox_rule(&mut self, at: usize, kind: Kind, is_on: bool) {
        let target = is_on.then_some(self.target(kind).id).into_iter();
        let rules = match kind {
            Kind::Events => Rules::Notification(target.map(notify_of_all).collect()),
            Kind::Replicas => Rules::Replication(target.map(replicate_all).collect()),
        };
        let configuration = Configuration {
            rules,
            document: "document".to_owned(),
        };
        let configure = OutboxCommand::Configure {
            actor: ROOT,
            bucket: self.bucket,
            configuration,
            test: Some(self.now()),
        };
        if self.change_outbox(at, configure) {
            self.features.outbox[kind as usize].has_rule = is_on;
        }
    }

    fn deliver(&mut self, at: usize, kind: Kind, entries: usize, outcome: &Outcome) {
        let target = self.target(kind).id;
        let numbers: Vec<u64> = self.features.outbox[kind as usize]
            .waiting
            .keys()
            .copied()
            .take(entries)
            .collect();
        let outcomes = numbers.iter().map(|number| (*number, outcome.clone())).collect();
        self.change_outbox(at, OutboxCommand::Claim(target));
        if self.change_outbox(
            at,
            OutboxCommand::Acknowledge {
                target,
                outcomes,
                error: None,
            },
        ) {
            assert_eq!(
                self.target(kind).queue.claimed_by,
                Some(self.gateways[at].session)
            );
            self.features.outbox[kind as usize]
                .waiting
                .retain(|number, _| !numbers.contains(number));
        }
    }

    /// Those since the last look. All that waited then must still be there.
    fn new_entries(&mut self, kind: Kind) -> Vec<Entry> {
        let target = self.target(kind);
        let question = OutboxQuery::Entries {
            target: target.id,
            from: 0,
            limit: ENTRIES_PER_PAGE,
        };
        let OutboxResponse::Entries(entries) = self.ask_outbox(question) else {
            panic!("no entries")
        };
        assert_eq!(entries.len() as u64, target.queue.waiting);
        let mut new = BTreeMap::from_iter(entries);
        for (number, entry) in
            std::mem::replace(&mut self.features.outbox[kind as usize].waiting, new.clone())
        {
            assert_eq!(
                new.remove(&number),
                Some(entry),
                "gone without an acknowledgement"
            );
        }
        new.into_values().collect()
    }

    fn target(&self, kind: Kind) -> Target {
        match self.ask_outbox(OutboxQuery::Overview) {
            OutboxResponse::Overview(mut overview) => overview.targets.swap_remove(kind as usize),
            other => panic!("{other:?}"),
        }
    }

    fn change_outbox(&mut self, at: usize, command: OutboxCommand) -> bool {
        self.is_taken(at, SessionCommand::Outbox(Box::new(command)))
    }

    fn ask_outbox(&self, question: OutboxQuery) -> OutboxResponse {
        match self.ask(&Query::Outbox(question)) {
            QueryResponse::Outbox(answer) => *answer,
            other => panic!("{other:?}"),
        }
    }
}

fn notify_of_all(target: TargetId) -> NotificationRule {
    NotificationRule {
        id: String::new(),
        target,
        events: EVENTS.to_vec(),
        prefix: String::new(),
        suffix: String::new(),
    }
}

fn replicate_all(target: TargetId) -> ReplicationRule {
    ReplicationRule {
        is_enabled: true,
        target,
        prefix: String::new(),
        tags: Vec::new(),
        delete_markers: true,
        class: None,
        kms_key: None,
    }
}
