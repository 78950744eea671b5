//! A bucket's lifecycle rules, and the parts of their evaluation that depend on a single version.
//!
//! The semantics follow the S3 user guide, "Lifecycle configuration elements". Gateways check that the rules
//! are consistent with each other.

use super::Day;
use crate::cluster_time::WallTime;
use crate::codec::{encode, versioned};
use crate::fat;
use crate::limits::{NEWER_VERSIONS_MAX, RULES_BYTES_MAX, RULES_MAX};
use crate::namespace::rows::VersionRow;
use crate::rejection::LifecycleProblem;
use crate::step::TransitionError;
use crate::store::Read;
use serde::{Deserialize, Serialize};

/// As in S3, smaller objects transition by default only if the rule has a size filter.
const SMALL_BYTES: u64 = 128 * 1024;

/// The rules of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketLifecycle {
    /// 1 to [`RULES_MAX`] rules, in the order in which they were submitted.
    pub rules: Vec<Rule>,
    /// How transitions treat objects smaller than 128 KiB.
    pub small_objects: SmallObjects,
}

versioned!(BucketLifecycle);

/// Whether objects smaller than 128 KiB transition under a rule without a size filter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SmallObjects {
    /// They never transition.
    #[default]
    Stay,
    /// They transition, except to Amazon classes that have a minimum object size.
    ByClass,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    pub id: String,
    pub enabled: bool,
    pub filter: Filter,
    /// When current versions expire.
    pub expiration: Option<Expiration>,
    /// When current versions transition, and to which class.
    pub transitions: Vec<(ActionTime, String)>,
    /// When noncurrent versions and delete markers are removed.
    pub noncurrent_expiration: Option<Noncurrent>,
    /// When noncurrent versions transition, and to which class.
    pub noncurrent_transitions: Vec<(Noncurrent, String)>,
    /// The number of days after which incomplete uploads are aborted.
    pub abort_days: Option<u32>,
}

/// Selects the objects that a rule applies to. All conditions that are set must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// The syntax in which the filter was submitted.
    pub form: FilterForm,
    /// The required key prefix.
    pub prefix: Option<String>,
    /// The tags that a version must have.
    pub tags: Vec<(String, String)>,
    /// The exclusive lower limit on the object size.
    pub above_bytes: Option<u64>,
    /// The exclusive upper limit on the object size.
    pub below_bytes: Option<u64>,
}

/// The syntax in which a filter was submitted. It is returned in the same form, because tools compare the
/// two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilterForm {
    /// A `Filter` with at most one condition.
    #[default]
    Single,
    /// A `Filter` with `And`.
    And,
    /// The legacy form: a `Prefix` directly in the rule.
    Prefix,
}

/// A rule's `Expiration` element.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiration {
    /// Current versions expire at this time, as do delete markers that have no older versions.
    At(ActionTime),
    /// Whether delete markers are removed as soon as they have no older versions.
    DeleteMarkers(bool),
}

/// When an action applies to a current version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ActionTime {
    /// This many days after the version was created.
    Days(u32),
    /// From this time on, regardless of the version's age.
    Date(WallTime),
}

impl ActionTime {
    pub(super) fn due(self, created: WallTime, day: Day) -> WallTime {
        match self {
            Self::Days(days) => day.after(created, days),
            Self::Date(date) => date,
        }
    }
}

/// When an action applies to a noncurrent version. Both conditions must be met.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Noncurrent {
    /// Days since the version's successor was created.
    pub days: Option<u32>,
    /// The number of newer noncurrent versions that must exist. At most [`NEWER_VERSIONS_MAX`].
    pub newer: Option<u32>,
}

/// The attributes of a version that rules match against. Delete markers and uploads have no bytes and no
/// tags.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    pub key: &'a str,
    /// Plaintext bytes.
    pub bytes: u64,
    pub tags: &'a [(String, String)],
    pub created: WallTime,
}

impl<'a> Subject<'a> {
    #[must_use]
    pub fn of(key: &'a str, version: &'a VersionRow) -> Self {
        Self {
            key,
            bytes: version.bytes,
            tags: &version.metadata.tags,
            created: version.modified,
        }
    }

    pub(super) fn bare(key: &'a str, created: WallTime) -> Self {
        Self {
            key,
            bytes: 0,
            tags: &[],
            created,
        }
    }
}

