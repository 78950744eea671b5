//! `ullage standalone`: its flags and its banner.

use crate::service::layers::{check_restartable, deserialize, invalid_settings, merge, overrides_from};
use crate::service::recover;
use crate::{banner, escape, mistakes};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use ullage_node::BadConfiguration;
use ullage_node::credentials::Credentials;
use ullage_node::server::preset::{self, Notice};
use ullage_node::standalone;
use ullage_node::standalone::settings::Settings;
use ullage_settings::Flags;

/// Options of `ullage standalone`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// TOML file with settings named like these flags (`device_capacity = "1GB"`). Environment variables and
    /// flags override it [default: none].
    #[arg(long, value_name = "FILE", env = "ULLAGE_CONFIG")]
    config: Option<PathBuf>,
    /// Recover damaged or rolled-back metadata from what is still readable, and exit. Later writes are lost, and their chunks are
    /// quarantined.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    flags: Flags<Settings>,
}

impl Options {
    /// Applies flags and environment variables over the file, fills in defaults, and validates the result.
    fn settings(&self) -> anyhow::Result<Settings> {
        let file = self.config.as_deref();
        let table = merge::<Settings>(file, overrides_from(&self.flags)?)?;
        if !table.contains_key("data") {
            return Err(missing_data(file).into());
        }
        let settings: Settings = deserialize(file, table)?;
        settings.check().map_err(|error| invalid_settings(file, &error))?;
        if settings.metad.restore_from.is_some() {
            check_restartable(file)?;
        }
        Ok(settings)
    }
}

/// Runs `ullage standalone`.
pub fn run(options: &Options) -> anyhow::Result<()> {
    mistakes::check_unused_variables::<Options, crate::node::Options>()?;
    let settings = Arc::new(options.settings()?);
    standalone::check(&settings)?;
    if options.accept_loss {
        let root = &settings.store.data;
        recover::accept(&root.join("metad"), &standalone::surroundings(root), None)?;
        println!("Start the store again without --accept-loss.");
        return Ok(());
    }
    preset::run(&settings, &|notice| match notice {
        Notice::Created => print_kek_notice(&settings),
        Notice::Serving { root_keys, s3, admin } => print_banner(&settings, root_keys, s3, admin),
    })
}

fn missing_data(file: Option<&Path>) -> BadConfiguration {
    BadConfiguration(match file {
        Some(file) => format!(
            "the setting `data` is required: specify --data DIR, or set it in {}",
            file.display()
        ),
        None => "the setting `data` is required: specify --data DIR".to_owned(),
    })
}

fn print_kek_notice(settings: &Settings) {
    let data = settings.store.data.display();
    println!(
        "Created a new store in {data}.\nIts key-encryption key is {data}/kek: without that file, all \
         data in the store is lost.\nKeep a copy of it in a safe place.\n"
    );
}

fn print_banner(settings: &Settings, credentials: &Credentials, s3: SocketAddr, admin: SocketAddr) {
    let Credentials {
        access_key,
        secret_key,
    } = credentials;
    let data = escape::for_shell(&settings.store.data.to_string_lossy());
    let endpoints = banner::urls(s3, settings.gateway.tls_cert_file.as_deref());
    let (s3, endpoints) = (&endpoints[0], endpoints.join("  "));
    let program = crate::program_name();
    let admin = &banner::urls(admin, settings.gateway.admin_tls_cert_file.as_deref())[0];
    println!(
        "S3 endpoint   {endpoints}   (region {})\n\
         admin         {admin}   (/metrics, /health/ready)\n\
         console       {admin}/console/   (sign in with these keys)\n\
         access key    {access_key}\n\
         secret key    {secret_key}\n\n\
         Try:\n  \
         export AWS_ACCESS_KEY_ID={} AWS_SECRET_ACCESS_KEY={} AWS_DEFAULT_REGION={}\n  \
         aws --endpoint-url {s3} s3 mb s3://cellar\n  \
         echo hello | aws --endpoint-url {s3} s3 cp - s3://cellar/hello\n  \
         aws --endpoint-url {s3} s3 ls s3://cellar\n  \
         {program} admin --data {data}",
        settings.gateway.region,
        escape::for_shell(access_key),
        escape::for_shell(secret_key),
        escape::for_shell(&settings.gateway.region),
    );
}

