//! Records which certificate authority (CA) the cluster uses, and the rotation from one to the next.
//!
//! A CA is derived from a cluster secret. Only its fingerprint is stored, so neither the log nor a backup reveals a secret.
//! The leader checks that the services are ready before it proposes a change. A change that does not fit the stored row has no
//! effect, which makes every change idempotent.

use crate::codec::versioned;
use crate::fat::query;
use crate::ids::Digest;
use crate::levels::CA_LEVEL;
use crate::rejection::check_level;
use crate::reply::Reply;
use crate::step::{LogPosition, ReadRows, Step, TransitionError};
use crate::store::{Change, Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// How many retired CAs are remembered.
const RETIRED_MAX: usize = 64;
/// The row's key in `Column::System`.
const KEY: &[u8] = b"ca";

/// The SHA-256 digest of a CA certificate. It identifies a cluster secret, but is not secret itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 32]);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Digest(self.0).fmt(f)
    }
}

impl FromStr for Fingerprint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        blake3::Hash::from_hex(text.trim())
            .map(|digits| Self(*digits.as_bytes()))
            .map_err(|_| "expected the 64 hexadecimal digits that `ullage admin secret status` shows")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaRow {
    /// The log index of the last change, which orders copies of this row.
    pub index: u64,
    pub current: Fingerprint,
    /// The new CA during a rotation.
    pub next: Option<Fingerprint>,
    /// CAs that must never be trusted again, oldest first.
    pub retired: Vec<Fingerprint>,
}

versioned!(CaRow);

impl CaRow {
    /// Returns the row of a cluster that has only ever used `current`. Every stored row is newer.
    #[must_use]
    pub fn new(current: Fingerprint) -> Self {
        Self {
            index: 0,
            current,
            next: None,
            retired: Vec::new(),
        }
    }

    /// Returns the CAs from which every service should have a certificate, oldest first.
    pub fn in_use(&self) -> impl Iterator<Item = Fingerprint> {
        std::iter::once(self.current).chain(self.next)
    }

    fn switch_to(&mut self, ca: Fingerprint) {
        if ca != self.current {
            add_retired(&mut self.retired, self.current);
        }
        (self.current, self.next) = (ca, None);
    }
}

/// Adds `ca` to a list of retired CAs. A full list loses its oldest entry.
pub fn add_retired(retired: &mut Vec<Fingerprint>, ca: Fingerprint) {
    if !retired.contains(&ca) {
        retired.push(ca);
        retired.drain(..retired.len().saturating_sub(RETIRED_MAX));
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaChange {
    /// Records the CA of a cluster that has no row yet.
    Record(Fingerprint),
    /// Starts a rotation to this CA. It replaces a rotation in progress.
    RotateTo(Fingerprint),
    /// Finishes the rotation to this CA, and retires the current one.
    Finish(Fingerprint),
}

pub fn get(rows: &dyn Read) -> Result<Option<CaRow>, StoreError> {
    rows.row(Column::System, KEY)
}

pub(crate) fn change(step: &mut Step<'_>, change: CaChange) -> Result<Reply, TransitionError> {
    check_level(step.level, CA_LEVEL)?;
    match (change, get(step)?) {
        (CaChange::Record(ca), None) => put(step, CaRow::new(ca)),
        (CaChange::RotateTo(ca), Some(row)) if ca != row.current && !row.retired.contains(&ca) => {
            put(
                step,
                CaRow {
                    next: Some(ca),
                    ..row
                },
            );
        }
        (CaChange::Finish(ca), Some(mut row)) if row.next == Some(ca) => {
            // A holder of the old secret could have created any of these.
            for (key, _) in query::invites(step, |_| true, usize::MAX)? {
                step.delete(Column::System, key);
            }
            row.switch_to(ca);
            put(step, row);
        }
        _ => {}
    }
    Ok(Reply::Done)
}

/// Returns the changes that make `ca` the only CA of the restored table `rows`, whose log continues at `index`. `row` describes
/// the CAs at the time of the backup.
pub fn restore(
    rows: &dyn Read,
    mut row: CaRow,
    ca: Fingerprint,
    index: u64,
) -> Result<Vec<Change>, StoreError> {
    let level = query::cluster(rows)?.map_or(1, |cluster| cluster.format_level);
    let cluster_time = query::cluster_time(rows)?;
    let mut step = Step::new(rows, LogPosition { index, cluster_time }, level);
    if level >= CA_LEVEL {
        row.switch_to(ca);
        put(&mut step, row);
    }
    Ok(step.into_changes())
}

fn put(step: &mut Step<'_>, mut row: CaRow) {
    row.index = step.at.index;
    step.put(Column::System, Bytes::from_static(KEY), &row);
}
