//! Layered settings: values from the environment and flags override those in a TOML file. clap has already
//! given flags precedence over the environment.

use serde::de::DeserializeOwned;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use toml::{Table, Value};
use ullage_node::{BadConfiguration, missing_setting, text_file, toml_file};
use ullage_settings::{Declared, Flags};

/// Returns the settings that were set by flags and environment variables.
///
/// # Errors
/// `BadConfiguration` if TOML cannot represent a value.
pub fn overrides_from<C: Declared>(flags: &Flags<C>) -> Result<Table, BadConfiguration> {
    let table = flags.to_table();
    table.map_err(|error| BadConfiguration(format!("a flag's value is invalid or out of range: {error}")))
}

/// Returns the settings in `file`, each replaced by the value in `overrides` if there is one.
///
/// # Errors
/// `BadConfiguration`, naming the file and the setting.
pub fn load<C: Declared + DeserializeOwned>(file: Option<&Path>, overrides: Table) -> anyhow::Result<C> {
    deserialize(file, merge::<C>(file, overrides)?)
}

/// The first step of [`load`]: validates `file`, and applies `overrides` to its values.
///
/// # Errors
/// `BadConfiguration`, naming the file and the position in it.
pub fn merge<C: Declared + DeserializeOwned>(
    file: Option<&Path>,
    overrides: Table,
) -> Result<Table, BadConfiguration> {
    let mut table = file.map(read::<C>).transpose()?.unwrap_or_default();
    apply_overrides(&mut table, overrides);
    Ok(table)
}

/// The second step of [`load`]. `file` is used only in error messages.
///
/// # Errors
/// `BadConfiguration`, naming the setting.
pub fn deserialize<C: DeserializeOwned>(file: Option<&Path>, table: Table) -> anyhow::Result<C> {
    C::deserialize(table).map_err(|error| explain(file, &error).into())
}

/// Reads a file that must contain only valid settings of `C`, but may omit required ones.
fn read<C: DeserializeOwned>(file: &Path) -> Result<Table, BadConfiguration> {
    let invalid_file = |error: String| BadConfiguration(format!("--config {}: {error}", file.display()));
    let text = text_file::read(file).map_err(|error| invalid_file(error.to_string()))?;
    // Validate the file now, because only errors from parsing the text have a position. Missing settings are
    // tolerated: a flag or variable may supply them.
    if let Err(error) = toml::from_str::<C>(&text)
        && missing_field(&error).is_none()
    {
        return Err(invalid_file(toml_file::describe(&error, &text)));
    }
    toml::from_str(&text).map_err(|error| invalid_file(toml_file::describe(&error, &text)))
}

fn apply_overrides(table: &mut Table, overrides: Table) {
    for (name, value) in overrides {
        match (table.get_mut(&name), value) {
            (Some(Value::Table(below)), Value::Table(above)) => apply_overrides(below, above),
            (_, value) => {
                table.insert(name, value);
            }
        }
    }
}

/// Returns the name of the missing setting, if that is what `error` reports.
fn missing_field(error: &toml::de::Error) -> Option<&str> {
    let rest = error.message().strip_prefix("missing field `")?;
    Some(rest.split('`').next().unwrap_or(rest))
}

fn explain(file: Option<&Path>, error: &toml::de::Error) -> BadConfiguration {
    let message = toml_file::cause(error);
    match (missing_field(error), file) {
        // A top-level setting is missing. For nested tables such as devices, the message already names the
        // location.
        (Some(name), file) if message == error.message() => missing_setting(file, name),
        (_, Some(file)) => {
            BadConfiguration(format!("{message} (settings were read from {})", file.display()))
        }
        (_, None) => BadConfiguration(message),
    }
}

/// Rejects settings from a pipe, for a process that replaces itself when a preview ends. It would then read an empty file, and
/// continue with the defaults.
pub fn check_restartable(file: Option<&Path>) -> Result<(), BadConfiguration> {
    match file.filter(|file| file.metadata().is_ok_and(|it| it.file_type().is_fifo())) {
        Some(pipe) => Err(BadConfiguration(format!(
            "--config {}: a restore reads its settings again when it is accepted, but this is a pipe. Save them in a file",
            pipe.display()
        ))),
        None => Ok(()),
    }
}

