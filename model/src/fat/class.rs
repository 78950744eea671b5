//! Storage classes, which are named placement rules. [`super::placement`] defines what a rule requires of
//! vendors.
//!
//! Amazon's class names are built in from `BUILT_IN_LEVEL` on. Until the operator defines such a class it
//! has no row, and [`query::class`] returns the rule of `STANDARD` under its name. Objects, chunks and leases
//! store that name like any other, so they follow every change of `STANDARD`, and later the class's own
//! definition.

use crate::fat::legacy::ClassRow3;
use crate::fat::rows::ClassRow;
use crate::fat::{cluster, keys, machines, placement_scan, query};
use crate::levels::{BOUNDS_LEVEL, ERASURE_LEVEL, REPAIR_LEVEL};
use crate::limits::{
    CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, CLASSES_MAX, COPIES_MAX, FRAME_BYTES, PIECES_MAX, REGIONS_PER_CLASS,
};
use crate::rejection::{ClassReason, ClusterReason, Field, Reason, Rejection, check_level};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use crate::units::PARTS;

/// The storage classes of Amazon's general purpose buckets, other than `STANDARD`. Replicas must agree on
/// this list, so a further name needs a format level.
pub const BUILT_IN: [&str; 7] = [
    "DEEP_ARCHIVE",
    "GLACIER",
    "GLACIER_IR",
    "INTELLIGENT_TIERING",
    "ONEZONE_IA",
    "REDUCED_REDUNDANCY",
    "STANDARD_IA",
];

/// The rule of a built-in class that has no definition. It shares the settings version of `standard`, so a
/// write that was placed before `STANDARD` changed is detected as stale.
#[must_use]
pub fn built_in(name: &str, standard: &ClassRow) -> ClassRow {
    ClassRow {
        name: name.to_owned(),
        ..standard.clone()
    }
}

/// Creates or changes a class. If the rule is unchanged, so is its settings version.
///
/// # Errors
/// Rejected if a value is out of range or there are too many classes.
pub fn set(step: &mut Step<'_>, class: &ClassRow) -> Result<Reply, TransitionError> {
    check(class)?;
    if class.data_shards.is_some() {
        check_level(step.level, ERASURE_LEVEL)?;
    }
    let before = query::class(step, &class.name)?;
    let previous = before.as_ref().map_or(0, |row| row.settings_version);
    let mut row = ClassRow {
        settings_version: previous,
        ..class.clone()
    };
    let is_defined = query::defined_class(step, &class.name)?.is_some();
    if is_defined && before.as_ref() == Some(&row) {
        return Ok(Reply::Done);
    }
    if !is_defined && query::classes(step)?.len() >= CLASSES_MAX {
        return Err(ClusterReason::TooManyClasses.into());
    }
    super::off_site::on_class_defined(step, &row.name)?;
    row.settings_version = cluster::next_settings_version(step, previous)?;
    step.put(Column::Classes, keys::class(&row.name), &row);
    machines::refresh(step)?;
    if before.is_some() && step.level >= REPAIR_LEVEL {
        placement_scan::begin(step)?;
    }
    Ok(Reply::Done)
}

/// Converts an older gateway's request into a rule. It has neither the limit per owner nor the data shards, so
/// the stored values are kept. A request that changes the number of copies makes the class replicated.
pub fn with_stored_owner_limit(rows: &dyn Read, class: &ClassRow3) -> Result<ClassRow, StoreError> {
    let mut row = ClassRow::from(class.clone());
    let stored = query::class(rows, &row.name)?;
    let same_copies = stored.as_ref().filter(|stored| stored.copies == row.copies);
    row.data_shards = same_copies.and_then(|stored| stored.data_shards);
    row.bounds.max_copies_per_owner = stored.and_then(|stored| stored.bounds.max_copies_per_owner);
    Ok(row)
}

/// Returns the class called `name` if it still has the given settings version.
///
/// # Errors
/// Rejected if the class does not exist or has changed.
pub fn current(rows: &dyn Read, (name, version): &(String, u64)) -> Result<ClassRow, TransitionError> {
    let row = query::class(rows, name)?.ok_or_else(|| Rejection::NoSuchClass(name.clone()))?;
    if row.settings_version != *version {
        return Err(Rejection::StaleSettings.into());
    }
    Ok(row)
}

/// Rejects the command below [`BOUNDS_LEVEL`].
pub(crate) fn check_bounds_level(step: &Step<'_>) -> Result<(), Rejection> {
    if step.level < BOUNDS_LEVEL {
        return Err(ClusterReason::ConstraintsNeedLevel {
            level: step.level,
            needed: BOUNDS_LEVEL,
        }
        .into());
    }
    Ok(())
}

fn check(class: &ClassRow) -> Result<(), Rejection> {
    let invalid = |reason| Err(Reason::Class(class.name.clone(), reason).into());
    cluster::check_name(Field::ClassName, &class.name)?;
    if !class
        .name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte))
    {
        return invalid(ClassReason::Name);
    }
    if let Some(data) = class.data_shards {
        if data < 2 || class.copies <= data || class.copies > COPIES_MAX {
            return invalid(ClassReason::Shards);
        }
        if !(data + 1..=class.copies).contains(&class.write_quorum) {
            let (min, max) = (data + 1, class.copies);
            return invalid(ClassReason::ShardQuorum { min, max });
        }
    }
    if !(1..=COPIES_MAX).contains(&class.copies) {
        return invalid(ClassReason::Copies);
    }
    if !(1..=class.copies).contains(&class.write_quorum) {
        return invalid(ClassReason::WriteQuorum { copies: class.copies });
    }
    if class.zones > class.copies {
        return invalid(ClassReason::Zones);
    }
    if let Some(device_class) = &class.device_class {
        cluster::check_name(Field::DeviceClass, device_class)?;
    }
    if !(CHUNK_BYTES_MIN..=CHUNK_BYTES_MAX).contains(&class.chunk_bytes)
        || !class.chunk_bytes.is_multiple_of(FRAME_BYTES)
    {
        return invalid(ClassReason::ChunkSize);
    }
    if !(1..=PIECES_MAX).contains(&class.pieces) {
        return invalid(ClassReason::Pieces);
    }
    let bounds = &class.bounds;
    if bounds.regions.len() > REGIONS_PER_CLASS {
        return invalid(ClassReason::TooManyRegions);
    }
    for region in &bounds.regions {
        cluster::check_name(Field::Region, region)?;
        if region.trim_end_matches('*').contains('*') || region.ends_with("**") {
            return invalid(ClassReason::RegionPattern {
                region: region.to_owned(),
            });
        }
    }
    if bounds
        .max_copies_per_owner
        .is_some_and(|max| !(1..=COPIES_MAX).contains(&max))
    {
        return invalid(ClassReason::CopiesPerOwner);
    }
    if bounds.max_latency_ms == Some(0) {
        return invalid(ClassReason::Latency);
    }
    if bounds.min_availability.is_some_and(|min| min > PARTS) {
        return invalid(ClassReason::Availability);
    }
    Ok(())
}
