//! `ullage gateway`.

use super::Common;
use super::layers::{invalid_settings, load, overrides_from};
use std::path::PathBuf;
use toml::Value;
use ullage_gateway::config::GatewayConfig;
use ullage_node::secrets::secret;
use ullage_node::services::root_keys::RootKeyFiles;
use ullage_node::services::{addresses, gateway};
use ullage_node::{BadConfiguration, missing_setting};
use ullage_settings::Flags;

/// Options of `ullage gateway`.
#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    common: Common,
    #[command(flatten)]
    flags: Flags<GatewayConfig>,
    /// File with the access key of the root user; reloaded when it changes [default: none].
    #[arg(long, value_name = "FILE", env = "ULLAGE_ROOT_ACCESS_KEY_FILE")]
    root_access_key_file: Option<PathBuf>,
    /// File with the secret key of the root user; reloaded when it changes [default: none].
    #[arg(long, value_name = "FILE", env = "ULLAGE_ROOT_SECRET_KEY_FILE")]
    root_secret_key_file: Option<PathBuf>,
}

impl Options {
    /// Loads and validates the effective settings.
    fn settings(&self) -> anyhow::Result<GatewayConfig> {
        let mut values = overrides_from(&self.flags)?;
        for (name, key_file) in [
            ("root_access_key", &self.root_access_key_file),
            ("root_secret_key", &self.root_secret_key_file),
        ] {
            let key = secret(
                name,
                values.get(name).and_then(Value::as_str),
                key_file.as_deref(),
            )?;
            if let Some(key) = key {
                values.insert(name.to_owned(), Value::String(key));
            }
        }
        let file = self.common.config.as_deref();
        let config: GatewayConfig = load(file, values)?;
        config.check().map_err(|error| invalid_settings(file, &error))?;
        let required = [
            ("metad", !config.metad.is_empty()),
            ("cluster_secret_file", config.cluster_secret_file.is_some()),
            ("kek_file", config.kek_file.is_some()),
            ("root_access_key", config.root_access_key.is_some()),
        ];
        if let Some((name, _)) = required.into_iter().find(|(_, is_given)| !is_given) {
            return Err(missing_setting(file, name).into());
        }
        addresses::check_gateway(&config, &[]).map_err(|error| invalid_settings(file, &error))?;
        Ok(config)
    }
}

/// Runs `ullage gateway`.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let key_files = RootKeyFiles::new(
        options.root_access_key_file.as_deref(),
        options.root_secret_key_file.as_deref(),
    );
    let config = options.settings()?;
    config
        .check_files()
        .map_err(|error| BadConfiguration(error.to_string()))?;
    if options.common.handle_check_config() {
        return Ok(());
    }
    gateway::run(config, key_files)
}

#[cfg(test)]
mod tests {
    use super::Options;
    use crate::service::layers::testing::{flags_of, settings_of};
    use clap::Parser;
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;
    use ullage_gateway::config::GatewayConfig;
    use ullage_gateway::proxies::TrustedProxies;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn every_setting_has_a_flag_and_an_environment_variable() {
        let mut flags = flags_of::<CommandLine>();
        for file_flag in ["root_access_key_file", "root_secret_key_file"] {
            assert!(flags.remove(file_flag));
        }
        assert_eq!(flags, settings_of::<GatewayConfig>());
    }

