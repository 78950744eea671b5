//! Typed reasons about names and other short texts.

use crate::limits::NAME_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// A name or other short text in a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Field {
    #[error("the gateway's name")]
    GatewayName,
    #[error("the metadata node's address")]
    NodeAddress,
    #[error("the metadata node's release")]
    NodeRelease,
    #[error("the storage class name")]
    ClassName,
    #[error("the device class")]
    DeviceClass,
    #[error("a region name")]
    Region,
    #[error("the vendor's name")]
    VendorName,
    #[error("the vendor's release")]
    VendorRelease,
    #[error("the vendor's owner, location or address")]
    VendorCharacteristic,
    #[error("a device's class")]
    ReportedDeviceClass,
    #[error("the user name")]
    UserName,
    #[error("the access key id")]
    AccessKey,
    #[error("the account name")]
    AccountName,
    #[error("the email address")]
    Email,
    #[error("the name")]
    EntityName,
    #[error("a client id or thumbprint")]
    ClientIdOrThumbprint,
    #[error("the KMS alias")]
    KmsAlias,
    #[error("the owner's name")]
    OwnerName,
    #[error("the service name")]
    SigningService,
    #[error("the signing region")]
    SigningRegion,
}

/// Why a name or other short text is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum FieldReason {
    #[error("{field} is empty")]
    Empty { field: Field },
    #[error("{field} is longer than {NAME_BYTES_MAX} bytes or contains control characters")]
    Malformed { field: Field },
    #[error("{field} must be 1 to {NAME_BYTES_MAX} bytes long, not {bytes}")]
    Length { field: Field, bytes: usize },
}
