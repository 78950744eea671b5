//! Parses operators, literals and `CASE` by precedence climbing. All recursion passes through
//! [`Parser::tighter_than`], which limits its depth.

use super::tokens::Kind;
use super::tree::{Comparison, Expression, Operation};
use super::{Parser, too_deep};
use crate::limits::DEPTH_MAX;
use crate::value::Value;
use crate::value::number::{Arithmetic, Number};
use crate::value::timestamp::Timestamp;
use crate::{Code, Result};

/// Ordered from lowest to highest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    Nothing,
    Or,
    And,
    Comparison,
    Concatenation,
    Sum,
    Product,
}

#[derive(Clone, Copy)]
enum Operator {
    Or,
    And,
    Compare(Comparison),
    Between,
    In,
    Like,
    Is,
    Concatenate,
    Arithmetic(Arithmetic),
}

const OPERATORS: &[(&str, Operator)] = &[
    ("OR", Operator::Or),
    ("AND", Operator::And),
    ("=", Operator::Compare(Comparison::Equal)),
    ("<>", Operator::Compare(Comparison::NotEqual)),
    ("!=", Operator::Compare(Comparison::NotEqual)),
    ("<", Operator::Compare(Comparison::Less)),
    ("<=", Operator::Compare(Comparison::LessOrEqual)),
    (">", Operator::Compare(Comparison::Greater)),
    (">=", Operator::Compare(Comparison::GreaterOrEqual)),
    ("BETWEEN", Operator::Between),
    ("IN", Operator::In),
    ("LIKE", Operator::Like),
    ("IS", Operator::Is),
    ("||", Operator::Concatenate),
    ("+", Operator::Arithmetic(Arithmetic::Add)),
    ("-", Operator::Arithmetic(Arithmetic::Subtract)),
    ("*", Operator::Arithmetic(Arithmetic::Multiply)),
    ("/", Operator::Arithmetic(Arithmetic::Divide)),
    ("%", Operator::Arithmetic(Arithmetic::Remainder)),
];

