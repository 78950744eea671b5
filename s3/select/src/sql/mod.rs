//! The S3 Select parser. This file parses clauses and paths; `expression` and `call` parse the rest. Parsing
//! time is linear in the statement's length.

mod call;
mod expression;
mod tokens;
pub(super) mod tree;

use super::limits::{DEPTH_MAX, EXPRESSION_BYTES_MAX};
use super::{Code, Error, Result};
use tokens::{Kind, Tokens};
use tree::{Aggregate, Expression, Name, Path, Projection, Statement, Step};

const TABLE: &str = "S3Object";
/// Keywords that can be used as names only in quotes or after a dot. Amazon S3 reserves many more, which are
/// allowed as names here.
const RESERVED: &[&str] = &[
    "AND", "AS", "BETWEEN", "CASE", "DISTINCT", "ELSE", "END", "ESCAPE", "FROM", "IN", "IS", "LIKE", "LIMIT",
    "NOT", "OR", "SELECT", "THEN", "WHEN", "WHERE",
];
/// The first tokens of SQL clauses that can follow `FROM` but that S3 Select does not support.
const UNSUPPORTED_CLAUSES: &[&str] = &[
    ",",
    "CROSS",
    "EXCEPT",
    "FULL",
    "GROUP",
    "HAVING",
    "INNER",
    "INTERSECT",
    "JOIN",
    "LEFT",
    "OFFSET",
    "ORDER",
    "RIGHT",
    "UNION",
];

pub(super) fn parse(statement: &str) -> Result<Statement> {
    if statement.len() > EXPRESSION_BYTES_MAX {
        return Err(Code::ExpressionTooLong.error(format!(
            "The statement is longer than {EXPRESSION_BYTES_MAX} bytes."
        )));
    }
    let parser = Parser {
        tokens: Tokens::new(statement)?,
        depth: 0,
        aliases: Vec::new(),
        columns: Vec::new(),
        reads_all: false,
        aggregates: Vec::new(),
        may_aggregate: true,
        selects_record: false,
    };
    parser.statement()
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    depth: usize,
    /// The names by which the statement refers to the current record.
    aliases: Vec<Name>,
    columns: Vec<Name>,
    reads_all: bool,
    aggregates: Vec<Aggregate>,
    /// True inside the select list, except within an aggregate.
    may_aggregate: bool,
    /// Whether the select list contains a path outside of an aggregate.
    selects_record: bool,
}

