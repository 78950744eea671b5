//! Tests of OpenID Connect ID tokens, with an issuer on the loopback interface.

mod claims;

use super::limits::{expect_throttled, limit_to_one_request_a_second};
use super::{FIRST_ACCOUNT_ARN, Gateway, Keys, TestResponse, form, with_string_equals};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode, get_current_timestamp};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

struct Issuer {
    url: String,
    key: EncodingKey,
    requests: Arc<AtomicUsize>,
}

impl Issuer {
    /// Starts an issuer. Under `/moved` it redirects to `other`, and under `/split` it advertises `other` as
    /// the location of its keys.
    async fn start(other: &str) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
            .await
            .expect("failed to bind the listener");
        let url = format!(
            "http://{}",
            listener
                .local_addr()
                .expect("the listener should have an address")
        );
        let pair =
            EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("failed to generate a key");
        let key = EncodingKey::from_ec_der(pair.to_pkcs8v1().expect("failed to encode the key").as_ref());
        let mut public =
            Jwk::from_encoding_key(&key, Algorithm::ES256).expect("failed to derive the public key");
        public.common.key_id = Some("one".to_owned());
        let symmetric = json!({"kty": "oct", "kid": "one", "k": "A".repeat(64)});
        let requests = Arc::new(AtomicUsize::new(0));
        let (own, other, counter) = (url.clone(), other.to_owned(), Arc::clone(&requests));
        let respond = move |path: &str| {
            counter.fetch_add(1, Ordering::Relaxed);
            let document = match path.strip_suffix("/.well-known/openid-configuration") {
                Some("/moved") => return format!("HTTP/1.0 307 Elsewhere\r\nlocation: {other}\r\n\r\n"),
                Some("/split") => json!({"issuer": format!("{own}/split"), "jwks_uri": other}),
                Some(_) => json!({"issuer": own, "jwks_uri": format!("{own}/keys")}),
                None => json!({"keys": [{"kty": "unheard of"}, symmetric, public]}),
            };
            format!("HTTP/1.0 200 OK\r\n\r\n{document}")
        };
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut lines = BufReader::new(&mut stream).lines();
                let first = lines
                    .next_line()
                    .await
                    .expect("failed to read the request")
                    .expect("missing request line");
                while lines
                    .next_line()
                    .await
                    .expect("failed to read the request headers")
                    .is_some_and(|line| !line.is_empty())
                {}
                let text = respond(first.split(' ').nth(1).expect("missing request path"));
                stream
                    .write_all(text.as_bytes())
                    .await
                    .expect("failed to write the response");
            }
        });
        Self { url, key, requests }
    }

    fn claims(&self) -> Value {
        json!({"iss": self.url, "sub": "job", "aud": ["other", "store"], "exp": get_current_timestamp() + 3600})
    }

    fn token_with(&self, claim: &str, value: Value) -> String {
        let mut claims = self.claims();
        claims[claim] = value;
        sign(Algorithm::ES256, &self.key, &claims)
    }
}

fn sign(algorithm: Algorithm, key: &EncodingKey, claims: &Value) -> String {
    let mut header = Header::new(algorithm);
    header.kid = Some("one".to_owned());
    encode(&header, claims, key).expect("failed to sign the token")
}

async fn assume_with_token(gateway: &Gateway, token: &str) -> TestResponse {
    let request = format!(
        "AssumeRoleWithWebIdentity RoleArn={FIRST_ACCOUNT_ARN}:role/r RoleSessionName=ci WebIdentityToken={token}"
    );
    gateway
        .client()
        .unsigned("GET", &format!("/?{}", form(&request)))
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn id_token_is_accepted_only_if_operator_account_and_role_all_trust_it() {
    let unlisted = Issuer::start("").await;
    let issuer = Issuer::start(&unlisted.url).await;
    let listed = ["/", "/moved", "/split"].map(|path| format!("{}{path}", issuer.url));
    let gateway =
        Gateway::start_with_settings(|settings| settings.config.oidc_issuers = listed.to_vec()).await;
    let root = Keys::root(&gateway);
    let name = issuer.url.trim_start_matches("http://");
    let trust = json!({
        "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": format!("{FIRST_ACCOUNT_ARN}:oidc-provider/{name}")},
    });
    root.role(
        "r",
        with_string_equals(
            trust,
            json!({format!("{name}:sub"): "job", format!("{name}:aud"): "store"}),
        ),
    )
    .await;
    let good = issuer.token_with("email", json!("job@example.com"));
    assume_with_token(&gateway, &good)
        .await
        .expect_error(400, "InvalidIdentityToken");
    for url in [&issuer.url, &unlisted.url] {
        root.expect_ok(&format!(
            "CreateOpenIDConnectProvider Url={url} ClientIDList.member.1=store"
        ))
        .await;
    }
    let response = assume_with_token(&gateway, &format!("{good}%0A"))
        .await
        .expect(200);
    assert_eq!(response.elements("SubjectFromWebIdentityToken"), ["job"]);
    assert_eq!(
        Keys::from_response(gateway.s3, &response).put("/cellar").await,
        200
    );
    assert_eq!(
        issuer.requests.load(Ordering::Relaxed),
        2,
        "the keys should be fetched only once"
    );

    let (now, invalid) = (get_current_timestamp(), "InvalidIdentityToken");
    let published = EncodingKey::from_secret(&[0; 48]).expect("a key");
    let tags = json!({"principal_tags": {"team": ["red"]}});
    for (token, status, code) in [
        (issuer.token_with("sub", json!("another")), 403, "AccessDenied"),
        (
            issuer.token_with("https://aws.amazon.com/tags", tags),
            403,
            "AccessDenied",
        ),
        (issuer.token_with("aud", json!("other")), 400, invalid),
        (
            issuer.token_with("exp", json!(now - 60)),
            400,
            "ExpiredTokenException",
        ),
        (issuer.token_with("exp", Value::Null), 400, invalid),
        (issuer.token_with("nbf", json!(now + 3000)), 400, invalid),
        (unlisted.token_with("iss", json!(issuer.url)), 400, invalid),
        (unlisted.token_with("iss", json!(unlisted.url)), 400, invalid),
        (
            unlisted.token_with("iss", json!(listed[1])),
            400,
            "IDPCommunicationError",
        ),
        (
            unlisted.token_with("iss", json!(listed[2])),
            400,
            "IDPCommunicationError",
        ),
        (sign(Algorithm::HS256, &published, &issuer.claims()), 400, invalid),
        (good.trim_end_matches(|it| it != '.').to_owned(), 400, invalid),
        ("no-token".to_owned(), 400, invalid),
    ] {
        assume_with_token(&gateway, &token)
            .await
            .expect_error(status, code);
    }
    assert_eq!(unlisted.requests.load(Ordering::Relaxed), 0);

    // Only a token that the role trusts counts against the account's rate limit.
    limit_to_one_request_a_second(&gateway, "000000000000").await;
    expect_throttled("Throttling", async |_| assume_with_token(&gateway, &good).await).await;
    assume_with_token(&gateway, &issuer.token_with("sub", json!("another")))
        .await
        .expect_error(403, "AccessDenied");
}
