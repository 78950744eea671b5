//! The headers, XML documents and errors of object lock.

use crate::convert::time;
use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::time::UnixMs;
use crate::xml::{Element, XmlWriter};
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::lock::{BucketLock, Period, Retention};
use ullage_model::rejection::LockProblem;
use ullage_model::retention::Mode;

/// The maximum default retention period, as in Amazon S3.
const DEFAULT_YEARS_MAX: u32 = 100;

/// The header for the retention mode.
pub const MODE: &str = "x-amz-object-lock-mode";
/// The header for the date on which retention ends.
pub const UNTIL: &str = "x-amz-object-lock-retain-until-date";
/// The header for the legal hold status.
pub const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";
const CONFIGURATION: &str = "ObjectLockConfiguration";

const MODES: &[(&str, Mode)] = &[
    (retention_mode_name(Mode::Governance), Mode::Governance),
    (retention_mode_name(Mode::Compliance), Mode::Compliance),
];
/// The legal hold statuses, each with whether it means that the hold is on.
pub const HOLDS: &[(&str, bool)] = &[(legal_hold_name(true), true), (legal_hold_name(false), false)];

const PROTECTED: &str = "Access Denied because object protected by object lock";

/// Returns S3's name for a retention mode.
pub const fn retention_mode_name(mode: Mode) -> &'static str {
    match mode {
        Mode::Governance => "GOVERNANCE",
        Mode::Compliance => "COMPLIANCE",
    }
}

/// Returns S3's name for a legal hold status.
pub const fn legal_hold_name(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

/// The object lock settings requested for a new object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestedLock {
    pub retention: Option<Retention>,
    /// `None` if the request has no legal hold header.
    pub legal_hold: Option<bool>,
}

impl RequestedLock {
    pub(crate) fn read(head: &Head<'_>) -> Result<Self> {
        let mode = parse_enum_header(head, MODE, MODES, "The mode must be GOVERNANCE or COMPLIANCE")?;
        let retention = match (mode, head.amz(UNTIL)?.filter(|text| !text.is_empty())) {
            (None, None) => None,
            (Some(mode), Some(text)) => {
                let until = UnixMs::parse_iso8601(text).or_else(|| UnixMs::parse_http_date(text));
                let until = until.ok_or_else(|| {
                    S3Error::argument(
                        UNTIL,
                        text,
                        "The retain until date must be provided in ISO 8601 format",
                    )
                })?;
                Some(Retention::new(mode, WallTime(until.0)))
            }
            (mode, _) => {
                let missing = if mode.is_some() { UNTIL } else { MODE };
                return Err(S3Error::argument(
                    missing,
                    "",
                    format!("{UNTIL} and {MODE} must both be supplied"),
                ));
            }
        };
        Ok(Self {
            retention,
            legal_hold: parse_enum_header(
                head,
                LEGAL_HOLD,
                HOLDS,
                "Legal Hold must be either of 'ON' or 'OFF'",
            )?,
        })
    }

    /// Returns whether the settings include a retention or an active legal hold.
    pub fn locks(&self) -> bool {
        self.retention.is_some() || self.legal_hold == Some(true)
    }
}

fn parse_enum_header<T: Copy>(
    head: &Head<'_>,
    name: &'static str,
    choices: &[(&str, T)],
    message: &'static str,
) -> Result<Option<T>> {
    let Some(text) = head.amz(name)?.filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    match choices.iter().find(|(word, _)| word.eq_ignore_ascii_case(text)) {
        Some((_, value)) => Ok(Some(*value)),
        None => Err(S3Error::argument(name, text, message)),
    }
}

/// Serializes a bucket's object lock configuration.
pub fn configuration_document(lock: BucketLock) -> String {
    XmlWriter::document(CONFIGURATION, |xml| {
        xml.text("ObjectLockEnabled", "Enabled");
        let Some((mode, period)) = lock.default else {
            return;
        };
        xml.open("Rule");
        xml.open("DefaultRetention");
        xml.text("Mode", retention_mode_name(mode));
        match period {
            Period::Days(days) => xml.number("Days", days.into()),
            Period::Years(years) => xml.number("Years", years.into()),
        }
        xml.close("DefaultRetention");
        xml.close("Rule");
    })
}

