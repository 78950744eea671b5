//! Parses function and aggregate calls, several of which have special syntax.

use super::Parser;
use super::tree::{Aggregate, AggregateKind, Expression, Function};
use crate::value::timestamp::Part;
use crate::value::{Type, Value};
use crate::{Code, Result};

const AGGREGATES: &[(&str, AggregateKind)] = &[
    ("COUNT", AggregateKind::Count),
    ("SUM", AggregateKind::Sum),
    ("AVG", AggregateKind::Average),
    ("MIN", AggregateKind::Min),
    ("MAX", AggregateKind::Max),
];

const TYPES: &[(&str, Type)] = &[
    ("BOOL", Type::Bool),
    ("BOOLEAN", Type::Bool),
    ("INT", Type::Int),
    ("INTEGER", Type::Int),
    ("SMALLINT", Type::Int),
    ("BIGINT", Type::Int),
    ("FLOAT", Type::Float),
    ("REAL", Type::Float),
    ("DOUBLE", Type::Float),
    ("DECIMAL", Type::Decimal),
    ("NUMERIC", Type::Decimal),
    ("STRING", Type::String),
    ("CHAR", Type::String),
    ("VARCHAR", Type::String),
    ("TIMESTAMP", Type::Timestamp),
];

const PARTS: &[(&str, Part)] = &[
    ("YEAR", Part::Year),
    ("MONTH", Part::Month),
    ("DAY", Part::Day),
    ("HOUR", Part::Hour),
    ("MINUTE", Part::Minute),
    ("SECOND", Part::Second),
];
const OFFSET_PARTS: &[(&str, Part)] = &[
    ("TIMEZONE_HOUR", Part::OffsetHour),
    ("TIMEZONE_MINUTE", Part::OffsetMinute),
];

impl Parser<'_> {
    pub(super) fn call(&mut self) -> Result<Expression> {
        let token = self.tokens.take();
        self.tokens.require("(")?;
        if let Some(kind) = token.lookup(AGGREGATES) {
            return self.aggregate(kind);
        }
        let name = token.text.to_ascii_uppercase();
        let (function, count) = match name.as_str() {
            "CAST" => return self.cast(),
            "SUBSTRING" => return self.substring(),
            "TRIM" => return self.trim(),
            "COALESCE" => return self.list(")").map(Expression::Coalesce),
            "NULLIF" => (Function::NullIf, 2),
            "CHAR_LENGTH" | "CHARACTER_LENGTH" => (Function::CharLength, 1),
            "LOWER" => (Function::Lower, 1),
            "UPPER" => (Function::Upper, 1),
            "DATE_ADD" => (Function::DateAdd(self.part(&[], ",")?), 2),
            "DATE_DIFF" => (Function::DateDiff(self.part(&[], ",")?), 2),
            "EXTRACT" => (Function::Extract(self.part(OFFSET_PARTS, "FROM")?), 1),
            "TO_STRING" => (Function::ToString, 2),
            "TO_TIMESTAMP" => (Function::Cast(Type::Timestamp), 1),
            "UTCNOW" => (Function::UtcNow, 0),
            _ => {
                return Err(Code::UnsupportedFunction
                    .error(format!("S3 Select does not support the function {name:.64}.")));
            }
        };
        let arguments = self.list(")")?;
        if arguments.len() != count {
            let message = format!(
                "Wrong number of arguments for {name}: got {}, expected {count}.",
                arguments.len()
            );
            return Err(Code::EvaluatorInvalidArguments.error(message));
        }
        Ok(Expression::Call(function, arguments))
    }

    fn aggregate(&mut self, kind: AggregateKind) -> Result<Expression> {
        if !std::mem::take(&mut self.may_aggregate) {
            return Err(Code::UnsupportedSqlStructure
                .error("An aggregate cannot be used in WHERE or inside another aggregate."));
        }
        let counts_records = kind == AggregateKind::Count && self.tokens.accept("*");
        let argument = if counts_records {
            None
        } else {
            Some(self.expression()?)
        };
        self.tokens.require(")")?;
        self.may_aggregate = true;
        self.aggregates.push(Aggregate { kind, argument });
        Ok(Expression::Aggregate(self.aggregates.len() - 1))
    }

    fn part(&mut self, more: &[(&str, Part)], then: &str) -> Result<Part> {
        match self
            .tokens
            .accept_one_of(PARTS)
            .or_else(|| self.tokens.accept_one_of(more))
        {
            Some(part) => self.tokens.require(then).map(|()| part),
            None => Err(self.tokens.expected(
                Code::ParseExpectedDatePart,
                "YEAR, MONTH, DAY, HOUR, MINUTE or SECOND",
            )),
        }
    }

    fn cast(&mut self) -> Result<Expression> {
        let value = self.expression()?;
        self.tokens.require("AS")?;
        let Some(to) = self.tokens.accept_one_of(TYPES) else {
            return Err(self.tokens.expected(
                Code::ParseExpectedTypeName,
                "BOOL, INT, FLOAT, DECIMAL, STRING or TIMESTAMP",
            ));
        };
        // Precision and scale are ignored, as in Amazon S3.
        if self.tokens.accept("(") {
            self.whole_number::<u32>(Code::ParseUnexpectedToken, "a precision")?;
            if self.tokens.accept(",") {
                self.whole_number::<u32>(Code::ParseUnexpectedToken, "a scale")?;
            }
            self.tokens.require(")")?;
        }
        self.close(Function::Cast(to), vec![value])
    }

    /// Parses `text FROM start [FOR length]`, or the comma-separated form.
    fn substring(&mut self) -> Result<Expression> {
        let text = self.expression()?;
        let (first, second) = if self.is_at(&[","]) {
            (",", ",")
        } else {
            ("FROM", "FOR")
        };
        self.tokens.require(first)?;
        let mut arguments = vec![text, self.expression()?];
        arguments.extend(self.expression_after(second)?);
        self.close(Function::Substring, arguments)
    }

    /// Parses `[[LEADING | TRAILING | BOTH] [characters] FROM] text`.
    fn trim(&mut self) -> Result<Expression> {
        let sides = [
            ("LEADING", (true, false)),
            ("TRAILING", (false, true)),
            ("BOTH", (true, true)),
        ];
        let (leading, trailing) = self.tokens.accept_one_of(&sides).unwrap_or((true, true));
        let space = || Expression::Literal(Value::Text(" ".into()));
        let first = if self.is_at(&["FROM"]) {
            space()
        } else {
            self.expression()?
        };
        let arguments = match self.expression_after("FROM")? {
            Some(text) => vec![text, first],
            None => vec![first, space()],
        };
        self.close(Function::Trim { leading, trailing }, arguments)
    }

    fn close(&mut self, function: Function, arguments: Vec<Expression>) -> Result<Expression> {
        self.tokens.require(")")?;
        Ok(Expression::Call(function, arguments))
    }
}
