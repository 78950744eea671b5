//! Tests `ullage keygen --kubernetes` against a mock Kubernetes API server, over TLS on loopback. The command
//! creates the missing Secrets, needs no other permission, and explains its errors.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Output;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};

const TOKEN: &str = "a-service-accounts-token";

/// The mock API server's data, and the errors that it returns next.
#[derive(Default)]
struct State {
    /// The Secrets, keyed by `namespace/name`.
    secrets: BTreeMap<String, Value>,
    /// Errors to return, in order, instead of handling the next requests.
    injected_errors: Vec<(StatusCode, &'static str, &'static str)>,
    /// Any requests other than those that create a Secret.
    other_requests: Vec<String>,
}

/// The mock API server, with the service account directory that a Pod would have.
struct ApiServer {
    state: Arc<Mutex<State>>,
    address: SocketAddr,
    account: tempfile::TempDir,
    task: tokio::task::JoinHandle<()>,
}

impl ApiServer {
    async fn start(host: &str) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((host.parse::<IpAddr>()?, 0)).await?;
        let address = listener.local_addr()?;
        let certified = rcgen::generate_simple_self_signed(vec![host.to_owned()])?;
        let account = tempfile::tempdir()?;
        for (name, text) in [
            ("ca.crt", pem(certified.cert.der())),
            ("token", format!("{TOKEN}\n")),
            ("namespace", "cellar".to_owned()),
        ] {
            std::fs::write(account.path().join(name), text)?;
        }
        let private = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der()).into();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![certified.cert.der().clone()], private)?;
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (acceptor, state) = (acceptor.clone(), Arc::clone(&shared));
                tokio::spawn(async move {
                    let Ok(stream) = acceptor.accept(stream).await else {
                        return;
                    };
                    let service = service_fn(move |request| handle_request(Arc::clone(&state), request));
                    let connection = hyper::server::conn::http1::Builder::new();
                    // It does not matter how the client closes the connection.
                    let _ = connection.serve_connection(TokioIo::new(stream), service).await;
                });
            }
        });
        Ok(Self {
            state,
            address,
            account,
            task,
        })
    }

    /// Runs `ullage keygen --kubernetes` in the environment of a Pod, with additional arguments.
    async fn keygen(&self, arguments: &str) -> anyhow::Result<Output> {
        let mut command = ullage(&[])?;
        command
            .args(["keygen", "--kubernetes"])
            .args(arguments.split_whitespace())
            .env("KUBERNETES_SERVICE_HOST", self.address.ip().to_string())
            .env("KUBERNETES_SERVICE_PORT", self.address.port().to_string())
            .env("ULLAGE_SERVICE_ACCOUNT", self.account.path())
            .env("HTTPS_PROXY", "http://127.0.0.1:1");
        tokio::task::spawn_blocking(move || output_within(&mut command, ready_deadline())).await?
    }

    /// Runs the command, which must succeed, print all of `expected`, and print no secret.
    async fn assert_succeeds(&self, arguments: &str, expected: &[&str]) -> anyhow::Result<()> {
        let output = self.keygen(arguments).await?;
        let printed = combined_output(&output);
        ensure!(output.status.success(), "{printed}");
        for line in expected {
            ensure!(printed.contains(line), "{line:?} is missing from: {printed}");
        }
        self.assert_no_secret(&printed)
    }

    /// Runs the command, which must fail, print all of `expected`, and print no secret.
    async fn assert_fails(&self, arguments: &str, expected: &[&str]) -> anyhow::Result<()> {
        let output = self.keygen(arguments).await?;
        let printed = combined_output(&output);
        ensure!(!output.status.success(), "{printed}");
        for fragment in expected {
            ensure!(
                printed.contains(fragment),
                "{fragment:?} is missing from: {printed}"
            );
        }
        self.assert_no_secret(&printed)
    }

    fn assert_no_secret(&self, printed: &str) -> anyhow::Result<()> {
        ensure!(
            !printed.contains(TOKEN),
            "the output contains the token: {printed}"
        );
        ensure!(
            !printed.contains('\u{1b}'),
            "the output contains an escape sequence from the server: {printed:?}"
        );
        for secret in self.state().secrets.values() {
            // The marker has no values.
            let values = secret["stringData"].as_object().into_iter().flatten();
            for value in values.filter_map(|(_, value)| value.as_str()) {
                ensure!(
                    !printed.contains(value),
                    "the output contains a secret: {printed}"
                );
            }
        }
        Ok(())
    }

    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        self.state.lock()
    }

    fn inject_errors(&self, injected_errors: &[(StatusCode, &'static str, &'static str)]) {
        self.state().injected_errors = injected_errors.to_vec();
    }
}

