//! `ullage metad`.

use super::layers::{invalid_settings, load, overrides_from};
use super::{Common, recover};
use ullage_metad::config::{MetadFile, Surroundings};
use ullage_node::backups;
use ullage_node::services::{addresses, metad};
use ullage_settings::Flags;

/// Options of `ullage metad`.
#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    common: Common,
    #[command(flatten)]
    recovery: recover::RecoveryFlags,
    #[command(flatten)]
    flags: Flags<MetadFile>,
}

impl Options {
    /// Loads and validates the effective settings.
    fn settings(&self) -> anyhow::Result<MetadFile> {
        let file = self.common.config.as_deref();
        let settings: MetadFile = load(file, overrides_from(&self.flags)?)?;
        settings.check().map_err(|error| invalid_settings(file, &error))?;
        addresses::check_metad(&settings).map_err(|error| invalid_settings(file, &error))?;
        backups::source::from_settings(&settings)?;
        Ok(settings)
    }
}

/// Runs `ullage metad`.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let settings = options.settings()?;
    settings
        .metrics_token()
        .map_err(|error| crate::BadConfiguration(error.to_string()))?;
    if options.common.handle_check_config() {
        return Ok(());
    }
    if options.recovery.recover_alone {
        return recover::run(&settings, &Surroundings::default(), options.recovery.accept_loss);
    }
    metad::run(settings)
}

#[cfg(test)]
mod tests {
    use super::Options;
    use crate::service::layers::testing::{flags_of, settings_of};
    use clap::Parser;
    use std::collections::BTreeSet;
    use ullage_metad::config::{MetadFile, RaftSection, VendorsSection};

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn every_setting_has_a_flag_and_an_environment_variable() {
        let mut settings = settings_of::<MetadFile>();
        for (section, section_settings) in [
            ("raft", settings_of::<RaftSection>()),
            ("vendors", settings_of::<VendorsSection>()),
        ] {
            assert!(settings.remove(section));
            settings.extend(section_settings.iter().map(|name| format!("{section}.{name}")));
        }
        let flags: BTreeSet<String> = flags_of::<CommandLine>();
        assert_eq!(flags, settings);
    }

    #[test]
    fn timing_flags_override_the_file_individually() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("metad.toml");
        let text = "data = \"d\"\nadvertise = \"m:9310\"\npeers = [\"m:9310\"]\ncluster_secret_file = \"s\"\n\
                    [raft]\nheartbeat_ms = 100\nelection_max_ms = 1000\n";
        std::fs::write(&file, text)?;
        let file = file.to_string_lossy().into_owned();
        let line = [
            "ullage",
            "--config",
            &file,
            "--raft-heartbeat-ms",
            "120",
            "--vendors-dead-ms",
            "9000",
        ];
        let settings = CommandLine::parse_from(line).options.settings()?;
        let raft = settings.raft;
        assert_eq!((raft.heartbeat_ms, raft.election_max_ms), (Some(120), Some(1000)));
        assert_eq!(settings.vendors.dead_ms, Some(9000));
        let line = [
            "ullage",
            "--config",
            &file,
            "--raft-heartbeat-ms",
            "0.12 s",
            "--raft-keep-log-bytes",
            "2GiB",
        ];
        let settings = CommandLine::parse_from(line).options.settings()?;
        assert_eq!(settings.raft.heartbeat_ms, Some(120));
        assert_eq!(settings.raft.keep_log_bytes, Some(2 << 30));
        let line = ["ullage", "--config", &file, "--raft-heartbeat-ms", "400"];
        let refused = CommandLine::parse_from(line)
            .options
            .settings()
            .expect_err("a heartbeat interval that is too long must be rejected");
        assert!(refused.to_string().contains("raft.heartbeat_ms"), "{refused}");
        Ok(())
    }
}
