//! Finds fields by name without scanning them all, so that a statement with thousands of columns does not take quadratic time.

use super::Result;
use super::sql::tree::Name;
use super::value::Field;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::rc::Rc;

/// Scanning an object with at most this many fields is as fast as using an index.
const NARROW_FIELDS_MAX: usize = 32;
/// An object is indexed after this many lookups, which together cost about as much as building the index.
const SCANS_MAX: usize = 16;

/// The positions of names, sorted by a hash that ignores case and surrounding white space. It takes 16 bytes per name.
pub(super) struct NameIndex(Vec<(u64, usize)>);

impl NameIndex {
    pub(super) fn new<'a>(names: impl Iterator<Item = &'a str>) -> Self {
        let mut entries: Vec<_> = names.map(hash).zip(0..).collect();
        entries.sort_unstable();
        Self(entries)
    }

    /// Returns, in ascending order, the positions that may match `name`. The caller still has to compare them.
    pub(super) fn candidates(&self, name: &str) -> impl ExactSizeIterator<Item = usize> + use<'_> {
        let hash = hash(name);
        let rest = &self.0[self.0.partition_point(|entry| entry.0 < hash)..];
        rest[..rest.partition_point(|entry| entry.0 == hash)]
            .iter()
            .map(|entry| entry.1)
    }
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    for character in name.trim().chars().flat_map(char::to_lowercase) {
        hasher.write_u32(character.into());
    }
    hasher.finish()
}

/// Indexes the wide objects of the current record that are searched repeatedly.
#[derive(Default)]
pub(super) struct FieldFinder {
    /// Keyed by the address of the fields. The objects belong to the record, so their addresses are not reused before
    /// [`FieldFinder::clear`].
    objects: HashMap<*const Field, (usize, Option<NameIndex>)>,
}

impl FieldFinder {
    /// Must be called before each record.
    pub(super) fn clear(&mut self) {
        self.objects.clear();
    }

    /// Returns the position of the field called `name`, and how many names were compared.
    pub(super) fn find(&mut self, fields: &Rc<[Field]>, name: &Name) -> Result<(Option<usize>, usize)> {
        if fields.len() > NARROW_FIELDS_MAX {
            let (lookups, index) = self.objects.entry(fields.as_ptr()).or_default();
            *lookups += 1;
            if *lookups > SCANS_MAX {
                let index = index.get_or_insert_with(|| NameIndex::new(fields.iter().map(|field| &*field.0)));
                let candidates = index.candidates(&name.text);
                let compared = 1 + candidates.len();
                return Ok((name.find(candidates.map(|at| (at, &*fields[at].0)))?, compared));
            }
        }
        Self::scan(fields, name)
    }

    /// Like [`FieldFinder::find`] but without an index, for an object that does not live as long as the
    /// record.
    pub(super) fn scan(fields: &[Field], name: &Name) -> Result<(Option<usize>, usize)> {
        let found = name.find(fields.iter().map(|field| &*field.0).enumerate())?;
        Ok((found, fields.len()))
    }
}
