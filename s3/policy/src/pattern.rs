//! Matches text against patterns with wildcards (`*` for any text, `?` for any one character) and policy
//! variables (`${aws:username}`).
//!
//! Matching never backtracks over a `*`. Each run of elements between two `*` is matched at its earliest
//! possible position, which can never rule out a match that a later position would allow. The cost is linear
//! in the pattern and the text, except that a run with `?` between literals can cost its own length at every
//! position of the text. All work is charged to the request's [`Budget`].

use super::budget::{Budget, Context};
use super::key::{ConditionKey, Fact};
use super::{PolicyError, Result};
use memchr::memmem;
use std::borrow::Cow;

/// One element of a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PatternElement<'a> {
    Literal(Cow<'a, str>),
    AnyText,
    AnyCharacter,
    /// Replaced by a literal before matching.
    Variable(Box<Variable>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Variable {
    key: ConditionKey,
    default: Option<String>,
}

/// A parsed pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Pattern {
    elements: Vec<PatternElement<'static>>,
    has_variables: bool,
}

/// The special syntax that is enabled in a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Syntax {
    /// `*` and `?`.
    pub(super) wildcards: bool,
    /// `${…}`: only in policies of version 2012-10-17.
    pub(super) variables: bool,
}

impl Pattern {
    /// Returns a pattern that matches any text.
    pub(super) fn everything() -> Self {
        Self {
            elements: vec![PatternElement::AnyText],
            has_variables: false,
        }
    }

    /// # Errors
    /// If a variable is unknown or is not terminated.
    pub(super) fn parse(text: &str, syntax: Syntax) -> Result<Self> {
        let mut pattern = Self::default();
        let mut rest = text;
        while let Some(character) = rest.chars().next() {
            if syntax.variables
                && let Some(variable) = rest.strip_prefix("${")
            {
                let Some((name, after)) = variable.split_once('}') else {
                    return Err(PolicyError::new(format!(
                        "The policy variable in {text:?} is missing its closing brace."
                    )));
                };
                pattern.push_variable(name)?;
                rest = after;
                continue;
            }
            match character {
                '*' if syntax.wildcards => {
                    if pattern.elements.last() != Some(&PatternElement::AnyText) {
                        pattern.elements.push(PatternElement::AnyText);
                    }
                }
                '?' if syntax.wildcards => pattern.elements.push(PatternElement::AnyCharacter),
                other => pattern.push_literal(other.encode_utf8(&mut [0; 4])),
            }
            rest = &rest[character.len_utf8()..];
        }
        Ok(pattern)
    }

    fn push_literal(&mut self, text: &str) {
        if let Some(PatternElement::Literal(literal)) = self.elements.last_mut() {
            literal.to_mut().push_str(text);
        } else {
            self.elements
                .push(PatternElement::Literal(text.to_owned().into()));
        }
    }

    /// `${*}`, `${?}` and `${$}` are escapes for those characters. `${key, 'default'}` specifies a default
    /// value.
    fn push_variable(&mut self, name: &str) -> Result<()> {
        if matches!(name, "*" | "?" | "$") {
            self.push_literal(name);
            return Ok(());
        }
        let unknown = || PolicyError::new(format!("The policy variable ${{{name}}} is not supported."));
        let (key, default) = match name.split_once(',') {
            None => (name, None),
            Some((key, default)) => {
                let default = default.trim();
                let quoted = default
                    .strip_prefix('\'')
                    .and_then(|rest| rest.strip_suffix('\''));
                (key, Some(quoted.ok_or_else(unknown)?.to_owned()))
            }
        };
        let key = ConditionKey::parse(key.trim()).map_err(|_| unknown())?;
        if !key.is_variable() {
            return Err(unknown());
        }
        self.elements
            .push(PatternElement::Variable(Box::new(Variable { key, default })));
        self.has_variables = true;
        Ok(())
    }

    /// Returns the keys of the pattern's variables.
    pub(super) fn keys(&self) -> impl Iterator<Item = &ConditionKey> {
        self.elements.iter().filter_map(|element| match element {
            PatternElement::Variable(variable) => Some(&variable.key),
            _ => None,
        })
    }

    /// Returns whether the pattern has no wildcards or variables, so that it matches exactly one string for
    /// every caller.
    pub(super) fn is_fixed(&self) -> bool {
        self.elements
            .iter()
            .all(|element| matches!(element, PatternElement::Literal(_)))
    }

    /// Returns whether `text` matches. A variable that has neither a value nor a default matches nothing.
    pub(super) fn matches(&self, text: &str, context: Context<'_>) -> bool {
        if !self.has_variables {
            return self.matches_without_variables(text, context.budget);
        }
        self.resolve(context)
            .is_some_and(|elements| matches_elements(&elements, text, context.budget))
    }

    /// Returns true only if every text that starts with `prefix` matches.
    pub(super) fn matches_all_under(&self, prefix: &str, context: Context<'_>) -> bool {
        self.elements.last() == Some(&PatternElement::AnyText) && self.matches(prefix, context)
    }

