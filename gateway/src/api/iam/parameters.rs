//! The parameters of a request, from its query and its form. Length limits and patterns follow Amazon's API
//! references. Parameters that an action does not use are ignored.

use super::error::{IamError, Result};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use ullage_model::namespace::identity::{Kind, TAGS_PER_ENTITY};
use ullage_s3_policy::{Policy, PolicyKind, eq_ignoring_case};
use ullage_s3_protocol::{Head, percent};

/// Maximum number of parameters in a request. A provider with the maximum number of client IDs and tags needs
/// 208.
const PARAMETERS_MAX: usize = 512;
/// Maximum length of a value that has no specific limit, such as an ARN.
const TEXT_CHARACTERS_MAX: usize = 2048;

/// Decoded names and values.
#[derive(Debug, Default)]
pub(super) struct Parameters(BTreeMap<String, String>);

impl Parameters {
    pub(super) fn parse(head: &Head<'_>, form: &[u8]) -> Result<Self> {
        let malformed = |message: &str| {
            IamError::bad_request("MalformedQueryString", format!("The parameters {message}."))
        };
        let form = std::str::from_utf8(form).map_err(|_| malformed("are not valid UTF-8"))?;
        let fields = form
            .trim_end()
            .split('&')
            .filter(|field| !field.is_empty())
            .map(|field| {
                let (name, value) = field.split_once('=').unwrap_or((field, ""));
                percent::decode_query(name).zip(percent::decode_query(value))
            });
        let mut all = BTreeMap::new();
        for pair in head.query().iter().cloned().map(Some).chain(fields) {
            let (name, value) = pair.ok_or_else(|| malformed("are not valid percent-encoded UTF-8"))?;
            if all
                .insert(name.to_string(), value.to_string())
                .is_some_and(|other| other != value)
            {
                return Err(malformed(&format!("contain two different values for {name}")));
            }
            if all.len() > PARAMETERS_MAX {
                return Err(malformed(&format!(
                    "exceed the limit of {PARAMETERS_MAX} per request"
                )));
            }
        }
        Ok(Self(all))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns an optional parameter, whose length in characters must be within `length`.
    pub(super) fn text(&self, name: &str, length: RangeInclusive<usize>) -> Result<Option<&str>> {
        match self.get(name) {
            Some(value) if !length.contains(&value.chars().count()) => Err(must(
                name,
                &format!("be {} to {} characters long", length.start(), length.end()),
            )),
            value => Ok(value),
        }
    }

    pub(super) fn required(&self, name: &str) -> Result<&str> {
        self.text(name, 1..=TEXT_CHARACTERS_MAX)?
            .ok_or_else(|| must(name, "be specified"))
    }

    /// Returns a required parameter that names a new resource, and validates its characters.
    pub(super) fn name(&self, name: &str, length: RangeInclusive<usize>) -> Result<&str> {
        let value = self
            .text(name, length)?
            .ok_or_else(|| must(name, "be specified"))?;
        if value
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "_+=,.@-".contains(it))
        {
            return Ok(value);
        }
        Err(must(name, "contain only letters, digits and _+=,.@-"))
    }

    /// Like [`Parameters::name`], with the length limit for this kind of entity.
    pub(super) fn entity_name(&self, name: &str, kind: Kind) -> Result<&str> {
        self.name(
            name,
            1..=if matches!(kind, Kind::User | Kind::Role) {
                64
            } else {
                128
            },
        )
    }

    pub(super) fn path(&self, name: &str) -> Result<Option<&str>> {
        let is_path = |path: &str| {
            path.starts_with('/') && path.ends_with('/') && path.bytes().all(|it| it.is_ascii_graphic())
        };
        match self.text(name, 1..=512)? {
            Some(path) if !is_path(path) => Err(must(
                name,
                "begin and end with / and contain only printable ASCII characters",
            )),
            path => Ok(path),
        }
    }

    pub(super) fn description(&self) -> Result<Option<String>> {
        match self.text("Description", 0..=1000)? {
            Some(text) if text.chars().any(|it| it.is_control() && !"\t\n\r".contains(it)) => {
                Err(must("Description", "not contain control characters"))
            }
            text => Ok(text.map(str::to_owned)),
        }
    }

