//! Parses an inventory configuration, and builds the keys of its report files.

pub mod fields;

use crate::delivery::Destination;
use crate::error::{ErrorCode, Result, S3Error};
use crate::limits::KEY_BYTES_MAX;
use crate::names::check_bucket_name;
use crate::xml::Element;
use fields::Field;
use ullage_model::namespace::reports::Frequency;

/// The root element of the configuration document.
pub const ROOT: &str = "InventoryConfiguration";
/// The prefix of a bucket ARN.
pub const BUCKET_ARN: &str = "arn:aws:s3:::";
/// The service principal that writes the reports.
const SERVICE: &str = "s3.amazonaws.com";

/// An inventory configuration: the objects to list, the schedule and the destination.
#[derive(Debug)]
pub struct Inventory {
    /// Where the reports are stored.
    pub destination: Destination,
    /// `None` if the inventory is disabled.
    pub frequency: Option<Frequency>,
    /// The file format of the reports.
    pub format: Format,
    /// Only keys with this prefix are listed.
    pub filter: String,
    /// Whether noncurrent versions and delete markers are listed too.
    pub all_versions: bool,
    /// The columns, in order.
    pub fields: Vec<&'static Field>,
    id: String,
    destination_prefix: String,
}

impl Inventory {
    /// Parses a configuration.
    ///
    /// # Errors
    /// MalformedXML, InvalidS3DestinationBucket; NotImplemented for ORC.
    pub fn read(root: &Element) -> Result<Self> {
        root.only(&[
            "Destination",
            "IsEnabled",
            "Filter",
            "Id",
            "IncludedObjectVersions",
            "OptionalFields",
            "Schedule",
        ])?;
        let target = only_child(root.required("Destination")?, "S3BucketDestination")?;
        target.only(&["AccountId", "Bucket", "Format", "Prefix", "Encryption"])?;
        let formats = [
            ("CSV", Some(Format::Csv)),
            ("Parquet", Some(Format::Parquet)),
            ("ORC", None),
        ];
        let format = target.required("Format")?.one_of(&formats)?;
        let frequencies = [("Daily", Frequency::Daily), ("Weekly", Frequency::Weekly)];
        let frequency = only_child(root.required("Schedule")?, "Frequency")?.one_of(&frequencies)?;
        let all_versions = root
            .required("IncludedObjectVersions")?
            .one_of(&[("All", true), ("Current", false)])?;
        Ok(Self {
            destination: destination(target)?,
            frequency: root.required("IsEnabled")?.value::<bool>()?.then_some(frequency),
            filter: match root.child("Filter")? {
                Some(filter) => prefix(filter.only(&["Prefix"])?)?,
                None => String::new(),
            },
            all_versions,
            fields: fields::selected_fields(all_versions, root.child("OptionalFields")?)?,
            id: root.required("Id")?.value()?,
            destination_prefix: prefix(target)?,
            format: format.ok_or_else(|| {
                S3Error::new(
                    ErrorCode::NotImplemented,
                    "The ORC inventory format is not implemented. Use CSV or Parquet.",
                )
            })?,
        })
    }

    /// Returns the key of the report file `name` for the bucket `source`.
    pub fn key(&self, source: &str, name: &str) -> String {
        let prefix = &self.destination_prefix;
        let slash = if prefix.is_empty() || prefix.ends_with('/') {
            ""
        } else {
            "/"
        };
        format!("{prefix}{slash}{source}/{}/{name}", self.id)
    }

    /// Returns the key of a data file. Data files have the longest keys of all report files.
    pub fn data_key(&self, source: &str, unique: u128) -> String {
        self.key(source, &format!("data/{unique:032x}.{}", self.format.extension()))
    }
}

fn only_child<'a>(parent: &'a Element, name: &'static str) -> Result<&'a Element> {
    parent.only(&[name])?.required(name)
}

fn prefix(parent: &Element) -> Result<String> {
    let prefix = parent.text_of("Prefix")?.unwrap_or("");
    if prefix.len() > KEY_BYTES_MAX {
        return Err(parent.malformed(format_args!("has a Prefix of more than {KEY_BYTES_MAX} bytes")));
    }
    Ok(prefix.to_owned())
}

fn destination(target: &Element) -> Result<Destination> {
    const ENCRYPTION: &str = "x-amz-server-side-encryption";
    let bucket = target
        .required("Bucket")?
        .as_str()?
        .trim()
        .strip_prefix(BUCKET_ARN);
    let bucket = bucket
        .filter(|name| check_bucket_name(name).is_ok())
        .ok_or(ErrorCode::InvalidS3DestinationBucket)?;
    let mut headers = Vec::new();
    if let Some(encryption) = target.child("Encryption")? {
        encryption.only(&["SSE-S3", "SSE-KMS"])?;
        match (encryption.child("SSE-S3")?, encryption.child("SSE-KMS")?) {
            (None, None) => {}
            (Some(_), None) => headers.push((ENCRYPTION, "AES256".to_owned())),
            (None, Some(kms)) => headers.extend([
                (ENCRYPTION, "aws:kms".to_owned()),
                (
                    "x-amz-server-side-encryption-aws-kms-key-id",
                    only_child(kms, "KeyId")?.value()?,
                ),
            ]),
            (Some(_), Some(_)) => return Err(encryption.malformed("must not have both SSE-S3 and SSE-KMS")),
        }
    }
    Ok(Destination {
        service: SERVICE,
        bucket: bucket.to_owned(),
        account: target
            .value_of::<String>("AccountId")?
            .filter(|account| !account.is_empty()),
        headers,
    })
}

/// The file format of an inventory report.
#[derive(Clone, Copy, Debug)]
pub enum Format {
    /// Gzipped CSV without a header row.
    Csv,
    /// Apache Parquet.
    Parquet,
}

impl Format {
    /// Returns the format's name in a manifest.
    pub fn name(self) -> &'static str {
        match self {
            Self::Csv => "CSV",
            Self::Parquet => "Parquet",
        }
    }

    pub(crate) fn extension(self) -> &'static str {
        match self {
            Self::Csv => "csv.gz",
            Self::Parquet => "parquet",
        }
    }

    /// Returns the Content-Type of the data files.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Csv => "application/gzip",
            Self::Parquet => "application/vnd.apache.parquet",
        }
    }
}
