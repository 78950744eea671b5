//! Outbound connections to targets. The gateway connects only to the URL that the operator configured. It
//! follows no redirects, takes no proxy or credentials from the environment, and rejects cloud instance
//! metadata addresses, whichever host name resolves to them.

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response, Url};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use ullage_model::namespace::outbox::{Endpoint, TargetRow};
use ullage_transport::trusted_cas::TrustedCas;

/// The timeout for connecting to a target, and for publishing an event.
pub(super) const TARGET_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of bytes that are read from a response.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
const FORBIDDEN: &str = "link-local, multicast, unspecified and cloud metadata addresses cannot be targets";

/// Parses and validates a target's URL.
pub fn url(target: &TargetRow) -> Result<Url, String> {
    let schemes = match target.endpoint {
        Endpoint::Nats { .. } => ["nats", "tls"],
        Endpoint::Webhook | Endpoint::S3 { .. } => ["http", "https"],
    };
    parse_url(&target.url, schemes, target.endpoint == Endpoint::Webhook)
}

/// Parses and validates the URL of an import's source.
pub fn store_url(text: &str) -> Result<Url, String> {
    parse_url(text, ["http", "https"], false)
}

/// Parses a URL that is never shown, and may therefore contain a password.
pub(super) fn secret_url(text: &str, schemes: [&str; 2]) -> Result<Url, String> {
    let url = Url::parse(text)
        .ok()
        .filter(|url| schemes.contains(&url.scheme()) && !host(url).is_empty());
    let url = url.ok_or_else(|| {
        format!(
            "the URL must have the form {}://HOST:PORT or {}://HOST:PORT",
            schemes[0], schemes[1]
        )
    })?;
    if host(&url).parse().is_ok_and(is_forbidden) {
        return Err(FORBIDDEN.to_owned());
    }
    Ok(url)
}

fn parse_url(text: &str, schemes: [&str; 2], may_have_path: bool) -> Result<Url, String> {
    let url = secret_url(text, schemes)?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(
            "the URL must not contain a user name or password, because it is stored and shown in plain text"
                .to_owned(),
        );
    }
    if !may_have_path && (url.path().len() > 1 || url.query().is_some()) {
        return Err("the URL must not have a path or query".to_owned());
    }
    Ok(url)
}

/// Returns the URL's host name or address, without brackets.
pub(super) fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

fn is_forbidden(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_metadata = match address {
        // Most clouds use a link-local metadata address. Alibaba's address and Azure's second one are
        // exceptions.
        IpAddr::V4(it) => {
            it.is_link_local() || matches!(it.octets(), [100, 100, 100, 200] | [168, 63, 129, 16])
        }
        // The IPv6 metadata addresses of Amazon and Google.
        IpAddr::V6(it) => {
            it.is_unicast_link_local() || matches!(it.segments(), [0xfd00, 0xec2, ..] | [0xfd20, 0xce, ..])
        }
    };
    is_metadata || address.is_unspecified() || address.is_multicast()
}

/// Resolves `host` to its permitted addresses. Fails if there are none.
pub(super) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let found = tokio::net::lookup_host((host, port)).await?;
    let allowed: Vec<SocketAddr> = found.filter(|it| !is_forbidden(it.ip())).collect();
    if allowed.is_empty() {
        Err(io::Error::other(FORBIDDEN))
    } else {
        Ok(allowed)
    }
}

struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let found: Addrs = Box::new(resolve(name.as_str(), 0).await?.into_iter());
            Ok(found)
        })
    }
}

/// Creates a client for `url` that trusts the PEM certificates in `ca_certificates`, or the system's CAs if
/// there are none.
pub(super) fn client(url: &Url, ca_certificates: Option<&str>) -> io::Result<Client> {
    builder(url, ca_certificates)?.build().map_err(io::Error::other)
}

/// Returns a builder with the settings of [`client`], for a caller that adds its own.
pub(super) fn builder(url: &Url, ca_certificates: Option<&str>) -> io::Result<ClientBuilder> {
    let client = Client::builder()
        .user_agent(concat!("Ullage/", env!("CARGO_PKG_VERSION")))
        .no_proxy()
        .redirect(Policy::none())
        .dns_resolver(Resolver)
        .connect_timeout(TARGET_TIMEOUT);
    let trusted = match ca_certificates {
        Some(pem) => TrustedCas::parse(pem).map_err(io::Error::other)?,
        // Minimal systems have no CA certificates, and plain HTTP does not need any.
        None if url.scheme() == "http" => return Ok(client.tls_certs_only([])),
        None => TrustedCas::SYSTEM,
    };
    Ok(client.tls_backend_preconfigured(trusted.client_config()?))
}

/// Validates the operator's CA certificates for the server at `url`, and returns those to store. Every gateway polls the rows of
/// targets and imports, so a bundle that exceeds `bytes_max` is reduced to the certificates that the server's chain refers to.
pub async fn cas_to_store(url: &Url, pem: Option<&str>, bytes_max: usize) -> Result<Option<String>, String> {
    let Some(pem) = pem else { return Ok(None) };
    let trusted = TrustedCas::parse(pem)
        .map_err(|cause| format!("`ca` does not contain a PEM certificate: {cause}"))?;
    let whole = trusted.to_pem();
    if whole.len() <= bytes_max {
        return Ok(Some(whole));
    }
    if url.scheme() == "http" {
        return Ok(None);
    }
    let handshake = async {
        let addresses = resolve(host(url), url.port().unwrap_or(443)).await?;
        let stream = tokio::net::TcpStream::connect(&addresses[..]).await?;
        trusted.needed_for(host(url).to_owned(), Box::new(stream)).await
    };
    let needed = tokio::time::timeout(TARGET_TIMEOUT, handshake)
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(|error| format!(
            "cannot select the CA of {} from the bundle: {error}. Check that the server is reachable and that the bundle \
             contains its CA, or supply only that CA",
            host(url)
        ))?;
    Ok(Some(needed.to_pem()))
}

/// Reads a response body, or only the start of a long one.
pub(super) async fn body(response: &mut Response) -> reqwest::Result<Vec<u8>> {
    let mut body = Vec::new();
    while body.len() < RESPONSE_BYTES_MAX
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::is_forbidden;

    #[test]
    fn forbids_metadata_addresses_but_allows_private_networks() {
        for address in [
            "169.254.0.1",
            "::ffff:169.254.0.1",
            "fe80::1",
            "fd00:ec2::1",
            "0.0.0.0",
            "224.0.0.1",
        ] {
            assert_eq!(address.parse().map(is_forbidden), Ok(true), "{address}");
        }
        for address in ["127.0.0.1", "10.0.0.1", "192.0.2.1", "::1", "fd00::1"] {
            assert_eq!(address.parse().map(is_forbidden), Ok(false), "{address}");
        }
    }
}
