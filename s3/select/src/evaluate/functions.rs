//! String and date functions. A NULL or MISSING argument makes the result NULL.

use super::{Evaluator, weight, wrong_type};
use crate::limits::STEPS_PER_NEW_BYTE;
use crate::sql::tree::Function;
use crate::value::Value;
use crate::value::number::Number;
use crate::value::timestamp::Timestamp;
use crate::{Code, Error, Result};

impl Evaluator {
    /// The parser has already checked the number of arguments.
    pub(super) fn call(&self, function: Function, arguments: &[Value]) -> Result<Value> {
        let text = |index: usize| match &arguments[index] {
            Value::Text(text) => Ok(&**text),
            other => Err(wrong_type(other, "text")),
        };
        let int = |index: usize| {
            let int = arguments[index].to_number().and_then(Number::to_int);
            int.ok_or_else(|| wrong_type(&arguments[index], "an integer"))
        };
        let time = |index: usize| {
            let time = arguments[index].to_timestamp();
            time.ok_or_else(|| wrong_type(&arguments[index], "a timestamp such as 2007-04-05T14:30Z"))
        };
        Ok(match function {
            Function::Cast(to) => {
                let cast = arguments[0].cast(to)?;
                self.spend(weight(&cast) * STEPS_PER_NEW_BYTE)?;
                cast
            }
            Function::NullIf if self.equal(&arguments[0], &arguments[1])? => Value::Null,
            Function::NullIf => arguments[0].clone(),
            _ if arguments.iter().any(Value::is_unknown) => Value::Null,
            Function::CharLength => Value::int(text(0)?.chars().count() as i64),
            Function::Lower => self.new_text(&text(0)?.to_lowercase())?,
            Function::Upper => self.new_text(&text(0)?.to_uppercase())?,
            Function::Substring => {
                let length = (arguments.len() > 2).then(|| int(2)).transpose()?;
                self.new_text(&substring(text(0)?, int(1)?, length)?)?
            }
            Function::Trim { leading, trailing } => {
                let mut characters: Vec<char> = text(1)?.chars().collect();
                characters.sort_unstable();
                let is_trimmed = |character: char| characters.binary_search(&character).is_ok();
                let rest = text(0)?.trim_start_matches(|character| leading && is_trimmed(character));
                self.new_text(rest.trim_end_matches(|character| trailing && is_trimmed(character)))?
            }
            Function::DateAdd(part) => {
                Value::Timestamp(time(1)?.plus(part, int(0)?).ok_or_else(out_of_range)?)
            }
            Function::DateDiff(part) => Value::int(time(0)?.until(part, time(1)?)),
            Function::Extract(part) => Value::int(time(0)?.extract(part)),
            Function::ToString => self.new_text(&time(0)?.format(text(1)?)?)?,
            Function::UtcNow => {
                Value::Timestamp(Timestamp::from_epoch(self.now_ms.into(), 3).ok_or_else(out_of_range)?)
            }
        })
    }

    pub(super) fn concatenate(&self, left: &Value, right: &Value) -> Result<Value> {
        if left.is_unknown() || right.is_unknown() {
            return Ok(Value::Null);
        }
        self.new_text(&[left.to_text()?, right.to_text()?].concat())
    }
}

/// Positions are 1-based. Positions before the first character count towards the length.
fn substring(text: &str, start: i64, length: Option<i64>) -> Result<String> {
    if length.is_some_and(i64::is_negative) {
        return Err(Code::EvaluatorInvalidArguments.error("The length of a SUBSTRING cannot be negative."));
    }
    let before = |position: i64| usize::try_from(position.saturating_sub(1)).unwrap_or(0);
    let end = length.map_or(usize::MAX, |length| before(start.saturating_add(length)));
    Ok(text.chars().take(end).skip(before(start)).collect())
}

fn out_of_range() -> Error {
    Code::EvaluatorInvalidArguments.error("The resulting timestamp is outside the years 1 to 9999.")
}
