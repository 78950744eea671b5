//! The JSON reader. It follows the path in `FROM` while streaming and holds only one record in memory, so a
//! document can have any size.

use super::{Consumer, Record, Scan};
use crate::limits::{DEPTH_MAX, RECORD_BYTES_MAX, RECORD_VALUES_MAX};
use crate::sql::tree::Step;
use crate::value::number::Number;
use crate::value::{Value, too_large};
use crate::{Code, Error, Result};
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::cell::Cell;
use std::fmt;
use std::io::{self, BufReader, Read};
use std::rc::Rc;
use std::result::Result as Outcome;

/// The number of bytes that the parser may have buffered but not yet consumed.
const READ_AHEAD_BYTES: usize = 8 * 1024;

pub(super) fn scan(scan: &Scan<'_>, consumer: &mut Consumer<'_>) -> Result<()> {
    let (reader, _) = scan.text(scan.range_of_lines(b"\n")?)?;
    let unfinished = Cell::new(0);
    let bounded = RecordSizeLimiter {
        reader,
        unfinished: &unfinished,
    };
    let mut json = serde_json::Deserializer::from_reader(BufReader::with_capacity(READ_AHEAD_BYTES, bounded));
    let mut records = Records {
        consumer,
        unfinished: &unfinished,
        ended: None,
    };
    let source = &scan.statement.source;
    for index in 0..usize::MAX {
        match json.end() {
            Ok(()) => break,
            Err(error) if error.is_io() => return Err(json_error(error)),
            // Another value follows.
            Err(_) => {}
        }
        let walk = Walk {
            records: &mut records,
            path: after_item(source, index),
        };
        if let Err(error) = walk.deserialize(&mut json) {
            return records.ended.unwrap_or_else(|| Err(json_error(error)));
        }
    }
    Ok(())
}

fn json_error(error: serde_json::Error) -> Error {
    if error.is_io() {
        return io::Error::from(error).into();
    }
    Code::JSONParsingError.error(format!("The object is not valid UTF-8 JSON: {error}."))
}

/// A reader that fails before the parser can buffer much more than the maximum record size.
struct RecordSizeLimiter<'a, R> {
    reader: R,
    /// The number of bytes read since the last start or end of a value on the path to the records.
    unfinished: &'a Cell<usize>,
}

impl<R: Read> Read for RecordSizeLimiter<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unfinished.get() > RECORD_BYTES_MAX + READ_AHEAD_BYTES {
            return Err(too_large().into());
        }
        let bytes = self.reader.read(buffer)?;
        self.unfinished.set(self.unfinished.get() + bytes);
        Ok(bytes)
    }
}

struct Records<'a, 'c> {
    consumer: &'a mut Consumer<'c>,
    unfinished: &'a Cell<usize>,
    /// The real reason the parser was stopped, because it can only be stopped with its own error type.
    ended: Option<Result<()>>,
}

impl Records<'_, '_> {
    fn emit<E: de::Error>(&mut self, record: Result<Value>) -> Outcome<(), E> {
        match record.and_then(|value| (self.consumer)(Record::Value(&value))) {
            Ok(flow) if flow.is_continue() => Ok(()),
            ended => {
                self.ended = Some(ended.map(|_| ()));
                Err(E::custom("stopped"))
            }
        }
    }
}

/// Returns the rest of the path after the list item at `index`, or `None` if the path does not select that
/// item.
fn after_item(path: &[Step], index: usize) -> Option<&[Step]> {
    let (step, rest) = path.split_first()?;
    (*step == Step::AllItems || *step == Step::Index(index)).then_some(rest)
}

/// Emits the records that a path selects within one value, or MISSING if there are none.
struct Walk<'r, 'a, 'c> {
    records: &'r mut Records<'a, 'c>,
    /// `None` for a value that is skipped.
    path: Option<&'r [Step]>,
}

impl Walk<'_, '_, '_> {
    fn end<E: de::Error>(self, has_found: bool) -> Outcome<(), E> {
        if has_found || self.path.is_none() {
            Ok(())
        } else {
            self.records.emit(Ok(Value::Missing))
        }
    }
}

