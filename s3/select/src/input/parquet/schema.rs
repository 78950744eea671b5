//! The tree of a file's fields, and the assembly of nested values from the definition and repetition levels
//! of their columns.

use super::column::{Column, Levels};
use super::thrift::{Struct, Structs};
use super::types::{LogicalType, PhysicalType};
use super::{corrupt, object};
use crate::limits::{DEPTH_MAX, RECORD_BYTES_MAX, RECORD_VALUES_MAX, SCHEMA_FIELDS_MAX};
use crate::value::{Value, too_large};
use crate::{Code, Result};
use std::ops::Range;
use std::rc::Rc;

const ELEMENT_REPETITION: usize = 3;
const ELEMENT_NAME: usize = 4;
const ELEMENT_CHILDREN: usize = 5;
const REQUIRED: u8 = 0;
const REPEATED: u8 = 2;

#[derive(Default)]
pub(super) struct Schema {
    pub(super) fields: Vec<Node>,
    /// The columns, in the order in which they appear in row groups.
    pub(super) leaves: Vec<Leaf>,
}

pub(super) struct Leaf {
    pub(super) name: Rc<str>,
    pub(super) physical: PhysicalType,
    pub(super) logical_type: LogicalType,
    /// The maximum levels of this column's values.
    pub(super) levels: Levels,
}

pub(super) struct Node {
    pub(super) name: Rc<str>,
    /// The leaf columns under this node. Never empty.
    pub(super) leaves: Range<usize>,
    /// The definition level at which this node is present, and the repetition level at which it repeats.
    levels: Levels,
    is_repeated: bool,
    shape: Shape,
    children: Vec<Node>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Leaf,
    Object,
    /// A structural level of a list, whose value is that of its only child.
    Wrapper,
    /// Its only child is a repeated key-value pair.
    Map,
}

impl Schema {
    pub(super) fn read(mut elements: Structs<'_>) -> Result<Self> {
        // The first element is the root, which is not a field.
        if elements.clone().skip(1).count() > SCHEMA_FIELDS_MAX {
            return Err(Code::ParquetParsingError
                .error(format!("The schema has more than {SCHEMA_FIELDS_MAX} fields.")));
        }
        let root = elements.next().ok_or_else(|| corrupt("its schema"))?;
        let mut schema = Self::default();
        schema.fields = schema.children(&root, &mut elements, Levels::default(), 0)?;
        Ok(schema)
    }

    fn children(
        &mut self,
        parent: &Struct<'_>,
        rest: &mut Structs<'_>,
        above: Levels,
        depth: usize,
    ) -> Result<Vec<Node>> {
        if depth > DEPTH_MAX {
            return Err(Code::ParquetParsingError
                .error(format!("The schema is nested more than {DEPTH_MAX} levels deep.")));
        }
        let mut nodes = Vec::new();
        for _ in 0..parent.int::<usize>(ELEMENT_CHILDREN).unwrap_or(0) {
            let element = rest.next().ok_or_else(|| corrupt("its schema"))?;
            let name: Rc<str> = element
                .text(ELEMENT_NAME)
                .ok_or_else(|| corrupt("the name of a field"))?
                .into();
            let repetition = element.int(ELEMENT_REPETITION).unwrap_or(REQUIRED);
            let is_repeated = repetition == REPEATED;
            let levels = Levels {
                definition: above.definition + u64::from(repetition != REQUIRED),
                repetition: above.repetition + u64::from(is_repeated),
            };
            let (first, logical_type) = (self.leaves.len(), LogicalType::of(&element));
            let mut children = self.children(&element, rest, levels, depth + 1)?;
            if children.is_empty() {
                // An empty group has no column and therefore no values.
                let Some(physical) = PhysicalType::of(&element) else {
                    continue;
                };
                self.leaves.push(Leaf {
                    name: Rc::clone(&name),
                    physical,
                    logical_type,
                    levels,
                });
            }
            let shape = shape(logical_type, &mut children);
            nodes.push(Node {
                name,
                leaves: first..self.leaves.len(),
                levels,
                is_repeated,
                shape,
                children,
            });
        }
        Ok(nodes)
    }
}

fn shape(logical_type: LogicalType, children: &mut [Node]) -> Shape {
    match (logical_type, children) {
        (_, []) => Shape::Leaf,
        (LogicalType::List, [items]) if items.is_repeated => {
            // Older writers repeat the item directly, under one of these names.
            let is_item = &*items.name == "array" || items.name.ends_with("_tuple");
            if !is_item && matches!(&items.children[..], [item] if !item.is_repeated) {
                items.shape = Shape::Wrapper;
            }
            Shape::Wrapper
        }
        (LogicalType::Map, [pairs]) if pairs.is_repeated => match &pairs.children[..] {
            [key, _] if key.shape == Shape::Leaf && !key.is_repeated => Shape::Map,
            _ => Shape::Wrapper,
        },
        _ => Shape::Object,
    }
}

/// The size of the record assembled so far.
#[derive(Default)]
pub(super) struct RecordSize {
    values: usize,
    bytes: usize,
}

impl RecordSize {
    fn add(&mut self, value: Value) -> Result<Value> {
        self.values += 1;
        if let Value::Text(text) = &value {
            self.bytes += text.len();
        }
        if self.values > RECORD_VALUES_MAX || self.bytes > RECORD_BYTES_MAX {
            Err(too_large())
        } else {
            Ok(value)
        }
    }
}

impl Node {
    /// Reads the node's next value from its own columns.
    pub(super) fn read(&self, columns: &mut [Column<'_>], size: &mut RecordSize) -> Result<Value> {
        if self.is_repeated {
            let items = self.repeat(columns, size, Self::content)?;
            size.add(Value::List(items.into()))
        } else if self.skip_if_absent(columns, size)? {
            size.add(Value::Null)
        } else {
            self.content(columns, size)
        }
    }

    /// An absent node has one entry in each of its columns.
    fn skip_if_absent(&self, columns: &mut [Column<'_>], size: &mut RecordSize) -> Result<bool> {
        if columns[0]
            .peek()?
            .is_some_and(|next| next.definition >= self.levels.definition)
        {
            return Ok(false);
        }
        size.values += columns.len() - 1;
        columns.iter_mut().try_for_each(Column::skip).map(|()| true)
    }

    fn repeat<T>(
        &self,
        columns: &mut [Column<'_>],
        size: &mut RecordSize,
        item: impl Fn(&Self, &mut [Column<'_>], &mut RecordSize) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = Vec::new();
        let mut has_more = !self.skip_if_absent(columns, size)?;
        while has_more {
            items.push(item(self, columns, size)?);
            has_more = columns[0]
                .peek()?
                .is_some_and(|next| next.repetition == self.levels.repetition);
        }
        Ok(items)
    }

    fn content(&self, columns: &mut [Column<'_>], size: &mut RecordSize) -> Result<Value> {
        let value = match self.shape {
            Shape::Leaf => columns[0].value()?,
            Shape::Object => object(self.children.iter(), columns, size)?,
            Shape::Wrapper => return self.children[0].read(columns, size),
            Shape::Map => {
                let fields = self.children[0].repeat(columns, size, |pair, columns, size| {
                    let key = pair.children[0].read(&mut columns[..1], size)?;
                    let name = Rc::<str>::from(key.to_text()?);
                    Ok((name, pair.children[1].read(&mut columns[1..], size)?))
                })?;
                Value::Object(fields.into())
            }
        };
        size.add(value)
    }
}
