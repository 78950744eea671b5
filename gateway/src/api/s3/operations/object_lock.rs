//! Object lock: a bucket's configuration, retentions and legal holds. What may be removed or shortened is decided with the command
//! (`ullage_model::namespace::lock`); here is only who may ask.

use super::bucket_documents;
use super::object_options::Headers;
use super::operation::Here::Yes;
use super::operation::{Handler, Operation, Work, answer, answer_bodiless, document};
use super::read::look_at;
use super::versioning::{change_undone, shown, version_name};
use crate::api::s3::call::authorize::{Need, Needs};
use crate::api::s3::call::convert::time;
use crate::api::s3::call::errors::{s3_error, write_error};
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::conditions::WriteCondition;
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::requests::{BucketRequest, ObjectRequest};
use crate::api::s3::route::Verb::{Get, Put};
use crate::api::s3::xml::{Element, XmlWriter};
use crate::api::s3::{Head, Reply};
use crate::data::put::PutError;
use crate::data::settings::{Bucket, bucket_ref};
use crate::policy::Action;
use crate::time::UnixMs;
use futures::{FutureExt as _, TryFutureExt as _};
use http::StatusCode;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::Actor;
use ullage_model::namespace::FEATURES_LEVEL;
use ullage_model::namespace::lock::{
    BucketLock, ChangeLock, LockChange, LockProblem, Mode, Period, Removal, Retention,
};
use ullage_model::namespace::rows::{Extras, Metadata};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        here: Yes("ObjectLockConfigurationNotFoundError where it is not enabled"),

        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetBucketObjectLockConfiguration, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, get_configuration(call, it)),
        }),
        ..Operation::new("GetObjectLockConfiguration", Get.bucket(&["object-lock"]))
    },
    Operation {
        here: Yes("[object-lock.md](object-lock.md); also later, where versioning is enabled"),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutBucketObjectLockConfiguration, &it.bucket),
            perform: |call, body, it| answer(put_configuration(call, body, it)),
        }),
        ..Operation::new("PutObjectLockConfiguration", Put.bucket(&["object-lock"]))
    },
    Operation {
        here: Yes("`versionId`"),
        parameters: &["versionId"],
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            needs: |it| Needs::Of(vec![need(Action::GetObjectRetention, it)]),
            perform: |call, body, it| answer_bodiless(body, get_retention(call, it)),
        }),
        ..Operation::new("GetObjectRetention", Get.object(&["retention"]))
    },
    Operation {
        here: Yes("`versionId`, both modes, `x-amz-bypass-governance-retention`"),
        parameters: &["versionId"],
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            // What it sets is in the body.
            needs: |_| Needs::ByHandler,
            perform: |call, body, it| answer(put_retention(call, body, it)),
        }),
        ..Operation::new("PutObjectRetention", Put.object(&["retention"]))
    },
    Operation {
        here: Yes("`versionId`"),
        parameters: &["versionId"],
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            needs: |it| Needs::Of(vec![need(Action::GetObjectLegalHold, it)]),
            perform: |call, body, it| answer_bodiless(body, get_legal_hold(call, it)),
        }),
        ..Operation::new("GetObjectLegalHold", Get.object(&["legal-hold"]))
    },
    Operation {
        here: Yes("`versionId`"),
        parameters: &["versionId"],
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            // What it sets is in the body.
            needs: |_| Needs::ByHandler,
            perform: |call, body, it| answer(put_legal_hold(call, body, it)),
        }),
        ..Operation::new("PutObjectLegalHold", Put.object(&["legal-hold"]))
    },
];

/// Each document has five short elements at most.
const BODY_BYTES_MAX: u64 = 8 * 1024;
/// The longest default retention, as in S3.
const DEFAULT_YEARS_MAX: u32 = 100;

const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";
const BYPASS: &str = "x-amz-bypass-governance-retention";
const CONFIGURATION: &str = "ObjectLockConfiguration";

const MODES: &[(&str, Mode)] = &[
    (mode_word(Mode::Governance), Mode::Governance),
    (mode_word(Mode::Compliance), Mode::Compliance),
];
const HOLDS: &[(&str, bool)] = &[(hold_word(true), true), (hold_word(false), false)];

/// What S3 calls a mode.
pub(crate) const fn mode_word(mode: Mode) -> &'static str {
    match mode {
        Mode::Governance => "GOVERNANCE",
        Mode::Compliance => "COMPLIANCE",
    }
}