/// Wraps a service's validation error, and names the file that the settings may have come from.
pub fn invalid_settings(file: Option<&Path>, reason: &dyn std::fmt::Display) -> BadConfiguration {
    BadConfiguration(match file {
        Some(file) => format!("{reason} (settings were also read from {})", file.display()),
        None => reason.to_string(),
    })
}

#[cfg(test)]
pub mod testing {
    //! Helpers for checking that a subcommand's flags match its service's settings.

    use clap::CommandFactory;
    use serde::de::DeserializeOwned;
    use std::collections::BTreeSet;

    /// Returns the top-level setting names of `C`, taken from its error message for an unknown key.
    pub fn settings_of<C: DeserializeOwned>() -> BTreeSet<String> {
        let refused = toml::from_str::<C>("no_such_setting = 1\n").err();
        let message = refused
            .map(|error| error.message().to_owned())
            .unwrap_or_default();
        let (_, list) = message.split_once("expected").unwrap_or_default();
        let names = list.split('`').skip(1).step_by(2);
        names.map(str::to_owned).collect()
    }

    /// Returns the setting name for each flag of `L`, and asserts that each flag has help text and an
    /// environment variable.
    pub fn flags_of<L: CommandFactory>() -> BTreeSet<String> {
        let command = L::command();
        let flags = command.get_arguments().filter(|flag| {
            let name = flag.get_id().as_str();
            ![
                "help",
                "version",
                "config",
                "check_config",
                "show",
                "recover_alone",
                "accept_loss",
            ]
            .contains(&name)
        });
        // The hidden flags are the old names of renamed settings.
        let checked = flags.filter(|flag| !flag.is_hide_set()).map(|flag| {
            let name = flag.get_id().to_string();
            assert!(flag.get_help().is_some(), "{name} has no help");
            let variable = flag.get_env().map(|name| name.to_string_lossy().into_owned());
            let expected = name.to_uppercase().replace('.', "_");
            assert_eq!(variable, Some(format!("ULLAGE_{expected}")));
            name
        });
        checked.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::load;
    use crate::encodings::encodings;
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::PathBuf;
    use toml::Table;
    use ullage_node::secrets::secret;
    use ullage_settings::format::{Directory, List, Milliseconds, Number, Section};
    use ullage_settings::settings;

    settings! {
        #[derive(Debug)]
        struct Config {
            /// A required setting.
            #[setting(Directory, required)]
            pub data: PathBuf,
            /// An optional setting.
            #[setting(Number)]
            pub price: u64,
            /// A table.
            #[setting(Section)]
            pub raft: Raft,
            /// An array of tables.
            #[setting(List)]
            pub device: Vec<Device>,
        }
    }

    settings! {
        #[derive(Debug)]
        struct Raft {
            /// Overridden in a test.
            #[setting(Milliseconds)]
            pub election_ms: u64,
            /// Never overridden.
            #[setting(Milliseconds)]
            pub heartbeat_ms: u64,
        }
    }

    settings! {
        #[derive(Debug)]
        struct Device {
            /// Required in each table.
            #[setting(Directory, required)]
            pub path: PathBuf,
        }
    }

    fn file(text: &str) -> (tempfile::TempDir, PathBuf) {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("settings.toml");
        std::fs::write(&path, text).expect("file");
        (directory, path)
    }

    #[test]
    fn flags_override_the_file_per_setting() {
        let (_directory, path) = file(
            "data = \"d\"\nprice = 1\n[raft]\nelection_ms = 2\nheartbeat_ms = 3\n[[device]]\npath = \"p\"\n",
        );
        let overrides = "price = 7\nraft.election_ms = 8".parse().expect("a table");
        let config: Config = load(Some(&path), overrides).expect("settings");
        assert_eq!((config.data, config.price), (PathBuf::from("d"), 7));
        assert_eq!((config.raft.election_ms, config.raft.heartbeat_ms), (8, 3));
        assert_eq!(config.device[0].path, PathBuf::from("p"));
    }

    #[test]
    fn reads_file_in_any_supported_encoding() {
        let (_directory, path) = file("");
        for (encoding, bytes) in encodings("data = \"Kühe\"\n[raft]\nelection_ms = 2\n") {
            std::fs::write(&path, bytes).expect("file");
            let config: Config = load(Some(&path), Table::new()).expect(encoding);
            assert_eq!(
                (config.data, config.raft.election_ms),
                (PathBuf::from("Kühe"), 2),
                "{encoding}"
            );
        }
        std::fs::write(&path, b"price = 1\ndata = \"K\xfche\"\n").expect("file");
        let refused =
            load::<Config>(Some(&path), Table::new()).expect_err("an unsupported encoding must be rejected");
        let (refused, name) = (refused.to_string(), path.to_string_lossy().into_owned());
        for word in [&name, "line 2", "Windows-1252", "UTF-8"] {
            assert!(refused.contains(word), "{word:?} is missing from: {refused}");
        }
    }

    #[test]
    fn required_setting_may_come_from_a_flag_and_is_named_if_missing() {
        let (_directory, path) = file("price = 1\n");
        let given = "data = 'there'".parse().expect("a table");
        let config: Config = load(Some(&path), given).expect("settings");
        assert_eq!(config.data, PathBuf::from("there"));
        let name = path.to_string_lossy().into_owned();
        let refused = load::<Config>(Some(&path), Table::new()).expect_err("no data");
        assert!(refused.is::<crate::BadConfiguration>());
        let refused = refused.to_string();
        assert!(
            refused.starts_with("the setting `data` is required: specify --data") && refused.contains(&name),
            "{refused}"
        );
        let refused = load::<Config>(None, Table::new()).expect_err("no data");
        assert!(refused.to_string().contains("--config"), "{refused}");
    }

    #[test]
    fn file_errors_name_the_file_setting_and_line() {
        for (text, expected) in [
            (
                "data = \"d\"\nbrightness = 1\n",
                &["brightness", "line 2", "`price`"][..],
            ),
            ("data = \"d\"\n[raft]\nspeed = 1\n", &["speed", "line 3"]),
            ("data = \"d\"\nprice = \"high\"\n", &["price", "line 2"]),
            ("data = \"d\nprice = 1\n", &["line 1"]),
            ("data = \"d\"\n[[device]]\n", &["path", "device"]),
        ] {
            let (_directory, path) = file(text);
            let refused = load::<Config>(Some(&path), Table::new()).expect_err(text);
            let name = path.to_string_lossy().into_owned();
            let message = refused.to_string();
            assert!(refused.is::<crate::BadConfiguration>(), "{message}");
            for word in expected.iter().chain([&name.as_str()]) {
                assert!(message.contains(word), "{word:?} is missing from: {message}");
            }
        }
        let missing_file = load::<Config>(Some("/no/such/file".as_ref()), Table::new());
        assert!(missing_file.is_err_and(|error| error.to_string().contains("/no/such/file")));
    }

    #[test]
    fn secret_must_be_nonempty_private_and_set_only_once() {
        let (_directory, path) = file("hush \n");
        let mode = |mode| std::fs::set_permissions(&path, Permissions::from_mode(mode)).expect("mode");
        mode(0o600);
        let read = secret("root_secret_key", None, Some(&path)).expect("a secret");
        assert_eq!(read.as_deref(), Some("hush"));
        for (encoding, bytes) in encodings("hush\n\n") {
            std::fs::write(&path, bytes).expect("file");
            let read = secret("root_secret_key", None, Some(&path)).expect(encoding);
            assert_eq!(read.as_deref(), Some("hush"), "{encoding}");
        }
        let given = secret("root_secret_key", Some("\u{feff}hush\r\n"), None).expect("a secret");
        assert_eq!(given.as_deref(), Some("hush"));
        assert!(secret("root_secret_key", Some("a"), Some(&path)).is_err());
        assert!(secret("root_secret_key", Some(" "), None).is_err());
        assert!(secret("root_secret_key", None, Some("/no/such/file".as_ref())).is_err());
        mode(0o644);
        let refused = secret("root_secret_key", None, Some(&path))
            .expect_err("a world-readable secret file must be rejected");
        assert!(refused.is::<crate::BadConfiguration>());
        let (refused, name) = (refused.to_string(), path.to_string_lossy());
        assert!(
            refused.starts_with("root_secret_key_file:")
                && refused.contains(&*name)
                && refused.contains("644"),
            "{refused}"
        );
    }
}
