//! `ullage gateway`.

use super::layers::{check_address, load, missing, refused, secret};
use super::root_keys::RootKeyFiles;
use super::{Common, signals};
use crate::{BadConfiguration, process_metrics};
use anyhow::Context as _;
use clap::builder::BoolishValueParser;
use serde::Serialize;
use std::net::SocketAddr;
use std::path::PathBuf;
use ullage_gateway::config::{GatewayConfig, listener};
use ullage_gateway::error::Error;
use ullage_model::units::{parse_bytes, parse_seconds};

/// Options of `ullage gateway`: its settings, all of them optional here so that they can be laid over the file's.
#[derive(Debug, Default, clap::Args, Serialize)]
pub struct Options {
    #[command(flatten)]
    #[serde(skip)]
    common: Common,
    /// Directory in which the gateway keeps who it is: started again after a crash, it gets its room back at once.
    #[arg(long, value_name = "DIR", env = "ULLAGE_DATA")]
    data: Option<PathBuf>,
    /// Address of the S3 endpoint; `:9000` is every address of this machine [default: 127.0.0.1:9000].
    #[arg(long, value_name = "ADDRESS", value_parser = listener, env = "ULLAGE_LISTEN")]
    listen: Option<SocketAddr>,
    /// Address of the admin API, health and metrics [default: 127.0.0.1:9001].
    #[arg(long, value_name = "ADDRESS", value_parser = listener, env = "ULLAGE_ADMIN_LISTEN")]
    admin_listen: Option<SocketAddr>,
    /// Address at which outbound-only vendors connect, under mutual TLS; the usual port is 9330 [default: none].
    #[arg(long, value_name = "ADDRESS", value_parser = listener, env = "ULLAGE_VENDOR_LISTEN")]
    vendor_listen: Option<SocketAddr>,
    /// HOST:PORT where vendors reach this gateway, if that is not --vendor-listen. Each gateway needs its own.
    #[arg(long, value_name = "ADDRESS", env = "ULLAGE_VENDOR_ADVERTISE")]
    vendor_advertise: Option<String>,
    /// Addresses of the metadata nodes, HOST:PORT separated by commas.
    #[arg(long, value_name = "ADDRESSES", env = "ULLAGE_METAD", value_delimiter = ',')]
    metad: Option<Vec<String>>,
    /// File with the cluster secret, as `ullage keygen` makes it.
    #[arg(long, value_name = "FILE", env = "ULLAGE_CLUSTER_SECRET_FILE")]
    cluster_secret_file: Option<PathBuf>,
    /// File with the key-encryption key, as `ullage keygen` makes it: without it, what is stored is lost.
    #[arg(long, value_name = "FILE", env = "ULLAGE_KEK_FILE")]
    kek_file: Option<PathBuf>,
    /// Region that clients sign for [default: us-east-1].
    #[arg(long, value_name = "NAME", env = "ULLAGE_REGION")]
    region: Option<String>,
    /// Domain for virtual-host style: BUCKET.DOMAIN.
    #[arg(long, value_name = "DOMAIN", env = "ULLAGE_DOMAIN")]
    domain: Option<String>,
    /// Domain under which buckets are served as websites: BUCKET.DOMAIN.
    #[arg(long, value_name = "DOMAIN", env = "ULLAGE_WEBSITE_DOMAIN")]
    website_domain: Option<String>,
    /// How long records of access logs are gathered before they are written to their buckets [default: 300s].
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, env = "ULLAGE_ACCESS_LOG_INTERVAL_S")]
    access_log_interval_s: Option<u64>,
    /// Access key of the root user.
    #[arg(long, value_name = "KEY", env = "ULLAGE_ROOT_ACCESS_KEY")]
    root_access_key: Option<String>,
    /// File with the access key of the root user; reloaded when it changes.
    #[arg(long, value_name = "FILE", env = "ULLAGE_ROOT_ACCESS_KEY_FILE")]
    #[serde(skip)]
    root_access_key_file: Option<PathBuf>,
    /// Secret key of the root user. Other users of the machine see flags: prefer a file or the environment.
    #[arg(
        long,
        value_name = "KEY",
        env = "ULLAGE_ROOT_SECRET_KEY",
        hide_env_values = true
    )]
    root_secret_key: Option<String>,
    /// File with the secret key of the root user; reloaded when it changes.
    #[arg(long, value_name = "FILE", env = "ULLAGE_ROOT_SECRET_KEY_FILE")]
    #[serde(skip)]
    root_secret_key_file: Option<PathBuf>,
    /// Longest object kept in the FAT itself; 0 = none. May only lower the cluster's setting.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_INLINE_BYTES")]
    inline_bytes: Option<u64>,
    /// Memory for bodies being uploaded; beyond it, uploads are told to slow down.
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "ULLAGE_UPLOAD_MEMORY")]
    upload_memory: Option<u64>,
    /// Whether S3 takes Signature Version 2, which older clients and boto3's presigned URLs have, beside Version 4
    /// [default: true].
    #[arg(long, value_name = "BOOL", env = "ULLAGE_SIGNATURE_V2", value_parser = BoolishValueParser::new())]
    signature_v2: Option<bool>,
    /// URLs of the OpenID Connect issuers whose ID tokens STS takes, and whose keys it may fetch.
    #[arg(
        long,
        value_name = "URL,...",
        env = "ULLAGE_OIDC_ISSUERS",
        value_delimiter = ','
    )]
    oidc_issuers: Option<Vec<String>>,
    /// File with CA certificates (PEM) that are trusted for OpenID Connect issuers, in addition to the system's.
    #[arg(long, value_name = "FILE", env = "ULLAGE_OIDC_CA_FILE")]
    oidc_ca_file: Option<PathBuf>,
    /// File with a JWT that is sent as a bearer token when the keys of its own issuer are fetched, as Kubernetes requires.
    #[arg(long, value_name = "FILE", env = "ULLAGE_OIDC_TOKEN_FILE")]
    oidc_token_file: Option<PathBuf>,
    /// Whether /metrics/buckets on the admin port tells what each bucket holds, without keys, to whoever reaches it [default: false].
    #[arg(long, value_name = "BOOL", env = "ULLAGE_METRICS_BUCKETS", value_parser = BoolishValueParser::new())]
    metrics_buckets: Option<bool>,
    /// File with the certificate to serve S3 under, and those it hangs from, as PEM. Replace it whenever you like.
    #[arg(long, value_name = "FILE", env = "ULLAGE_TLS_CERT_FILE")]
    tls_cert_file: Option<PathBuf>,
    /// File with the certificate's private key, as PEM.
    #[arg(long, value_name = "FILE", env = "ULLAGE_TLS_KEY_FILE")]
    tls_key_file: Option<PathBuf>,
    /// Addresses and networks of proxies, separated by commas, whose X-Forwarded-For and X-Forwarded-Proto are believed.
    #[arg(
        long,
        value_name = "ADDRESSES",
        env = "ULLAGE_TRUSTED_PROXIES",
        value_delimiter = ','
    )]
    trusted_proxies: Option<Vec<String>>,
    /// How long new connections are still taken after SIGTERM, while /health/ready says no already [default: 0].
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, env = "ULLAGE_SHUTDOWN_DELAY_S")]
    shutdown_delay_s: Option<u64>,
    /// How long requests in progress may go on after that [default: 10s].
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, env = "ULLAGE_SHUTDOWN_GRACE_S")]
    shutdown_grace_s: Option<u64>,
    /// Serve plain HTTP on addresses that other machines reach.
    #[arg(
        long,
        env = "ULLAGE_INSECURE",
        num_args = 0..=1,
        default_missing_value = "true",
        value_parser = BoolishValueParser::new()
    )]
    insecure: Option<bool>,
}

