//! Settings of the gateway, as they stand in its TOML file, its environment and its flags. Reading them together
//! is the command line's; what they may be is said here.

use crate::error::Error;
use crate::limits::{SHUTDOWN_GRACE_S_DEFAULT, UPLOAD_MEMORY_DEFAULT};
use crate::oidc_files::OidcFiles;
use crate::proxies::TrustedProxies;
use serde::{Deserialize, Deserializer, de};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use ullage_model::limits::{CHUNK_BYTES_MAX, INLINE_BYTES_MAX};
use ullage_model::{address, units};
use ullage_transport::public_tls::{PemFiles, PublicTls};
use zeroize::Zeroizing;

/// A value that must not appear in logs.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub struct Secret(Zeroizing<String>);

impl Secret {
    /// The value.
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

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

/// An address to listen at, as people write it: `IP:PORT` or `localhost:PORT`, with `http://` in front or without. `:PORT` is
/// every address that the machine has, of either family.
///
/// # Errors
/// What is wrong with it.
pub fn listener(text: &str) -> Result<SocketAddr, String> {
    let address = address::plain(text).map_err(|refused| match address::secured(text) {
        Ok(address) => format!(
            "{text}: leave https:// away; {address} speaks plain HTTP, or TLS if it is S3's and tls_cert_file is set"
        ),
        Err(_) => refused,
    })?;
    let parsed = match address.rsplit_once(':') {
        Some(("", port)) => port.parse().ok().map(|port| (Ipv6Addr::UNSPECIFIED, port).into()),
        Some((host, port)) if host.eq_ignore_ascii_case("localhost") => {
            port.parse().ok().map(|port| (Ipv4Addr::LOCALHOST, port).into())
        }
        _ => address.parse().ok(),
    };
    parsed.ok_or_else(|| format!("{text:?} is not IP:PORT, as 127.0.0.1:9000 is, nor :PORT"))
}

/// For `deserialize_with`: as [`listener`].
///
/// # Errors
/// As [`listener`].
pub fn deserialize_listener<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: From<SocketAddr>,
{
    let address = listener(&String::deserialize(deserializer)?);
    address.map(T::from).map_err(de::Error::custom)
}

/// Settings of `ullage gateway`. Unknown keys are refused.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct GatewayConfig {
    /// Directory in which the gateway keeps who it is over restarts; none = another one with each start.
    pub data: Option<PathBuf>,
    /// Where S3 is served.
    #[serde(deserialize_with = "deserialize_listener")]
    pub listen: SocketAddr,
    /// Where the admin API, health and metrics are served.
    #[serde(deserialize_with = "deserialize_listener")]
    pub admin_listen: SocketAddr,
    /// Where outbound-only vendors connect, under mutual TLS. Without it, this gateway cannot reach them.
    #[serde(deserialize_with = "deserialize_listener")]
    pub vendor_listen: Option<SocketAddr>,
    /// `host:port` where vendors reach `vendor_listen`. Empty means `vendor_listen` itself.
    #[serde(deserialize_with = "address::deserialize_secured_reached")]
    pub vendor_advertise: String,
    /// Addresses of the metadata service.
    #[serde(deserialize_with = "address::deserialize_secured")]
    pub metad: Vec<String>,
    /// File with the secret the cluster's services share.
    pub cluster_secret_file: Option<PathBuf>,
    /// File with the key-encryption key, mode 0600.
    pub kek_file: Option<PathBuf>,
    /// Region that signatures name.
    pub region: String,
    /// Domain whose sub-domains are buckets (virtual-host style); none = path style only.
    #[serde(deserialize_with = "address::deserialize_domain")]
    pub domain: Option<String>,
    /// Domain whose sub-domains are the websites of buckets; none = no websites are served.
    #[serde(deserialize_with = "address::deserialize_domain")]
    pub website_domain: Option<String>,
    /// Seconds for which records of access logs are gathered before they are written to their buckets.
    #[serde(deserialize_with = "units::seconds")]
    pub access_log_interval_s: u64,
    /// Access key of the root user.
    pub root_access_key: Option<String>,
    /// Secret key of the root user.
    pub root_secret_key: Option<Secret>,
    /// Plaintext bytes up to which bodies are kept in the FAT itself; may only lower the replicated cap.
    #[serde(deserialize_with = "units::bytes")]
    pub inline_bytes: u64,
    /// Memory for chunks being uploaded, in bytes.
    #[serde(deserialize_with = "units::bytes")]
    pub upload_memory: u64,
    /// Whether S3 takes Signature Version 2 beside Version 4.
    pub signature_v2: bool,
    /// URLs of the OpenID Connect issuers whose ID tokens STS takes, and whose keys it may fetch.
    pub oidc_issuers: Vec<String>,
    /// File with CA certificates (PEM) that are trusted for OpenID Connect issuers, in addition to the system's.
    pub oidc_ca_file: Option<PathBuf>,
    /// File with a JWT that is sent as a bearer token when the keys of its own issuer are fetched, as Kubernetes requires.
    pub oidc_token_file: Option<PathBuf>,
    /// Whether `/metrics/buckets` on the admin port shows what each bucket holds, to everybody who reaches it.
    pub metrics_buckets: bool,
    /// Lets plain HTTP be served beyond loopback.
    pub insecure: bool,
    /// File with the certificate that S3 is served under, and those it hangs from, in PEM form; none = plain HTTP.
    pub tls_cert_file: Option<PathBuf>,
    /// File with its key, in PEM form.
    pub tls_key_file: Option<PathBuf>,
    /// Proxies whose word on clients is believed.
    pub trusted_proxies: TrustedProxies,
    /// Seconds for which S3 still takes new connections after the gateway was told to stop; `/health/ready` says no
    /// meanwhile.
    #[serde(deserialize_with = "units::seconds")]
    pub shutdown_delay_s: u64,
    /// Seconds that requests in progress have after that.
    #[serde(deserialize_with = "units::seconds")]
    pub shutdown_grace_s: u64,
}

