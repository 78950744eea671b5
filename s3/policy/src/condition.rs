//! Parses and evaluates the `Condition` element of a policy statement.

use super::budget::{Budget, Context};
use super::document::Effect;
use super::json::Json;
use super::key::{ConditionKey, Fact, Kind};
use super::pattern::{Pattern, Syntax, lowercase_steps};
use super::value::{self, Network};
use super::{NamedFacts, PolicyError, Principal, Result};
use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

/// One condition key tested with one operator.
#[derive(Clone, Debug)]
pub(super) struct Condition {
    pub(super) key: ConditionKey,
    /// How the test applies to a multivalued key.
    quantifier: Quantifier,
    /// The `IfExists` suffix: the condition is true if the key is absent from the request.
    if_exists: bool,
    test: Test,
    /// Identifies the condition in a request's cache. Set only if the result is the same for all decisions of
    /// a request.
    cache_id: Option<u64>,
}

static NEXT_CACHE_ID: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quantifier {
    One,
    Any,
    All,
}

#[derive(Clone, Debug)]
enum Test {
    /// The `Null` operator. `true` requires the key to be absent.
    Absent(Vec<bool>),
    /// True if any of the values matches, or, for a negated operator, if none does.
    Compare { negated: bool, values: Values },
}

/// The policy's values. The request's value must match at least one of them.
#[derive(Clone, Debug)]
enum Values {
    Texts(Vec<Pattern>),
    TextsIgnoringCase(Vec<Pattern>),
    Numbers(Relation, Vec<f64>),
    Dates(Relation, Vec<i64>),
    Bools(Vec<bool>),
    Networks(Vec<Network>),
    Arns(Vec<[Pattern; 6]>),
}

/// How the request's value must compare with the policy's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Relation {
    fn holds<T: PartialOrd>(self, request: T, policy: T) -> bool {
        match self {
            Self::Equal => request == policy,
            Self::Less => request < policy,
            Self::LessOrEqual => request <= policy,
            Self::Greater => request > policy,
            Self::GreaterOrEqual => request >= policy,
        }
    }

    fn parse(suffix: &str) -> Option<(Self, bool)> {
        Some(match suffix {
            "Equals" => (Self::Equal, false),
            "NotEquals" => (Self::Equal, true),
            "LessThan" => (Self::Less, false),
            "LessThanEquals" => (Self::LessOrEqual, false),
            "GreaterThan" => (Self::Greater, false),
            "GreaterThanEquals" => (Self::GreaterOrEqual, false),
            _ => return None,
        })
    }
}

/// A parsed operator name.
#[derive(Clone, Copy, Debug)]
struct Operator {
    family: Family,
    negated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    Text,
    TextIgnoringCase,
    TextLike,
    Number(Relation),
    Date(Relation),
    Bool,
    Address,
    Arn,
    Null,
}

impl Operator {
    fn parse(name: &str) -> Option<Self> {
        let (family, negated) = match name {
            "StringEquals" => (Family::Text, false),
            "StringNotEquals" => (Family::Text, true),
            "StringEqualsIgnoreCase" => (Family::TextIgnoringCase, false),
            "StringNotEqualsIgnoreCase" => (Family::TextIgnoringCase, true),
            "StringLike" => (Family::TextLike, false),
            "StringNotLike" => (Family::TextLike, true),
            "Bool" => (Family::Bool, false),
            "IpAddress" => (Family::Address, false),
            "NotIpAddress" => (Family::Address, true),
            "ArnEquals" | "ArnLike" => (Family::Arn, false),
            "ArnNotEquals" | "ArnNotLike" => (Family::Arn, true),
            "Null" => (Family::Null, false),
            _ => {
                if let Some(suffix) = name.strip_prefix("Numeric") {
                    let (relation, negated) = Relation::parse(suffix)?;
                    (Family::Number(relation), negated)
                } else {
                    let (relation, negated) = Relation::parse(name.strip_prefix("Date")?)?;
                    (Family::Date(relation), negated)
                }
            }
        };
        Some(Self { family, negated })
    }