impl Options {
    /// The settings as they hold.
    fn settings(mut self) -> anyhow::Result<GatewayConfig> {
        let (access_key, file) = (
            self.root_access_key.as_deref(),
            self.root_access_key_file.as_deref(),
        );
        self.root_access_key = secret("root_access_key", access_key, file)?;
        let (secret_key, file) = (
            self.root_secret_key.as_deref(),
            self.root_secret_key_file.as_deref(),
        );
        self.root_secret_key = secret("root_secret_key", secret_key, file)?;
        let file = self.common.config.as_deref();
        let config: GatewayConfig = load(file, &self)?;
        config.check().map_err(|error| refused(file, &error))?;
        let given = [
            ("metad", !config.metad.is_empty()),
            ("cluster_secret_file", config.cluster_secret_file.is_some()),
            ("kek_file", config.kek_file.is_some()),
            ("root_access_key", config.root_access_key.is_some()),
        ];
        if let Some((name, _)) = given.into_iter().find(|(_, given)| !given) {
            return Err(missing(file, name).into());
        }
        for address in &config.metad {
            check_address("metad", address).map_err(|error| refused(file, &error))?;
        }
        if !config.vendor_advertise.is_empty() {
            check_address("vendor_advertise", &config.vendor_advertise)
                .map_err(|error| refused(file, &error))?;
        }
        Ok(config)
    }
}

