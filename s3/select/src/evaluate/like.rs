//! The `LIKE` operator. Matching only backtracks to the most recent `%`, so the worst case is text length ×
//! pattern length steps. Every step is charged to the record's budget.

use super::Evaluator;
use crate::value::Value;
use crate::{Code, Result};

#[derive(Clone, Copy)]
enum Symbol {
    /// `%`
    Any,
    /// `_`
    One,
    Exactly(char),
}

impl Evaluator {
    pub(super) fn like(&self, text: &Value, pattern: &Value, escape: Option<&Value>) -> Result<Option<bool>> {
        if text.is_unknown() || pattern.is_unknown() || escape.is_some_and(Value::is_unknown) {
            return Ok(None);
        }
        let escape = escape.map(input).transpose()?.map(str::parse::<char>).transpose();
        let escape =
            escape.map_err(|_| Code::LikeInvalidInputs.error("ESCAPE must be a single character."))?;
        self.matches(input(text)?, &symbols(input(pattern)?, escape)?)
            .map(Some)
    }

    fn matches(&self, text: &str, pattern: &[Symbol]) -> Result<bool> {
        let (mut text, mut pattern) = (text.chars(), pattern.iter());
        let mut retry = None;
        loop {
            self.spend(1)?;
            let is_match = match pattern.next() {
                Some(Symbol::Any) if pattern.as_slice().is_empty() => return Ok(true),
                Some(Symbol::Any) => {
                    retry = Some((text.clone(), pattern.clone()));
                    true
                }
                Some(Symbol::One) => text.next().is_some(),
                Some(Symbol::Exactly(character)) => text.next() == Some(*character),
                None if text.as_str().is_empty() => return Ok(true),
                None => false,
            };
            if !is_match {
                let Some((from, after_any)) = &mut retry else {
                    return Ok(false);
                };
                if from.next().is_none() {
                    return Ok(false);
                }
                (text, pattern) = (from.clone(), after_any.clone());
            }
        }
    }
}

fn input(value: &Value) -> Result<&str> {
    match value {
        Value::Text(text) => Ok(text),
        other => Err(Code::LikeInvalidInputs.error(format!(
            "LIKE requires text, but found {}. Cast it to STRING.",
            other.describe()
        ))),
    }
}

fn symbols(pattern: &str, escape: Option<char>) -> Result<Vec<Symbol>> {
    let mut symbols = Vec::with_capacity(pattern.len());
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        symbols.push(match character {
            _ if Some(character) == escape => {
                let escaped = characters
                    .next()
                    .filter(|next| ['%', '_', character].contains(next));
                Symbol::Exactly(escaped.ok_or_else(|| {
                    Code::EvaluatorLikePatternInvalidEscapeSequence.error(format!(
                        "In the pattern '{pattern:.64}', the escape character {character} must be followed by %, _ or itself."
                    ))
                })?)
            }
            '%' => Symbol::Any,
            '_' => Symbol::One,
            other => Symbol::Exactly(other),
        });
    }
    Ok(symbols)
}