    /// Returns whether the operator can compare values of this kind. A comparison that can never match is a
    /// mistake in the policy.
    fn supports(self, kind: Kind) -> bool {
        match self.family {
            _ if kind == Kind::Any => true,
            Family::Null => true,
            Family::Text | Family::TextIgnoringCase | Family::TextLike => kind != Kind::Address,
            Family::Number(_) => matches!(kind, Kind::Number | Kind::Epoch | Kind::Text | Kind::Set),
            Family::Date(_) => matches!(kind, Kind::Date | Kind::Epoch),
            Family::Bool => kind == Kind::Bool,
            Family::Address => kind == Kind::Address,
            Family::Arn => kind == Kind::Arn,
        }
    }
}

/// Parses the `Condition` element. For `variables`, see [`Syntax`].
///
/// # Errors
/// If an operator or key is unknown, or a value is invalid.
pub(super) fn parse(condition: &Json, variables: bool) -> Result<Vec<Condition>> {
    let mut conditions = Vec::new();
    for (name, keys) in condition.fields("Condition")? {
        let (quantifier, if_exists, operator) = operator(name)?;
        for (key, values) in keys.fields(name)? {
            let key = ConditionKey::parse(key)?;
            if !operator.supports(key.kind()) {
                return Err(PolicyError::new(format!(
                    "The condition operator {name} cannot be used with the key {}.",
                    key.name()
                )));
            }
            if key.kind() == Kind::Set && quantifier == Quantifier::One && operator.family != Family::Null {
                return Err(PolicyError::new(format!(
                    "The condition key {} is multivalued: its operator must begin with ForAnyValue: or ForAllValues:.",
                    key.name()
                )));
            }
            let test = parse_test(operator, &key, values, variables)?;
            let mut condition = Condition {
                key,
                quantifier,
                if_exists,
                test,
                cache_id: None,
            };
            if condition.keys().all(ConditionKey::is_request_wide) {
                condition.cache_id = Some(NEXT_CACHE_ID.fetch_add(1, Ordering::Relaxed));
            }
            conditions.push(condition);
        }
    }
    Ok(conditions)
}

fn operator(name: &str) -> Result<(Quantifier, bool, Operator)> {
    let (quantifier, rest) = match name.split_once(':') {
        Some(("ForAnyValue", rest)) => (Quantifier::Any, rest),
        Some(("ForAllValues", rest)) => (Quantifier::All, rest),
        _ => (Quantifier::One, name),
    };
    let (if_exists, base) = match rest.strip_suffix("IfExists") {
        Some(base) => (true, base),
        None => (false, rest),
    };
    let operator = Operator::parse(base)
        // `Null` tests for existence, so it takes neither `IfExists` nor a set operator.
        .filter(|it| it.family != Family::Null || (!if_exists && quantifier == Quantifier::One));
    operator
        .map(|operator| (quantifier, if_exists, operator))
        .ok_or_else(|| PolicyError::new(format!("Invalid Condition type : {name}.")))
}

fn parse_test(operator: Operator, key: &ConditionKey, values: &Json, variables: bool) -> Result<Test> {
    let invalid = |value: &str| {
        PolicyError::new(format!(
            "The value {value:?} is not valid for the condition key {}.",
            key.name()
        ))
    };
    let texts = texts(key, values)?;
    let pattern = |wildcards: bool| {
        let syntax = Syntax { wildcards, variables };
        move |text: &String| Pattern::parse(text, syntax)
    };
    let negated = operator.negated;
    let values = match operator.family {
        Family::Null => return Ok(Test::Absent(parse_each(&texts, value::boolean, invalid)?)),
        Family::Text => Values::Texts(texts.iter().map(pattern(false)).collect::<Result<_>>()?),
        Family::TextLike => Values::Texts(texts.iter().map(pattern(true)).collect::<Result<_>>()?),
        Family::TextIgnoringCase => {
            Values::TextsIgnoringCase(texts.iter().map(pattern(false)).collect::<Result<_>>()?)
        }
        Family::Number(relation) => Values::Numbers(relation, parse_each(&texts, value::number, invalid)?),
        Family::Date(relation) => Values::Dates(relation, parse_each(&texts, value::date, invalid)?),
        Family::Bool => Values::Bools(parse_each(&texts, value::boolean, invalid)?),
        Family::Address => Values::Networks(parse_each(&texts, Network::parse, invalid)?),
        Family::Arn => {
            let arns = texts.iter().map(|text| {
                let parts = arn_pattern(text, variables)?;
                parts.ok_or_else(|| invalid(text))
            });
            Values::Arns(arns.collect::<Result<_>>()?)
        }
    };
    Ok(Test::Compare { negated, values })
}