    /// Returns whether some text that starts with `prefix` matches.
    pub(super) fn matches_any_under(&self, prefix: &str, context: Context<'_>) -> bool {
        let Some(elements) = self.resolve(context) else {
            return false;
        };
        let mut rest = prefix;
        for element in &elements {
            match element {
                PatternElement::AnyText => return true,
                PatternElement::Literal(literal) if literal.starts_with(rest) => return true,
                _ => match strip(std::slice::from_ref(element), rest, context.budget) {
                    Some(remainder) => rest = remainder,
                    None => break,
                },
            }
        }
        rest.is_empty()
    }

    /// As [`Pattern::matches`], for a pattern that was parsed without variables.
    pub(super) fn matches_without_variables(&self, text: &str, budget: &Budget) -> bool {
        matches_elements(&self.elements, text, budget)
    }

    /// As [`Pattern::matches`], ignoring case. The text must be in lower case already.
    pub(super) fn matches_lowercase(&self, text: &str, context: Context<'_>) -> bool {
        let Some(mut elements) = self.resolve(context) else {
            return false;
        };
        for element in &mut elements {
            if let PatternElement::Literal(literal) = element {
                if !context.budget.spend(lowercase_steps(literal)) {
                    return false;
                }
                *literal = literal.to_lowercase().into();
            }
        }
        matches_elements(&elements, text, context.budget)
    }

    /// Substitutes the values of the variables. Values are treated as literals, even if they contain wildcard
    /// characters.
    fn resolve<'a>(&'a self, context: Context<'a>) -> Option<Vec<PatternElement<'a>>> {
        if !context.budget.spend(2 + self.elements.len()) {
            return None;
        }
        let resolved = self.elements.iter().map(|element| match element {
            PatternElement::Literal(text) => Some(PatternElement::Literal(Cow::Borrowed(&**text))),
            PatternElement::AnyText => Some(PatternElement::AnyText),
            PatternElement::AnyCharacter => Some(PatternElement::AnyCharacter),
            PatternElement::Variable(variable) => variable.value(context).map(PatternElement::Literal),
        });
        resolved.collect()
    }
}

impl Variable {
    fn value<'a>(&'a self, context: Context<'a>) -> Option<Cow<'a, str>> {
        match context.fact(&self.key) {
            Fact::One(value) => Some(value),
            Fact::Names(names) => names.into_iter().next(),
            Fact::Ambiguous(_) | Fact::Concealed => {
                context.budget.note_ambiguous_variable();
                None
            }
            Fact::Unknown if self.key == ConditionKey::KmsKeyId => {
                context.budget.saw_unknown_variable.set(true);
                None
            }
            Fact::Absent | Fact::Unknown | Fact::Many(_) => self.default.as_deref().map(Cow::Borrowed),
        }
    }
}

/// Returns the cost of converting `text` to lower case.
pub(super) fn lowercase_steps(text: &str) -> usize {
    4 + text.len() / if text.is_ascii() { 16 } else { 1 }
}

impl PatternElement<'_> {
    /// Returns the cost of comparing this element at one position.
    fn steps(&self) -> usize {
        match self {
            Self::Literal(literal) => 1 + literal.len() / 128,
            _ => 1,
        }
    }
}

/// Returns the rest of `text` if it starts with a match of `run` (a sequence of elements without `AnyText`).
fn strip<'t>(run: &[PatternElement<'_>], text: &'t str, budget: &Budget) -> Option<&'t str> {
    run.iter().try_fold(text, |rest, element| match element {
        _ if !budget.spend(element.steps()) => None,
        PatternElement::Literal(literal) => rest.strip_prefix(&**literal),
        PatternElement::AnyCharacter => strip_character(rest),
        PatternElement::AnyText | PatternElement::Variable(_) => None,
    })
}

fn strip_character(text: &str) -> Option<&str> {
    text.strip_prefix(|_: char| true)
}

/// Returns the text after the first match of `run` in `text`.
fn strip_first<'t>(run: &[PatternElement<'_>], text: &'t str, budget: &Budget) -> Option<&'t str> {
    // `*??b` is equivalent to `??*b`, so leading `?` are matched only once.
    let leading = run
        .iter()
        .take_while(|element| **element == PatternElement::AnyCharacter);
    let (leading, run) = run.split_at(leading.count());
    let mut rest = strip(leading, text, budget)?;
    let Some(PatternElement::Literal(first)) = run.first() else {
        return Some(rest);
    };
    loop {
        let found = memmem::find(rest.as_bytes(), first.as_bytes());
        if !budget.spend(3 + (first.len() + found.unwrap_or(rest.len())) / 32) {
            return None;
        }
        // A valid UTF-8 string can occur in another only at a character boundary.
        rest = rest.get(found?..)?;
        if let Some(remainder) = strip(run, rest, budget) {
            return Some(remainder);
        }
        rest = strip_character(rest)?;
    }
}