impl Operator {
    fn precedence(self) -> Precedence {
        match self {
            Self::Or => Precedence::Or,
            Self::And => Precedence::And,
            Self::Compare(_) | Self::Between | Self::In | Self::Like | Self::Is => Precedence::Comparison,
            Self::Concatenate => Precedence::Concatenation,
            Self::Arithmetic(Arithmetic::Add | Arithmetic::Subtract) => Precedence::Sum,
            Self::Arithmetic(_) => Precedence::Product,
        }
    }
}

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expression> {
        self.tighter_than(Precedence::Nothing)
    }

    /// If the next token is `word`, consumes it and parses the expression that follows.
    pub(super) fn expression_after(&mut self, word: &str) -> Result<Option<Expression>> {
        self.tokens.accept(word).then(|| self.expression()).transpose()
    }

    /// Parses comma-separated expressions up to and including the `close` token.
    pub(super) fn list(&mut self, close: &str) -> Result<Vec<Expression>> {
        let mut items = Vec::with_capacity(1);
        while !self.tokens.accept(close) {
            if !items.is_empty() && !self.tokens.accept(",") {
                return Err(self.tokens.expected(Code::ParseUnexpectedToken, close));
            }
            items.push(self.expression()?);
        }
        Ok(items)
    }

    fn tighter_than(&mut self, outer: Precedence) -> Result<Expression> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let first = self.operand()?;
        let mut operations = Vec::new();
        while let Some((operator, is_negated)) = self.operator(outer) {
            operations.push(self.operation(operator)?);
            operations.extend(is_negated.then_some(Operation::Negate));
        }
        self.depth -= 1;
        operations.shrink_to_fit();
        Ok(if operations.is_empty() {
            first
        } else {
            Expression::Chain(Box::new(first), operations)
        })
    }

    /// Consumes the next operator if it binds more tightly than `outer`. Also returns whether it is negated
    /// with `NOT`.
    fn operator(&mut self, outer: Precedence) -> Option<(Operator, bool)> {
        let has_not = self.tokens.peek().is("NOT");
        let operator = self.tokens.ahead(usize::from(has_not)).lookup(OPERATORS)?;
        let takes_not = matches!(operator, Operator::Between | Operator::In | Operator::Like);
        if operator.precedence() <= outer || (has_not && !takes_not) {
            return None;
        }
        self.tokens.at += 1 + usize::from(has_not);
        Some((
            operator,
            has_not || (matches!(operator, Operator::Is) && self.tokens.accept("NOT")),
        ))
    }

    fn operation(&mut self, operator: Operator) -> Result<Operation> {
        let own = operator.precedence();
        Ok(match operator {
            Operator::Or => Operation::Or(self.tighter_than(own)?),
            Operator::And => Operation::And(self.tighter_than(own)?),
            Operator::Compare(how) => Operation::Compare(how, self.tighter_than(own)?),
            Operator::Concatenate => Operation::Concatenate(self.tighter_than(own)?),
            Operator::Arithmetic(how) => Operation::Arithmetic(how, self.tighter_than(own)?),
            Operator::In if self.tokens.accept("(") => Operation::In(list_of(self.list(")")?)),
            Operator::In => Operation::In(self.tighter_than(own)?),
            Operator::Between => {
                let low = self.tighter_than(own)?;
                self.tokens.require("AND")?;
                Operation::Between(low, self.tighter_than(own)?)
            }
            Operator::Like => {
                let pattern = self.tighter_than(own)?;
                let escape = self.tokens.accept("ESCAPE").then(|| self.tighter_than(own));
                Operation::Like(pattern, escape.transpose()?)
            }
            Operator::Is => match self.constant() {
                Some(Value::Bool(truth)) => Operation::Is(truth),
                Some(Value::Missing) => Operation::IsMissing,
                Some(_) => Operation::IsNull,
                None => {
                    return Err(self
                        .tokens
                        .expected(Code::ParseUnexpectedToken, "NULL, MISSING, TRUE or FALSE"));
                }
            },
        })
    }

    fn operand(&mut self) -> Result<Expression> {
        if let Some(value) = self.literal()? {
            Ok(Expression::Literal(value))
        } else if self.tokens.accept("NOT") {
            Ok(Expression::Not(Box::new(self.tighter_than(Precedence::And)?)))
        } else if let Some(sign) = self
            .tokens
            .accept_one_of(&[("-", Arithmetic::Subtract), ("+", Arithmetic::Add)])
        {
            let signed = Operation::Arithmetic(sign, self.tighter_than(Precedence::Product)?);
            Ok(Expression::Chain(
                Box::new(Expression::Literal(Value::int(0))),
                vec![signed],
            ))
        } else if self.tokens.accept("(") {
            let inner = self.expression()?;
            self.tokens.require(")").map(|()| inner)
        } else if self.tokens.accept("[") {
            self.list("]").map(list_of)
        } else if self.tokens.accept("CASE") {
            self.case()
        } else if !self.is_at_name() {
            let is_sql = self.is_at(&["SELECT", "DISTINCT"]);
            let code = if is_sql {
                Code::UnsupportedSqlOperation
            } else {
                Code::ParseExpectedExpression
            };
            Err(self.tokens.expected(code, "an expression"))
        } else if self.tokens.ahead(1).is("(") {
            self.call()
        } else {
            self.path().map(Expression::Path)
        }
    }

    fn literal(&mut self) -> Result<Option<Value>> {
        let token = self.tokens.peek();
        let value = match token.kind {
            Kind::Text => Some(Value::Text(token.unquoted().into())),
            Kind::Number => Number::parse(token.text).map(Value::Number),
            Kind::Timestamp => Timestamp::parse(&token.unquoted()).map(Value::Timestamp),
            _ => return Ok(self.constant()),
        };
        if value.is_none() {
            return Err(self
                .tokens
                .expected(Code::LexerInvalidLiteral, "a number, or a timestamp in backticks"));
        }
        self.tokens.take();
        Ok(value)
    }

    fn constant(&mut self) -> Option<Value> {
        let constants = [
            ("NULL", Value::Null),
            ("MISSING", Value::Missing),
            ("TRUE", Value::Bool(true)),
            ("FALSE", Value::Bool(false)),
        ];
        constants
            .into_iter()
            .find_map(|(word, value)| self.tokens.accept(word).then_some(value))
    }

    fn case(&mut self) -> Result<Expression> {
        let subject = if self.is_at(&["WHEN"]) {
            None
        } else {
            Some(Box::new(self.expression()?))
        };
        let mut branches = Vec::new();
        while branches.is_empty() || self.is_at(&["WHEN"]) {
            self.tokens.require("WHEN")?;
            let when = self.expression()?;
            self.tokens.require("THEN")?;
            branches.push((when, self.expression()?));
        }
        let otherwise = Box::new(
            self.expression_after("ELSE")?
                .unwrap_or(Expression::Literal(Value::Null)),
        );
        self.tokens.require("END")?;
        Ok(Expression::Case {
            subject,
            branches,
            otherwise,
        })
    }
}

/// Folds a list of literals into a constant, so that it is not rebuilt for every record.
fn list_of(items: Vec<Expression>) -> Expression {
    let literals = items.iter().map(|item| match item {
        Expression::Literal(value) => Some(value.clone()),
        _ => None,
    });
    match literals.collect::<Option<Vec<Value>>>() {
        Some(values) => Expression::Literal(Value::List(values.into())),
        None => Expression::List(items),
    }
}
