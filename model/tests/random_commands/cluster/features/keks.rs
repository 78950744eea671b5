//! KEK rotation. After a rotation has finished, no row may contain a key wrapped by an earlier KEK, whatever
//! was copied, renamed or completed in the meantime. The test uses recognizable bytes for wrapped keys, and
//! searches every row of every column for them.

use crate::cluster::Cluster;
use bytes::Bytes;
use proptest::prelude::{Just, Strategy, prop_oneof};
use std::ops::ControlFlow;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::ids::KekId;
use ullage_model::namespace::encryption::kek::SwitchKek;
use ullage_model::namespace::encryption::rewrap::{RewrapProgress, RewrappedPage};
use ullage_model::namespace::encryption::{EncryptionCommand, EncryptionQuery, EncryptionResponse};
use ullage_model::namespace::rows::WrappedKey;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;
use ullage_model::store::{Column, Direction, KeyRange, Read};

/// The prefix of a wrapped key. The id of its KEK follows.
const WRAPPED_KEY_PREFIX: &str = "wrapped by KEK ";
const CHECK_VALUE: Bytes = Bytes::from_static(b"check");

#[derive(Clone, Debug)]
pub enum Action {
    /// All gateways announce the next KEK and one switches to it, possibly while the previous rotation is
    /// still running.
    Switch,
    /// Rewraps this many pages. Each page ends after one row with keys, so that other actions run in the
    /// middle of a table.
    Rewrap(u8),
}

pub fn action() -> impl Strategy<Value = Action> {
    prop_oneof![1 => Just(Action::Switch), 5 => (1..6_u8).prop_map(Action::Rewrap)]
}

impl Cluster {
    /// Returns a key wrapped by the current KEK.
    pub(in crate::cluster) fn wrapped_key(&self) -> WrappedKey {
        let kek = self.kek();
        WrappedKey {
            kek,
            bytes: format!("{WRAPPED_KEY_PREFIX}{:016}", kek.0).into(),
        }
    }

    pub(super) fn add_first_kek(&mut self) {
        let check = Command::CheckKek {
            kek: self.kek(),
            value: CHECK_VALUE,
        };
        assert_eq!(self.world.decide(&check), Reply::KekValue(CHECK_VALUE));
    }

    pub(super) fn act_on_keks(&mut self, at: usize, action: &Action) {
        match *action {
            Action::Switch => self.switch_kek(at),
            Action::Rewrap(pages) => {
                for _ in 0..pages {
                    self.rewrap(at, 1);
                }
            }
        }
    }

    pub(super) fn finish_rotation(&mut self, at: usize) {
        assert!(
            (0..100).any(|_| !self.rewrap(at, usize::MAX)),
            "the rotation did not finish"
        );
    }

    pub(super) fn check_keks(&self) {
        if self.rotation().is_none_or(|it| it.cursor.is_some()) {
            return;
        }
        let current = self.wrapped_key().bytes;
        let current = std::str::from_utf8(&current).unwrap();
        for column in Column::ALL {
            let check = &mut |key: &[u8], value: &[u8]| {
                let rest = String::from_utf8_lossy(value).replace(current, "");
                assert!(
                    !rest.contains(WRAPPED_KEY_PREFIX),
                    "{key:?} of {} was not rewrapped",
                    column.name()
                );
                ControlFlow::Continue(())
            };
            self.world
                .rows
                .scan(column, &KeyRange::all(), Direction::Forward, check)
                .unwrap();
        }
    }

    fn kek(&self) -> KekId {
        KekId(1 + self.features.rotations)
    }

    fn switch_kek(&mut self, at: usize) {
        let (from, kek) = (self.kek(), KekId(self.kek().0 + 1));
        for gateway in 0..self.gateways.len() {
            self.change_keys(gateway, EncryptionCommand::AnnounceKek(Some(kek)));
        }
        let wrapped = WrappedKey {
            kek,
            bytes: Bytes::from_static(b"the KEK before"),
        };
        let switch = SwitchKek {
            from,
            wrapped,
            check_value: CHECK_VALUE,
        };
        if self.change_keys(at, EncryptionCommand::SwitchKek(switch)) {
            self.features.rotations += 1;
        }
    }

    /// Rewraps the keys of up to `rows_max` rows. Returns whether a rotation was in progress.
    fn rewrap(&mut self, at: usize, rows_max: usize) -> bool {
        let before = self.rotation().unwrap_or_default();
        let Some(mut cursor) = before.cursor.clone() else {
            return false;
        };
        let EncryptionResponse::ToRewrap(mut page) =
            self.query_encryption(EncryptionQuery::ToRewrap(before.kek, cursor.clone()))
        else {
            panic!("expected a page of keys to rewrap")
        };
        if page.rows.len() > rows_max {
            page.rows.truncate(rows_max);
            cursor.after = page.rows.last().map(|(key, _)| key.clone());
            page.next = Some(cursor);
        }
        let rows = page.rows.into_iter().map(|(key, found)| {
            (
                key,
                found
                    .into_iter()
                    .map(|(_, old)| (old, self.wrapped_key()))
                    .collect(),
            )
        });
        let page = RewrappedPage {
            before,
            rows: rows.collect(),
            damaged: 0,
            scanned: page.scanned,
            next: page.next,
        };
        self.change_keys(at, EncryptionCommand::Rewrap(Box::new(page)));
        true
    }

    fn rotation(&self) -> Option<RewrapProgress> {
        match self.query_encryption(EncryptionQuery::KekStatus) {
            EncryptionResponse::KekStatus(status) => status.progress,
            other => panic!("{other:?}"),
        }
    }

    fn change_keys(&mut self, at: usize, command: EncryptionCommand) -> bool {
        self.try_submit(at, SessionCommand::Encryption(Box::new(command)))
    }

    fn query_encryption(&self, request: EncryptionQuery) -> EncryptionResponse {
        match self.run_query(&Query::Encryption(request)) {
            QueryResponse::Encryption(response) => *response,
            other => panic!("{other:?}"),
        }
    }
}
