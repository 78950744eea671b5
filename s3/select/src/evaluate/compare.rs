//! Equality and ordering. Values of different types are unequal, and their order is unknown.

use super::{Evaluator, weight};
use crate::Result;
use crate::sql::tree::Comparison;
use crate::value::Value;
use std::cmp::Ordering;

impl Evaluator {
    pub(super) fn compare(&self, left: &Value, how: Comparison, right: &Value) -> Result<Option<bool>> {
        if left.is_unknown() || right.is_unknown() {
            return Ok(None);
        }
        Ok(match how {
            Comparison::Equal => Some(self.equal(left, right)?),
            Comparison::NotEqual => Some(!self.equal(left, right)?),
            Comparison::Less => self.order(left, right)?.map(Ordering::is_lt),
            Comparison::LessOrEqual => self.order(left, right)?.map(Ordering::is_le),
            Comparison::Greater => self.order(left, right)?.map(Ordering::is_gt),
            Comparison::GreaterOrEqual => self.order(left, right)?.map(Ordering::is_ge),
        })
    }

    pub(super) fn is_in(&self, value: &Value, list: &Value) -> Result<Option<bool>> {
        let Value::List(items) = list else {
            return self.compare(value, Comparison::Equal, list);
        };
        self.spend(items.len())?;
        let mut otherwise = Some(false);
        for item in items.iter() {
            match self.compare(value, Comparison::Equal, item)? {
                Some(true) => return Ok(Some(true)),
                Some(false) => {}
                None => otherwise = None,
            }
        }
        Ok(otherwise)
    }

    pub(super) fn equal(&self, left: &Value, right: &Value) -> Result<bool> {
        self.spend(1)?;
        match (left, right) {
            (Value::Null | Value::Missing, _) => Ok(right.is_unknown()),
            (Value::List(left), Value::List(right)) if left.len() == right.len() => {
                for (left, right) in left.iter().zip(right.iter()) {
                    if !self.equal(left, right)? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            (Value::Object(left), Value::Object(right)) if left.len() == right.len() => {
                for (name, left) in left.iter() {
                    self.spend(right.len() * (1 + name.len()))?;
                    match right.iter().find(|(other, _)| other == name) {
                        Some((_, right)) if self.equal(left, right)? => {}
                        _ => return Ok(false),
                    }
                }
                Ok(true)
            }
            _ => Ok(self.order(left, right)? == Some(Ordering::Equal)),
        }
    }

    pub(super) fn order(&self, left: &Value, right: &Value) -> Result<Option<Ordering>> {
        if let (Value::Text(left), Value::Text(right)) = (left, right) {
            self.spend(left.len().min(right.len()))?;
            return Ok(Some(left.cmp(right)));
        }
        self.spend(weight(left) + weight(right))?;
        Ok(match (left, right) {
            // JSON can represent timestamps only as text.
            (Value::Timestamp(_), _) | (_, Value::Timestamp(_)) => left
                .to_timestamp()
                .zip(right.to_timestamp())
                .map(|(left, right)| left.compare(right)),
            (Value::Text(_), _) | (_, Value::Text(_)) if !self.is_untyped => None,
            (Value::Number(_), _) | (_, Value::Number(_)) => left
                .to_number()
                .zip(right.to_number())
                .and_then(|(left, right)| left.compare(right)),
            _ => left
                .to_bool()
                .zip(right.to_bool())
                .map(|(left, right)| left.cmp(&right)),
        })
    }
}
