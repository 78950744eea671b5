//! Which gateway is asked, and for which region: flags, then the environment, then what a standalone store has noted in its
//! directory, then a gateway's defaults.

use super::Options;
use super::credentials::variable;
use crate::{text_file, toml_file};
use serde::{Deserialize, Serialize};
use std::cell::LazyCell;
use std::io::ErrorKind;
use std::path::Path;

/// Name of the file with a [`Served`] in a standalone store's data directory.
pub const ENDPOINT_FILE: &str = "endpoint.toml";
/// Region that requests are signed for if nobody says another: the gateway's own default.
const DEFAULT_REGION: &str = "us-east-1";
/// Port of the admin API if nobody says another: the gateway's own default.
const DEFAULT_PORT: &str = "9001";

/// How a standalone store was last started.
#[derive(Debug, Deserialize, Serialize)]
pub struct Served {
    /// The address that its admin listener got.
    pub admin_listen: String,
    /// Its region.
    pub region: String,
}

impl Served {
    /// Stores of earlier releases have noted nothing.
    fn read(data: &Path) -> Option<Self> {
        let file = data.join(ENDPOINT_FILE);
        let why = match text_file::read(&file).map(|text| toml::from_str::<Self>(&text)) {
            Ok(Ok(served)) => return Some(served),
            Ok(Err(error)) => toml_file::cause(&error),
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => error.to_string(),
        };
        eprintln!(
            "Note: the store's address and region are not taken from {}: {why}",
            file.display()
        );
        None
    }
}

/// Endpoint and region. The AWS variables are left out if they are another store's (`elsewhere`).
pub(super) fn find(options: &Options, elsewhere: bool) -> (String, String) {
    let served = LazyCell::new(|| options.data.as_deref().and_then(Served::read));
    let endpoint = options.endpoint.clone().unwrap_or_else(|| {
        let listen = variable("ULLAGE_ADMIN_LISTEN").or_else(|| Some(served.as_ref()?.admin_listen.clone()));
        beside_gateway(listen.as_deref())
    });
    let of_aws = |name| variable(name).filter(|_| !elsewhere);
    let region = options
        .region
        .clone()
        .or_else(|| of_aws("AWS_REGION"))
        .or_else(|| of_aws("AWS_DEFAULT_REGION"))
        .or_else(|| variable("ULLAGE_REGION"))
        .or_else(|| Some(served.as_ref()?.region.clone()));
    (endpoint, region.unwrap_or_else(|| DEFAULT_REGION.to_owned()))
}

/// Where a gateway on this machine answers that was told to listen at `listen`.
pub fn beside_gateway(listen: Option<&str>) -> String {
    let listen = listen.unwrap_or_default();
    let (host, port) = listen.rsplit_once(':').unwrap_or_default();
    let host = match host.trim_start_matches("http://") {
        // All addresses.
        "" | "0.0.0.0" | "[::]" => "127.0.0.1",
        host => host,
    };
    let port = if port.is_empty() { DEFAULT_PORT } else { port };
    format!("http://{host}:{port}")
}

#[cfg(test)]
mod tests {
    use super::beside_gateway;

    #[test]
    fn a_gateway_is_asked_where_it_listens() {
        for (listen, endpoint) in [
            (None, "http://127.0.0.1:9001"),
            (Some("0.0.0.0:9101"), "http://127.0.0.1:9101"),
            (Some(":9101"), "http://127.0.0.1:9101"),
            (Some("http://[::]:9101"), "http://127.0.0.1:9101"),
            (Some("127.0.3.1:9001"), "http://127.0.3.1:9001"),
            (Some("[::1]:9001"), "http://[::1]:9001"),
        ] {
            assert_eq!(beside_gateway(listen), endpoint, "{listen:?}");
        }
    }
}