impl Default for GatewayConfig {
    fn default() -> Self {
        Self {
            data: None,
            listen: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9000),
            admin_listen: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9001),
            vendor_listen: None,
            vendor_advertise: String::new(),
            metad: Vec::new(),
            cluster_secret_file: None,
            kek_file: None,
            region: "us-east-1".to_owned(),
            domain: None,
            website_domain: None,
            access_log_interval_s: 300,
            root_access_key: None,
            root_secret_key: None,
            inline_bytes: INLINE_BYTES_MAX,
            upload_memory: UPLOAD_MEMORY_DEFAULT,
            signature_v2: true,
            oidc_issuers: Vec::new(),
            oidc_ca_file: None,
            oidc_token_file: None,
            metrics_buckets: false,
            insecure: false,
            tls_cert_file: None,
            tls_key_file: None,
            trusted_proxies: TrustedProxies::default(),
            shutdown_delay_s: 0,
            shutdown_grace_s: SHUTDOWN_GRACE_S_DEFAULT,
        }
    }
}

impl GatewayConfig {
    /// Checks what can be checked without looking at anything else.
    ///
    /// # Errors
    /// `Error::Config`, naming the key.
    pub fn check(&self) -> Result<(), Error> {
        if self.upload_memory < CHUNK_BYTES_MAX {
            return Err(Error::Config(format!(
                "upload_memory is {}, less than one chunk of {CHUNK_BYTES_MAX} bytes",
                self.upload_memory
            )));
        }
        if self.inline_bytes > INLINE_BYTES_MAX {
            return Err(Error::Config(format!(
                "inline_bytes is {}, above {INLINE_BYTES_MAX}",
                self.inline_bytes
            )));
        }
        if self.region.is_empty() {
            return Err(Error::Config("region is empty".to_owned()));
        }
        self.check_website_domain()?;
        self.check_oidc_issuers()?;
        self.check_vendor_port()?;
        if self.access_log_interval_s == 0 {
            return Err(Error::Config(
                "access_log_interval_s is 0: give 1 or more".to_owned(),
            ));
        }
        if self.root_access_key.is_some() != self.root_secret_key.is_some() {
            return Err(Error::Config(
                "root_access_key and root_secret_key come together".to_owned(),
            ));
        }
        if self.tls_cert_file.is_some() != self.tls_key_file.is_some() {
            return Err(Error::Config(
                "tls_cert_file and tls_key_file come together".to_owned(),
            ));
        }
        let open = [
            ("listen", self.listen, self.tls_cert_file.is_some()),
            ("admin_listen", self.admin_listen, false),
        ];
        for (name, address, under_tls) in open {
            if !address.ip().is_loopback() && !under_tls && !self.insecure {
                return Err(Error::Config(format!(
                    "{name} = {address} would serve plain HTTP beyond loopback; set insecure if that is meant"
                )));
            }
        }
        Ok(())
    }

    fn check_vendor_port(&self) -> Result<(), Error> {
        match (self.vendor_listen, self.vendor_advertise.as_str()) {
            (Some(listen), "") if listen.ip().is_unspecified() => Err(Error::Config(format!(
                "vendor_listen = {listen} is every address of this machine: set vendor_advertise to the HOST:PORT where \
                 vendors reach this gateway"
            ))),
            (None, advertise) if !advertise.is_empty() => Err(Error::Config(
                "vendor_advertise is set, but vendor_listen is not: set both, or neither".to_owned(),
            )),
            _ => Ok(()),
        }
    }