/// Parses a bucket's object lock configuration.
pub fn parse_configuration(document: &[u8]) -> Result<BucketLock> {
    if document.is_empty() {
        return Err(ErrorCode::MissingRequestBodyError.into());
    }
    let root = Element::parse(document, CONFIGURATION)?;
    root.only(&["ObjectLockEnabled", "Rule"])?
        .required("ObjectLockEnabled")?
        .one_of(&[("Enabled", ())])?;
    Ok(BucketLock {
        default: root.child("Rule")?.map(default_retention).transpose()?,
    })
}

/// Parses a `Retention` element. Returns `None` for an empty element, which requests removal of the
/// retention.
pub fn read_retention(root: &Element) -> Result<Option<Retention>> {
    reject_event_hold(root)?;
    root.only(&["Mode", "RetainUntilDate"])?;
    if root.children.is_empty() {
        return Ok(None);
    }
    let date = root.required("RetainUntilDate")?;
    let until = UnixMs::parse_iso8601(date.as_str()?)
        .ok_or_else(|| date.malformed("must be a timestamp such as 2030-01-31T00:00:00Z"))?;
    let mode = root.required("Mode")?.one_of(MODES)?;
    Ok(Some(Retention::new(mode, WallTime(until.0))))
}

fn default_retention(rule: &Element) -> Result<(Mode, Period)> {
    let default = rule.only(&["DefaultRetention"])?.required("DefaultRetention")?;
    reject_event_hold(default)?;
    let mode = default
        .only(&["Mode", "Days", "Years"])?
        .required("Mode")?
        .one_of(MODES)?;
    let within = |number: i64, max: u32| {
        u32::try_from(number)
            .ok()
            .filter(|number| (1..=max).contains(number))
            .ok_or(ErrorCode::InvalidRetentionPeriod)
    };
    let period = match (default.value_of("Days")?, default.value_of("Years")?) {
        (Some(days), None) => Period::Days(within(days, DEFAULT_YEARS_MAX * 365)?),
        (None, Some(years)) => Period::Years(within(years, DEFAULT_YEARS_MAX)?),
        _ => return Err(default.malformed("must have either Days or Years")),
    };
    Ok((mode, period))
}

fn reject_event_hold(retention: &Element) -> Result<()> {
    if retention
        .children
        .iter()
        .any(|child| child.name.contains("EventHold"))
    {
        return Err(S3Error::new(
            ErrorCode::NotImplemented,
            "Event holds are not implemented. Use a retention with a retain-until date, or a legal hold.",
        ));
    }
    Ok(())
}

/// Strips the explanation from an object lock error for a key in DeleteObjects. There, clients can only
/// recognize the cause by Amazon's exact message.
pub fn without_reason(error: S3Error) -> S3Error {
    if error.message().starts_with(PROTECTED) {
        return S3Error::new(ErrorCode::AccessDenied, format!("{PROTECTED}."));
    }
    error
}

impl From<&LockProblem> for S3Error {
    fn from(problem: &LockProblem) -> Self {
        let protected = |reason: &str| Self::new(ErrorCode::AccessDenied, format!("{PROTECTED}: {reason}."));
        match *problem {
            LockProblem::NotEnabled => Self::new(
                ErrorCode::InvalidRequest,
                "Bucket is missing Object Lock Configuration",
            ),
            LockProblem::NeedsVersioning => Self::new(
                ErrorCode::InvalidBucketState,
                "Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration",
            ),
            LockProblem::LegalHold => protected("it is under a legal hold"),
            LockProblem::Retained { mode, until, left_ms } => {
                let remedy = match mode {
                    Mode::Governance => {
                        "ending the retention early requires the s3:BypassGovernanceRetention permission and the bypass header"
                    }
                    Mode::Compliance => "the retention cannot be ended early",
                };
                protected(&format!(
                    "it is retained in {} mode until {} (another {} s of cluster uptime); {remedy}",
                    retention_mode_name(mode),
                    time(until).iso8601(),
                    left_ms.div_ceil(1000)
                ))
            }
        }
    }
}
