//! Evaluates expressions against one record. CPU and memory use are measured in steps, and each record has a
//! fixed budget of them.

mod compare;
mod functions;
mod like;
mod total;

pub(super) use total::Accumulator;

use super::input::Record;
use super::limits::{RECORD_STEPS_MAX, STEPS_PER_NEW_BYTE};
use super::names::FieldFinder;
use super::sql::tree::{Comparison, Expression, Name, Operation, Path, Step};
use super::value::number::Number;
use super::value::{Field, Value};
use super::{Code, Error, Result};
use std::cell::{Cell, RefCell};

pub(super) struct Evaluator {
    now_ms: u64,
    /// Whether the input format has no types, in which case text that is compared with a number is parsed as
    /// a number.
    is_untyped: bool,
    steps_left: Cell<usize>,
    finder: RefCell<FieldFinder>,
    /// The results of the aggregates, set after all records have been read.
    totals: Vec<Value>,
}

impl Evaluator {
    pub(super) fn new(now_ms: u64, is_untyped: bool) -> Self {
        Self {
            now_ms,
            is_untyped,
            steps_left: Cell::new(0),
            finder: RefCell::default(),
            totals: Vec::new(),
        }
    }

    pub(super) fn begin_record(&self) {
        self.steps_left.set(RECORD_STEPS_MAX);
        self.finder.borrow_mut().clear();
    }

    pub(super) fn begin_totals(&mut self, totals: &[Accumulator<'_>]) -> Result<()> {
        self.begin_record();
        self.totals = totals.iter().map(Accumulator::result).collect::<Result<_>>()?;
        Ok(())
    }

    /// Evaluates a condition. `None` is SQL's UNKNOWN.
    pub(super) fn truth(&self, expression: &Expression, record: Record<'_>) -> Result<Option<bool>> {
        truth(&self.value(expression, record)?)
    }

    pub(super) fn value(&self, expression: &Expression, record: Record<'_>) -> Result<Value> {
        let value = match expression {
            Expression::Literal(value) => value.clone(),
            Expression::Path(path) => self.follow(path, record)?,
            Expression::List(items) => Value::List(self.values(items, record)?.into()),
            Expression::Not(inner) => logical(self.truth(inner, record)?.map(|truth| !truth)),
            Expression::Chain(first, operations) => {
                let first = self.value(first, record)?;
                operations
                    .iter()
                    .try_fold(first, |left, operation| self.apply(&left, operation, record))?
            }
            Expression::Case {
                subject,
                branches,
                otherwise,
            } => {
                let chosen = self.branch(subject.as_deref(), branches, record)?;
                self.value(chosen.unwrap_or(otherwise), record)?
            }
            Expression::Coalesce(choices) => {
                let mut values = choices.iter().map(|choice| self.value(choice, record));
                let known = values.find(|value| !value.as_ref().is_ok_and(Value::is_unknown));
                known.unwrap_or(Ok(Value::Null))?
            }
            Expression::Call(function, arguments) => {
                self.call(*function, &self.values(arguments, record)?)?
            }
            Expression::Aggregate(index) => self.totals[*index].clone(),
        };
        // Charge for the caller scanning the whole value once.
        self.spend(weight(&value))?;
        Ok(value)
    }

    fn values(&self, expressions: &[Expression], record: Record<'_>) -> Result<Vec<Value>> {
        expressions
            .iter()
            .map(|expression| self.value(expression, record))
            .collect()
    }

    fn branch<'e>(
        &self,
        subject: Option<&Expression>,
        branches: &'e [(Expression, Expression)],
        record: Record<'_>,
    ) -> Result<Option<&'e Expression>> {
        let subject = subject.map(|subject| self.value(subject, record)).transpose()?;
        for (when, then) in branches {
            let holds = match &subject {
                Some(subject) => self.compare(subject, Comparison::Equal, &self.value(when, record)?)?,
                None => self.truth(when, record)?,
            };
            if holds == Some(true) {
                return Ok(Some(then));
            }
        }
        Ok(None)
    }

    fn apply(&self, left: &Value, operation: &Operation, record: Record<'_>) -> Result<Value> {
        let value = |expression: &Expression| self.value(expression, record);
        let compared = |how, right: &Expression| self.compare(left, how, &value(right)?);
        let holds = match operation {
            Operation::Or(right) => short_circuit(true, truth(left)?, || self.truth(right, record))?,
            Operation::And(right) => short_circuit(false, truth(left)?, || self.truth(right, record))?,
            Operation::Negate => truth(left)?.map(|truth| !truth),
            Operation::Compare(how, right) => compared(*how, right)?,
            Operation::Between(low, high) => {
                let is_above = compared(Comparison::GreaterOrEqual, low)?;
                short_circuit(false, is_above, || compared(Comparison::LessOrEqual, high))?
            }
            Operation::In(list) => self.is_in(left, &value(list)?)?,
            Operation::Like(pattern, escape) => self.like(
                left,
                &value(pattern)?,
                escape.as_ref().map(value).transpose()?.as_ref(),
            )?,
            Operation::IsNull => Some(left.is_unknown()),
            Operation::IsMissing => Some(matches!(left, Value::Missing)),
            Operation::Is(truth) => Some(left.to_bool() == Some(*truth)),
            Operation::Concatenate(right) => return self.concatenate(left, &value(right)?),
            Operation::Arithmetic(how, right) => match number(left)?.zip(number(&value(right)?)?) {
                Some((left, right)) => return how.apply(left, right).map(Value::Number),
                None => None,
            },
        };
        Ok(logical(holds))
    }

    /// Resolves a path. The result is a list if the path contains a wildcard.
    pub(super) fn follow(&self, path: &Path, record: Record<'_>) -> Result<Value> {
        let mut value = match (record, &path.column) {
            (Record::Value(value), None) => value.clone(),
            (Record::Value(value), Some((_, name))) => self.field(value, name)?,
            (Record::Csv(row), Some((column, _))) => match row.column(*column) {
                Some(text) => self.new_text(text)?,
                None => Value::Missing,
            },
            (Record::Csv(row), None) => {
                let fields = row.fields();
                self.spend(
                    fields
                        .iter()
                        .map(|(_, value)| 3 * size_of::<Field>() + weight(value) * STEPS_PER_NEW_BYTE)
                        .sum(),
                )?;
                Value::Object(fields)
            }
        };
        let mut is_many = false;
        for step in &path.rest {
            let is_wildcard = matches!(step, Step::AllItems | Step::AllFields);
            value = match &value {
                Value::List(items) if is_many => {
                    let mut found = Vec::new();
                    for item in items.iter() {
                        match self.step(item, step)? {
                            Value::List(inner) if is_wildcard => found.extend_from_slice(&inner),
                            Value::Missing => {}
                            one => found.push(one),
                        }
                    }
                    self.new_list(found)?
                }
                one => self.step(one, step)?,
            };
            is_many |= is_wildcard;
        }
        Ok(value)
    }

    fn step(&self, value: &Value, step: &Step) -> Result<Value> {
        self.spend(1)?;
        match (value, step) {
            (_, Step::Field(name)) => self.field(value, name),
            (Value::List(items), Step::Index(index)) => {
                Ok(items.get(*index).cloned().unwrap_or(Value::Missing))
            }
            (Value::Missing, _) | (_, Step::Index(_)) => Ok(Value::Missing),
            (Value::List(_), Step::AllItems) => Ok(value.clone()),
            (Value::Object(fields), Step::AllFields) => {
                self.new_list(fields.iter().map(|(_, value)| value.clone()).collect())
            }
            _ => self.new_list(vec![value.clone()]),
        }
    }

    fn field(&self, value: &Value, name: &Name) -> Result<Value> {
        let Value::Object(fields) = value else {
            return Ok(Value::Missing);
        };
        // A CSV row is only converted to an object temporarily, so it cannot be indexed.
        let (found, compared) = match self.is_untyped {
            true => FieldFinder::scan(fields, name)?,
            false => self.finder.borrow_mut().find(fields, name)?,
        };
        // Most comparisons are cheap, because names differ in length or in their first bytes.
        self.spend(compared * (1 + name.text.len() / 8))?;
        Ok(found.map_or(Value::Missing, |index| fields[index].1.clone()))
    }

    fn new_text(&self, text: &str) -> Result<Value> {
        self.spend(text.len() * STEPS_PER_NEW_BYTE)?;
        Ok(Value::Text(text.into()))
    }

    fn new_list(&self, items: Vec<Value>) -> Result<Value> {
        self.spend(items.len() * size_of::<Value>() * STEPS_PER_NEW_BYTE)?;
        Ok(Value::List(items.into()))
    }

    fn spend(&self, steps: usize) -> Result<()> {
        let left = self.steps_left.get().checked_sub(steps).ok_or_else(|| {
            Code::ExpressionTooLong
                .error("The statement exceeds the work limit for this record. Use fewer functions or simpler patterns on long values.")
        })?;
        self.steps_left.set(left);
        Ok(())
    }
}

