//! Sends a request to the IAM API with the root keys.

use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, Response, S3};
use ullage_integration::standalone::Standalone;
use ullage_s3_client::signing::sha256_hex;

pub async fn send(store: &Standalone, form: &str) -> anyhow::Result<Response> {
    let request = Request {
        method: "POST",
        headers: &[("content-type", "application/x-www-form-urlencoded")],
        payload_hash: &sha256_hex(form.as_bytes()),
        ..Request::default()
    };
    let iam = S3::for_iam(store.s3_address(), store.credentials()?);
    iam.send(&request, Body::Bytes(form.as_bytes())).await
}