    pub(super) fn number(&self, name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>> {
        let read = |text: &str| {
            let number = text.parse().ok().filter(|number| range.contains(number));
            number.ok_or_else(|| {
                must(
                    name,
                    &format!("be a number from {} to {}", range.start(), range.end()),
                )
            })
        };
        self.get(name).map(read).transpose()
    }

    /// Returns the member of `allowed` that the parameter matches, ignoring case.
    pub(super) fn choice(&self, name: &str, allowed: &[&'static str]) -> Result<Option<&'static str>> {
        let read = |text: &str| {
            let found = allowed.iter().copied().find(|it| it.eq_ignore_ascii_case(text));
            found.ok_or_else(|| must(name, &format!("be one of {}", allowed.join(", "))))
        };
        self.get(name).map(read).transpose()
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool> {
        Ok(self.choice(name, &["true", "false"])? == Some("true"))
    }

    /// Returns the number in `VersionId`.
    pub(super) fn version(&self) -> Result<u32> {
        let number = self
            .required("VersionId")?
            .strip_prefix('v')
            .and_then(|it| it.parse().ok());
        number.ok_or_else(|| must("VersionId", "be a version ID such as v1"))
    }

    /// Validates a policy document and returns its original text.
    pub(super) fn document(&self, name: &str, kind: PolicyKind<'_>) -> Result<String> {
        let text = self
            .get(name)
            .filter(|text| !text.is_empty())
            .ok_or_else(|| must(name, "be specified"))?;
        let text = text.trim_start_matches('\u{feff}');
        Policy::parse(text, kind)
            .and_then(|policy| policy.check_keys(kind))
            .map_err(|error| IamError::bad_request("MalformedPolicyDocument", error.to_string()))?;
        Ok(text.to_owned())
    }

    /// Returns the values of `LIST.member.N` followed by `field`, ordered by N. Members after a gap in the
    /// numbering are included.
    pub(super) fn list(&self, list: &str, field: &str) -> Vec<String> {
        self.members(list, field)
            .into_iter()
            .map(|(_, value)| value.to_owned())
            .collect()
    }

    pub(super) fn tags(&self) -> Result<Vec<(String, String)>> {
        let tag = |(number, key): (&str, &str)| {
            let value = self.get(&format!("Tags.member.{number}.Value"));
            (key.to_owned(), value.unwrap_or_default().to_owned())
        };
        let tags: Vec<_> = self.members("Tags", ".Key").into_iter().map(tag).collect();
        check_tags(&tags)?;
        Ok(tags)
    }

    fn members(&self, list: &str, field: &str) -> Vec<(&str, &str)> {
        let prefix = format!("{list}.member.");
        let numbered = self.0.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix(&prefix)?.strip_suffix(field)?, value.as_str()))
        });
        let mut members: Vec<_> = numbered.collect();
        members.sort_by_key(|(number, _)| number.len());
        members
    }
}

pub(super) fn check_tags(tags: &[(String, String)]) -> Result<()> {
    if tags.len() > TAGS_PER_ENTITY {
        return Err(must("Tags", &format!("contain at most {TAGS_PER_ENTITY} tags")));
    }
    let fits = |text: &str, length: RangeInclusive<usize>| {
        length.contains(&text.chars().count())
            && text
                .chars()
                .all(|it| it.is_alphanumeric() || " _.:/=+-@".contains(it))
    };
    for (at, (key, value)) in tags.iter().enumerate() {
        if !fits(key, 1..=128) || !fits(value, 0..=256) {
            return Err(must(
                "Tags",
                "have keys of 1 to 128 characters and values of up to 256 characters, using only letters, digits, spaces and _.:/=+-@",
            ));
        }
        if key.to_ascii_lowercase().starts_with("aws:") {
            return Err(IamError::invalid(format!(
                "The tag key {key} is not allowed: the prefix aws: is reserved."
            )));
        }
        if tags[..at].iter().any(|(other, _)| eq_ignoring_case(other, key)) {
            return Err(IamError::invalid(format!(
                "Duplicate tag key {key}. Tag keys are case-insensitive."
            )));
        }
    }
    Ok(())
}

pub(super) fn must(name: &str, rule: &str) -> IamError {
    IamError::validation(format!("The parameter {name} must {rule}."))
}
