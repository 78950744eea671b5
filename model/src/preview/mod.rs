//! What the operator needs to know about a restored state before accepting it.
//!
//! A restore returns permissions to their earlier versions, together with the data. If a later state is readable, [`compare`]
//! therefore repeats the revocations that can only reduce access: those of keys, roles and sessions, and public access blocks. It
//! reports every other difference that may allow more, including a revocation that the restored format level cannot express.
//! Later object locks and removals of vendors may be an intruder's and cannot be undone, so they are only listed.
//!
//! Object versions are read in pages. The other rows are in columns that the store keeps in memory anyway.

mod access;
mod buckets;
mod identities;
mod objects;
mod sentences;

pub use objects::{ObjectCounts, count_objects};

use crate::fat::query::{self, Kinds};
use crate::fat::rows::VendorState;
use crate::fat::{member, names};
use crate::namespace::encryption::kms;
use crate::namespace::outbox::{self, Target};
use crate::step::{LogPosition, Step, TransitionError};
use crate::store::{Change, Read, StoreError};
use access::Access;
use sentences::{Sentences, Subject};

const CREATED: &str = "Accepting discards {count} created since: {names}.";
const DELETED: &str = "Accepting brings back {count} deleted since: {names}.";
const REMOVED_VENDORS: &str = "Accepting brings back {count} removed since: {names}. If the removal was intended, repeat it with \
    `ullage admin vendor remove NAME`, or lock the vendor out at once with `ullage admin vendor revoke NAME`.";
const OTHER_RESTORE: &str = "The later state comes from another restore, and may never have had some of these keys and \
    permissions. Nothing is therefore revoked automatically.";

/// How a restored state differs from a later one.
#[derive(Debug, Default)]
pub struct Comparison {
    /// Sentences: what accepting the restored state would discard.
    pub later: Vec<String>,
    /// Sentences about access: what stays revoked, and what would return.
    pub access: Vec<String>,
    /// Whether the restored state, after `changes`, may allow something that the later one does not.
    pub widens_access: bool,
    /// To be written to the restored state.
    pub changes: Vec<Change>,
}

/// Compares `restored`, the state at log `index`, with a later state. Without one, the result lists the keys that work.
///
/// `is_descendant` is false if `later` comes from another restore and may never have had some of the keys. Nothing is then
/// revoked automatically, and such keys widen access instead.
pub fn compare(
    restored: &dyn Read,
    index: u64,
    later: Option<&dyn Read>,
    is_descendant: bool,
) -> Result<Comparison, StoreError> {
    let Some(later) = later else {
        return Ok(Comparison {
            access: identities::working_keys(restored)?,
            ..Comparison::default()
        });
    };
    let cluster_time = query::cluster_time(restored)?;
    let level = member::supported_level(restored)?;
    let mut comparer = Comparer {
        restored,
        later,
        is_descendant,
        tags_matter: access::policies_use_tags(restored)?,
        step: Step::new(restored, LogPosition { index, cluster_time }, level),
        discarded: Sentences::default(),
        kept: Sentences::default(),
        widened: Sentences::default(),
    };
    comparer.compare_objects()?;
    comparer.compare_buckets()?;
    comparer.compare_access_keys()?;
    comparer.compare_entities()?;
    comparer.compare_store_settings()?;
    let mut access = comparer.widened.into_text();
    let widens_access = !access.is_empty();
    if widens_access && !is_descendant {
        access.push(OTHER_RESTORE.to_owned());
    }
    access.extend(comparer.kept.into_text());
    Ok(Comparison {
        later: comparer.discarded.into_text(),
        access,
        widens_access,
        changes: comparer.step.into_changes(),
    })
}

struct Comparer<'a> {
    restored: &'a dyn Read,
    later: &'a dyn Read,
    is_descendant: bool,
    tags_matter: bool,
    /// The restored state with the revocations that have been repeated so far.
    step: Step<'a>,
    discarded: Sentences,
    kept: Sentences,
    widened: Sentences,
}

impl Comparer<'_> {
    fn compare_store_settings(&mut self) -> Result<(), StoreError> {
        let revoked = query::revoked(self.later)?;
        for row in query::vendor_rows(self.restored, Kinds::All)? {
            if row.state != VendorState::Revoked && revoked.contains(&row.vendor) {
                let subject = Subject::new("vendor", &names::argument(row.vendor, &row.name));
                self.discarded.add(REMOVED_VENDORS, &subject);
            }
        }
        let targets = outbox::targets(self.later)?;
        for Target { row, queue, .. } in outbox::targets(self.restored)? {
            let is_same = |now: &Target| {
                !now.queue.is_removed
                    && (&now.row.name, &now.row.url, &now.row.endpoint)
                        == (&row.name, &row.url, &row.endpoint)
            };
            if !queue.is_removed && !targets.iter().any(is_same) {
                self.widen("removal or change", &Subject::new("target", &row.name));
            }
        }
        let kms_keys = kms::all(self.later)?;
        for key in kms::all(self.restored)? {
            if key.enabled && kms_keys.iter().any(|now| now.id == key.id && !now.enabled) {
                self.widen("disabling", &Subject::new("KMS key", &key.alias));
            }
        }
        // Session tokens are valid for as long as the key that encrypted them.
        let keks = query::keks(self.later)?;
        for kek in query::keks(self.restored)? {
            if !keks.contains(&kek) {
                self.widen("rotation", &Subject::new("key-encryption key", &kek.to_string()));
            }
        }
        Ok(())
    }

    /// Repeats a later revocation that needs format `level`. If that is not possible, it reports wider access and returns false.
    fn keep<T>(
        &mut self,
        what: &str,
        subject: &Subject,
        level: u32,
        revoke: impl FnOnce(&mut Step<'_>) -> Result<T, TransitionError>,
    ) -> Result<bool, StoreError> {
        let is_kept = self.is_descendant
            && self.step.level >= level
            && match self.step.attempt(revoke) {
                Ok(_) => true,
                Err(TransitionError::Rejected(_)) => false,
                Err(TransitionError::Store(error)) => return Err(error),
            };
        if is_kept {
            let template = format!("Accepting keeps the later {what} of {{count}}: {{names}}.");
            self.kept.add(&template, subject);
        } else {
            self.widen(what, subject);
        }
        Ok(is_kept)
    }

    fn compare_access(&mut self, subject: &Subject, restored: &Access, later: &Access) {
        for what in restored.wider_than(later) {
            if what != access::TAGS || self.tags_matter {
                self.widen(what, subject);
            }
        }
    }

    fn widen(&mut self, what: &str, subject: &Subject) {
        let template = format!(
            "Accepting may widen access, because it does not keep the later {what} of {{count}}: {{names}}."
        );
        self.widened.add(&template, subject);
    }
}