/// What S3 calls the state of a legal hold.
pub(crate) const fn hold_word(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

/// The lock that a new object is asked to have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct AskedLock {
    pub(super) retention: Option<Retention>,
    pub(super) legal_hold: Option<bool>,
}

impl AskedLock {
    pub(super) fn read(head: &Head<'_>) -> Result<Self> {
        let mode = header_word(head, MODE, MODES, "The mode must be GOVERNANCE or COMPLIANCE")?;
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
            legal_hold: header_word(
                head,
                LEGAL_HOLD,
                HOLDS,
                "Legal Hold must be either of 'ON' or 'OFF'",
            )?,
        })
    }

    /// Whether it protects the object at all.
    pub(super) fn locks(&self) -> bool {
        self.retention.is_some() || self.legal_hold == Some(true)
    }

    pub(super) async fn apply(
        &self,
        call: &Call<'_>,
        bucket: &Bucket,
        metadata: &mut Metadata,
    ) -> Result<()> {
        if self.locks() {
            call.require_level(FEATURES_LEVEL, "Object lock").await?;
            require_enabled(call, bucket).await?;
            check_future(call, UNTIL, self.retention)?;
        } else if bucket.features.lock.is_none() {
            // Some clients say `OFF` to every bucket.
            return Ok(());
        }
        metadata.change_extras(|it| (it.retention, it.legal_hold) = (self.retention, self.legal_hold));
        Ok(())
    }
}

fn header_word<T: Copy>(
    head: &Head<'_>,
    name: &'static str,
    words: &[(&str, T)],
    wrong: &'static str,
) -> Result<Option<T>> {
    let Some(text) = head.amz(name)?.filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    match words.iter().find(|(word, _)| word.eq_ignore_ascii_case(text)) {
        Some((_, meant)) => Ok(Some(*meant)),
        None => Err(S3Error::argument(name, text, wrong)),
    }
}

fn check_future(call: &Call<'_>, name: &str, retention: Option<Retention>) -> Result<()> {
    match retention.map(|it| time(it.until)) {
        Some(until) if until.0 <= call.request.now.0 => Err(S3Error::argument(
            name,
            &until.iso8601(),
            "The retain until date must be in the future!",
        )),
        _ => Ok(()),
    }
}

/// Refuses a bucket without object lock, unless another gateway has just enabled it.
async fn require_enabled(call: &Call<'_>, bucket: &Bucket) -> Result<()> {
    if bucket.features.lock.is_some() {
        return Ok(());
    }
    let settings = call.store.directory();
    settings.forget_bucket(&bucket.name);
    match settings
        .bucket(&bucket.name)
        .await
        .map_err(s3_error)?
        .features
        .lock
    {
        Some(_) => Ok(()),
        None => Err((&LockProblem::NotEnabled).into()),
    }
}

/// Whether the request asks to bypass retentions in governance mode, and `actor` may. Who may not is treated like one who did not
/// ask: some clients always do.
pub(super) async fn bypasses(call: &Call<'_>, actor: Actor, bucket: &Bucket, key: &str) -> Result<bool> {
    if bucket.features.lock.is_none()
        || !call
            .request
            .head
            .amz(BYPASS)?
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    {
        return Ok(false);
    }
    // If its settings are newer still than `actor`'s, the command is refused and all is judged again.
    let caller = if actor == call.caller.actor {
        call.caller.clone()
    } else {
        call.caller_now().await?
    };
    let need = Need::object(Action::BypassGovernanceRetention, &bucket.name, key);
    Ok(call.require(&caller, bucket, &need).is_ok())
}

/// Tells of a version's lock, as far as the caller may know.
pub(super) fn describe(call: &Call<'_>, bucket: &Bucket, key: &str, extras: &Extras, headers: &mut Headers) {
    let may = |action| {
        call.require(&call.caller, bucket, &Need::object(action, &bucket.name, key))
            .is_ok()
    };
    if let Some(retention) = extras.retention.filter(|_| may(Action::GetObjectRetention)) {
        headers.push((MODE, mode_word(retention.mode).to_owned()));
        headers.push((UNTIL, time(retention.until).iso8601()));
    }
    if let Some(is_on) = extras.legal_hold.filter(|_| may(Action::GetObjectLegalHold)) {
        headers.push((LEGAL_HOLD, hold_word(is_on).to_owned()));
    }
}