    #[test]
    fn accepts_human_readable_values() -> anyhow::Result<()> {
        let line = "ullage --metad https://a:1,b:2 --cluster-secret-file s --kek-file k --root-access-key a \
                    --root-secret-key b --upload-memory 1.5GiB --inline-bytes 4KB --listen http://localhost:9100 \
                    --admin-listen 0.0.0.0:9101 --domain https://s3.example.com --insecure";
        for insecure in [&[][..], &["YES"], &["True"], &["1"], &["on"]] {
            let line = line.split_whitespace().chain(insecure.iter().copied());
            let settings = CommandLine::try_parse_from(line)?.options.settings()?;
            assert_eq!((settings.upload_memory, settings.inline_bytes), (3 << 29, 4000));
            assert_eq!(settings.listen.to_string(), "127.0.0.1:9100");
            assert_eq!(settings.metad, ["a:1", "b:2"]);
            assert_eq!(settings.domain, ["s3.example.com"]);
            assert!(settings.insecure);
        }
        let wildcard = line.replace("http://localhost:9100", ":9000");
        let more = " --trusted-proxies 10.0.0.0/8,::1 --shutdown-delay-s 5s --shutdown-grace-s 2min";
        let extended = wildcard + more;
        let settings = CommandLine::try_parse_from(extended.split_whitespace())?
            .options
            .settings()?;
        assert_eq!(settings.listen.to_string(), "[::]:9000");
        assert_eq!(
            settings.trusted_proxies,
            TrustedProxies::parse(&["10.0.0.0/8", "::1"]).expect("networks")
        );
        assert_eq!((settings.shutdown_delay_s, settings.shutdown_grace_s), (5, 120));
        let secure_only = CommandLine::try_parse_from(line.split_whitespace().chain(["No"]))?;
        let refused = secure_only
            .options
            .settings()
            .expect_err("plain HTTP on a non-loopback address must be rejected");
        assert!(refused.to_string().contains("admin_listen"), "{refused}");
        assert!(super::addresses::check_address("metad", "a:1;b:1").is_err());
        for (flag, value, expected) in [
            ("--metad", "http://a:1", "TLS"),
            ("--listen", "https://127.0.0.1:9000", "plain HTTP"),
            ("--upload-memory", "1,5GiB", "1,5GiB"),
        ] {
            let line = ["ullage", flag, value];
            let refused = match CommandLine::try_parse_from(line) {
                Ok(line) => line.options.settings().expect_err(value).to_string(),
                Err(refused) => refused.to_string(),
            };
            assert!(refused.contains(expected), "{refused}");
        }
        Ok(())
    }

    #[test]
    fn reads_secrets_from_files_and_names_invalid_settings() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let (file, key) = (directory.path().join("g.toml"), directory.path().join("key"));
        let text = "data = \"d\"\nmetad = [\"a:1\"]\ncluster_secret_file = \"s\"\nkek_file = \"k\"\n";
        std::fs::write(&file, format!("{text}root_access_key = \"AK\"\n"))?;
        std::fs::write(&key, "hush\n")?;
        std::fs::set_permissions(&key, Permissions::from_mode(0o600))?;
        let file = file.to_string_lossy().into_owned();
        let key = key.to_string_lossy().into_owned();
        let line = ["ullage", "--config", &file, "--root-secret-key-file", &key];
        let settings = CommandLine::parse_from(line).options.settings()?;
        assert_eq!(settings.root_access_key.as_deref(), Some("AK"));
        assert_eq!(
            settings.root_secret_key.as_ref().map(|key| key.expose()),
            Some("hush")
        );
        let line = [
            "ullage",
            "--config",
            &file,
            "--metad",
            "b:2,c:3",
            "--root-secret-key",
            "x",
        ];
        assert_eq!(
            CommandLine::parse_from(line).options.settings()?.metad,
            ["b:2", "c:3"]
        );
        for (flag, value, expected) in [
            ("--listen", "0.0.0.0:9000", "listen"),
            ("--upload-memory", "1", "upload_memory"),
            ("--region", "", "region"),
            ("--tls-key-file", "k", "tls_cert_file"),
            ("--trusted-proxies", "proxy-1", "proxy-1"),
        ] {
            let line = [&line[..], &[flag, value]].concat();
            let refused = CommandLine::parse_from(line).options.settings();
            let refused = refused.expect_err("an invalid setting was accepted").to_string();
            assert!(refused.contains(expected) && refused.contains(&file), "{refused}");
        }
        Ok(())
    }
}
