//! Determines the gateway's admin endpoint and the signing region. The sources, in order, are: flags, the
//! environment, the file that a standalone store writes to its data directory, and a gateway's defaults.

use super::Options;
use super::client::Client;
use crate::http::read_cas;
use crate::{BadConfiguration, escape, text_file, toml_file};
use std::cell::LazyCell;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use ullage_admin_api::gateway::SERVICE_DATA;
use ullage_node::credentials::{CREDENTIALS_FILE, Credentials};
use ullage_node::endpoint::{ENDPOINT_FILE, SavedEndpoint};
use ullage_node::environment::variable;

/// The gateway's default region.
const DEFAULT_REGION: &str = "us-east-1";
/// The gateway's default admin port.
const DEFAULT_PORT: &str = "9001";

/// Returns the data directory of a container's node or of the systemd service, if the user can read it and has given no endpoint or keys.
pub(super) fn service_data(options: &Options) -> Option<PathBuf> {
    let any_is_set = |names: [&str; 2]| names.iter().any(|name| variable(name).is_some());
    let has_flag = options.data.is_some() || options.endpoint.is_some() || options.access_key.is_some();
    let has_aws_keys = any_is_set(["AWS_ACCESS_KEY_ID", "AWS_SHARED_CREDENTIALS_FILE"]);
    let has_root_keys = any_is_set(["ULLAGE_ROOT_ACCESS_KEY", "ULLAGE_ROOT_ACCESS_KEY_FILE"]);
    if has_flag || has_root_keys || (has_aws_keys && !options.targets_other_store()) {
        return None;
    }
    match variable("ULLAGE_DATA").map(PathBuf::from) {
        Some(data) => data.join(ENDPOINT_FILE).exists().then_some(data),
        None => std::fs::read_dir(SERVICE_DATA)
            .is_ok()
            .then(|| SERVICE_DATA.into()),
    }
}

/// Returns `None` if the file is invalid or missing.
pub(super) fn read_saved(data: &Path) -> Option<SavedEndpoint> {
    let file = data.join(ENDPOINT_FILE);
    let cause = match text_file::read(&file).map(|text| toml::from_str::<SavedEndpoint>(&text)) {
        Ok(Ok(saved)) => return Some(saved),
        Ok(Err(error)) => toml_file::cause(&error),
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        Err(error) => error.to_string(),
    };
    eprintln!(
        "Note: cannot read the store's address and region from {}: {cause}",
        file.display()
    );
    None
}

/// Fails if `data` is not the directory of a standalone store. Otherwise a typo would send the command to whichever
/// store listens on the default port.
pub(super) fn check_data_directory(data: &Path) -> Result<(), BadConfiguration> {
    // A directory that the user may not read is accepted, because the keys can come from another source.
    let is_missing = |name| {
        let error = std::fs::metadata(data.join(name)).err();
        error.is_some_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory))
    };
    if !is_missing(CREDENTIALS_FILE) || !is_missing(ENDPOINT_FILE) {
        return Ok(());
    }
    if data == Path::new(SERVICE_DATA) {
        return Err(BadConfiguration(
            "the service ullage-node has not started its store yet\nWhat to do: if it was started a moment ago, run this command \
             again. Otherwise read its log with `sudo journalctl --unit ullage-node`"
                .to_owned(),
        ));
    }
    let mut remedy =
        "pass the directory that was given to `ullage standalone --data` or `ullage node --data`".to_owned();
    let problem = if data.exists() {
        format!("this is not the data directory of a standalone store: it has no file `{CREDENTIALS_FILE}`")
    } else {
        let data = escape::for_shell(&data.to_string_lossy());
        remedy.push_str(&format!(
            ", or create a store with `ullage standalone --data {data}`"
        ));
        "the directory does not exist".to_owned()
    };
    Err(BadConfiguration(format!(
        "--data {}: {problem}\nWhat to do: {remedy}. For a separate gateway, omit --data, and use --endpoint and access keys",
        data.display()
    )))
}