impl Parser<'_> {
    fn statement(mut self) -> Result<Statement> {
        self.tokens.require("SELECT")?;
        // Parse FROM before the select list, because it defines the aliases that paths can start with.
        let list = self.tokens.at;
        let source = if self.skip_to_source() {
            self.source()?
        } else {
            Vec::new()
        };
        let after_source = std::mem::replace(&mut self.tokens.at, list);
        let projections = self.projections()?;
        if source.is_empty() && !self.tokens.peek().is(")") {
            return Err(self.tokens.expected(Code::ParseSelectMissingFrom, "FROM"));
        }
        self.tokens.require("FROM")?;
        if self.selects_record && !self.aggregates.is_empty() {
            return Err(Code::UnsupportedSqlStructure.error(
                "Aggregates and columns cannot be selected together, because GROUP BY is not supported.",
            ));
        }
        self.tokens.at = after_source;
        self.may_aggregate = false;
        let condition = self.expression_after("WHERE")?;
        let limit = self.tokens.accept("LIMIT").then(|| self.limit()).transpose()?;
        self.tokens.accept(";");
        if self.tokens.peek().kind != Kind::End {
            let code = if self.is_at(UNSUPPORTED_CLAUSES) {
                Code::UnsupportedSqlOperation
            } else {
                Code::ParseUnexpectedToken
            };
            return Err(self
                .tokens
                .expected(code, "the end of SELECT ... FROM ... WHERE ... LIMIT ..."));
        }
        Ok(Statement {
            projections,
            source,
            condition,
            limit,
            aggregates: self.aggregates,
            columns: self.columns,
            reads_all: self.reads_all,
        })
    }

    /// Advances past the first `FROM` outside of parentheses. Returns false if there is none.
    fn skip_to_source(&mut self) -> bool {
        let mut open = 0_i32;
        loop {
            let token = self.tokens.take();
            match token.text {
                "" => return false,
                "(" => open += 1,
                ")" => open -= 1,
                "." => self.tokens.at += 1,
                _ if open == 0 && token.is("FROM") => return true,
                _ => {}
            }
        }
    }

    fn source(&mut self) -> Result<Vec<Step>> {
        if !self.tokens.accept(TABLE) && !self.tokens.accept("\"S3Object\"") {
            return Err(self.tokens.expected(Code::InvalidDataSource, TABLE));
        }
        let mut steps = self.steps()?;
        self.aliases.push(Name::unquoted(TABLE));
        let alias = if self.is_at(UNSUPPORTED_CLAUSES) {
            None
        } else {
            self.alias()?
        };
        self.aliases.extend(alias.or_else(|| match steps.last()? {
            Step::Field(name) => Some(name.clone()),
            _ => Some(Name::unquoted("_1")),
        }));
        match steps.first() {
            None => steps.push(Step::AllItems),
            Some(Step::AllItems | Step::Index(_)) => {}
            Some(_) => return Err(Code::InvalidKeyPath.error("A path in FROM must begin with S3Object[*].")),
        }
        Ok(steps)
    }

    fn projections(&mut self) -> Result<Vec<Projection>> {
        if self.tokens.peek().is("FROM") {
            return Err(self.tokens.expected(Code::ParseEmptySelect, "* or a column"));
        }
        let mut projections = Vec::new();
        loop {
            if self.tokens.accept("*") {
                if !projections.is_empty() || self.tokens.peek().is(",") {
                    return Err(Code::ParseAsteriskIsNotAloneInSelectList
                        .error("* cannot be combined with other columns. Qualify it with the table alias, as in s.*."));
                }
                self.reads_all = true;
                return Ok(vec![Projection::Fields(Path::default())]);
            }
            projections.push(self.projection(projections.len() + 1)?);
            if !self.tokens.accept(",") {
                return Ok(projections);
            }
        }
    }

    fn projection(&mut self, position: usize) -> Result<Projection> {
        let expression = match self.expression()? {
            Expression::Path(mut path) if path.rest.last() == Some(&Step::AllFields) => {
                path.rest.pop();
                return Ok(Projection::Fields(path));
            }
            other => other,
        };
        let name = self.alias()?.or_else(|| self.default_name(&expression).cloned());
        Ok(Projection::Named(
            name.map_or_else(|| format!("_{position}"), |name| name.text),
            expression,
        ))
    }

    /// Returns the last name in a path expression, which is its default output name.
    fn default_name<'e>(&'e self, expression: &'e Expression) -> Option<&'e Name> {
        let Expression::Path(path) = expression else {
            return None;
        };
        match (&path.column, path.rest.last()) {
            (_, Some(Step::Field(name))) | (Some((_, name)), None) => Some(name),
            (None, None) => self.aliases.last(),
            _ => None,
        }
    }

    fn limit(&mut self) -> Result<u64> {
        let code = if self.tokens.peek().is("-") {
            Code::EvaluatorNegativeLimit
        } else {
            Code::ParseUnexpectedToken
        };
        self.whole_number(code, "a number of records")
    }

    fn whole_number<T: std::str::FromStr>(&mut self, code: Code, what: &str) -> Result<T> {
        let number = self
            .tokens
            .peek()
            .text
            .parse()
            .map_err(|_| self.tokens.expected(code, what))?;
        self.tokens.take();
        Ok(number)
    }

    fn alias(&mut self) -> Result<Option<Name>> {
        (self.tokens.accept("AS") || self.is_at_name())
            .then(|| self.name())
            .transpose()
    }

    fn is_at(&self, words: &[&str]) -> bool {
        let token = self.tokens.peek();
        words.iter().any(|word| token.is(word))
    }

    fn is_at_name(&self) -> bool {
        matches!(self.tokens.peek().kind, Kind::Word | Kind::Name) && !self.is_at(RESERVED)
    }

    fn name(&mut self) -> Result<Name> {
        match self.tokens.peek().kind {
            Kind::Word => Ok(Name::unquoted(self.tokens.take().text)),
            Kind::Name => Ok(self.quoted_name()),
            _ => Err(self.tokens.expected(Code::ParseUnexpectedToken, "a name")),
        }
    }

    fn quoted_name(&mut self) -> Name {
        Name {
            text: self.tokens.take().unquoted(),
            is_quoted: true,
        }
    }

    fn path(&mut self) -> Result<Path> {
        let first = self.name()?;
        let mut rest = self.steps()?;
        if !self.aliases.iter().any(|alias| first.matches(&alias.text)) {
            rest.insert(0, Step::Field(first));
        }
        self.selects_record |= self.may_aggregate;
        let Some(Step::Field(name)) = rest.first().cloned() else {
            self.reads_all = true;
            return Ok(Path { column: None, rest });
        };
        rest.remove(0);
        // A statement may have tens of thousands of short paths.
        rest.shrink_to_fit();
        self.columns.push(name.clone());
        Ok(Path {
            column: Some((self.columns.len() - 1, name)),
            rest,
        })
    }

    fn steps(&mut self) -> Result<Vec<Step>> {
        let mut steps = Vec::new();
        while steps.len() <= DEPTH_MAX {
            if self.tokens.accept(".") {
                steps.push(if self.tokens.accept("*") {
                    Step::AllFields
                } else {
                    Step::Field(self.name()?)
                });
            } else if self.tokens.accept("[") {
                steps.push(if self.tokens.accept("*") {
                    Step::AllItems
                } else if matches!(self.tokens.peek().kind, Kind::Text | Kind::Name) {
                    Step::Field(self.quoted_name())
                } else {
                    Step::Index(self.whole_number(Code::InvalidKeyPath, "an index, a quoted name or *")?)
                });
                self.tokens.require("]")?;
            } else {
                return Ok(steps);
            }
        }
        Err(too_deep())
    }
}

fn too_deep() -> Error {
    Code::UnsupportedSqlStructure.error(format!(
        "The statement is nested more than {DEPTH_MAX} levels deep."
    ))
}
