//! The tokenizer, and a cursor over a statement's tokens.

use crate::limits::TOKENS_MAX;
use crate::{Code, Error, Result};

/// Longer symbols must come before their prefixes.
const SYMBOLS: &[&str] = &[
    "<=", ">=", "<>", "!=", "||", "=", "<", ">", "+", "-", "*", "/", "%", "(", ")", "[", "]", ",", ".", ";",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Word,
    Symbol,
    Number,
    /// In single quotes.
    Text,
    /// In double quotes.
    Name,
    /// In backticks.
    Timestamp,
    End,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) kind: Kind,
    /// The source text, including any quotes.
    pub(super) text: &'a str,
    offset: usize,
}

impl Token<'_> {
    /// Returns whether the token is the given keyword or symbol.
    pub(super) fn is(self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    /// Returns the contents of a quoted token, with doubled quotes unescaped.
    pub(super) fn unquoted(self) -> String {
        let quote = &self.text[..1];
        self.text[1..self.text.len() - 1].replace(&quote.repeat(2), quote)
    }

    /// Looks up the token in `words` and returns the associated value.
    pub(super) fn lookup<T: Copy>(self, words: &[(&str, T)]) -> Option<T> {
        words
            .iter()
            .find(|(word, _)| self.is(word))
            .map(|(_, value)| *value)
    }
}

pub(super) struct Tokens<'a> {
    statement: &'a str,
    all: Vec<Token<'a>>,
    /// The index of the next token.
    pub(super) at: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(statement: &'a str) -> Result<Self> {
        let mut tokens = Self {
            statement,
            all: Vec::new(),
            at: 0,
        };
        let mut rest = skip_space(statement);
        while !rest.is_empty() {
            if tokens.all.len() == TOKENS_MAX {
                let message = format!("The statement has more than {TOKENS_MAX} tokens.");
                return Err(Code::ExpressionTooLong.error(message));
            }
            let offset = statement.len() - rest.len();
            let (kind, bytes) = first_token(rest).map_err(|(code, what)| {
                code.error(format!(
                    "The statement has {what} at {}: {rest:.32}",
                    tokens.line_and_column(offset)
                ))
            })?;
            tokens.all.push(Token {
                kind,
                text: &rest[..bytes],
                offset,
            });
            rest = skip_space(&rest[bytes..]);
        }
        Ok(tokens)
    }

    pub(super) fn peek(&self) -> Token<'a> {
        self.ahead(0)
    }

    pub(super) fn ahead(&self, by: usize) -> Token<'a> {
        let end = Token {
            kind: Kind::End,
            text: "",
            offset: self.statement.len(),
        };
        self.all.get(self.at + by).copied().unwrap_or(end)
    }

    pub(super) fn take(&mut self) -> Token<'a> {
        let token = self.peek();
        self.at += 1;
        token
    }

    /// Consumes the next token if it is the given keyword or symbol.
    pub(super) fn accept(&mut self, word: &str) -> bool {
        self.accept_one_of(&[(word, ())]).is_some()
    }

    pub(super) fn accept_one_of<T: Copy>(&mut self, words: &[(&str, T)]) -> Option<T> {
        self.peek().lookup(words).inspect(|_| self.at += 1)
    }

    pub(super) fn require(&mut self, word: &str) -> Result<()> {
        if self.accept(word) {
            Ok(())
        } else {
            Err(self.expected(Code::ParseUnexpectedToken, word))
        }
    }

    /// Returns an error for an unexpected next token.
    pub(super) fn expected(&self, code: Code, what: &str) -> Error {
        let token = self.peek();
        let found = if token.kind == Kind::End {
            "the end of the statement"
        } else {
            token.text
        };
        code.error(format!(
            "Expected {what} at {}, but found {found:.64}.",
            self.line_and_column(token.offset)
        ))
    }

    fn line_and_column(&self, offset: usize) -> String {
        let before = &self.statement[..offset];
        let column = before
            .chars()
            .rev()
            .take_while(|character| *character != '\n')
            .count();
        format!("line {}, column {}", before.split('\n').count(), column + 1)
    }
}

/// Skips white space and comments.
fn skip_space(mut text: &str) -> &str {
    loop {
        text =
            text.trim_start_matches(|character: char| character.is_whitespace() || character == '\u{feff}');
        if text.starts_with("--") {
            text = text.split_once('\n').map_or("", |(_, rest)| rest);
        } else if let Some((_, rest)) = text.strip_prefix("/*").and_then(|rest| rest.split_once("*/")) {
            text = rest;
        } else {
            return text;
        }
    }
}

/// Returns the kind and byte length of the first token in `text`.
fn first_token(text: &str) -> std::result::Result<(Kind, usize), (Code, &'static str)> {
    let is_word = |character: char| character.is_alphanumeric() || matches!(character, '_' | '$');
    let quoted = |kind| {
        let bytes = quoted_bytes(text).ok_or((Code::LexerInvalidLiteral, "an unterminated quote"));
        bytes.map(|bytes| (kind, bytes))
    };
    match text.as_bytes() {
        [b'\'', ..] => quoted(Kind::Text),
        [b'"', ..] => quoted(Kind::Name),
        [b'`', ..] => quoted(Kind::Timestamp),
        [b'/', b'*', ..] => Err((Code::LexerInvalidLiteral, "an unterminated comment")),
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            let continues_number = |pair: &&[u8]| {
                pair[1].is_ascii_alphanumeric()
                    || matches!(pair, [_, b'.' | b'_'] | [b'e' | b'E', b'+' | b'-'])
            };
            Ok((
                Kind::Number,
                1 + text.as_bytes().windows(2).take_while(continues_number).count(),
            ))
        }
        _ if text.starts_with(is_word) => {
            Ok((Kind::Word, text.len() - text.trim_start_matches(is_word).len()))
        }
        _ => match SYMBOLS.iter().find(|symbol| text.starts_with(**symbol)) {
            Some(symbol) => Ok((Kind::Symbol, symbol.len())),
            None => Err((Code::LexerInvalidChar, "an invalid character")),
        },
    }
}

fn quoted_bytes(text: &str) -> Option<usize> {
    let (quote, mut end) = (&text[..1], 0);
    // A doubled quote is handled as a closing quote followed by an opening one.
    while text[end..].starts_with(quote) {
        end += text[end + 1..].find(quote)? + 2;
    }
    Some(end)
}
