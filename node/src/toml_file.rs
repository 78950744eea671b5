//! Error messages for TOML files. The parser's own messages quote the line, which may contain `root_secret_key`.

use toml::de::Error;
use ullage_model::parse_error::{is_field_name, redact};

/// Describes an error in `source`: the line, the column, the cause and the setting.
pub fn describe(error: &Error, source: &str) -> String {
    let Some((before, after)) = error.span().and_then(|span| source.split_at_checked(span.start)) else {
        return cause(error);
    };
    let line_start = before.rsplit('\n').next().unwrap_or_default();
    let (line, column) = (before.matches('\n').count() + 1, line_start.chars().count() + 1);
    // A syntax error carries no key, so it is taken from the start of the line.
    let assigned = line_start.split_once('=').map(|(key, _)| key.trim());
    let duplicate = after.split('=').next().map(str::trim);
    let duplicate = duplicate.filter(|_| error.message().starts_with("duplicate key"));
    let setting = setting(error).or_else(|| assigned.or(duplicate).map(str::to_owned));
    format!("line {line}, column {column}: {}", with_setting(error, setting))
}

/// Describes an error that has no position: the cause and the setting.
pub fn cause(error: &Error) -> String {
    with_setting(error, setting(error))
}

fn with_setting(error: &Error, setting: Option<String>) -> String {
    let cause = redact(error.message());
    match setting.filter(|name| name.split('.').all(is_field_name)) {
        Some(name) => format!("{cause} in `{name}`"),
        None => cause,
    }
}

/// The dotted path of the setting, which the parser only reveals in the last line of an error without input.
fn setting(error: &Error) -> Option<String> {
    let mut error = error.clone();
    error.set_input(None);
    let text = error.to_string();
    let path = text.strip_prefix(error.message())?.trim().strip_prefix("in `")?;
    Some(path.trim_end_matches('`').to_owned())
}