/// Runs `ullage gateway`.
pub fn run(options: Options) -> anyhow::Result<()> {
    let common = options.common.clone();
    let key_files = RootKeyFiles::new(
        options.root_access_key_file.as_deref(),
        options.root_secret_key_file.as_deref(),
    );
    let config = options.settings()?;
    if common.only_checks() {
        return Ok(());
    }
    let root_keys = ullage_gateway::root_keys(&config)?;
    key_files
        .watch(root_keys.clone())
        .context("cannot start the thread that reloads the root keys")?;
    signals::serve(|stop| async move {
        let environment = ullage_gateway::Environment {
            registry: process_metrics::registry("gateway")?,
            root_keys: Some(root_keys),
            ..ullage_gateway::Environment::real()
        };
        ullage_gateway::run(config, environment, stop)
            .await
            .map_err(|error| match error {
                Error::Config(_) | Error::Kek(_) => BadConfiguration(error.to_string()).into(),
                other => anyhow::Error::from(other).context("the gateway ended"),
            })
    })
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
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn every_setting_has_its_flag_and_its_variable() {
        let mut flags = flags_of::<Line>();
        for twin in ["root_access_key_file", "root_secret_key_file"] {
            assert!(flags.remove(twin));
        }
        assert_eq!(flags, settings_of::<GatewayConfig>());
    }

    #[test]
    fn values_are_taken_as_people_write_them() -> anyhow::Result<()> {
        let line = "ullage --metad https://a:1,b:2 --cluster-secret-file s --kek-file k --root-access-key a \
                    --root-secret-key b --upload-memory 1.5GiB --inline-bytes 4KB --listen http://localhost:9100 \
                    --admin-listen 0.0.0.0:9101 --domain https://s3.example.com --insecure";
        for insecure in [&[][..], &["YES"], &["True"], &["1"], &["on"]] {
            let line = line.split_whitespace().chain(insecure.iter().copied());
            let settings = Line::try_parse_from(line)?.options.settings()?;
            assert_eq!((settings.upload_memory, settings.inline_bytes), (3 << 29, 4000));
            assert_eq!(settings.listen.to_string(), "127.0.0.1:9100");
            assert_eq!(settings.metad, ["a:1", "b:2"]);
            assert_eq!(settings.domain.as_deref(), Some("s3.example.com"));
            assert!(settings.insecure);
        }
        let everywhere = line.replace("http://localhost:9100", ":9000");
        let more = " --trusted-proxies 10.0.0.0/8,::1 --shutdown-delay-s 5s --shutdown-grace-s 2min";
        let line_of_more = everywhere + more;
        let settings = Line::try_parse_from(line_of_more.split_whitespace())?
            .options
            .settings()?;
        assert_eq!(settings.listen.to_string(), "[::]:9000");
        assert_eq!(
            settings.trusted_proxies,
            TrustedProxies::parse(&["10.0.0.0/8", "::1"]).expect("networks")
        );
        assert_eq!((settings.shutdown_delay_s, settings.shutdown_grace_s), (5, 120));
        let no = Line::try_parse_from(line.split_whitespace().chain(["No"]))?;
        let refused = no.options.settings().expect_err("plain HTTP beyond loopback");
        assert!(refused.to_string().contains("admin_listen"), "{refused}");
        for (flag, value, word) in [
            ("--metad", "http://a:1", "TLS"),
            ("--listen", "https://127.0.0.1:9000", "plain HTTP"),
            ("--upload-memory", "1,5GiB", "1,5GiB"),
        ] {
            let line = ["ullage", flag, value];
            let refused = match Line::try_parse_from(line) {
                Ok(line) => line.options.settings().expect_err(value).to_string(),
                Err(refused) => refused.to_string(),
            };
            assert!(refused.contains(word), "{refused}");
        }
        Ok(())
    }

    #[test]
    fn secrets_come_from_files_and_bad_settings_are_refused_by_name() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let (file, key) = (directory.path().join("g.toml"), directory.path().join("key"));
        let text = "data = \"d\"\nmetad = [\"a:1\"]\ncluster_secret_file = \"s\"\nkek_file = \"k\"\n";
        std::fs::write(&file, format!("{text}root_access_key = \"AK\"\n"))?;
        std::fs::write(&key, "hush\n")?;
        std::fs::set_permissions(&key, Permissions::from_mode(0o600))?;
        let file = file.to_string_lossy().into_owned();
        let key = key.to_string_lossy().into_owned();
        let line = ["ullage", "--config", &file, "--root-secret-key-file", &key];
        let settings = Line::parse_from(line).options.settings()?;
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
        assert_eq!(Line::parse_from(line).options.settings()?.metad, ["b:2", "c:3"]);
        for (flag, value, named) in [
            ("--listen", "0.0.0.0:9000", "listen"),
            ("--upload-memory", "1", "upload_memory"),
            ("--region", "", "region"),
            ("--tls-key-file", "k", "tls_cert_file"),
            ("--trusted-proxies", "proxy-1", "proxy-1"),
        ] {
            let line = [&line[..], &[flag, value]].concat();
            let refused = Line::parse_from(line).options.settings();
            let refused = refused.expect_err("a bad setting was taken").to_string();
            assert!(refused.contains(named) && refused.contains(&file), "{refused}");
        }
        Ok(())
    }
}
