//! The messages for rotating the cluster secret. Every service periodically reports its CAs to the leader, and learns from the
//! response which ones the cluster uses.

use serde::{Deserialize, Serialize};
use ullage_model::fat::cluster_ca::{CaRow, Fingerprint};

/// A service uses one CA, or two during a rotation.
pub const CAS_MAX: usize = 2;
/// How often gateways and metadata nodes report.
pub const REPORT_INTERVAL_MS: u64 = 2_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaReport {
    /// The CAs that the service trusts and has a certificate from; at most [`CAS_MAX`].
    pub cas: Vec<Fingerprint>,
    /// The service was started with a secret that is now retired.
    pub has_retired_secret: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaReply {
    /// `None` until the cluster has recorded its CA.
    pub row: Option<CaRow>,
    /// The time until a vendor's next report. It grows with the number of vendors.
    pub interval_ms: u64,
}

/// An operator's request. With `force`, it proceeds although services are not ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationRequest {
    Status,
    Rotate { force: bool },
    Retire { force: bool },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationStatus {
    pub row: CaRow,
    /// The number of vendors that have not been removed.
    pub vendors: u64,
    /// All metadata nodes and gateways, and the vendors that have not completed the last step of a rotation.
    pub services: Vec<ServiceStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceStatus {
    pub kind: ServiceKind,
    pub name: String,
    pub online: bool,
    pub usage: CaUsage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceKind {
    Metad,
    Gateway,
    Vendor,
}

impl ServiceKind {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Metad => "metad",
            Self::Gateway => "gateway",
            Self::Vendor => "vendor",
        }
    }
}

/// How a service's CAs relate to the cluster's newest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaUsage {
    /// It has not reported to this leader, for example because it is offline.
    Unknown,
    /// It lacks the newest CA.
    Old,
    /// It uses the newest CA and another one.
    Both,
    /// It uses only the newest CA, but was started with a retired secret too.
    RetiredInFile,
    /// It uses only the newest CA.
    Latest,
}

impl CaUsage {
    #[must_use]
    pub fn of(report: Option<&CaReport>, newest: Fingerprint) -> Self {
        match report {
            None => Self::Unknown,
            Some(report) if !report.cas.contains(&newest) => Self::Old,
            Some(report) if report.cas.len() > 1 => Self::Both,
            Some(report) if report.has_retired_secret => Self::RetiredInFile,
            Some(_) => Self::Latest,
        }
    }

    /// Whether the service is known to work without the old CA.
    #[must_use]
    pub fn has_newest(self) -> bool {
        !matches!(self, Self::Unknown | Self::Old)
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Old => "old",
            Self::Both => "both",
            Self::RetiredInFile => "retired_in_file",
            Self::Latest => "latest",
        }
    }
}

ullage_model::codec::versioned!(CaReport, CaReply, RotationRequest, RotationStatus);
