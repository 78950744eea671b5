//! Notifications and replication. Every version that is created or deleted must produce an event, no entry
//! may leave a queue without an acknowledgement, and every pending replica must have a queue entry.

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

/// Small enough for queues to fill up occasionally.
const QUEUE_LIMIT: u64 = 8;
/// All events that create or remove a version or a delete marker.
const EVENTS: [Event; 7] = [
    Event::Put,
    Event::Copy,
    Event::Complete,
    Event::Delete,
    Event::DeleteMarkerCreated,
    Event::Expired,
    Event::ExpiredMarkerCreated,
];

/// The two targets, in order of creation.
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
    /// Starts a resync and runs one step of it.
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

/// The test's state for each target, indexed by [`Kind`].
pub(super) type Outbox = [TargetModel; 2];

#[derive(Debug, Default)]
pub(super) struct TargetModel {
    has_rule: bool,
    /// Entries that the test has seen but not yet acknowledged.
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
        let queued = self.new_entries(Kind::Events);
        self.new_entries(Kind::Replicas);
        let [events, replicas] = &self.features.outbox;
        for version_key in before.keys().chain(now.keys()) {
            if events.has_rule && before.contains_key(version_key) != now.contains_key(version_key) {
                assert!(
                    queued.iter().any(|entry| entry.key == key_name(version_key.0)),
                    "no event was queued for {version_key:?}"
                );
            }
        }
        let target = self.target(Kind::Replicas).id;
        for (version_key, entry) in now {
            let VersionEntry::Object(row) = entry else {
                continue;
            };
            match Replica::of(&row.metadata, target).map(|replica| replica.state) {
                None => assert!(
                    !replicas.has_rule || before.contains_key(version_key),
                    "{row:?} was not queued for replication"
                ),
                Some(ReplicaState::Pending(number)) => {
                    assert_eq!(replicas.waiting[&number].key, key_name(version_key.0))
                }
                Some(ReplicaState::Completed | ReplicaState::Failed) => {}
            }
        }
    }

    /// Deletes the rules and delivers all entries, after which the targets can be removed.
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
            Kind::Events => Rules::Notification(target.map(notify_all).collect()),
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

    /// Returns the entries added since the last check. All entries that were waiting then must still be
    /// queued.
    fn new_entries(&mut self, kind: Kind) -> Vec<Entry> {
        let target = self.target(kind);
        let request = OutboxQuery::Entries {
            target: target.id,
            from: 0,
            limit: ENTRIES_PER_PAGE,
        };
        let OutboxResponse::Entries(entries) = self.query_outbox(request) else {
            panic!("expected a page of entries")
        };
        assert_eq!(entries.len() as u64, target.queue.waiting);
        let mut new = BTreeMap::from_iter(entries);
        for (number, entry) in
            std::mem::replace(&mut self.features.outbox[kind as usize].waiting, new.clone())
        {
            assert_eq!(
                new.remove(&number),
                Some(entry),
                "an entry left the queue without an acknowledgement"
            );
        }
        new.into_values().collect()
    }

    fn target(&self, kind: Kind) -> Target {
        match self.query_outbox(OutboxQuery::Overview) {
            OutboxResponse::Overview(mut overview) => overview.targets.swap_remove(kind as usize),
            other => panic!("{other:?}"),
        }
    }

    fn change_outbox(&mut self, at: usize, command: OutboxCommand) -> bool {
        self.try_submit(at, SessionCommand::Outbox(Box::new(command)))
    }

    fn query_outbox(&self, request: OutboxQuery) -> OutboxResponse {
        match self.run_query(&Query::Outbox(request)) {
            QueryResponse::Outbox(response) => *response,
            other => panic!("{other:?}"),
        }
    }
}

fn notify_all(target: TargetId) -> NotificationRule {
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
