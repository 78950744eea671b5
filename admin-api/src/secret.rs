//! Rotation of the cluster secret. A secret is identified by the fingerprint of the CA that is derived from it.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_protocol::cluster_ca::RotationStatus;

routes! {
    /// Returns the cluster's CA and the progress of a rotation of the cluster secret.
    GetSecretRotation = GET "/v1/secret", Read -> SecretRotation;

    /// Starts issuing certificates under the new cluster secret to the vendors.
    RotateSecret = POST "/v1/secret/rotate", Root, body(SecretRotationOptions = optional_json) -> SecretRotation;

    /// Stops accepting the old cluster secret.
    RetireSecret = POST "/v1/secret/retire", Root, body(SecretRotationOptions = optional_json) -> SecretRotation;
}

/// The options of a step of the rotation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct SecretRotationOptions {
    /// Proceeds although gateways or vendors have not reported the new CA.
    pub force: bool,
}

/// The cluster's CAs, and the services that use them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SecretRotation {
    /// The SHA-256 fingerprint of the current CA.
    pub ca: String,
    /// The new CA, from the start of a rotation until the current one is retired.
    pub next_ca: Option<String>,
    /// The retired CAs, oldest first.
    pub retired_cas: Vec<String>,
    /// The number of vendors that have not been removed.
    pub vendors: u64,
    /// All metadata nodes and gateways, and the vendors that have not completed the last step of a rotation.
    pub services: Vec<ServiceCa>,
}

/// The CAs that one service uses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ServiceCa {
    /// `metad`, `gateway` or `vendor`.
    pub kind: String,
    /// Its name or address.
    pub name: String,
    /// Whether it has reported to the leader recently.
    pub online: bool,
    /// `old`, `both`, `latest`, `retired_in_file` if it was started with a secret that it no longer accepts, or `unknown`.
    pub uses: String,
}

impl From<RotationStatus> for SecretRotation {
    fn from(
        RotationStatus {
            row,
            vendors,
            services,
        }: RotationStatus,
    ) -> Self {
        let services = services.into_iter().map(|service| ServiceCa {
            kind: service.kind.name().to_owned(),
            name: service.name,
            online: service.online,
            uses: service.usage.name().to_owned(),
        });
        Self {
            ca: row.current.to_string(),
            next_ca: row.next.map(|ca| ca.to_string()),
            retired_cas: row.retired.iter().map(ToString::to_string).collect(),
            vendors,
            services: services.collect(),
        }
    }
}
