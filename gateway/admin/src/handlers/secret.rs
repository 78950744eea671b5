//! Rotates the cluster secret, and reports the progress.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::secret::{GetSecretRotation, RetireSecret, RotateSecret, SecretRotation};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_protocol::cluster_ca::RotationRequest;

pub(super) const HANDLERS: &[Handler] = &[
    handler!(GetSecretRotation => show),
    handler!(RotateSecret => rotate),
    handler!(RetireSecret => retire),
];

async fn show(call: &Call, _: GetSecretRotation) -> Result<SecretRotation> {
    send(call, RotationRequest::Status).await
}

async fn rotate(call: &Call, request: RotateSecret) -> Result<SecretRotation> {
    let force = request.body.force;
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, force, outcome, "cluster secret rotation");
    });
    line.during(
        send(call, RotationRequest::Rotate { force }),
        |error: &AdminError| error.code,
    )
    .await
}

async fn retire(call: &Call, request: RetireSecret) -> Result<SecretRotation> {
    let force = request.body.force;
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, force, outcome, "cluster secret retirement");
    });
    line.during(
        send(call, RotationRequest::Retire { force }),
        |error: &AdminError| error.code,
    )
    .await
}

async fn send(call: &Call, request: RotationRequest) -> Result<SecretRotation> {
    Ok(call.store.rotate_secret(request).await?.into())
}
