//! Aggregate functions. They skip NULL and MISSING values.

use super::{Evaluator, check_conversion, number, wrong_type};
use crate::Result;
use crate::input::Record;
use crate::sql::tree::{Aggregate, AggregateKind};
use crate::value::Value;
use crate::value::number::{Arithmetic, Number};
use std::cmp::Ordering;

/// The running state of an aggregate. It holds only a number or a timestamp, so its size is constant.
pub(crate) struct Accumulator<'a> {
    aggregate: &'a Aggregate,
    count: i64,
    value: Value,
}

impl<'a> Accumulator<'a> {
    pub(crate) fn new(aggregate: &'a Aggregate) -> Self {
        Self {
            aggregate,
            count: 0,
            value: Value::Null,
        }
    }

    pub(crate) fn add(&mut self, evaluator: &Evaluator, record: Record<'_>) -> Result<()> {
        let Some(argument) = &self.aggregate.argument else {
            self.count += i64::from(!matches!(record, Record::Value(Value::Missing)));
            return Ok(());
        };
        let value = evaluator.value(argument, record)?;
        match self.aggregate.kind {
            AggregateKind::Count => self.count += i64::from(!value.is_unknown()),
            AggregateKind::Min => self.update_extreme(evaluator, &value, Ordering::Less)?,
            AggregateKind::Max => self.update_extreme(evaluator, &value, Ordering::Greater)?,
            AggregateKind::Sum | AggregateKind::Average => {
                if let Some(next) = number(&value)? {
                    let sum = self.value.to_number().unwrap_or(Number::Int(0));
                    let more = Arithmetic::Add
                        .apply(sum, next)
                        .or_else(|_| Arithmetic::Add.apply(widened(sum), next));
                    self.value = Value::Number(more?);
                    self.count += 1;
                }
            }
        }
        Ok(())
    }

    fn update_extreme(&mut self, evaluator: &Evaluator, value: &Value, better: Ordering) -> Result<()> {
        let typed = value
            .to_number()
            .map(Value::Number)
            .or_else(|| value.to_timestamp().map(Value::Timestamp));
        match check_conversion(value, typed, "a number or a timestamp")? {
            None => {}
            Some(Value::Number(Number::Float(float))) if float.is_nan() => {}
            Some(first) if self.value.is_unknown() => self.value = first,
            Some(next) => match evaluator.order(&next, &self.value)? {
                Some(order) if order == better => self.value = next,
                Some(_) => {}
                None => {
                    return Err(wrong_type(
                        value,
                        &format!("a value comparable to {}", self.value.describe()),
                    ));
                }
            },
        }
        Ok(())
    }

    pub(super) fn result(&self) -> Result<Value> {
        match (self.aggregate.kind, &self.value) {
            (AggregateKind::Count, _) => Ok(Value::int(self.count)),
            (AggregateKind::Average, Value::Number(sum)) => Arithmetic::Divide
                .apply(widened(*sum), Number::Int(self.count))
                .map(Value::Number),
            (_, value) => Ok(value.clone()),
        }
    }
}

/// Converts an integer to a decimal, which is large enough for any sum and keeps the fractional part of a
/// quotient.
fn widened(number: Number) -> Number {
    match number {
        Number::Int(_) => number.to_decimal().map_or(number, Number::Decimal),
        other => other,
    }
}