fn need(action: Action, request: &ObjectRequest) -> Need {
    let (bucket, key, version) = request.named();
    Need::version((action, action), bucket, key, version)
}

async fn get_configuration(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let Some(lock) = bucket_documents::fresh(call, &request.bucket)
        .await?
        .features
        .lock
    else {
        return Err(S3Error::from(ErrorCode::ObjectLockConfigurationNotFoundError)
            .with("BucketName", &request.bucket));
    };
    Ok(Reply::xml(XmlWriter::document(CONFIGURATION, |xml| {
        xml.text("ObjectLockEnabled", "Enabled");
        let Some((mode, period)) = lock.default else {
            return;
        };
        xml.open("Rule");
        xml.open("DefaultRetention");
        xml.text("Mode", mode_word(mode));
        match period {
            Period::Days(days) => xml.number("Days", days.into()),
            Period::Years(years) => xml.number("Years", years.into()),
        }
        xml.close("DefaultRetention");
        xml.close("Rule");
    })))
}

async fn put_configuration(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    call.require_level(FEATURES_LEVEL, "Object lock").await?;
    let document = body.document().await?;
    if document.is_empty() {
        return Err(ErrorCode::MissingRequestBodyError.into());
    }
    let root = Element::parse(&document, CONFIGURATION)?;
    root.only(&["ObjectLockEnabled", "Rule"])?
        .required("ObjectLockEnabled")?
        .one_of(&[("Enabled", ())])?;
    let lock = BucketLock {
        default: root.child("Rule")?.map(default_retention).transpose()?,
    };
    let done = call.decided(&request.bucket, |actor, bucket| async move {
        Ok(call
            .store
            .configure_lock(actor, bucket_ref(&bucket), lock)
            .await?)
    });
    let done = done.map_err(|error| write_error(error, &WriteCondition::Always));
    audited(call, &request.bucket, done.boxed()).await?;
    Ok(Reply::empty(StatusCode::OK))
}

fn default_retention(rule: &Element) -> Result<(Mode, Period)> {
    let default = rule.only(&["DefaultRetention"])?.required("DefaultRetention")?;
    refuse_event_hold(default)?;
    let mode = default
        .only(&["Mode", "Days", "Years"])?
        .required("Mode")?
        .one_of(MODES)?;
    let within = |number: i64, most: u32| {
        u32::try_from(number)
            .ok()
            .filter(|number| (1..=most).contains(number))
            .ok_or(ErrorCode::InvalidRetentionPeriod)
    };
    let period = match (default.value_of("Days")?, default.value_of("Years")?) {
        (Some(days), None) => Period::Days(within(days, DEFAULT_YEARS_MAX * 365)?),
        (None, Some(years)) => Period::Years(within(years, DEFAULT_YEARS_MAX)?),
        _ => return Err(default.malformed("must have either Days or Years")),
    };
    Ok((mode, period))
}

fn refuse_event_hold(retention: &Element) -> Result<()> {
    if retention
        .children
        .iter()
        .any(|child| child.name.contains("EventHold"))
    {
        return Err(S3Error::new(
            ErrorCode::NotImplemented,
            "Event holds are not implemented: use a retention with a date, or a legal hold.",
        ));
    }
    Ok(())
}

/// One part of a version's lock.
async fn part_of_lock<T>(
    call: &Call<'_>,
    request: &ObjectRequest,
    part: fn(&Extras) -> Option<T>,
) -> Result<T> {
    let looked = look_at(call, "GET", request.named(), None).await;
    match &looked {
        Ok((_, bucket)) => require_enabled(call, bucket).await?,
        Err(_) => require_enabled(call, &*call.bucket(&request.bucket).await?).await?,
    }
    part(looked?.0.version.metadata.extras()).ok_or_else(|| ErrorCode::NoSuchObjectLockConfiguration.into())
}

async fn get_retention(call: &Call<'_>, request: &ObjectRequest) -> Result<Reply> {
    let retention = part_of_lock(call, request, |it| it.retention).await?;
    Ok(Reply::xml(XmlWriter::document("Retention", |xml| {
        xml.text("Mode", mode_word(retention.mode));
        xml.text("RetainUntilDate", &time(retention.until).iso8601());
    })))
}