/// How to reach a gateway's admin port.
pub(super) struct Endpoint {
    url: String,
    region: String,
    ca: Option<PathBuf>,
    /// The certificate file of a gateway on this machine. It identifies the gateway, although it seldom names the local address.
    local_certificate: Option<PathBuf>,
}

impl Endpoint {
    pub(super) fn client(&self, credentials: Credentials) -> anyhow::Result<Client> {
        let trusted = match (&self.local_certificate, &self.ca) {
            (Some(file), _) => Some(read_cas("admin_tls_cert_file", file)?.pinned()),
            (None, Some(file)) => Some(read_cas("--admin-ca", file)?),
            (None, None) => None,
        };
        Client::new(&self.url, &self.region, credentials, trusted.as_ref())
    }
}

/// Returns the endpoint and the region. Skips the AWS variables if `aws_env_is_other_store` is set.
pub(super) fn find(options: &Options, aws_env_is_other_store: bool) -> Endpoint {
    let saved = LazyCell::new(|| options.data.as_deref().and_then(read_saved));
    let local_certificate = match options.endpoint {
        Some(_) => None,
        None => variable("ULLAGE_ADMIN_TLS_CERT_FILE")
            .map(PathBuf::from)
            .or_else(|| saved.as_ref()?.admin_tls_cert_file.clone()),
    };
    let url = options.endpoint.clone().unwrap_or_else(|| {
        let listen = variable("ULLAGE_ADMIN_LISTEN").or_else(|| Some(saved.as_ref()?.admin_listen.clone()));
        local_gateway_url(listen.as_deref(), local_certificate.as_deref())
    });
    let aws_variable = |name| variable(name).filter(|_| !aws_env_is_other_store);
    let region = options
        .region
        .clone()
        .or_else(|| aws_variable("AWS_REGION"))
        .or_else(|| aws_variable("AWS_DEFAULT_REGION"))
        .or_else(|| variable("ULLAGE_REGION"))
        .or_else(|| Some(saved.as_ref()?.region.clone()));
    Endpoint {
        url,
        region: region.unwrap_or_else(|| DEFAULT_REGION.to_owned()),
        ca: options.admin_ca.clone(),
        local_certificate,
    }
}

/// Returns the file with the S3 certificate of the gateway on this machine, unless `--endpoint` selects another gateway.
pub(super) fn local_s3_certificate(options: &Options) -> Option<PathBuf> {
    let saved = || read_saved(options.data.as_deref()?)?.tls_cert_file;
    let file = variable("ULLAGE_TLS_CERT_FILE").map(PathBuf::from).or_else(saved);
    file.filter(|_| options.endpoint.is_none())
}

/// Returns the URL of a gateway on this machine that is configured to listen on `listen`.
pub fn local_gateway_url(listen: Option<&str>, certificate: Option<&Path>) -> String {
    let listen = listen.unwrap_or_default();
    let (host, port) = listen.rsplit_once(':').unwrap_or_default();
    let host = match host.trim_start_matches("http://") {
        // A wildcard address.
        "" | "0.0.0.0" | "[::]" => "127.0.0.1",
        host => host,
    };
    let port = if port.is_empty() { DEFAULT_PORT } else { port };
    let scheme = certificate.map_or("http", |_| "https");
    format!("{scheme}://{host}:{port}")
}

#[cfg(test)]
mod tests {
    use super::local_gateway_url;

    #[test]
    fn derives_local_url_from_listen_address() {
        for (listen, endpoint) in [
            (None, "http://127.0.0.1:9001"),
            (Some("0.0.0.0:9101"), "http://127.0.0.1:9101"),
            (Some(":9101"), "http://127.0.0.1:9101"),
            (Some("http://[::]:9101"), "http://127.0.0.1:9101"),
            (Some("127.0.3.1:9001"), "http://127.0.3.1:9001"),
            (Some("[::1]:9001"), "http://[::1]:9001"),
        ] {
            assert_eq!(local_gateway_url(listen, None), endpoint, "{listen:?}");
        }
    }
}