/// Returns whether `run` matches the end of `text`.
fn matches_end(run: &[PatternElement<'_>], text: &str, budget: &Budget) -> bool {
    let stripped = run.iter().rev().try_fold(text, |rest, element| match element {
        _ if !budget.spend(element.steps()) => None,
        PatternElement::Literal(literal) => rest.strip_suffix(&**literal),
        PatternElement::AnyCharacter => rest.strip_suffix(|_: char| true),
        PatternElement::AnyText | PatternElement::Variable(_) => None,
    });
    stripped.is_some()
}

fn matches_elements(elements: &[PatternElement<'_>], text: &str, budget: &Budget) -> bool {
    // Charge for splitting the pattern into runs.
    if !budget.spend(1 + elements.len() / 8) {
        return false;
    }
    let mut runs = elements.split(|element| matches!(element, PatternElement::AnyText));
    let Some(mut rest) = strip(runs.next().unwrap_or(&[]), text, budget) else {
        return false;
    };
    let Some(mut run) = runs.next() else {
        return rest.is_empty();
    };
    for next in runs {
        match strip_first(run, rest, budget) {
            Some(remainder) => rest = remainder,
            None => return false,
        }
        run = next;
    }
    matches_end(run, rest, budget)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::{NamedFacts, Principal};
    use proptest::prelude::*;

    const WILD: Syntax = Syntax {
        wildcards: true,
        variables: false,
    };

    /// A minimal reference implementation of wildcard matching. Too slow for long texts.
    fn reference(pattern: &[char], text: &[char]) -> bool {
        match pattern.split_first() {
            None => text.is_empty(),
            Some(('*', rest)) => (0..=text.len()).any(|at| reference(rest, &text[at..])),
            Some((&one, rest)) => text.split_first().is_some_and(|(&first, remainder)| {
                (one == '?' || one == first) && reference(rest, remainder)
            }),
        }
    }

    /// Also asserts that the budget of a single decision is sufficient.
    fn matches(pattern: &Pattern, text: &str) -> bool {
        let budget = Budget::default();
        let is_match = pattern.matches_without_variables(text, &budget);
        assert!(!budget.is_exhausted());
        is_match
    }

    fn check(pattern: &str, text: &str, expected: bool) {
        let parsed = Pattern::parse(pattern, WILD).unwrap();
        assert_eq!(matches(&parsed, text), expected, "{pattern:?} {text:?}");
    }

    #[test]
    fn wildcards_match_expected_texts() {
        for (pattern, text, expected) in [
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("a*b", "ab", true),
            ("a*b", "a", false),
            ("a*a", "a", false),
            ("a*bc*d", "abcbcd", true),
            ("a*b?c", "axbyc", true),
            ("*b?c", "bbc", true),
            ("?", "€", true),
            ("??", "€", false),
            ("*.jpg", "a.jpg.txt", false),
            ("home/*", "home/", true),
            ("home/*", "home", false),
        ] {
            check(pattern, text, expected);
        }
    }

    #[test]
    fn special_characters_are_literal_when_syntax_is_disabled() {
        let syntax = Syntax {
            wildcards: false,
            variables: false,
        };
        let pattern = Pattern::parse("a*${b}?", syntax).unwrap();
        assert!(matches(&pattern, "a*${b}?"));
        assert!(!matches(&pattern, "ab${b}c"));
    }

    #[test]
    fn many_wildcards_are_matched_in_linear_time() {
        let text = "a".repeat(30_000);
        check(&("*a".repeat(5000) + "b"), &text, false);
        let question_marks = format!("*{}b*", "?".repeat(5000));
        check(&question_marks, &text, false);
        check(&question_marks, &format!("{text}b"), true);
    }

    proptest! {
        #[test]
        fn matching_agrees_with_reference_implementation(pattern in "[ab*?é]{0,8}", text in "[abé]{0,8}") {
            let (p, t): (Vec<char>, Vec<char>) = (pattern.chars().collect(), text.chars().collect());
            let parsed = Pattern::parse(&pattern, WILD).unwrap();
            prop_assert_eq!(matches(&parsed, &text), reference(&p, &t));
        }

        #[test]
        fn prefix_matching_agrees_with_reference_implementation(pattern in "[ab*?é]{0,6}", prefix in "[abé]{0,4}", suffix in "[abé]{0,3}") {
            let (p, t): (Vec<char>, Vec<char>) = (pattern.chars().collect(), prefix.chars().collect());
            let parsed = Pattern::parse(&pattern, WILD).unwrap();
            let (facts, budget) = (NamedFacts::new(Principal::Anonymous), Budget::default());
            let context = Context::new(&facts, &budget);
            prop_assert_eq!(parsed.matches_any_under(&prefix, context), (0..=p.len()).any(|end| reference(&p[..end], &t)));
            prop_assert!(!parsed.matches_all_under(&prefix, context) || matches(&parsed, &(prefix + &suffix)));
        }

        #[test]
        fn patterns_never_panic(pattern in any::<String>(), text in any::<String>()) {
            let syntax = Syntax { wildcards: true, variables: true };
            if let Ok(pattern) = Pattern::parse(&pattern, syntax) {
                let (facts, budget) = (NamedFacts::new(Principal::Anonymous), Budget::default());
                let _ = pattern.matches(&text, Context::new(&facts, &budget));
                let _ = pattern.matches_lowercase(&text, Context::new(&facts, &budget));
            }
        }
    }
}