#[cfg(test)]
mod tests {
    use super::{BadConfiguration, Options, Settings};
    use crate::encodings::encodings;
    use clap::Parser;
    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;
    use ullage_gateway::proxies::TrustedProxies;
    use ullage_vendor_agent::KeepFree;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: Options,
    }

    fn resolve(flags: &[&str]) -> anyhow::Result<Settings> {
        CommandLine::parse_from(["ullage"].iter().chain(flags))
            .options
            .settings()
    }

    #[test]
    fn rejects_invalid_settings_and_names_the_flag() {
        assert!(resolve(&["--data", "d"]).is_ok());
        let bad = [
            (&["--vendors", "0"][..], "--vendors"),
            (&["--devices-per-vendor", "99"], "--devices-per-vendor"),
            (&["--copies", "4"], "--copies 4: each copy"),
            (&["--copies", "0"], "--copies 0: must be between"),
            (
                &["--copies", "17", "--vendors", "20"],
                "--copies 17: must be between",
            ),
            (&["--device-capacity", "1000"], "--device-capacity"),
            (&["--listen", "0.0.0.0:9000"], "--listen"),
            (&["--admin-listen", "10.0.0.1:9001"], "--admin-listen"),
        ];
        for (flags, expected) in bad {
            let rejection =
                resolve(&[&["--data", "d"], flags].concat()).expect_err("an invalid setting was accepted");
            assert!(rejection.is::<BadConfiguration>());
            assert!(rejection.to_string().starts_with(expected), "{rejection}");
        }
        for (flags, expected) in [
            (["--upload-memory", "1024"], "upload_memory"),
            (["--inline-bytes", "1000000"], "inline_bytes"),
            (["--lifecycle-day-ms", "1"], "lifecycle_day_ms"),
            (["--region", ""], "region"),
            (["--admin-listen", "127.0.0.1:9000"], "its own port"),
            (["--tls-cert-file", "c"], "tls_key_file"),
            (["--trusted-proxies", "proxy-1"], "proxy-1"),
        ] {
            let rejection = resolve(&[&["--data", "d"], &flags[..]].concat())
                .expect_err("an invalid setting was accepted");
            assert!(rejection.to_string().contains(expected), "{rejection}");
        }
        assert!(resolve(&["--data", "d", "--listen", "0.0.0.0:9000", "--insecure"]).is_ok());
        let with_tls = [
            "--data",
            "d",
            "--listen",
            ":9000",
            "--tls-cert-file",
            "c",
            "--tls-key-file",
            "k",
        ];
        assert!(resolve(&with_tls).is_ok());
        assert!(resolve(&[]).is_err_and(|error| error.to_string().contains("--data")));
    }

    #[test]
    fn flags_override_the_file_and_file_errors_name_the_key_and_path() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("store.toml");
        let path = file.to_string_lossy().into_owned();
        std::fs::write(&file, "data = \"there\"\nvendors = 5\ncopies = 3\n")?;
        let settings = resolve(&["--config", &path, "--copies", "1"])?;
        assert_eq!(
            (settings.store.vendors, settings.store.copies),
            (Some(5), Some(1))
        );
        assert_eq!(settings.store.data.to_str(), Some("there"));
        for (text, key) in [
            ("data = \"d\"\nbrightness = 11\n", "brightness"),
            ("data = [1]\n", "data"),
            ("vendors = 3\n", "data"),
            ("data = \"d\"\nvendors = 0\n", "--vendors"),
        ] {
            std::fs::write(&file, text)?;
            let refused = resolve(&["--config", &path])
                .expect_err("an invalid file was accepted")
                .to_string();
            assert!(refused.contains(key) && refused.contains(&path), "{refused}");
        }
        Ok(())
    }

    #[test]
    fn only_a_restore_rejects_settings_from_a_pipe() -> anyhow::Result<()> {
        for (text, is_rejected) in [
            ("data = 'd'", false),
            ("data = 'd'\nrestore_from = 'vendors'", true),
        ] {
            let (reader, mut writer) = std::io::pipe()?;
            writer.write_all(text.as_bytes())?;
            drop(writer);
            let path = format!("/proc/self/fd/{}", reader.as_raw_fd());
            match resolve(&["--config", &path]) {
                Ok(_) => assert!(!is_rejected),
                Err(error) => assert!(is_rejected && error.to_string().contains("is a pipe"), "{error}"),
            }
        }
        Ok(())
    }

    #[test]
    fn accepts_any_supported_encoding_and_human_readable_values() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("store.toml");
        let path = file.to_string_lossy().into_owned();
        let text = "data = \"d\"\ndevice_capacity = \"2 GiB\"\nlisten = \"http://localhost:9100\"\n\
                    domain = \"https://s3.example.com\"\nupload_memory = 1073741824\n";
        for (encoding, bytes) in encodings(text) {
            std::fs::write(&file, bytes)?;
            let settings = resolve(&["--config", &path])?;
            assert_eq!(settings.store.device_capacity, Some(2 << 30), "{encoding}");
            assert_eq!(settings.gateway.upload_memory, 1 << 30);
            assert_eq!(settings.gateway.listen.to_string(), "127.0.0.1:9100");
            assert_eq!(settings.gateway.domain, ["s3.example.com"]);
        }
        let text = "data = \"d\"\ntrusted_proxies = [\"10.0.0.0/8\"]\nshutdown_delay_s = \"5s\"\n";
        std::fs::write(&file, text)?;
        let settings = resolve(&["--config", &path, "--shutdown-grace-s", "2min"])?;
        assert_eq!(
            settings.gateway.trusted_proxies,
            TrustedProxies::parse(&["10.0.0.0/8"]).expect("a network")
        );
        let shutdown_timing = (
            settings.gateway.shutdown_delay_s,
            settings.gateway.shutdown_grace_s,
        );
        assert_eq!(shutdown_timing, (5, 120));
        let flags = [
            "--data",
            "d",
            "--device-capacity",
            "10GB",
            "--inline-bytes",
            "4 KiB",
        ];
        let settings = resolve(&[&flags[..], &["--domain", "*.example.com", "--insecure", "No"]].concat())?;
        assert_eq!(settings.store.device_capacity, Some(10_000_000_000));
        assert_eq!(settings.gateway.inline_bytes, 4096);
        assert_eq!(settings.gateway.domain, ["example.com"]);
        Ok(())
    }

    #[test]
    fn shared_settings_reach_their_services_and_others_are_rejected() -> anyhow::Result<()> {
        let flags = "--data d --keep-free 1GiB --website-domain web.test --lifecycle-day-ms 10s";
        let settings = resolve(&flags.split(' ').collect::<Vec<_>>())?;
        assert_eq!(settings.device.keep_free, KeepFree::Bytes(1 << 30));
        assert_eq!(settings.gateway.website_domain, ["web.test"]);
        assert_eq!(settings.metad.lifecycle_day_ms, Some(10_000));
        assert_eq!(settings.gateway.data, None);
        assert!(CommandLine::try_parse_from(["ullage", "--kek-file", "k"]).is_err());
        assert!(toml::from_str::<Settings>("data = 'd'\nkek_file = 'k'").is_err());
        Ok(())
    }
}
