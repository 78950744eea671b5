//! Tests one declaration that has most kinds of settings, as a file, as flags and as help text.

use crate::format::{Count, Directory, Milliseconds, Rate, Section, Size, Switch, TlsAddresses};
use crate::{Declared as _, Flags};
use clap::{Args as _, Command, FromArgMatches as _};
use std::path::PathBuf;

crate::settings! {
    #[derive(Debug, PartialEq, Eq)]
    struct Config {
        /// Data directory.
        #[setting(Directory, required)]
        pub data: PathBuf,
        /// Memory for
        /// the cache.
        ///
        /// See [tuning](tuning.md).
        #[setting(Size, standalone)]
        pub cache_bytes: u64 = 64 << 20,
        /// Upload limit.
        #[setting(Rate, shown_default = "no limit")]
        pub upload_rate: u64,
        /// Other nodes.
        #[setting(TlsAddresses)]
        pub peers: Vec<String>,
        /// Allows plain HTTP.
        #[setting(Switch)]
        pub insecure: bool = false,
        /// Replication.
        #[setting(Section)]
        pub raft: Raft,
    }
    internal {
        pub epoch: u32,
    }
}

crate::settings! {
    #[derive(Debug, PartialEq, Eq)]
    struct Raft {
        /// Heartbeat interval.
        #[setting(Milliseconds)]
        pub heartbeat_ms: u64 = 2000,
        /// Voters.
        #[setting(Count)]
        pub voters: Option<u32>,
    }
}

fn command() -> Command {
    Flags::<Config>::augment_args(Command::new("service"))
}

#[test]
fn file_overrides_only_the_defaults_that_it_sets() {
    let config: Config = toml::from_str("data = 'd'\nupload_rate = '8Mbit/s'\nraft.voters = 3").unwrap();
    let expected = Config {
        data: "d".into(),
        cache_bytes: 64 << 20,
        upload_rate: 1_000_000,
        peers: Vec::new(),
        insecure: false,
        raft: Raft {
            heartbeat_ms: 2000,
            voters: Some(3),
        },
        epoch: 0,
    };
    assert_eq!(config, expected);
}

#[test]
fn errors_name_the_cause_and_point_at_the_key_or_value() {
    let unknown = "unknown field `speed`, expected one of `heartbeat_ms`, `voters`";
    for (text, message, at) in [
        ("[raft]\nspeed = 1", unknown, "speed"),
        ("epoch = 1", "unknown field `epoch`", "epoch"),
        (
            "cache_bytes = 'much'",
            "\"much\" is not a valid size unit",
            "'much'",
        ),
        ("peers = ['a:1', 7]", "invalid type: integer", "7"),
    ] {
        let error = toml::from_str::<Config>(text).unwrap_err();
        assert!(error.message().starts_with(message), "{error}");
        assert_eq!(&text[error.span().unwrap()], at);
    }
    let error = toml::from_str::<Config>("").unwrap_err();
    assert_eq!(error.message(), "missing field `data`");
}

#[test]
fn only_flags_that_were_given_become_values() {
    let line = "service --peers a:1,b:2 --peers c:3 --raft-heartbeat-ms 0.5s --insecure";
    let matches = command().get_matches_from(line.split(' '));
    let flags = Flags::<Config>::from_arg_matches(&matches).unwrap();
    let expected = "peers = ['a:1', 'b:2', 'c:3']\ninsecure = true\nraft.heartbeat_ms = 500";
    assert_eq!(
        flags.to_table().unwrap(),
        expected.parse::<toml::Table>().unwrap()
    );
}

#[test]
fn help_has_the_first_paragraph_and_the_default_with_a_unit() {
    let command = command();
    for (id, variable, help) in [
        ("data", "ULLAGE_DATA", "Data directory [required]"),
        (
            "cache_bytes",
            "ULLAGE_CACHE_BYTES",
            "Memory for the cache [default: 64MiB]",
        ),
        (
            "upload_rate",
            "ULLAGE_UPLOAD_RATE",
            "Upload limit [default: no limit]",
        ),
        (
            "raft.heartbeat_ms",
            "ULLAGE_RAFT_HEARTBEAT_MS",
            "Heartbeat interval [default: 2s]",
        ),
    ] {
        let flag = command
            .get_arguments()
            .find(|flag| flag.get_id().as_str() == id)
            .unwrap();
        assert_eq!(flag.get_env().unwrap().to_str(), Some(variable));
        assert_eq!(flag.get_help().unwrap().to_string(), help);
    }
    let description = Config::settings()[1].description();
    assert_eq!(description, "Memory for the cache. See [tuning](tuning.md).");
}