async fn get_legal_hold(call: &Call<'_>, request: &ObjectRequest) -> Result<Reply> {
    let is_on = part_of_lock(call, request, |it| it.legal_hold).await?;
    Ok(Reply::xml(XmlWriter::document("LegalHold", |xml| {
        xml.text("Status", hold_word(is_on))
    })))
}

/// The document of a change. Some clients call its root by the name of its type in the API reference.
async fn change_document(
    call: &Call<'_>,
    body: Body<'_>,
    request: &ObjectRequest,
    root: &str,
) -> Result<Element> {
    call.require_bucket(&request.bucket).await?;
    call.require_level(FEATURES_LEVEL, "Object lock").await?;
    let document = body.document().await?;
    Element::parse(&document, &format!("ObjectLock{root}")).or_else(|_| Element::parse(&document, root))
}

async fn put_retention(call: &Call<'_>, body: Body<'_>, request: &ObjectRequest) -> Result<Reply> {
    let root = change_document(call, body, request, "Retention").await?;
    refuse_event_hold(&root)?;
    root.only(&["Mode", "RetainUntilDate"])?;
    let retention = if root.children.is_empty() {
        None
    } else {
        let date = root.required("RetainUntilDate")?;
        let until = UnixMs::parse_iso8601(date.as_str()?)
            .ok_or_else(|| date.malformed("must be a time like 2030-01-31T00:00:00Z"))?;
        Some(Retention::new(
            root.required("Mode")?.one_of(MODES)?,
            WallTime(until.0),
        ))
    };
    check_future(call, "RetainUntilDate", retention)?;
    let mut need = need(Action::PutObjectRetention, request);
    need.details.retention = retention;
    change(call, request, need, |removal| {
        LockChange::Retention(retention, removal)
    })
    .await
}

async fn put_legal_hold(call: &Call<'_>, body: Body<'_>, request: &ObjectRequest) -> Result<Reply> {
    let root = change_document(call, body, request, "LegalHold").await?;
    let is_on = root.only(&["Status"])?.required("Status")?.one_of(HOLDS)?;
    let mut need = need(Action::PutObjectLegalHold, request);
    need.details.legal_hold = Some(is_on);
    change(call, request, need, |_| LockChange::LegalHold(is_on)).await
}

async fn change(
    call: &Call<'_>,
    request: &ObjectRequest,
    need: Need,
    to: impl Fn(Removal) -> LockChange + Send + Sync,
) -> Result<Reply> {
    let (name, key, version_id) = request.named();
    let version = version_name(version_id)?;
    let (needs, to) = ([need], &to);
    let changed = call.decided_change(name, (key, version), &needs, |actor, bucket, seen| async move {
        let bypass = bypasses(call, actor, &bucket, key)
            .await
            .map_err(PutError::Refused)?;
        let change = ChangeLock {
            actor,
            bucket: bucket_ref(&bucket),
            key: key.to_owned(),
            version,
            seen,
            change: to(Removal {
                now: call.store.wall(),
                bypass,
            }),
        };
        Ok(call.store.change_lock(change).await?)
    });
    match changed.await {
        Ok(changed) => Ok(Reply::empty(StatusCode::OK).with_version(shown(changed))),
        Err(error) => Err(call
            .without_absence_from(&needs, change_undone(error, "PUT", key, version_id))
            .await),
    }
}

const PROTECTED: &str = "Access Denied because object protected by object lock";

/// For a key of DeleteObjects, where only Amazon's exact message tells a program that a lock is the cause.
pub(super) fn without_reason(error: S3Error) -> S3Error {
    if error.message().starts_with(PROTECTED) {
        return S3Error::new(ErrorCode::AccessDenied, format!("{PROTECTED}."));
    }
    error
}

impl From<&LockProblem> for S3Error {
    fn from(problem: &LockProblem) -> Self {
        let protected = |why: &str| Self::new(ErrorCode::AccessDenied, format!("{PROTECTED}: {why}."));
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
                let way_out = match mode {
                    Mode::Governance => "ending it early takes s3:BypassGovernanceRetention and its header",
                    Mode::Compliance => "nobody can end it early",
                };
                protected(&format!(
                    "it is retained in {} mode until {} ({} s more of the store's running time); {way_out}",
                    mode_word(mode),
                    time(until).iso8601(),
                    left_ms.div_ceil(1000)
                ))
            }
        }
    }
}
