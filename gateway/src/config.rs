//! The gateway's settings and their validation. The command line combines the file, the environment and the flags.

mod files;
mod single_sign_on;

pub use files::ListenerFiles;
pub use single_sign_on::{RoleArn, SingleSignOn};

use crate::oidc_files::OidcFiles;
use crate::proxies::TrustedProxies;
use serde::{Deserialize, Deserializer, de};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::UPLOAD_MEMORY_DEFAULT;
use ullage_model::address;
use ullage_model::limits::{CHUNK_BYTES_MAX, INLINE_BYTES_MAX};
use ullage_s3_protocol::limits::ACCESS_KEY_BYTES_MAX;
use ullage_settings::format::{
    AdvertisedAddress, Bool, Directory, Domains, File, List, Seconds, Size, Switch, Text, TlsAddresses,
};
use ullage_settings::{Format, Syntax, settings};
use zeroize::Zeroizing;

settings! {
    /// Settings of `ullage gateway`. Unknown keys are rejected.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct GatewayConfig {
        /// Directory in which the gateway stores its id, so that its reserved space is released at once when it restarts after a
        /// crash.
        ///
        /// Each gateway needs its own. The restarted gateway ends its earlier session, which would otherwise hold the space for
        /// 30 s. Objects are never stored there.
        #[setting(Directory, shown_default = "none")]
        pub data: Option<PathBuf>,
        /// Address of the S3 endpoint; `:9000` means all addresses of this machine.
        ///
        /// Without a certificate it serves plain HTTP, and an address other than loopback then needs `insecure`.
        #[setting(Listener, standalone)]
        pub listen: SocketAddr = SocketAddr::from((Ipv4Addr::LOCALHOST, 9000)),
        /// Address of the admin API, health checks and metrics.
        ///
        /// It also serves the [console](../operating/console.md).
        #[setting(Listener, standalone)]
        pub admin_listen: SocketAddr = SocketAddr::from((Ipv4Addr::LOCALHOST, 9001)),
        /// Address at which outbound-only vendors connect, under mutual TLS; the usual port is 9330.
        ///
        /// Without it, this gateway cannot reach [such vendors](../offering-a-disk/internet-vendors.md).
        #[setting(Listener, shown_default = "none; in a node, 20 above the port of `address`")]
        pub vendor_listen: Option<SocketAddr>,
        /// HOST:PORT at which vendors reach `vendor_listen`. Each gateway needs its own.
        ///
        /// A separate gateway requires it if `vendor_listen` is a wildcard address.
        #[setting(AdvertisedAddress, shown_default = "`vendor_listen`; a node replaces a wildcard with its `address`")]
        pub vendor_advertise: String,
        /// Addresses of the metadata nodes, as HOST:PORT separated by commas. Required.
        ///
        /// One node that responds is enough.
        #[setting(TlsAddresses)]
        pub metad: Vec<String>,
        /// File with the cluster secret, created by `ullage keygen`. Required.
        #[setting(File)]
        pub cluster_secret_file: Option<PathBuf>,
        /// File with the key-encryption key, created by `ullage keygen`. Required. If the key is lost, all stored data is lost.
        ///
        /// The file has one key on each line: two while the key is [rotated](../using-s3/encryption.md#rotate-the-kek).
        #[setting(File)]
        pub kek_file: Option<PathBuf>,
        /// Region that clients use in their signatures.
        #[setting(Text, standalone)]
        pub region: String = "us-east-1".to_owned(),
        /// Domains for virtual-host-style requests, separated by commas: BUCKET.DOMAIN.
        #[setting(Domains, standalone, shown_default = "none")]
        pub domain: Vec<String>,
        /// Domains under which buckets are served as websites, separated by commas: BUCKET.DOMAIN.
        ///
        /// [Websites](../using-s3/website.md) are served on the S3 port. No host name that clients use for S3 may be below these domains.
        #[setting(Domains, standalone, shown_default = "none")]
        pub website_domain: Vec<String>,
        /// How long access log records are buffered before they are written to their buckets.
        ///
        /// A gateway that crashes loses the buffered records of its [access logs](../using-s3/reports.md#access-logs).
        #[setting(Seconds, standalone)]
        pub access_log_interval_s: u64 = 300,
        /// Access key of the root user. Required.
        ///
        /// `--root-access-key-file` or `ULLAGE_ROOT_ACCESS_KEY_FILE` names a file that contains it instead; there is no TOML key for
        /// that. The file is [reloaded](../operating/key-rotation.md) when it changes.
        #[setting(Text, value_name = "KEY")]
        pub root_access_key: Option<String>,
        /// Secret key of the root user. Required. Other users of the machine can see flags, so prefer a file or the environment.
        ///
        /// `--root-secret-key-file` or `ULLAGE_ROOT_SECRET_KEY_FILE` names a file that contains it, as for the access key.
        #[setting(Text, value_name = "KEY", secret)]
        pub root_secret_key: Option<Secret>,
        /// Size of the largest object that is stored in the FAT itself; 0 = none. It can only lower the cluster's setting.
        #[setting(Size, standalone, shown_default = "the cluster's setting")]
        pub inline_bytes: u64 = INLINE_BYTES_MAX,
        /// Memory for bodies that are being uploaded. When it is used up, clients wait, and then get 503 SlowDown.
        ///
        /// See [memory](../operating/capacity-planning.md#memory).
        #[setting(Size, standalone, shown_default = "about a quarter of the memory")]
        pub upload_memory: u64 = ullage_transport::resources::client_buffer_bytes(UPLOAD_MEMORY_DEFAULT),
        /// Whether S3 accepts Signature Version 2, which older clients and boto3's presigned URLs use, in addition to Version 4.
        ///
        /// Older POST forms use it too. Set it to `false` if no client needs it: it relies on SHA-1, covers neither bodies nor the
        /// parameters of listings, and its URLs may never expire.
        #[setting(Bool, standalone)]
        pub signature_v2: bool = true,
        /// URLs of the OpenID Connect issuers whose ID tokens STS accepts.
        ///
        /// The gateway fetches keys from these servers and no others. See [web identities](../using-s3/iam.md#web-identities).
        #[setting(List, standalone, value_name = "URL,...", shown_default = "none")]
        pub oidc_issuers: Vec<String>,
        /// Issuers from `oidc_issuers` whose `email` claim is accepted even if `email_verified` is false or missing.
        ///
        /// List only issuers at which people cannot choose their own address.
        #[setting(List, standalone, value_name = "URL,...", shown_default = "none")]
        pub oidc_trusted_email_issuers: Vec<String>,
        /// File with CA certificates (PEM) that are trusted for OpenID Connect issuers, in addition to the system's.
        #[setting(File, standalone, shown_default = "none")]
        pub oidc_ca_file: Option<PathBuf>,
        /// File with a JWT that is sent as a bearer token when the keys of its own issuer are fetched.
        ///
        /// [Kubernetes requires this](../using-s3/iam.md#the-issuer-of-a-kubernetes-cluster).
        #[setting(File, standalone, shown_default = "none")]
        pub oidc_token_file: Option<PathBuf>,
        /// URL of the OpenID Connect issuer with which people sign in to the console. It must also be in `oidc_issuers`.
        ///
        /// See [single sign-on](../operating/single-sign-on.md).
        #[setting(Text, standalone, value_name = "URL", shown_default = "none")]
        pub console_oidc_issuer: Option<String>,
        /// Client ID of the console at that issuer.
        #[setting(Text, standalone, value_name = "ID", shown_default = "none")]
        pub console_oidc_client_id: Option<String>,
        /// File with the console's client secret. It can be replaced at any time.
        #[setting(File, standalone, shown_default = "none (a public client)")]
        pub console_oidc_client_secret_file: Option<PathBuf>,
        /// URL at which browsers reach the console, ending in `/console/`. Register it at the issuer as the redirect URI.
        #[setting(Text, standalone, value_name = "URL", shown_default = "none")]
        pub console_oidc_redirect_url: Option<String>,
        /// Scopes that the console requests in addition to `openid`.
        #[setting(List, standalone, value_name = "SCOPE,...", shown_default = "`profile,email`")]
        pub console_oidc_scopes: Vec<String>,
        /// Claims that give a person the root user's permissions in the console, such as `groups=storage-admins`. One match is enough.
        #[setting(List, standalone, value_name = "CLAIM=VALUE,...", shown_default = "none")]
        pub console_oidc_root_claims: Vec<String>,
        /// Roles for all other people in the console. A person gets the first role whose trust policy accepts their ID token.
        #[setting(List, standalone, value_name = "ARN,...", shown_default = "none")]
        pub console_oidc_roles: Vec<String>,
        /// URL of an ntfy topic or a Slack-compatible webhook that is notified when the store has a problem, and when it recovers.
        ///
        /// Other users of the machine can see flags, so prefer a file or the environment. See [Get alerts](../tasks/get-alerts.md).
        #[setting(Text, standalone, secret, value_name = "URL", shown_default = "none")]
        pub alert_url: Option<Secret>,
        /// How long a problem must last before an alert is sent. It should exceed the time that a machine needs to restart.
        ///
        /// A failed disk and a recovery are reported after a tenth of this time.
        #[setting(Seconds, standalone)]
        pub alert_delay_s: u64 = 300,
        /// File to which one line of JSON is appended for each S3 request, or `-` for standard output.
        ///
        /// See [Requests](../operating/monitoring.md#requests).
        #[setting(File, standalone, shown_default = "none")]
        pub request_log: Option<PathBuf>,
        /// Whether `/metrics/buckets` on the admin port reports what each bucket holds.
        ///
        /// Without `metrics_token_file`, any client that reaches the port can read these [bucket metrics](metrics.md#buckets).
        #[setting(Bool, standalone)]
        pub metrics_buckets: bool = false,
        /// File with a bearer token that `/metrics` then requires. It is read at startup.
        #[setting(File, standalone, shown_default = "none")]
        pub metrics_token_file: Option<PathBuf>,
        /// File with the TLS certificate chain of the S3 endpoint (PEM). It can be replaced at any time.
        ///
        /// See [TLS for S3](#tls-for-s3).
        #[setting(File, standalone, shown_default = "none (plain HTTP)")]
        pub tls_cert_file: Option<PathBuf>,
        /// File with the certificate's private key (PEM).
        #[setting(File, standalone, shown_default = "none")]
        pub tls_key_file: Option<PathBuf>,
        /// File with the TLS certificate chain of the admin port and the console (PEM). It can be replaced at any time.
        ///
        /// It may be the same file as `tls_cert_file`. See [HTTPS and proxies](../operating/proxies.md).
        #[setting(File, standalone, shown_default = "none (plain HTTP)")]
        pub admin_tls_cert_file: Option<PathBuf>,
        /// File with the private key of the admin port's certificate (PEM).
        #[setting(File, standalone, shown_default = "none")]
        pub admin_tls_key_file: Option<PathBuf>,
        /// Addresses and networks of proxies, separated by commas, whose X-Forwarded-For, -Proto and -Host headers are trusted.
        ///
        /// This applies to [proxies](../operating/proxies.md) in front of the S3 port or the admin port. In a file: `["10.0.0.0/8"]`.
        #[setting(List, standalone, value_name = "ADDRESSES", shown_default = "none")]
        pub trusted_proxies: TrustedProxies,
        /// How long new connections are still accepted after SIGTERM, while `/health/ready` already fails.
        #[setting(Seconds, standalone)]
        pub shutdown_delay_s: u64 = 0,
        /// How long requests in progress may continue after that delay.
        #[setting(Seconds, standalone)]
        pub shutdown_grace_s: u64 = 10,
        /// Allows plain HTTP on addresses other than loopback.
        #[setting(Switch, standalone, value_name = "INSECURE")]
        pub insecure: bool = false,
    }
    internal {
        /// The node's name or the host name, for alerts.
        pub machine_name: Option<String>,
        /// Further names of this machine: a node's host name and the host of its `address`.
        pub host_names: Vec<String>,
        /// The absolute `--data` of the node or standalone store, which the commands in alerts need.
        pub store_data: Option<PathBuf>,
    }
}

