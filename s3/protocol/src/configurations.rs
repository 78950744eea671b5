//! Bucket configurations that are stored by ID: the requests that address them, and validation of the kinds
//! that are stored but have no effect (metrics, analytics and Intelligent-Tiering).

use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::requests::bucket;
use crate::xml::Element;
use ullage_model::namespace::reports::ID_BYTES_MAX;

/// The archive tiers with their minimum number of days, and the maximum for all tiers (S3 API reference,
/// "Tiering").
const TIERS: [(&str, u32); 2] = [("ARCHIVE_ACCESS", 90), ("DEEP_ARCHIVE_ACCESS", 180)];
const TIER_DAYS_MAX: u32 = 730;

/// A request that addresses one configuration.
#[derive(Debug)]
pub struct ConfigurationRequest {
    pub bucket: String,
    /// Not yet validated.
    pub id: String,
}

impl ConfigurationRequest {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            id: head.parameter("id")?.unwrap_or("").to_owned(),
        })
    }

    /// Validates the ID, which becomes part of object keys.
    pub fn check_id(&self) -> Result<()> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if (1..=ID_BYTES_MAX).contains(&self.id.len()) && self.id.bytes().all(is_plain) {
            return Ok(());
        }
        let message = format!(
            "The ID must consist of 1 to {ID_BYTES_MAX} letters, digits, periods, dashes and underscores."
        );
        Err(S3Error::argument("id", &self.id, message))
    }
}

/// A request for a page of configurations.
#[derive(Debug)]
pub struct ListConfigurationsRequest {
    pub bucket: String,
    /// The ID that the page starts with.
    pub token: Option<String>,
}

impl ListConfigurationsRequest {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            token: head.parameter("continuation-token")?.map(str::to_owned),
        })
    }
}

/// Validates a metrics configuration.
pub fn check_metrics(root: &Element) -> Result<()> {
    check_filter(
        root.only(&["Id", "Filter"])?,
        &["Prefix", "Tag", "AccessPointArn"],
    )?;
    Ok(())
}

/// Validates an analytics configuration.
pub fn check_analytics(root: &Element) -> Result<()> {
    check_filter(
        root.only(&["Id", "Filter", "StorageClassAnalysis"])?,
        &["Prefix", "Tag"],
    )?;
    if !root
        .required("StorageClassAnalysis")?
        .only(&["DataExport"])?
        .children
        .is_empty()
    {
        let message = "DataExport is not implemented: Ullage does not analyse storage classes. Use an inventory report to list each object's storage class.";
        return Err(S3Error::new(ErrorCode::NotImplemented, message));
    }
    Ok(())
}

/// Validates an Intelligent-Tiering configuration.
pub fn check_tiering(root: &Element) -> Result<()> {
    check_filter(
        root.only(&["Id", "Filter", "Status", "Tiering"])?,
        &["Prefix", "Tag"],
    )?;
    root.required("Status")?
        .one_of(&[("Enabled", ()), ("Disabled", ())])?;
    if !(1..=TIERS.len()).contains(&root.all("Tiering").count()) {
        return Err(root.malformed("must have one or two Tiering elements"));
    }
    for tiering in root.all("Tiering") {
        let min_days = tiering
            .only(&["AccessTier", "Days"])?
            .required("AccessTier")?
            .one_of(&TIERS)?;
        let days: u32 = tiering.required("Days")?.value()?;
        if !(min_days..=TIER_DAYS_MAX).contains(&days) {
            let message =
                format!("Days must be between {min_days} and {TIER_DAYS_MAX} for this access tier.");
            return Err(S3Error::argument("Days", &days.to_string(), message));
        }
    }
    Ok(())
}

/// A filter has one of the `known` predicates, or several inside an `And`.
fn check_filter(root: &Element, known: &[&str]) -> Result<()> {
    let Some(filter) = root.child("Filter")? else {
        return Ok(());
    };
    if filter.children.len() > 1 {
        return Err(filter.malformed("must wrap multiple predicates in an And element"));
    }
    let predicates = filter.child("And")?.unwrap_or(filter).only(known)?;
    predicates.text_of("Prefix")?;
    predicates.text_of("AccessPointArn")?;
    for tag in predicates.all("Tag") {
        tag.only(&["Key", "Value"])?.required("Key")?.as_str()?;
        tag.required("Value")?.as_str()?;
    }
    Ok(())
}