fn parse_each<T>(
    texts: &[String],
    parse_value: impl Fn(&str) -> Option<T>,
    invalid: impl Fn(&str) -> PolicyError,
) -> Result<Vec<T>> {
    let values = texts
        .iter()
        .map(|text| parse_value(text).ok_or_else(|| invalid(text)));
    values.collect()
}

/// Returns the values as strings. There must be at least one.
fn texts(key: &ConditionKey, values: &Json) -> Result<Vec<String>> {
    let values = values.one_or_more();
    if values.is_empty() {
        return Err(PolicyError::new(format!(
            "The condition on {} has no values.",
            key.name()
        )));
    }
    let texts = values.iter().map(|value| match value {
        Json::Text(text) | Json::Number(text) => Ok(text.clone()),
        Json::Bool(boolean) => Ok(boolean.to_string()),
        other => Err(PolicyError::new(format!(
            "The condition on {} cannot have {} as a value.",
            key.name(),
            other.kind()
        ))),
    });
    texts.collect()
}

/// Splits an ARN into six patterns that are matched separately. A colon inside a policy variable is not a
/// separator.
fn arn_pattern(text: &str, variables: bool) -> Result<Option<[Pattern; 6]>> {
    let syntax = Syntax {
        wildcards: true,
        variables,
    };
    let (mut parts, mut start, mut depth) = (Vec::with_capacity(6), 0, 0_u32);
    for (at, character) in text.char_indices() {
        match character {
            '{' if variables && text[..at].ends_with('$') => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            ':' if depth == 0 && parts.len() < 5 => {
                parts.push(Pattern::parse(&text[start..at], syntax)?);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(Pattern::parse(&text[start..], syntax)?);
    Ok(if text.starts_with("arn:") {
        parts.try_into().ok()
    } else {
        None
    })
}

impl Condition {
    /// Returns the condition's key and the keys of the variables in its values.
    pub(super) fn keys(&self) -> impl Iterator<Item = &ConditionKey> {
        let patterns: &[Pattern] = match &self.test {
            Test::Compare { values, .. } => match values {
                Values::Texts(patterns) | Values::TextsIgnoringCase(patterns) => patterns,
                Values::Arns(arns) => arns.as_flattened(),
                _ => &[],
            },
            Test::Absent(_) => &[],
        };
        std::iter::once(&self.key).chain(patterns.iter().flat_map(Pattern::keys))
    }

    /// Returns whether the condition tests the tags of the request's target object.
    pub(super) fn tests_object_tags(&self) -> bool {
        matches!(self.key, ConditionKey::ExistingObjectTag(_))
    }

    /// Evaluates the condition for a request, in a statement with the given effect. Returns `None` if the
    /// key's value is not known yet.
    pub(super) fn holds(&self, effect: Effect, context: Context<'_>) -> Option<bool> {
        match self.cache_id {
            Some(id) => context.cached(id, || self.evaluate(effect, context)),
            None => self.evaluate(effect, context),
        }
    }

    fn evaluate(&self, effect: Effect, context: Context<'_>) -> Option<bool> {
        let fact = context.fact(&self.key);
        let (negated, values) = match &self.test {
            Test::Absent(_) if fact == Fact::Unknown => return None,
            Test::Absent(_) if fact == Fact::Concealed => return Some(effect == Effect::Deny),
            Test::Absent(expected) => {
                return Some(
                    context.budget.spend(expected.len() / 16) && expected.contains(&(fact == Fact::Absent)),
                );
            }
            Test::Compare { negated, values } => (*negated, values),
        };
        let matches = |text: &Cow<'_, str>| values.matches(text, context) != negated;
        Some(match (fact, self.quantifier) {
            (Fact::Unknown, _) => return None,
            (Fact::Concealed, _) => effect == Effect::Deny,
            (Fact::Absent, Quantifier::One) => self.if_exists || negated,
            (Fact::Absent, Quantifier::Any) => self.if_exists,
            (Fact::Absent, Quantifier::All) => true,
            (Fact::One(text), _) => matches(&text),
            (Fact::Names(names), _) => names.iter().any(|name| values.matches(name, context)) != negated,
            (Fact::Ambiguous(texts), _) if effect == Effect::Allow => texts.iter().all(matches),
            (Fact::Many(texts), Quantifier::All) => texts.iter().all(matches),
            (Fact::Many(texts) | Fact::Ambiguous(texts), _) => texts.iter().any(matches),
        })
    }

    /// Returns whether the condition limits a statement to specific callers, by fixed addresses or
    /// identities. Such a statement is not public even if its principal is `*` (Amazon, "The meaning of
    /// public").
    pub(super) fn is_restrictive(&self) -> bool {
        let Test::Compare {
            negated: false,
            values,
        } = &self.test
        else {
            return false;
        };
        if self.if_exists || self.quantifier == Quantifier::All {
            return false;
        }
        let identifies_callers = matches!(
            self.key,
            ConditionKey::SourceIp
                | ConditionKey::Userid
                | ConditionKey::Username
                | ConditionKey::PrincipalArn
                | ConditionKey::PrincipalAccount
                | ConditionKey::PrincipalOrgId
                | ConditionKey::SourceArn
                | ConditionKey::SourceAccount
                | ConditionKey::SourceVpc
                | ConditionKey::SourceVpce
                | ConditionKey::AccessPointArn
                | ConditionKey::AccessPointAccount
        );
        // Anonymous callers have the fixed account "anonymous", so a fixed value can still match them.
        let (anonymous, budget) = (NamedFacts::new(Principal::Anonymous), Budget::unlimited());
        if !identifies_callers
            || self.evaluate(Effect::Allow, Context::new(&anonymous, &budget)) == Some(true)
        {
            return false;
        }
        match values {
            Values::Networks(networks) => !networks.iter().any(Network::is_broad),
            Values::Texts(patterns) => patterns.iter().all(Pattern::is_fixed),
            Values::Arns(arns) => arns.iter().flatten().all(Pattern::is_fixed),
            _ => false,
        }
    }
}

impl Values {
    /// Returns the cost of comparing `text` with these values, excluding pattern matching.
    fn steps(&self, text: &str) -> usize {
        let count = match self {
            Self::Texts(_) => return 1,
            Self::TextsIgnoringCase(_) => return lowercase_steps(text),
            Self::Numbers(_, numbers) => numbers.len(),
            Self::Dates(_, dates) => dates.len(),
            Self::Bools(booleans) => booleans.len(),
            Self::Networks(networks) => networks.len(),
            Self::Arns(arns) => arns.len(),
        };
        16 + text.len() / 4 + count / 4
    }

    fn matches(&self, text: &str, context: Context<'_>) -> bool {
        if !context.budget.spend(self.steps(text)) {
            return false;
        }
        match self {
            Self::Texts(patterns) => patterns.iter().any(|pattern| pattern.matches(text, context)),
            Self::TextsIgnoringCase(patterns) => {
                let text = text.to_lowercase();
                patterns
                    .iter()
                    .any(|pattern| pattern.matches_lowercase(&text, context))
            }
            Self::Numbers(relation, numbers) => value::number(text)
                .is_some_and(|request| numbers.iter().any(|policy| relation.holds(request, *policy))),
            Self::Dates(relation, dates) => value::date(text)
                .is_some_and(|request| dates.iter().any(|policy| relation.holds(request, *policy))),
            Self::Bools(booleans) => value::boolean(text).is_some_and(|boolean| booleans.contains(&boolean)),
            Self::Networks(networks) => value::address(text)
                .is_some_and(|address| networks.iter().any(|network| network.contains(address))),
            Self::Arns(arns) => value::arn_parts(text).is_some_and(|parts| {
                arns.iter().any(|arn| {
                    let mut pairs = arn.iter().zip(parts);
                    pairs.all(|(pattern, part)| pattern.matches(part, context))
                })
            }),
        }
    }
}
