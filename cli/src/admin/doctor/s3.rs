//! Finds the store's S3 endpoint, and turns the errors of S3 requests into findings with a remedy.

use super::fault::{Fault, causes};
use crate::admin::client::Client;
use reqwest::{Method, StatusCode, Url};
use std::net::IpAddr;
use ullage_gateway::api::wrong_port::WRONG_PORT;
use ullage_s3_client::{Error, Request, ServiceError, StreamingResponse};
use ullage_transport::trusted_cas::TrustedCas;

/// The gateway's default S3 port.
const DEFAULT_PORT: u16 = 9000;

/// A client for one S3 endpoint.
pub(super) struct S3 {
    client: ullage_s3_client::Client,
}

/// Returns the S3 URL to use from this machine. `reported` is the S3 URL according to the gateway whose admin
/// API is at `endpoint`.
pub(in crate::admin) fn resolve_endpoint(endpoint: &Url, reported: Option<&str>) -> String {
    let host = endpoint.host_str().unwrap_or_default();
    let Some(reported) = reported.and_then(|reported| Url::parse(reported).ok()) else {
        return format!("http://{host}:{DEFAULT_PORT}");
    };
    let ip = |url: &Url| -> Option<IpAddr> {
        let host = url.host_str()?;
        host.trim_matches(['[', ']']).parse().ok()
    };
    let is_local = host == "localhost" || ip(endpoint).is_some_and(|ip| ip.is_loopback());
    // A loopback address is only usable on the gateway's own machine.
    let reachable = ip(&reported).filter(|ip| is_local || !ip.is_loopback());
    let host = match reachable {
        Some(_) => reported.host_str().unwrap_or(host),
        None => host,
    };
    let port = reported.port_or_known_default().unwrap_or(DEFAULT_PORT);
    format!("{}://{host}:{port}", reported.scheme())
}

impl S3 {
    /// Creates a client for `url` that trusts these certificates, or the system's CAs by default.
    pub(super) fn new(
        admin: &Client,
        url: &str,
        trusted: Option<&TrustedCas>,
    ) -> anyhow::Result<Result<Self, Fault>> {
        // A retry would hide the fault that the operator is looking for.
        let client = admin.s3(url, trusted, 1)?;
        Ok(client.map(|client| Self { client }).map_err(|error| {
            let problem = format!("cannot set up TLS on this machine: {}", crate::format_error_chain(&error.into()));
            let remedy = "pass the CA that issued the S3 endpoint's certificate with --ca FILE, or install the system's CA certificates (package ca-certificates)";
            Fault::new(problem, remedy)
        }))
    }

    pub(super) fn endpoint(&self) -> &str {
        self.client.config().endpoint.as_str().trim_end_matches('/')
    }

    /// Returns a fault if the certificate is for another name, or if its issuer is unknown and the operator has named no CA. Any other
    /// defect, such as expiry, affects all clients, and is left to the test.
    pub(super) async fn certificate_mismatch(&self, has_ca: bool) -> Option<Fault> {
        if self.client.config().endpoint.scheme() != "https" {
            return None;
        }
        let probe = Request::new(Method::HEAD, "ullage-doctor", "");
        let error = self.client.stream(&probe).await.err()?;
        let Error::Transport(transport) = &error else {
            return None;
        };
        let cause = causes(transport);
        let is_mismatch =
            cause.contains("not valid for name") || (!has_ca && cause.contains("UnknownIssuer"));
        is_mismatch.then(|| self.fault("cannot verify the certificate", &error))
    }

    /// Sends a request. If it fails, the fault's message starts with `operation`.
    pub(super) async fn send(
        &self,
        operation: &str,
        request: Request,
    ) -> Result<StreamingResponse, RequestFailure> {
        self.client
            .stream(&request)
            .await
            .map_err(|error| RequestFailure {
                status: error.status(),
                is_denied: error.code() == Some("AccessDenied"),
                fault: self.fault(operation, &error),
            })
    }

    pub(super) fn fault(&self, operation: &str, error: &Error) -> Fault {
        let (config, endpoint) = (self.client.config(), self.endpoint());
        let not_s3 = "check that this endpoint serves the S3 API, or specify the right one with --s3 URL";
        match error {
            Error::Transport(error) => Fault::no_response(operation, &config.endpoint, "--s3", error),
            Error::Stalled(_) => Fault::new(
                format!("{operation}: no response from {endpoint}: {error}"),
                "check that the gateway is running and reachable from here, or specify another endpoint with --s3",
            ),
            Error::Service(ServiceError { status, code, .. }) if code.is_empty() => Fault::new(
                format!("{operation}: {endpoint} returned {status}, but not an S3 error response"),
                not_s3,
            ),
            Error::Service(ServiceError { code, .. }) if code == WRONG_PORT => Fault::new(
                format!("{operation}: {endpoint} is the admin port, not the S3 port"),
                not_s3,
            ),
            Error::Service(ServiceError { code, message, .. }) => {
                Fault::from_error_response(operation, code, message, &config.access_key)
            }
            Error::InvalidRequest(_) => {
                Fault::new(format!("{operation}: {error}"), "use different credentials")
            }
            Error::InvalidResponse(_) => Fault::new(format!("{operation}: {error}"), not_s3),
        }
    }
}

#[derive(Debug)]
pub(super) struct RequestFailure {
    /// `None` if there was no response.
    pub(super) status: Option<StatusCode>,
    pub(super) is_denied: bool,
    pub(super) fault: Fault,
}

impl From<RequestFailure> for Fault {
    fn from(failure: RequestFailure) -> Self {
        failure.fault
    }
}

#[cfg(test)]
mod tests {
    use super::resolve_endpoint;
    use reqwest::Url;

    #[test]
    fn resolves_s3_endpoint_from_address_reported_by_gateway() {
        for (endpoint, reported, expected) in [
            ("http://127.0.0.1:9001", None, "http://127.0.0.1:9000"),
            ("http://gw-1:9001", None, "http://gw-1:9000"),
            ("http://gw-1:9001", Some("http://gw-1:9100"), "http://gw-1:9100"),
            (
                "http://gw-1:9001",
                Some("http://127.0.0.1:9000"),
                "http://gw-1:9000",
            ),
            (
                "http://gw-1:9001",
                Some("https://10.0.0.7:9000"),
                "https://10.0.0.7:9000",
            ),
            (
                "http://127.0.0.1:9001",
                Some("http://127.0.0.9:9000"),
                "http://127.0.0.9:9000",
            ),
            (
                "http://[::1]:9001",
                Some("http://[::1]:9000"),
                "http://[::1]:9000",
            ),
            (
                "http://localhost:9001",
                Some("http://localhost:80"),
                "http://localhost:80",
            ),
        ] {
            let endpoint = Url::parse(endpoint).unwrap();
            assert_eq!(
                resolve_endpoint(&endpoint, reported),
                expected,
                "{endpoint} {reported:?}"
            );
        }
    }
}