impl Drop for ApiServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn pem(certificate: &[u8]) -> String {
    let text = base64::engine::general_purpose::STANDARD.encode(certificate);
    format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
}

fn combined_output(output: &Output) -> String {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    text(&output.stdout) + &text(&output.stderr)
}

fn error_response(status: StatusCode, reason: &str, message: &str) -> Response<Full<Bytes>> {
    let body = json!({ "kind": "Status", "status": "Failure", "code": status.as_u16(), "reason": reason, "message": message });
    json_response(status, &body)
}

fn json_response(status: StatusCode, body: &Value) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body.to_string())));
    *response.status_mut() = status;
    response
}

async fn handle_request(
    state: Arc<Mutex<State>>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let mut state = state.lock();
    let path = head.uri.path().to_owned();
    let namespace = path
        .strip_prefix("/api/v1/namespaces/")
        .and_then(|rest| rest.strip_suffix("/secrets"));
    let (Some(namespace), &http::Method::POST) = (namespace, &head.method) else {
        state.other_requests.push(format!("{} {path}", head.method));
        return Ok(error_response(
            StatusCode::FORBIDDEN,
            "Forbidden",
            "only to create secrets",
        ));
    };
    let authorization = head.headers.get(header::AUTHORIZATION);
    if authorization.is_none_or(|authorization| authorization != format!("Bearer {TOKEN}").as_str()) {
        return Ok(error_response(
            StatusCode::UNAUTHORIZED,
            "Unauthorized",
            "Unauthorized",
        ));
    }
    if !state.injected_errors.is_empty() {
        let (status, reason, message) = state.injected_errors.remove(0);
        return Ok(error_response(status, reason, message));
    }
    let secret: Value = serde_json::from_slice(&body).unwrap_or_default();
    let name = secret["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let qualified_name = format!("{namespace}/{name}");
    if state.secrets.contains_key(&qualified_name) {
        let message = format!("secrets {name:?} already exists");
        return Ok(error_response(StatusCode::CONFLICT, "AlreadyExists", &message));
    }
    if head.uri.query() != Some("dryRun=All") {
        state.secrets.insert(qualified_name, secret.clone());
    }
    Ok(json_response(StatusCode::CREATED, &secret))
}

const ALL: &str = "--namespace vineyard --cluster-secret u-cluster --kek u-kek/kek --join-key u-join --root-keys u-root \
                   --label app.kubernetes.io/name=ullage --label app.kubernetes.io/instance=u";

#[tokio::test(flavor = "multi_thread")]
async fn creates_missing_secrets_and_keeps_existing_ones() -> anyhow::Result<()> {
    let server = ApiServer::start("127.0.0.1").await?;
    server
        .assert_succeeds("--kek u-kek", &["created the Secret cellar/u-kek"])
        .await?;
    let names = ["u-cluster", "u-join", "u-kek", "u-root"];
    let created = names.map(|name| format!("created the Secret vineyard/{name}"));
    server
        .assert_succeeds(ALL, &created.each_ref().map(String::as_str))
        .await?;
    let before = server.state().secrets.clone();
    ensure!(before.len() == 5, "{:?}", before.keys());
    for (name, keys) in [
        ("u-cluster", &["cluster-secret"][..]),
        ("u-join", &["join-key"]),
        ("u-kek", &["kek"]),
        ("u-root", &["rootPassword", "rootUser"]),
    ] {
        let secret = &before[&format!("vineyard/{name}")];
        ensure!(secret["kind"] == "Secret" && secret["type"] == "Opaque", "{name}");
        ensure!(
            secret["metadata"]["labels"]["app.kubernetes.io/instance"] == "u",
            "{name}"
        );
        let values = secret["stringData"]
            .as_object()
            .context("the Secret has no stringData")?;
        ensure!(values.keys().eq(keys), "{name} has {:?}", values.keys());
        for (key, value) in values {
            let length = value.as_str().map_or(0, str::len);
            let expected = [("rootUser", 20), ("rootPassword", 40)];
            let expected = expected
                .iter()
                .find(|(name, _)| name == key)
                .map_or(64, |found| found.1);
            ensure!(length == expected, "{name}/{key} has {length} characters");
        }
    }
    let again = names.map(|name| format!("the Secret vineyard/{name} already exists"));
    server
        .assert_succeeds(ALL, &again.each_ref().map(String::as_str))
        .await?;
    ensure!(server.state().secrets == before, "an existing Secret was changed");
    server.state().secrets.remove("vineyard/u-join");
    let expected = [
        "created the Secret vineyard/u-join",
        "the Secret vineyard/u-kek already exists",
    ];
    server.assert_succeeds(ALL, &expected).await?;
    let now = server.state().secrets.clone();
    let others = server.state().other_requests.clone();
    ensure!(now["vineyard/u-join"] != before["vineyard/u-join"]);
    ensure!(now["vineyard/u-kek"] == before["vineyard/u-kek"]);
    ensure!(
        others.is_empty(),
        "these requests need additional permissions: {others:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_kek_or_cluster_secret_is_not_regenerated() -> anyhow::Result<()> {
    let server = ApiServer::start("127.0.0.1").await?;
    let arguments = format!("{ALL} --marker u-marker");
    // An interrupted first run has left one Secret and no marker.
    server
        .assert_succeeds("--namespace vineyard --kek u-kek", &[])
        .await?;
    server
        .assert_succeeds(&arguments, &["created the Secret vineyard/u-cluster"])
        .await?;
    for name in ["vineyard/u-kek", "vineyard/u-cluster"] {
        let deleted = server
            .state()
            .secrets
            .remove(name)
            .context("the Secret was not created")?;
        let before = server.state().secrets.clone();
        server
            .assert_fails(&arguments, &[name, "Restore", "vineyard/u-marker"])
            .await?;
        ensure!(server.state().secrets == before, "a Secret was created");
        server.state().secrets.insert(name.to_owned(), deleted);
    }
    // These can be replaced without losing anything.
    for name in ["vineyard/u-join", "vineyard/u-root"] {
        server.state().secrets.remove(name);
        server
            .assert_succeeds(&arguments, &[&format!("created the Secret {name}")])
            .await?;
    }
    server.state().secrets.clear();
    server
        .assert_succeeds(&arguments, &["created the Secret vineyard/u-kek"])
        .await?;
    let others = server.state().other_requests.clone();
    ensure!(
        others.is_empty(),
        "these requests need additional permissions: {others:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn api_server_errors_are_explained_or_retried() -> anyhow::Result<()> {
    let server = ApiServer::start("127.0.0.1").await?;
    let transient = [
        (
            StatusCode::INTERNAL_SERVER_ERROR,
            "InternalError",
            "etcdserver: leader changed",
        ),
        (StatusCode::CONFLICT, "Conflict", "the quota was changed"),
    ];
    server.inject_errors(&transient);
    let expected = ["Retrying", "leader changed", "created the Secret cellar/u-kek"];
    server.assert_succeeds("--kek u-kek", &expected).await?;
    server.inject_errors(&transient);
    server
        .assert_fails("--kek u-kek --wait 0", &["500", "leader changed"])
        .await?;

    let forbidden = "secrets is forbidden: User \"system:serviceaccount:cellar:u\" cannot create resource \"secrets\"\n\u{1b}[2J";
    server.inject_errors(&[(StatusCode::FORBIDDEN, "Forbidden", forbidden)]);
    let expected = [
        "cellar/u-join",
        "403",
        "Role in cellar",
        "\"create\" for \"secrets\"",
        "serviceaccount:cellar:u",
    ];
    server.assert_fails("--join-key u-join", &expected).await?;
    server.inject_errors(&[(
        StatusCode::NOT_FOUND,
        "NotFound",
        "namespaces \"attic\" not found",
    )]);
    let expected = ["404", "check that the namespace attic exists"];
    server
        .assert_fails("--namespace attic --join-key u-join", &expected)
        .await?;
    server.inject_errors(&[]);
    std::fs::write(server.account.path().join("token"), "another")?;
    let token = server.account.path().join("token").display().to_string();
    server.assert_fails("--join-key u-join", &["401", &token]).await?;
    ensure!(
        server.state().secrets.len() == 1,
        "{:?}",
        server.state().secrets.keys()
    );

    // Nothing is sent to a server whose certificate is not trusted.
    let other = ApiServer::start("127.0.0.1").await?;
    std::fs::copy(
        other.account.path().join("ca.crt"),
        server.account.path().join("ca.crt"),
    )?;
    let expected = ["cannot reach the API server", "certificate"];
    server.assert_fails("--join-key u-join --wait 0", &expected).await
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_while_api_server_is_unreachable() -> anyhow::Result<()> {
    let mut server = ApiServer::start("127.0.0.1").await?;
    let address = server.address;
    server.address = SocketAddr::new(address.ip(), 1);
    let expected = ["Retrying", "cannot reach the API server at https://127.0.0.1:1"];
    server.assert_fails("--kek u-kek --wait 3s", &expected).await
}

#[tokio::test(flavor = "multi_thread")]
async fn supports_api_server_with_ipv6_address() -> anyhow::Result<()> {
    if TcpListener::bind("[::1]:0").await.is_err() {
        ullage_integration::clients::skip("supports_api_server_with_ipv6_address", "IPv6 is not available");
        return Ok(());
    }
    let server = ApiServer::start("::1").await?;
    server
        .assert_succeeds("--kek u-kek", &["created the Secret cellar/u-kek"])
        .await
}

#[test]
fn reports_what_is_missing_outside_a_pod() -> anyhow::Result<()> {
    let run = |account: &Path, host: Option<&str>| -> anyhow::Result<String> {
        let mut command = ullage(&[])?;
        command
            .args(["keygen", "--kubernetes", "--kek", "u-kek", "--service-account"])
            .arg(account)
            .env_remove("KUBERNETES_SERVICE_HOST")
            .env("KUBERNETES_SERVICE_PORT", "1");
        if let Some(host) = host {
            command.env("KUBERNETES_SERVICE_HOST", host);
        }
        let output = output_within(&mut command, ready_deadline())?;
        let printed = combined_output(&output);
        ensure!(output.status.code() == Some(2), "{printed}");
        Ok(printed)
    };
    let directory = tempfile::tempdir()?;
    let printed = run(directory.path(), None)?;
    ensure!(
        printed.contains("KUBERNETES_SERVICE_HOST is not set"),
        "{printed}"
    );
    let printed = run(directory.path(), Some("127.0.0.1"))?;
    ensure!(
        printed.contains("ca.crt") && printed.contains("automountServiceAccountToken"),
        "{printed}"
    );
    std::fs::write(directory.path().join("ca.crt"), "no certificate")?;
    let printed = run(directory.path(), Some("127.0.0.1"))?;
    ensure!(printed.contains("the file contains no certificate"), "{printed}");
    Ok(())
}