impl<'de> DeserializeSeed<'de> for Walk<'_, '_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Outcome<(), D::Error> {
        let unfinished = self.records.unfinished;
        unfinished.set(0);
        if let Some([]) = self.path {
            let raw = Box::<RawValue>::deserialize(json)?;
            self.records.emit::<D::Error>(value(&raw, 0, &mut 0))?;
        } else {
            // serde_json limits the depth of this recursion.
            json.deserialize_any(self)?;
        }
        unfinished.set(0);
        Ok(())
    }
}

impl<'de> Visitor<'de> for Walk<'_, '_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Outcome<(), A::Error> {
        let mut has_found = false;
        for index in 0..usize::MAX {
            let path = self.path.and_then(|path| after_item(path, index));
            if items
                .next_element_seed(Walk {
                    records: &mut *self.records,
                    path,
                })?
                .is_none()
            {
                break;
            }
            has_found |= path.is_some();
        }
        self.end(has_found)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Outcome<(), A::Error> {
        let mut has_found = false;
        loop {
            let path = match (fields.next_key::<String>()?, self.path) {
                (None, _) => return self.end(has_found),
                (_, Some([Step::AllFields, rest @ ..])) => Some(rest),
                (Some(key), Some([Step::Field(name), rest @ ..])) if name.matches(&key) => {
                    if has_found && !name.is_quoted {
                        return self.records.emit(Err(name.ambiguous()));
                    }
                    (!has_found).then_some(rest)
                }
                _ => None,
            };
            fields.next_value_seed(Walk {
                records: &mut *self.records,
                path,
            })?;
            has_found |= path.is_some();
        }
    }

    fn visit_unit<E: de::Error>(self) -> Outcome<(), E> {
        self.end(false)
    }

    fn visit_bool<E: de::Error>(self, _: bool) -> Outcome<(), E> {
        self.end(false)
    }

    fn visit_i64<E: de::Error>(self, _: i64) -> Outcome<(), E> {
        self.end(false)
    }

    fn visit_u64<E: de::Error>(self, _: u64) -> Outcome<(), E> {
        self.end(false)
    }

    fn visit_f64<E: de::Error>(self, _: f64) -> Outcome<(), E> {
        self.end(false)
    }

    fn visit_str<E: de::Error>(self, _: &str) -> Outcome<(), E> {
        self.end(false)
    }
}

/// Parses raw JSON one level at a time, so that numbers keep all of their digits. `count` tracks the number
/// of values in the record.
fn value(raw: &RawValue, depth: usize, count: &mut usize) -> Result<Value> {
    let text = raw.get();
    *count += 1;
    if *count > RECORD_VALUES_MAX || text.len() > RECORD_BYTES_MAX {
        return Err(too_large());
    }
    if depth > DEPTH_MAX {
        return Err(
            Code::JSONParsingError.error(format!("A record is nested more than {DEPTH_MAX} levels deep."))
        );
    }
    Ok(match text.as_bytes().first() {
        Some(b'{') => {
            let members = serde_json::Deserializer::from_str(text)
                .deserialize_map(Members)
                .map_err(json_error)?;
            let fields = members
                .into_iter()
                .map(|(name, raw)| Ok((string(name)?, value(raw, depth + 1, count)?)));
            Value::Object(fields.collect::<Result<_>>()?)
        }
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(text).map_err(json_error)?;
            Value::List(
                items
                    .into_iter()
                    .map(|raw| value(raw, depth + 1, count))
                    .collect::<Result<_>>()?,
            )
        }
        Some(b'"') => Value::Text(string(raw)?),
        Some(b't') => Value::Bool(true),
        Some(b'f') => Value::Bool(false),
        Some(b'n') => Value::Null,
        _ => Value::Number(Number::parse(text).ok_or_else(|| {
            Code::JSONParsingError.error(format!("The number {text:.64} is out of range."))
        })?),
    })
}

fn string(raw: &RawValue) -> Result<Rc<str>> {
    let text = raw.get();
    if text.contains('\\') {
        serde_json::from_str::<String>(text)
            .map(Rc::from)
            .map_err(json_error)
    } else {
        Ok(text.trim_matches('"').into())
    }
}

/// Collects the names and values of an object, in order.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(&'de RawValue, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Outcome<Self::Value, A::Error> {
        std::iter::from_fn(|| fields.next_entry().transpose()).collect()
    }
}