/// Returns the number of steps needed to scan a value, excluding nested values.
fn weight(value: &Value) -> usize {
    match value {
        Value::Text(text) => 1 + text.len(),
        // Comparing decimals may require big integers.
        Value::Number(Number::Decimal(_)) => 128,
        _ => 1,
    }
}

/// Evaluates `OR` if `decisive` is true, and `AND` otherwise. Short-circuits if the left side determines the
/// result.
fn short_circuit(
    decisive: bool,
    left: Option<bool>,
    right: impl FnOnce() -> Result<Option<bool>>,
) -> Result<Option<bool>> {
    if left == Some(decisive) {
        return Ok(left);
    }
    let right = right()?;
    Ok(if right == Some(decisive) {
        right
    } else {
        left.and(right)
    })
}

fn logical(truth: Option<bool>) -> Value {
    truth.map_or(Value::Null, Value::Bool)
}

fn truth(value: &Value) -> Result<Option<bool>> {
    check_conversion(value, value.to_bool(), "TRUE or FALSE")
}

fn number(value: &Value) -> Result<Option<Number>> {
    check_conversion(value, value.to_number(), "a number")
}

/// Checks the result of an implicit conversion. Empty text, which is how CSV omits a value, is treated as
/// unknown.
fn check_conversion<T>(value: &Value, converted: Option<T>, expected: &str) -> Result<Option<T>> {
    match value {
        _ if converted.is_some() || value.is_unknown() => Ok(converted),
        Value::Text(text) if text.trim().is_empty() => Ok(None),
        _ => Err(wrong_type(value, expected)),
    }
}

fn wrong_type(value: &Value, expected: &str) -> Error {
    let code = if matches!(value, Value::Text(_)) {
        Code::CastFailed
    } else {
        Code::IncorrectSqlFunctionArgumentType
    };
    code.error(format!("Expected {expected}, but found {}.", value.describe()))
}
