//! A bucket's server access logging configuration: its XML document and the object keys of its log files.

use crate::delivery::Destination;
use crate::error::{Result, S3Error};
use crate::owners::owner;
use crate::time::UnixMs;
use crate::xml::{Element, XmlWriter};
use std::collections::BTreeMap;
use ullage_model::namespace::rows::BucketRow;

pub const ROOT: &str = "BucketLoggingStatus";
/// The service principal that writes logs, as named in policies.
const SERVICE: &str = "logging.s3.amazonaws.com";
const FULL_CONTROL: &str = "x-amz-grant-full-control";

/// The destination and format of a bucket's access logs.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Logging {
    target: String,
    prefix: String,
    grants: Vec<Grant>,
    /// `None` means `Simple`.
    format: Option<KeyFormat>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum KeyFormat {
    Simple,
    /// Holds the `PartitionDateSource`. `None` means `DeliveryTime`.
    Partitioned(Option<&'static str>),
}

/// A permission granted on every log object.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Grant {
    kind: &'static GranteeKind,
    grantee: String,
    permission: &'static str,
}

/// How a grantee type is spelled as an XML element, as an `xsi:type` and in a grant header.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct GranteeKind {
    element: &'static str,
    xsi_type: &'static str,
    in_header: &'static str,
}

static GRANTEE_KINDS: [GranteeKind; 3] = [
    GranteeKind {
        element: "ID",
        xsi_type: "CanonicalUser",
        in_header: "id",
    },
    GranteeKind {
        element: "URI",
        xsi_type: "Group",
        in_header: "uri",
    },
    GranteeKind {
        element: "EmailAddress",
        xsi_type: "AmazonCustomerByEmail",
        in_header: "emailAddress",
    },
];

impl Logging {
    /// Parses the document. Returns `None` if it disables logging.
    ///
    /// # Errors
    /// MalformedXML; InvalidArgument for an invalid grantee.
    pub fn parse(document: &[u8]) -> Result<Option<Self>> {
        let root = Element::parse(document, ROOT)?;
        let Some(enabled) = root.only(&["LoggingEnabled"])?.child("LoggingEnabled")? else {
            return Ok(None);
        };
        enabled.only(&[
            "TargetBucket",
            "TargetPrefix",
            "TargetGrants",
            "TargetObjectKeyFormat",
        ])?;
        let grants = match enabled.child("TargetGrants")? {
            Some(grants) => grants.only(&["Grant"])?.children.as_slice(),
            None => &[],
        };
        Ok(Some(Self {
            target: enabled.required("TargetBucket")?.value()?,
            prefix: enabled.text_of("TargetPrefix")?.unwrap_or("").to_owned(),
            grants: grants.iter().map(Grant::read).collect::<Result<_>>()?,
            format: enabled
                .child("TargetObjectKeyFormat")?
                .map(KeyFormat::read)
                .transpose()?,
        }))
    }

    /// Returns the document in the form that is stored and returned to clients.
    pub fn to_document(&self) -> String {
        XmlWriter::document(ROOT, |xml| {
            xml.open("LoggingEnabled");
            xml.text("TargetBucket", &self.target);
            xml.text("TargetPrefix", &self.prefix);
            if !self.grants.is_empty() {
                xml.open("TargetGrants");
                for grant in &self.grants {
                    grant.write(xml);
                }
                xml.close("TargetGrants");
            }
            if let Some(format) = self.format {
                format.write(xml);
            }
            xml.close("LoggingEnabled");
        })
    }

    /// Returns the destination of the logs of `source`, which must be in the same account.
    pub fn destination(&self, source: &BucketRow) -> Destination {
        let mut grantees: BTreeMap<&'static str, Vec<String>> = BTreeMap::new();
        if !self.grants.is_empty() {
            grantees.insert(FULL_CONTROL, vec![format!("id=\"{}\"", owner(source.creator).id)]);
        }
        for grant in &self.grants {
            let header = match grant.permission {
                "READ" => "x-amz-grant-read",
                "WRITE" => "x-amz-grant-write",
                _ => FULL_CONTROL,
            };
            let entry = format!("{}=\"{}\"", grant.kind.in_header, grant.grantee);
            grantees.entry(header).or_default().push(entry);
        }
        Destination {
            service: SERVICE,
            bucket: self.target.clone(),
            account: Some(source.account().to_string()),
            headers: grantees
                .into_iter()
                .map(|(name, all)| (name, all.join(",")))
                .collect(),
        }
    }