impl Filter {
    /// Returns whether the filter has a size condition.
    #[must_use]
    pub fn has_size(&self) -> bool {
        self.above_bytes.is_some() || self.below_bytes.is_some()
    }
}

impl Rule {
    /// Returns the key prefix that the rule applies to.
    #[must_use]
    pub fn prefix(&self) -> &str {
        self.filter.prefix.as_deref().unwrap_or_default()
    }

    /// Returns the classes to which the rule moves current or noncurrent versions.
    pub(crate) fn destinations(&self) -> impl Iterator<Item = &String> {
        let current = self.transitions.iter().map(|(_, class)| class);
        current.chain(self.noncurrent_transitions.iter().map(|(_, class)| class))
    }

    pub(super) fn noncurrent(&self) -> impl Iterator<Item = Noncurrent> {
        let transitions = self.noncurrent_transitions.iter().map(|(when, _)| *when);
        transitions.chain(self.noncurrent_expiration)
    }

    pub(super) fn acts_on_versions(&self) -> bool {
        self.expiration.is_some() || !self.transitions.is_empty() || self.noncurrent().next().is_some()
    }
}

impl BucketLifecycle {
    /// Returns the earliest time at which a current version expires, and the rule that causes it.
    #[must_use]
    pub fn expiration<'a>(&'a self, subject: Subject<'a>, day: Day) -> Option<(WallTime, &'a Rule)> {
        let dates = self.matching(subject).filter_map(|rule| match rule.expiration? {
            Expiration::At(when) => Some((when.due(subject.created, day), rule)),
            Expiration::DeleteMarkers(_) => None,
        });
        dates.min_by_key(|(due, _)| *due)
    }

    /// Returns the earliest time at which an upload is aborted, and the rule that causes it.
    #[must_use]
    pub fn abort<'a>(&'a self, key: &'a str, initiated: WallTime, day: Day) -> Option<(WallTime, &'a Rule)> {
        self.matching(Subject::bare(key, initiated))
            .filter_map(|rule| Some((day.after(initiated, rule.abort_days?), rule)))
            .min_by_key(|(due, _)| *due)
    }

    /// Returns the rules that may apply to some version of `key`.
    pub(super) fn of_key<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a Rule> {
        self.rules
            .iter()
            .filter(move |rule| rule.enabled && key.starts_with(rule.prefix()))
    }

    pub(super) fn matching<'a>(&'a self, subject: Subject<'a>) -> impl Iterator<Item = &'a Rule> {
        self.of_key(subject.key).filter(move |Rule { filter, .. }| {
            filter.above_bytes.is_none_or(|above| subject.bytes > above)
                && filter.below_bytes.is_none_or(|below| subject.bytes < below)
                && filter.tags.iter().all(|tag| subject.tags.contains(tag))
        })
    }

    /// Returns whether an object of this size is large enough for `rule` to transition it to `class`.
    pub(super) fn is_large_enough(&self, rule: &Rule, bytes: u64, class: &str) -> bool {
        let has_minimum_size = matches!(
            class,
            "STANDARD_IA" | "ONEZONE_IA" | "INTELLIGENT_TIERING" | "GLACIER_IR"
        );
        bytes >= SMALL_BYTES
            || rule.filter.has_size()
            || (self.small_objects == SmallObjects::ByClass && !has_minimum_size)
    }

    /// Returns whether the rules are within the limits that apply wherever they are stored.
    #[must_use]
    pub fn is_bounded(&self) -> bool {
        let mut noncurrent = self.rules.iter().flat_map(Rule::noncurrent);
        (1..=RULES_MAX).contains(&self.rules.len())
            && noncurrent.all(|it| it.newer <= Some(NEWER_VERSIONS_MAX))
            && encode(self).len() <= RULES_BYTES_MAX
    }

    pub(super) fn check(&self, rows: &dyn Read) -> Result<(), TransitionError> {
        if !self.is_bounded() {
            return Err(LifecycleProblem::OutOfBounds.into());
        }
        for class in self.rules.iter().flat_map(Rule::destinations) {
            if fat::query::class(rows, class)?.is_none() {
                return Err(LifecycleProblem::NoSuchClass(class.clone()).into());
            }
        }
        Ok(())
    }
}
