//! `ullage vendor-agent`: runs the agent, or lists its local FAT.

use super::Common;
use super::layers::{invalid_settings, load, overrides_from};
use ullage_node::services::{addresses, vendor_agent};
use ullage_settings::Flags;
use ullage_vendor_agent::Config;

/// Options of `ullage vendor-agent`.
#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    common: Common,
    /// List the copies in the local FAT and exit. If the agent is running, it is queried.
    #[arg(long)]
    show: bool,
    #[command(flatten)]
    flags: Flags<Config>,
}

impl Options {
    /// Loads and validates the effective settings.
    fn settings(&self) -> anyhow::Result<Config> {
        let file = self.common.config.as_deref();
        let config: Config = load(file, overrides_from(&self.flags)?)?;
        config.check().map_err(|error| invalid_settings(file, &error))?;
        addresses::check_agent(&config).map_err(|error| invalid_settings(file, &error))?;
        Ok(config)
    }
}

/// Runs `ullage vendor-agent`.
pub fn run(options: Options) -> anyhow::Result<()> {
    let config = options.settings()?;
    config
        .metrics_token()
        .map_err(|error| crate::BadConfiguration(error.to_string()))?;
    if options.common.handle_check_config() {
        return Ok(());
    }
    if options.show {
        return super::show::show(config);
    }
    vendor_agent::run(config, move || Ok(options.settings()?.device))
}

#[cfg(test)]
mod tests {
    use super::Options;
    use crate::service::layers::testing::{flags_of, settings_of};
    use clap::Parser;
    use std::path::PathBuf;
    use ullage_vendor_agent::{Config, KeepFree};

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn every_setting_has_a_flag_and_an_environment_variable() {
        assert_eq!(flags_of::<CommandLine>(), settings_of::<Config>());
    }

    #[test]
    fn device_flags_replace_the_devices_in_the_file() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("agent.toml");
        std::fs::write(
            &file,
            "data = \"d\"\nname = \"v\"\nmetad = [\"a:1\"]\n[[device]]\npath = \"/p\"\ncapacity = 1000000000\n",
        )?;
        let file = file.to_string_lossy().into_owned();
        let line = ["ullage", "--config", &file];
        let settings = CommandLine::parse_from(line).options.settings()?;
        assert_eq!(settings.device[0].path, PathBuf::from("/p"));
        let flags = [
            "--device",
            "/q,capacity=2000000000,keep_free=10%,class=hdd",
            "--device",
            "/r",
        ];
        let settings = CommandLine::parse_from([&line[..], &flags].concat())
            .options
            .settings()?;
        let [q, r] = &settings.device[..] else {
            panic!("{:?}", settings.device);
        };
        assert_eq!((q.capacity, q.class.as_str()), (2_000_000_000, "hdd"));
        assert_eq!((r.capacity, r.class.as_str()), (0, "ssd"));
        assert_eq!(
            (q.keep_free, r.keep_free),
            (KeepFree::Share(100_000), KeepFree::Default)
        );
        Ok(())
    }

    #[test]
    fn accepts_human_readable_values() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("agent.toml");
        let text = "data = \"d\"\nname = \"v\"\nmetad = [\"https://a:1\"]\nlost_after_s = \"2 min\"\nscrub_rate = \"16MiB\"\n\
                    [[device]]\npath = \"/p\"\ncapacity = \"1.5 TB\"\n";
        std::fs::write(&file, text)?;
        let file = file.to_string_lossy().into_owned();
        let settings = CommandLine::parse_from(["ullage", "--config", &file])
            .options
            .settings()?;
        assert_eq!(settings.device[0].capacity, 1_500_000_000_000);
        assert_eq!(
            (settings.lost_after_s, settings.scrub_rate),
            (120, Some(16 << 20))
        );
        assert_eq!(settings.metad, ["a:1"]);
        let flags = [
            "--device",
            "/q, capacity=2 GiB, class=hdd",
            "--scrub-pause-s",
            "1h30m",
            "--index-memory",
            "0.1GB",
        ];
        let settings = CommandLine::parse_from(["ullage", "--config", &file].iter().chain(&flags));
        let settings = settings.options.settings()?;
        assert_eq!(
            (settings.device[0].capacity, settings.device[0].class.as_str()),
            (2 << 30, "hdd")
        );
        assert_eq!(
            (settings.scrub_pause_s, settings.index_memory),
            (5400, 100_000_000)
        );
        Ok(())
    }
}