    /// Returns whether log keys carry the date of the logged requests rather than the delivery time.
    pub fn is_dated_by_events(&self) -> bool {
        self.format == Some(KeyFormat::Partitioned(Some("EventTime")))
    }

    /// Returns the key of a log object. See "SimplePrefix" and "PartitionedPrefix" in the S3 API reference.
    pub fn key(&self, source: &BucketRow, region: &str, timestamp: UnixMs, unique: u64) -> String {
        let time = format!("{:.19}", timestamp.iso8601()).replace(['T', ':'], "-");
        let folders = match self.format {
            Some(KeyFormat::Partitioned(_)) => {
                format!(
                    "{}/{region}/{}/{:.10}/",
                    source.account(),
                    source.name,
                    time.replace('-', "/")
                )
            }
            Some(KeyFormat::Simple) | None => String::new(),
        };
        format!("{}{folders}{time}-{unique:016X}", self.prefix)
    }
}

impl KeyFormat {
    fn read(element: &Element) -> Result<Self> {
        if element
            .only(&["SimplePrefix", "PartitionedPrefix"])?
            .children
            .len()
            > 1
        {
            return Err(element.malformed("must contain only one format"));
        }
        let Some(partitioned) = element.child("PartitionedPrefix")? else {
            return Ok(Self::Simple);
        };
        let source = partitioned
            .only(&["PartitionDateSource"])?
            .child("PartitionDateSource")?;
        let source = source.map(|source| parse_keyword(source, ["EventTime", "DeliveryTime"]));
        Ok(Self::Partitioned(source.transpose()?))
    }

    fn write(self, xml: &mut XmlWriter) {
        xml.open("TargetObjectKeyFormat");
        match self {
            Self::Simple => xml.text("SimplePrefix", ""),
            Self::Partitioned(source) => {
                xml.open("PartitionedPrefix");
                if let Some(source) = source {
                    xml.text("PartitionDateSource", source);
                }
                xml.close("PartitionedPrefix");
            }
        }
        xml.close("TargetObjectKeyFormat");
    }
}

impl Grant {
    fn read(element: &Element) -> Result<Self> {
        let grantee_element = element.only(&["Grantee", "Permission"])?.required("Grantee")?;
        let kind = GRANTEE_KINDS
            .iter()
            .find(|kind| grantee_element.all(kind.element).next().is_some());
        let kind = kind.ok_or_else(|| grantee_element.malformed("is missing ID, URI or EmailAddress"))?;
        let grantee: String = grantee_element.required(kind.element)?.value()?;
        // The grantee becomes a quoted entry in a comma-separated header.
        if grantee.contains(['"', ',']) {
            return Err(S3Error::argument(
                kind.element,
                &grantee,
                "The grantee is invalid: it must not contain double quotes or commas.",
            ));
        }
        let permission = parse_keyword(element.required("Permission")?, ["FULL_CONTROL", "READ", "WRITE"])?;
        Ok(Self {
            kind,
            grantee,
            permission,
        })
    }

    fn write(&self, xml: &mut XmlWriter) {
        let xsi_type = self.kind.xsi_type;
        xml.open("Grant");
        xml.open_with(
            "Grantee",
            &format!("xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"{xsi_type}\""),
        );
        xml.text(self.kind.element, &self.grantee);
        xml.close("Grantee");
        xml.text("Permission", self.permission);
        xml.close("Grant");
    }
}

fn parse_keyword<const N: usize>(element: &Element, keywords: [&'static str; N]) -> Result<&'static str> {
    element.one_of(&keywords.map(|parse_keyword| (parse_keyword, parse_keyword)))
}
