//! How a vendor joins the cluster. It first gets a one-time join token, either from an operator or in
//! exchange for proof that it has the join key. Enrolment then exchanges the token, or the key of a vendor
//! that is already registered, for a certificate.

use crate::agent::RegisterReply;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use ullage_model::fat::cluster_ca::Fingerprint;
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::ids::Digest;
use ullage_model::signature::Signature;

/// The default TTL of an invitation, in ms of cluster time.
pub const INVITE_MS_DEFAULT: u64 = 24 * 3_600_000;
/// The TTL of an invitation obtained with the join key, in ms of cluster time. It is short, because the
/// vendor uses it immediately.
pub const JOIN_MS: u64 = 60_000;
/// The signing context of enrolment requests.
pub const ENROL_CONTEXT: &[u8] = b"ullage enrol v1\0";

/// The one-time token that the cluster's operator gives to a vendor's operator, as text: see
/// [`JoinToken::to_text`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("JoinToken {{ metad: {metad:?}, .. }}")] // Keeps the secrets out of logs.
pub struct JoinToken {
    /// The SHA-256 fingerprint of the cluster's CA certificate, which the vendor uses as its trust anchor.
    pub authority: [u8; 32],
    /// Addresses of the metadata service.
    pub metad: Vec<String>,
    /// The metadata service stores only the BLAKE3 digest of this secret.
    pub secret: [u8; 32],
}

/// A vendor's request for a certificate.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("EnrolRequest {{ register: {register:?}, .. }}")] // Keeps the secrets out of logs.
pub struct EnrolRequest {
    /// The secret of a join token, or `None` if the vendor's key is already registered.
    pub secret: Option<[u8; 32]>,
    /// The vendor's identity. The first enrolment registers it.
    pub register: RegisterRequest,
    /// The TLS key to certify, as a DER `SubjectPublicKeyInfo`.
    pub tls_key: Bytes,
    /// The signature by the vendor's registered key over [`ENROL_CONTEXT`], the CA fingerprint (32 bytes) and
    /// `tls_key`.
    pub signature: Signature,
}

/// A certificate for a vendor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnrolReply {
    /// The vendor's registration.
    pub registered: RegisterReply,
    /// The vendor's certificate in DER format.
    pub certificate: Bytes,
    /// The CA certificate in DER format.
    pub authority: Bytes,
    /// The current addresses of the metadata nodes.
    pub metad: Vec<String>,
    /// During a rotation of the cluster secret: the vendor's certificate from the new CA, and that CA's certificate.
    pub next: Option<(Bytes, Bytes)>,
    /// The CAs that the cluster has retired.
    pub retired: Vec<Fingerprint>,
}

/// An operator's request to invite a vendor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteRequest {
    /// The TTL of the invitation in ms of cluster time; at most `limits::INVITE_MS_MAX`.
    pub ttl_ms: u64,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("InviteReply {{ .. }}")] // Keeps the secrets out of logs.
pub struct InviteReply {
    /// The token to give to the vendor's operator.
    pub token: JoinToken,
    /// The gateways that have a session.
    pub gateways: Option<Vec<GatewayPort>>,
}

/// A gateway, with the port at which outbound-only vendors connect to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayPort {
    pub name: String,
    pub port: VendorPortState,
}

/// What the leader knows about a gateway's vendor port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VendorPortState {
    /// The gateway has not reported to this leader recently.
    Unknown,
    Closed,
    /// The `host:port` that the gateway announces.
    Open(String),
}

/// A request for an invitation from a vendor that has the join key. It is valid only on the connection that
/// carries it.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("JoinRequest {{ .. }}")] // Keeps the secrets out of logs.
pub struct JoinRequest {
    /// `ullage_transport::join_key::JoinKey::vendor_proof`.
    pub proof: [u8; 32],
}

/// An invitation for a vendor that has the join key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("JoinReply {{ .. }}")] // Keeps the secrets out of logs.
pub struct JoinReply {
    /// The same kind of token that an operator would hand out. It is valid for [`JOIN_MS`].
    pub token: JoinToken,
    /// `ullage_transport::join_key::JoinKey::metad_proof` over the `codec` bytes of `token`. All zeros when
    /// sent between metadata nodes.
    pub proof: [u8; 32],
}

/// The error for text that is not a valid join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not a join token: copy the whole token, including the {TEXT_PREFIX:?} prefix")]
pub struct InvalidJoinToken;

const TEXT_PREFIX: &str = "ullage-join-";

impl JoinToken {
    /// Formats the token as `ullage-join-`, followed by its encoding and a checksum in hexadecimal.
    #[must_use]
    pub fn to_text(&self) -> String {
        let body = ullage_model::codec::encode(self);
        let check = blake3::hash(&body);
        format!(
            "{TEXT_PREFIX}{}{}",
            hex::encode(&body),
            hex::encode(&check.as_bytes()[..4])
        )
    }

    /// The inverse of [`JoinToken::to_text`]. Surrounding white space is ignored.
    ///
    /// # Errors
    /// Fails if the text is not a token or is incomplete.
    pub fn from_text(text: &str) -> Result<Self, InvalidJoinToken> {
        let digits = text.trim().strip_prefix(TEXT_PREFIX).ok_or(InvalidJoinToken)?;
        if digits.len() > 8192 {
            return Err(InvalidJoinToken);
        }
        let bytes = hex::decode(digits).map_err(|_| InvalidJoinToken)?;
        let (body, check) = bytes.split_last_chunk::<4>().ok_or(InvalidJoinToken)?;
        if blake3::hash(body).as_bytes()[..4] != check[..] {
            return Err(InvalidJoinToken);
        }
        ullage_model::codec::decode(body).map_err(|_| InvalidJoinToken)
    }

    /// Returns the digest of the secret, which is what the metadata service stores.
    #[must_use]
    pub fn digest_of(secret: &[u8; 32]) -> Digest {
        Digest::of(secret)
    }
}

impl EnrolRequest {
    /// Returns the bytes that the signature covers.
    #[must_use]
    pub fn signed_bytes(ca_fingerprint: &[u8; 32], tls_key: &[u8]) -> Vec<u8> {
        [ENROL_CONTEXT, ca_fingerprint, tls_key].concat()
    }
}

/// A vendor's certificates, which may have expired. A node that is restoring from vendors returns short-lived ones for the
/// same key and identity, which only the holder of that key can use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorCertificates {
    /// Each certificate with that of its CA, in DER.
    pub chains: Vec<(Vec<u8>, Vec<u8>)>,
}

ullage_model::codec::versioned!(
    EnrolReply = 2,
    InviteReply = 2,
    VendorCertificates,
    JoinToken,
    EnrolRequest,
    InviteRequest,
    JoinRequest,
    JoinReply,
);

#[cfg(test)]
mod tests {
    use super::JoinToken;

    #[test]
    fn token_round_trips_and_damaged_text_is_rejected() {
        let token = JoinToken {
            authority: [1; 32],
            metad: vec!["a:9310".to_owned(), "b:9310".to_owned()],
            secret: [2; 32],
        };
        let text = token.to_text();
        assert_eq!(JoinToken::from_text(&format!(" {text}\n")), Ok(token));
        assert!(JoinToken::from_text(&text[1..]).is_err());
        assert!(JoinToken::from_text(&text[..text.len() - 2]).is_err());
        let changed = text.replacen("0101", "0102", 1);
        assert!(JoinToken::from_text(&changed).is_err());
        assert!(JoinToken::from_text("ullage-join-é0").is_err());
    }
}