    fn check_oidc_issuers(&self) -> Result<(), Error> {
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
                "oidc_issuers: {url:?} is no issuer: give what its tokens say as iss, like https://id.example.com"
            ))),
            None => Ok(()),
        }
    }

    /// Every host below the domain of websites is a website, so none of S3's may be there.
    fn check_website_domain(&self) -> Result<(), Error> {
        let dotted = |domain: &str| format!(".{}", domain.trim_matches('.').to_ascii_lowercase());
        match (&self.domain, &self.website_domain) {
            (Some(s3), Some(websites)) if dotted(s3).ends_with(&dotted(websites)) => {
                Err(Error::Config(format!(
                    "website_domain = {websites} would hide the buckets of domain = {s3}: give websites a domain of their own"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Returns the files for private OpenID Connect issuers, after checking that they can be used.
    ///
    /// # Errors
    /// `Error::Config`, naming the file.
    pub fn oidc_files(&self) -> Result<OidcFiles, Error> {
        let files = OidcFiles {
            ca: self.oidc_ca_file.clone(),
            token: self.oidc_token_file.clone(),
        };
        files.certificates().map_err(Error::Config)?;
        let mut issuers = self
            .oidc_issuers
            .iter()
            .map(|url| url.trim().trim_end_matches('/'));
        match files.bearer_token().map_err(Error::Config)? {
            Some(token) if !issuers.any(|url| url == token.issuer) => Err(Error::Config(format!(
                "oidc_token_file holds a token of {}: add that URL to oidc_issuers",
                token.issuer
            ))),
            _ => Ok(files),
        }
    }

    /// TLS of the S3 listener with what its files hold; `None` where plain HTTP is meant.
    ///
    /// # Errors
    /// `Error::Config`, naming the file.
    pub fn tls(&self) -> Result<Option<PublicTls>, Error> {
        let (Some(certificate), Some(key)) = (self.tls_cert_file.clone(), self.tls_key_file.clone()) else {
            return Ok(None);
        };
        let opened = PublicTls::open(PemFiles { certificate, key });
        let opened = opened.map_err(|refused| Error::Config(format!("TLS of the S3 port: {refused}")));
        opened.map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::GatewayConfig;

    fn parse(json: &str) -> Result<GatewayConfig, serde_json::Error> {
        serde_json::from_str(json)
    }

    #[test]
    fn defaults_are_sound_and_unknown_keys_are_refused() {
        parse("{}").unwrap().check().unwrap();
        assert!(parse(r#"{"upload_memroy": 1}"#).is_err());
    }

    #[test]
    fn values_are_taken_as_people_write_them() {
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
        assert_eq!(config.domain.as_deref(), Some("s3.example.com"));
        for (json, word) in [
            (r#"{"listen": "https://127.0.0.1:9000"}"#, "plain HTTP"),
            (r#"{"listen": "nowhere:9000"}"#, "nowhere"),
            (r#"{"listen": "localhost"}"#, "localhost"),
            (r#"{"metad": ["http://m-1:9310"]}"#, "TLS"),
            (r#"{"upload_memory": "much"}"#, "much"),
        ] {
            let refused = parse(json).unwrap_err().to_string();
            assert!(refused.contains(word), "{refused}");
        }
    }

    #[test]
    fn a_port_alone_is_every_address() {
        let config =
            parse(r#"{"listen": ":9000", "admin_listen": "http://:9001", "insecure": true}"#).unwrap();
        config.check().unwrap();
        assert_eq!(
            (config.listen, config.admin_listen),
            ("[::]:9000".parse().unwrap(), "[::]:9001".parse().unwrap())
        );
        let refused = parse(r#"{"listen": ":9000"}"#).unwrap().check();
        assert!(
            refused.unwrap_err().to_string().contains("insecure"),
            "others reach it"
        );
    }

    #[test]
    fn under_tls_s3_may_be_served_to_others_and_the_admin_api_may_not() {
        let files = r#""tls_cert_file": "c", "tls_key_file": "k""#;
        parse(&format!(r#"{{{files}, "listen": ":9000"}}"#))
            .unwrap()
            .check()
            .unwrap();
        let refused = parse(&format!(r#"{{{files}, "admin_listen": ":9001"}}"#))
            .unwrap()
            .check();
        assert!(refused.unwrap_err().to_string().contains("admin_listen"));
    }

    #[test]
    fn settings_out_of_bounds_are_refused_by_name() {
        for (json, named) in [
            (r#"{"upload_memory": 1024}"#, "upload_memory"),
            (r#"{"inline_bytes": 1000000}"#, "inline_bytes"),
            (r#"{"listen": "0.0.0.0:9000"}"#, "listen"),
            (r#"{"root_access_key": "a"}"#, "root_secret_key"),
            (r#"{"tls_cert_file": "c"}"#, "tls_key_file"),
            (r#"{"tls_key_file": "k"}"#, "tls_cert_file"),
        ] {
            let error = parse(json).unwrap().check().unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }

    #[test]
    fn secrets_do_not_show() {
        let config = parse(r#"{"root_access_key": "a", "root_secret_key": "hidden"}"#).unwrap();
        assert!(!format!("{config:?}").contains("hidden"));
    }
}
