//! The syntax tree. Consecutive operators are stored as a list, so the tree is only as deep as the
//! statement's own nesting.

use crate::value::number::Arithmetic;
use crate::value::timestamp::Part;
use crate::value::{Type, Value};
use crate::{Code, Error, Result};

#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) projections: Vec<Projection>,
    /// The path from the object's list of top-level values to its records. Never empty.
    pub(crate) source: Vec<Step>,
    pub(crate) condition: Option<Expression>,
    pub(crate) limit: Option<u64>,
    pub(crate) aggregates: Vec<Aggregate>,
    /// The top-level record fields at which paths start.
    pub(crate) columns: Vec<Name>,
    /// Whether all other fields are needed too.
    pub(crate) reads_all: bool,
}

#[derive(Debug)]
pub(crate) enum Projection {
    Named(String, Expression),
    /// `*` and `path.*`
    Fields(Path),
}

/// A path from a record to a value.
#[derive(Debug, Default)]
pub(crate) struct Path {
    /// The first step if it is a name, with its index in [`Statement::columns`].
    pub(crate) column: Option<(usize, Name)>,
    pub(crate) rest: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Field(Name),
    Index(usize),
    /// `.*`
    AllFields,
    /// `[*]`
    AllItems,
}

/// A field name. It is case-sensitive only if quoted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) text: String,
    pub(crate) is_quoted: bool,
}

#[derive(Debug)]
pub(crate) enum Expression {
    Literal(Value),
    Path(Path),
    List(Vec<Expression>),
    Not(Box<Expression>),
    /// An operand and the operations applied to it from left to right.
    Chain(Box<Expression>, Vec<Operation>),
    Case {
        subject: Option<Box<Expression>>,
        branches: Vec<(Expression, Expression)>,
        otherwise: Box<Expression>,
    },
    Coalesce(Vec<Expression>),
    Call(Function, Vec<Expression>),
    /// An index into [`Statement::aggregates`].
    Aggregate(usize),
}

/// An operator and all of its operands except the left one.
#[derive(Debug)]
pub(crate) enum Operation {
    Or(Expression),
    And(Expression),
    /// Negates the preceding operation, as in `NOT IN` and `IS NOT`.
    Negate,
    Compare(Comparison, Expression),
    Between(Expression, Expression),
    In(Expression),
    Like(Expression, Option<Expression>),
    IsNull,
    IsMissing,
    Is(bool),
    Concatenate(Expression),
    Arithmetic(Arithmetic, Expression),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Function {
    Cast(Type),
    NullIf,
    CharLength,
    Lower,
    Upper,
    Substring,
    /// The arguments are the text and the characters to trim.
    Trim {
        leading: bool,
        trailing: bool,
    },
    DateAdd(Part),
    DateDiff(Part),
    Extract(Part),
    ToString,
    UtcNow,
}

#[derive(Debug)]
pub(crate) struct Aggregate {
    pub(crate) kind: AggregateKind,
    /// `None` for `COUNT(*)`.
    pub(crate) argument: Option<Expression>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AggregateKind {
    Count,
    Sum,
    Average,
    Min,
    Max,
}

impl Name {
    pub(crate) fn unquoted(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            is_quoted: false,
        }
    }

    pub(crate) fn matches(&self, field: &str) -> bool {
        if self.is_quoted {
            return self.text == field;
        }
        if self.text.is_ascii() {
            return self.text.eq_ignore_ascii_case(field);
        }
        let own = self.text.chars().flat_map(char::to_lowercase);
        own.eq(field.chars().flat_map(char::to_lowercase))
    }

    /// Returns the position of the matching field. If several fields have the same name, a quoted name
    /// selects the first.
    pub(crate) fn find<'a>(&self, fields: impl Iterator<Item = (usize, &'a str)>) -> Result<Option<usize>> {
        let mut found = fields.filter(|(_, field)| self.matches(field));
        let first = found.next().map(|(index, _)| index);
        if !self.is_quoted && found.next().is_some() {
            return Err(self.ambiguous());
        }
        Ok(first)
    }

    pub(crate) fn ambiguous(&self) -> Error {
        Code::AmbiguousFieldName.error(format!(
            "More than one field is named {:.64}. Put the name in double quotes and use its exact case.",
            self.text
        ))
    }

    /// Returns the number in a positional name such as `_3`.
    pub(crate) fn position(&self) -> Option<usize> {
        self.text.strip_prefix('_')?.parse().ok()
    }
}
