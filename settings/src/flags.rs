//! The flags and environment variables of declared settings. They have no defaults in clap: only values that were given are
//! converted to TOML, so that they can override the file's values one by one.

use crate::setting::{Declared, Entries, Setting, Syntax};
use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use serde::Serialize;
use std::marker::PhantomData;
use std::path::PathBuf;
use toml::ser::Error;
use toml::{Table, Value};
use ullage_model::units::{parse_byte_rate, parse_bytes, parse_milliseconds, parse_rate, parse_seconds};

/// The flags and variables of all settings of `C`. Add them to a command with `#[command(flatten)]`.
#[derive(Debug)]
pub struct Flags<C> {
    matches: ArgMatches,
    config: PhantomData<C>,
}

impl<C: Declared> Flags<C> {
    /// Returns the values that were given, as a file would contain them. A flag overrides its variable.
    ///
    /// # Errors
    /// TOML cannot represent a value: a path is not UTF-8, or a number needs more than 63 bits.
    pub fn to_table(&self) -> Result<Table, Error> {
        table(&self.matches, &C::settings())
    }
}

impl<C: Declared> Args for Flags<C> {
    fn augment_args(command: Command) -> Command {
        command.args(arguments(&C::settings()))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<C> FromArgMatches for Flags<C> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self {
            matches: matches.clone(),
            config: PhantomData,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.matches.clone_from(matches);
        Ok(())
    }
}

fn arguments(settings: &[Setting]) -> Vec<Arg> {
    settings.iter().flat_map(Setting::flagged).map(argument).collect()
}

/// The type that each parser produces must be the one that [`value`] requests.
fn argument(setting: &Setting) -> Arg {
    let flag = Arg::new(setting.path())
        .long(setting.flag())
        .env(setting.variable())
        .hide_env_values(setting.is_secret)
        .value_name(setting.value_name)
        .help(setting.help())
        .action(ArgAction::Set);
    match setting.syntax {
        Syntax::Text | Syntax::Section => flag,
        Syntax::Checked(check) => flag.value_parser(check),
        Syntax::Path => flag.value_parser(value_parser!(PathBuf)),
        Syntax::List => flag.action(ArgAction::Append).value_delimiter(','),
        Syntax::U32 => flag.value_parser(value_parser!(u32)),
        Syntax::U64 => flag.value_parser(value_parser!(u64)),
        Syntax::Bool => flag.value_parser(BoolishValueParser::new()),
        Syntax::Switch => flag
            .value_parser(BoolishValueParser::new())
            .num_args(0..=1)
            .default_missing_value("true"),
        Syntax::Size => flag.value_parser(parse_bytes),
        Syntax::Rate => flag.value_parser(parse_rate),
        Syntax::ByteRate => flag.value_parser(|text: &str| parse_byte_rate(text).map(|_| text.to_owned())),
        Syntax::Seconds => flag.value_parser(parse_seconds),
        Syntax::Milliseconds => flag.value_parser(parse_milliseconds),
        Syntax::Tables(parse) => flag
            .value_parser(parse)
            .action(ArgAction::Append)
            .value_delimiter(';'),
    }
}

fn table(matches: &ArgMatches, settings: &[Setting]) -> Result<Table, Error> {
    let mut given = Table::new();
    for setting in settings {
        if let Some(value) = value(matches, setting) {
            given.insert(setting.key.to_owned(), value?);
        }
    }
    Ok(given)
}

fn value(matches: &ArgMatches, setting: &Setting) -> Option<Result<Value, Error>> {
    let id = &setting.path();
    match setting.syntax {
        Syntax::Text | Syntax::Checked(_) | Syntax::ByteRate => {
            matches.get_one::<String>(id).map(Value::try_from)
        }
        Syntax::Path => matches.get_one::<PathBuf>(id).map(Value::try_from),
        Syntax::List => matches.get_many::<String>(id).map(array),
        Syntax::U32 => matches.get_one::<u32>(id).map(Value::try_from),
        Syntax::U64 | Syntax::Size | Syntax::Rate | Syntax::Seconds | Syntax::Milliseconds => {
            matches.get_one::<u64>(id).map(Value::try_from)
        }
        Syntax::Bool | Syntax::Switch => matches.get_one::<bool>(id).map(Value::try_from),
        Syntax::Tables(_) => matches.get_many::<Entries>(id).map(array),
        Syntax::Section => Some(table(matches, &setting.children).map(Value::Table)),
    }
}

fn array<T: Serialize>(items: impl Iterator<Item = T>) -> Result<Value, Error> {
    Value::try_from(items.collect::<Vec<T>>())
}