impl GatewayConfig {
    /// Validates the settings without accessing files or the network.
    ///
    /// # Errors
    /// `Error::Config`, which names the invalid setting.
    pub fn check(&self) -> Result<(), Error> {
        if self.upload_memory < CHUNK_BYTES_MAX {
            return Err(Error::Config(format!(
                "upload_memory is {}, but must be at least the maximum chunk size of {CHUNK_BYTES_MAX} bytes",
                self.upload_memory
            )));
        }
        if self.inline_bytes > INLINE_BYTES_MAX {
            return Err(Error::Config(format!(
                "inline_bytes is {}, but must be at most {INLINE_BYTES_MAX}",
                self.inline_bytes
            )));
        }
        if self.region.is_empty() {
            return Err(Error::Config("region must not be empty".to_owned()));
        }
        // These characters separate the parts of an Authorization header.
        if self
            .region
            .contains(|it: char| it.is_control() || "/,".contains(it))
            || self.region.trim() != self.region
        {
            return Err(Error::Config(format!(
                "region = {:?} cannot be used in a signature: use one name, such as us-east-1",
                self.region
            )));
        }
        self.check_website_domain()?;
        self.check_oidc_issuers()?;
        SingleSignOn::of(self).map_err(Error::Config)?;
        self.check_vendor_port()?;
        let is_http = |url: reqwest::Url| ["http", "https"].contains(&url.scheme());
        let is_invalid = |url: &Secret| !url.expose().parse().is_ok_and(is_http);
        if self.alert_url.as_ref().is_some_and(is_invalid) {
            let message = "alert_url is invalid: use a complete URL, such as https://ntfy.sh/TOPIC";
            return Err(Error::Config(message.to_owned()));
        }
        if self.access_log_interval_s == 0 {
            return Err(Error::Config(
                "access_log_interval_s must be at least 1".to_owned(),
            ));
        }
        if self.root_access_key.is_some() != self.root_secret_key.is_some() {
            return Err(Error::Config(
                "root_access_key and root_secret_key must be set together".to_owned(),
            ));
        }
        if self
            .root_access_key
            .as_ref()
            .is_some_and(|key| key.contains(',') || key.len() > ACCESS_KEY_BYTES_MAX)
        {
            return Err(Error::Config(format!(
                "root_access_key cannot be used in a signature: use at most {ACCESS_KEY_BYTES_MAX} bytes, and no comma"
            )));
        }
        if self.tls_cert_file.is_some() != self.tls_key_file.is_some() {
            return Err(Error::Config(
                "tls_cert_file and tls_key_file must be set together".to_owned(),
            ));
        }
        if self.admin_tls_cert_file.is_some() != self.admin_tls_key_file.is_some() {
            return Err(Error::Config(
                "admin_tls_cert_file and admin_tls_key_file must be set together".to_owned(),
            ));
        }
        match self.exposed_listener() {
            Some((prefix, address)) => Err(Error::Config(format!(
                "{prefix}listen = {address} would serve plain HTTP on a non-loopback address; set {prefix}tls_cert_file and \
                 {prefix}tls_key_file, or set insecure to allow this"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the prefix of the settings and the address of a listener that would serve plain HTTP beyond loopback,
    /// unless `insecure` is set.
    #[must_use]
    pub fn exposed_listener(&self) -> Option<(&'static str, SocketAddr)> {
        let listeners = [
            ("", self.listen, self.tls_cert_file.is_some()),
            ("admin_", self.admin_listen, self.admin_tls_cert_file.is_some()),
        ];
        listeners
            .into_iter()
            .find(|(_, address, has_tls)| !address.ip().is_loopback() && !has_tls && !self.insecure)
            .map(|(name, address, _)| (name, address))
    }

    fn check_vendor_port(&self) -> Result<(), Error> {
        match (self.vendor_listen, self.vendor_advertise.as_str()) {
            (Some(listen), "") if listen.ip().is_unspecified() => Err(Error::Config(format!(
                "vendor_listen = {listen} is a wildcard address: set vendor_advertise to the HOST:PORT at which vendors reach this gateway"
            ))),
            (None, advertise) if !advertise.is_empty() => Err(Error::Config(
                "vendor_advertise is set, but vendor_listen is not: set both, or neither".to_owned(),
            )),
            _ => Ok(()),
        }
    }

    fn check_oidc_issuers(&self) -> Result<(), Error> {
        for url in &self.oidc_trusted_email_issuers {
            let url = url.trim().trim_end_matches('/');
            let is_same = |listed: &String| listed.trim().trim_end_matches('/') == url;
            if !url.is_empty() && !self.oidc_issuers.iter().any(is_same) {
                return Err(Error::Config(format!(
                    "oidc_trusted_email_issuers lists {url}: add that URL to oidc_issuers"
                )));
            }
        }
        let is_issuer = |url: &str| {
            let has_scheme = url.starts_with("https://") || url.starts_with("http://");
            has_scheme && !url.contains(['?', '#', '@', ' ']) && reqwest::Url::parse(url).is_ok()
        };
        match self
            .oidc_issuers
            .iter()
            .map(|url| url.trim())
            .find(|url| !url.is_empty() && !is_issuer(url))
        {
            Some(url) => Err(Error::Config(format!(
                "oidc_issuers: {url:?} is not a valid issuer URL: use the iss claim of the issuer's tokens, such as https://id.example.com"
            ))),
            None => Ok(()),
        }
    }

    /// Every host name below the website domain is served as a website, so the S3 domain must not be below
    /// it.
    fn check_website_domain(&self) -> Result<(), Error> {
        let dotted = |domain: &str| format!(".{}", domain.trim_matches('.').to_ascii_lowercase());
        for websites in &self.website_domain {
            if let Some(s3) = self
                .domain
                .iter()
                .find(|s3| dotted(s3).ends_with(&dotted(websites)))
            {
                return Err(Error::Config(format!(
                    "website_domain = {websites} would hide the buckets of domain = {s3}: use a separate domain for websites"
                )));
            }
        }
        Ok(())
    }

    /// Returns the files for private OpenID Connect issuers, after checking that they and the console's client
    /// secret can be used.
    ///
    /// # Errors
    /// `Error::Config`, naming the file.
    pub fn oidc_files(&self) -> Result<OidcFiles, Error> {
        let files = OidcFiles {
            ca: self.oidc_ca_file.clone(),
            token: self.oidc_token_file.clone(),
        };
        files.certificates().map_err(Error::Config)?;
        if let Some(settings) = SingleSignOn::of(self).map_err(Error::Config)? {
            settings.client_secret().map_err(Error::Config)?;
        }
        let mut issuers = self
            .oidc_issuers
            .iter()
            .map(|url| url.trim().trim_end_matches('/'));
        match files.bearer_token().map_err(Error::Config)? {
            Some(token) if !issuers.any(|url| url == token.issuer) => Err(Error::Config(format!(
                "oidc_token_file contains a token issued by {}: add that URL to oidc_issuers",
                token.issuer
            ))),
            _ => Ok(files),
        }
    }
}

/// A value that must not appear in logs.
#[derive(Clone, Default, PartialEq, Eq, Deserialize, derive_more::Debug)]
#[serde(from = "String")]
#[debug("Secret(…)")]
pub struct Secret(Zeroizing<String>);

impl Secret {
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(value: String) -> Self {
        Self(Zeroizing::new(value))
    }
}

/// The format of the gateway's listen addresses, which must not need a DNS lookup.
struct Listener;

impl<T: From<SocketAddr>> Format<T> for Listener {
    const VALUE_NAME: &'static str = "ADDRESS";
    const SYNTAX: Syntax = Syntax::Checked(|text| listener(text).map(|address| address.to_string()));

    fn read<'de, D: Deserializer<'de>>(value: D) -> Result<T, D::Error> {
        let address = listener(&String::deserialize(value)?);
        address.map(T::from).map_err(de::Error::custom)
    }
}

/// Parses a listen address: `IP:PORT` or `localhost:PORT`, optionally preceded by `http://`. `:PORT` means
/// all IPv4 and IPv6 addresses of the machine.
fn listener(text: &str) -> Result<SocketAddr, String> {
    let address = address::parse_plain(text).map_err(|error| match address::parse_tls(text) {
        Ok(address) => format!(
            "{text}: remove the https:// prefix; {address} serves plain HTTP, or TLS if its tls_cert_file or admin_tls_cert_file is set"
        ),
        Err(_) => error,
    })?;
    let parsed = match address.rsplit_once(':') {
        Some(("", port)) => port.parse().ok().map(|port| (Ipv6Addr::UNSPECIFIED, port).into()),
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => {
            port.parse().ok().map(|port| (Ipv4Addr::LOCALHOST, port).into())
        }
        _ => address.parse().ok(),
    };
    parsed.ok_or_else(|| {
        format!("{text:?} is not a valid listen address: use IP:PORT, such as 127.0.0.1:9000, or :PORT")
    })
}

#[cfg(test)]
mod tests {
    use super::GatewayConfig;

    fn parse(json: &str) -> Result<GatewayConfig, serde_json::Error> {
        serde_json::from_str(json)
    }

    #[test]
    fn defaults_are_valid_and_unknown_keys_are_rejected() {
        parse("{}").unwrap().check().unwrap();
        assert!(parse(r#"{"upload_memroy": 1}"#).is_err());
    }

    #[test]
    fn parses_human_readable_sizes_and_addresses() {
        let config = parse(
            r#"{"upload_memory": "1.5 GiB", "inline_bytes": "4KB", "listen": "http://localhost:9100",
                "admin_listen": "127.0.0.1:9101", "metad": ["https://m-1:9310", "m-2:9310"],
                "domain": "https://s3.example.com"}"#,
        );
        let config = config.unwrap();
        assert_eq!((config.upload_memory, config.inline_bytes), (3 << 29, 4000));
        assert_eq!(config.listen.to_string(), "127.0.0.1:9100");
        assert_eq!(config.admin_listen.to_string(), "127.0.0.1:9101");
        assert_eq!(config.metad, ["m-1:9310", "m-2:9310"]);
        assert_eq!(config.domain, ["s3.example.com"]);
        for (json, expected) in [
            (r#"{"listen": "https://127.0.0.1:9000"}"#, "plain HTTP"),
            (r#"{"listen": "nowhere:9000"}"#, "nowhere"),
            (r#"{"listen": "localhost"}"#, "localhost"),
            (r#"{"metad": ["http://m-1:9310"]}"#, "TLS"),
            (r#"{"upload_memory": "much"}"#, "much"),
        ] {
            let error = parse(json).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn port_without_host_listens_on_all_addresses() {
        let config =
            parse(r#"{"listen": ":9000", "admin_listen": "http://:9001", "insecure": true}"#).unwrap();
        config.check().unwrap();
        assert_eq!(
            (config.listen, config.admin_listen),
            ("[::]:9000".parse().unwrap(), "[::]:9001".parse().unwrap())
        );
        let result = parse(r#"{"listen": ":9000"}"#).unwrap().check();
        assert!(
            result.unwrap_err().to_string().contains("insecure"),
            "a wildcard address is reachable from other machines"
        );
    }

    #[test]
    fn tls_allows_public_s3_listener_but_not_public_admin_listener() {
        let files = r#""tls_cert_file": "c", "tls_key_file": "k""#;
        parse(&format!(r#"{{{files}, "listen": ":9000"}}"#))
            .unwrap()
            .check()
            .unwrap();
        let result = parse(&format!(r#"{{{files}, "admin_listen": ":9001"}}"#))
            .unwrap()
            .check();
        assert!(result.unwrap_err().to_string().contains("admin_listen"));
    }

    #[test]
    fn error_names_the_invalid_setting() {
        for (json, setting) in [
            (r#"{"upload_memory": 1024}"#, "upload_memory"),
            (r#"{"inline_bytes": 1000000}"#, "inline_bytes"),
            (r#"{"listen": "0.0.0.0:9000"}"#, "listen"),
            (r#"{"root_access_key": "a"}"#, "root_secret_key"),
            (r#"{"admin_tls_cert_file": "c"}"#, "admin_tls_key_file"),
            (r#"{"admin_listen": ":9001"}"#, "admin_tls_cert_file"),
            (
                r#"{"root_access_key": "a,b", "root_secret_key": "s"}"#,
                "no comma",
            ),
            (r#"{"region": "eu,us"}"#, "region"),
            (r#"{"alert_url": "ntfy.sh/topic"}"#, "alert_url"),
            (
                r#"{"domain": "a.test, s3.b.test", "website_domain": ["c.test", "b.test"]}"#,
                "website_domain",
            ),
            (r#"{"tls_cert_file": "c"}"#, "tls_key_file"),
            (r#"{"tls_key_file": "k"}"#, "tls_cert_file"),
        ] {
            let error = parse(json).unwrap().check().unwrap_err().to_string();
            assert!(error.contains(setting), "{error}");
        }
    }

    #[test]
    fn debug_output_hides_secrets() {
        let config = parse(r#"{"root_access_key": "a", "root_secret_key": "hidden"}"#).unwrap();
        assert!(!format!("{config:?}").contains("hidden"));
    }
}
