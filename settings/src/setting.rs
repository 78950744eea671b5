//! The description of one setting, from which its names, its help text and its documentation are derived.

use serde::Deserializer;
use std::collections::BTreeMap;
use std::fmt::Display;

const SIZE_UNITS: [(u64, &str); 3] = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
const SECOND_UNITS: [(u64, &str); 3] = [(3600, "h"), (60, "min"), (1, "s")];
const MILLISECOND_UNITS: [(u64, &str); 4] = [(3_600_000, "h"), (60_000, "min"), (1000, "s"), (1, "ms")];

/// A struct whose fields are settings. [`settings!`](crate::settings) implements this.
pub trait Declared: Default {
    /// Returns the settings in the order of their declaration.
    fn settings() -> Vec<Setting>;

    /// Stores `value` in the setting `key`.
    ///
    /// # Errors
    /// There is no such setting, or the value is invalid.
    fn set<'de, D: Deserializer<'de>>(&mut self, key: &str, value: D) -> Result<(), D::Error>;
}

/// Defines how an operator writes a setting that is stored in a field of type `T`.
pub trait Format<T> {
    /// The placeholder for the value in the help text.
    const VALUE_NAME: &'static str;
    /// How a flag or a variable is converted to a TOML value.
    const SYNTAX: Syntax;

    /// Reads the TOML value, whether it came from a file, a variable or a flag.
    ///
    /// # Errors
    /// The value is invalid.
    fn read<'de, D: Deserializer<'de>>(value: D) -> Result<T, D::Error>;

    /// Returns the settings inside the value, if it is a table or an array of tables.
    fn children() -> Vec<Setting> {
        Vec::new()
    }
}

/// The keys and values of one table in an array of tables.
pub(crate) type Entries = BTreeMap<&'static str, String>;

/// How the text of a flag or a variable is parsed.
#[derive(Clone, Copy, Debug)]
pub enum Syntax {
    /// Any string.
    Text,
    /// A string that the function validates and normalizes, so that an error names the flag.
    Checked(fn(&str) -> Result<String, String>),
    /// A path, which must not be empty.
    Path,
    /// Comma-separated strings. The flag may be repeated.
    List,
    U32,
    U64,
    /// `true`, `no`, `1` and the like.
    Bool,
    /// Like `Bool`, but the flag without a value means `true`.
    Switch,
    /// Bytes, with an optional unit.
    Size,
    /// Bytes per second, with an optional unit.
    Rate,
    /// Like `Rate`, but any size means bytes. The text is kept, because a small number is valid only with its unit.
    ByteRate,
    /// Seconds, or a duration with units.
    Seconds,
    /// Milliseconds, or a duration with units.
    Milliseconds,
    /// Tables separated by semicolons, each parsed by the function. The flag may be repeated.
    Tables(fn(&str) -> Result<Entries, String>),
    /// A table without a flag of its own. Each setting in it has one.
    Section,
}

/// The description of one setting.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The TOML key.
    pub key: &'static str,
    /// The key of the table that contains this setting, unless it is at the top level.
    pub parent: Option<&'static str>,
    /// The settings inside this one.
    pub children: Vec<Self>,
    /// The default, as it is shown to operators.
    pub default: Option<String>,
    /// Whether deserialization fails without this setting.
    pub is_required: bool,
    /// Whether `ullage standalone` has this setting too.
    pub is_standalone: bool,
    pub(crate) is_secret: bool,
    pub(crate) syntax: Syntax,
    pub(crate) value_name: &'static str,
    doc: &'static str,
}

impl Setting {
    /// Describes the field `key`, whose doc comment is `doc`.
    #[must_use]
    pub fn new<F: Format<T>, T>(key: &'static str, doc: &'static str) -> Self {
        let mut children = F::children();
        for child in &mut children {
            child.parent = Some(key);
        }
        Self {
            key,
            parent: None,
            children,
            default: None,
            is_required: false,
            is_standalone: false,
            is_secret: false,
            syntax: F::SYNTAX,
            value_name: F::VALUE_NAME,
            doc,
        }
    }

    /// Makes deserialization fail if the setting is missing.
    #[must_use]
    pub fn required(mut self) -> Self {
        self.is_required = true;
        self
    }

    /// Offers the setting in `ullage standalone` too.
    #[must_use]
    pub fn standalone(mut self) -> Self {
        self.is_standalone = true;
        self
    }

    /// Keeps the variable's current value out of the help text.
    #[must_use]
    pub fn secret(mut self) -> Self {
        self.is_secret = true;
        self
    }

    /// Replaces the format's placeholder in the help text.
    #[must_use]
    pub fn value_name(mut self, name: &'static str) -> Self {
        self.value_name = name;
        self
    }

    /// Shows `value` as the default, without changing the field's actual default. A size or a duration is
    /// shown with a unit.
    #[must_use]
    pub fn shown_default<T: Display>(mut self, value: T) -> Self {
        self.default = Some(with_unit(value.to_string(), self.syntax));
        self
    }

    /// Returns the settings that have a flag: this one, or those inside it if it is a section.
    #[must_use]
    pub fn flagged(&self) -> &[Self] {
        match self.syntax {
            Syntax::Section => &self.children,
            _ => std::slice::from_ref(self),
        }
    }

    /// Returns the dotted TOML key, such as `raft.heartbeat_ms`.
    #[must_use]
    pub fn path(&self) -> String {
        match self.parent {
            Some(parent) => format!("{parent}.{}", self.key),
            None => self.key.to_owned(),
        }
    }

    /// Returns the flag without its leading dashes, such as `raft-heartbeat-ms`.
    #[must_use]
    pub fn flag(&self) -> String {
        self.path().replace(['.', '_'], "-")
    }

    /// Returns the environment variable, such as `ULLAGE_RAFT_HEARTBEAT_MS`.
    #[must_use]
    pub fn variable(&self) -> String {
        format!("ULLAGE_{}", self.path().replace('.', "_").to_uppercase())
    }

    /// Returns the whole doc comment as one line of Markdown.
    #[must_use]
    pub fn description(&self) -> String {
        one_line(self.doc)
    }

    /// Returns the first paragraph and the default. Like clap's own help texts, it has no final period.
    pub(crate) fn help(&self) -> String {
        let summary = one_line(self.doc.split("\n\n").next().unwrap_or_default());
        let summary = summary.trim_end_matches('.');
        match &self.default {
            Some(default) => format!("{summary} [default: {default}]"),
            None if self.is_required => format!("{summary} [required]"),
            None => summary.to_owned(),
        }
    }
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Rewrites a number in the largest unit that divides it.
fn with_unit(text: String, syntax: Syntax) -> String {
    let units: &[(u64, &str)] = match syntax {
        Syntax::Size | Syntax::ByteRate => &SIZE_UNITS,
        Syntax::Seconds => &SECOND_UNITS,
        Syntax::Milliseconds => &MILLISECOND_UNITS,
        _ => return text,
    };
    let Ok(number @ 1..) = text.parse::<u64>() else {
        return text;
    };
    match units.iter().find(|(factor, _)| number.is_multiple_of(*factor)) {
        Some((factor, unit)) => format!("{}{unit}", number / factor),
        None => text,
    }
}
