//! `GET /v1/fat/user` for callers other than root.
//!
//! The metadata service has no index by creator. It scans the versions of all buckets and returns the last
//! row that it examined, which usually belongs to another tenant. Three rules keep that row's name from the
//! caller:
//!
//! - The cursor is encrypted, padded to a fixed length and bound to the caller.
//! - A page ends after [`ADMIN_PAGE_OBJECTS`] of the caller's own objects, or after a random number of rows.
//!   With a fixed number, the page on which one of the caller's objects appears would reveal how many foreign
//!   keys sort before it.
//! - A plain position (`bucket/version/key`, which the console uses) never decides where a
//!   page ends. If it did, the presence of `next` would allow a binary search for foreign keys. Such a
//!   request returns the caller's versions of that one key, and a cursor that scans from the first bucket and
//!   omits everything up to the position.

use super::objects::{invalid_position, object_position, parse_position};
use crate::call::Call;
use crate::error::Result;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use std::cmp::Reverse;
use ullage_admin_api::fat::{ListedObject, ObjectPage};
use ullage_gateway::api::limits::{ADMIN_PAGE_OBJECTS, ADMIN_SCAN_ROWS};
use ullage_gateway_core::environment::Randomness;
use ullage_gateway_core::error::Error;
use ullage_model::limits::{BUCKET_NAME_BYTES_MAX, KEY_BYTES_MAX};
use ullage_model::namespace::lookup::UserObjectsCursor;
use ullage_model::namespace::rows::VersionRow;
use ullage_model::rejection::Rejection;

/// The longest position as text: a bucket, a version ID, a key and their separators.
const POSITION_BYTES_MAX: usize = BUCKET_NAME_BYTES_MAX + 32 + KEY_BYTES_MAX + 3;

/// The bucket, key and version of an object.
type ObjectEntry = (String, String, VersionRow);

#[derive(Default)]
struct Cursor {
    /// Where the scan continues; `None` is the first bucket.
    resume: Option<UserObjectsCursor>,
    /// Objects up to and including this position are omitted.
    skip: Option<UserObjectsCursor>,
}

/// Returns one page of the objects that the caller stored.
pub(super) async fn page(call: &Call, after: Option<&str>) -> Result<ObjectPage> {
    let random = &*call.shared.random;
    let (found, next) = match after {
        None => scan(call, Cursor::default(), random).await?,
        Some(text) => match parse_position(text) {
            Some(position) => versions_of_key(call, position).await?,
            None => {
                scan(
                    call,
                    Cursor::open(call, text).ok_or_else(invalid_position)?,
                    random,
                )
                .await?
            }
        },
    };
    let objects = found
        .into_iter()
        .map(|(bucket, key, version)| ListedObject::new(bucket, key, version));
    Ok(ObjectPage {
        objects: objects.collect(),
        next: next.map(|cursor| cursor.seal(call)),
    })
}

async fn scan(
    call: &Call,
    cursor: Cursor,
    random: &dyn Randomness,
) -> Result<(Vec<ObjectEntry>, Option<Cursor>)> {
    let Cursor { mut resume, skip } = cursor;
    let extra_rows = usize::try_from(random.number() % ADMIN_SCAN_ROWS as u64).unwrap_or_default();
    let mut rows_left = ADMIN_SCAN_ROWS + extra_rows;
    let mut found = Vec::new();
    while rows_left > 0 {
        let limit = rows_left.min(ADMIN_PAGE_OBJECTS);
        rows_left -= limit;
        let (objects, next) = visible_objects(call, resume, limit).await?;
        let is_wanted = |object: &ObjectEntry| skip.as_ref().is_none_or(|skip| is_after(object, skip));
        found.extend(objects.into_iter().filter(is_wanted));
        if found.len() >= ADMIN_PAGE_OBJECTS {
            found.truncate(ADMIN_PAGE_OBJECTS);
            let resume = found.last().map(position_of);
            return Ok((found, Some(Cursor { resume, skip: None })));
        }
        if next.is_none() {
            return Ok((found, None));
        }
        resume = next;
    }
    Ok((found, Some(Cursor { resume, skip })))
}

async fn versions_of_key(
    call: &Call,
    position: UserObjectsCursor,
) -> Result<(Vec<ObjectEntry>, Option<Cursor>)> {
    let mut found = Vec::new();
    if let (bucket, Some((key, _))) = &position {
        (found, _) = visible_objects(call, Some(position.clone()), ADMIN_PAGE_OBJECTS).await?;
        found.retain(|object| (&object.0, &object.1) == (bucket, key));
    }
    let skip = Some(found.last().map_or(position, position_of));
    Ok((found, Some(Cursor { resume: None, skip })))
}

/// Scans `limit` rows for the caller's objects. A renamed object keeps its creator, so it is omitted if it is
/// in another account's bucket: its new key may be that account's choice.
async fn visible_objects(
    call: &Call,
    after: Option<UserObjectsCursor>,
    limit: usize,
) -> Result<(Vec<ObjectEntry>, Option<UserObjectsCursor>)> {
    let (objects, next) = call
        .store
        .user_objects(call.caller.actor.user, after, limit)
        .await?;
    let mut visible = Vec::with_capacity(objects.len());
    for object in objects {
        if object.2.metadata.extras().renamed_by.is_some() {
            match call.store.settings_cache().bucket(&object.0).await {
                Ok(bucket) if Some(bucket.account()) == call.caller.account() => {}
                Ok(_) | Err(Error::Rejected(Rejection::NoSuchBucket)) => continue,
                Err(error) => return Err(error.into()),
            }
        }
        visible.push(object);
    }
    Ok((visible, next))
}

fn position_of((bucket, key, version): &ObjectEntry) -> UserObjectsCursor {
    (bucket.clone(), Some((key.clone(), version.version)))
}

/// The listing is ordered by bucket, then by key, then from the newest version to the oldest.
fn is_after((bucket, key, version): &ObjectEntry, position: &UserObjectsCursor) -> bool {
    let within = position.1.as_ref().map(|(key, id)| (key, Reverse(id.order)));
    (bucket, Some((key, Reverse(version.version.order)))) > (&position.0, within)
}

impl Cursor {
    /// The plaintext is the length of `resume` (2 bytes), `resume` padded to [`POSITION_BYTES_MAX`], and
    /// `skip`. The caller already knows `skip`, so its length need not be hidden.
    fn seal(self, call: &Call) -> String {
        let [resume, skip] = [self.resume, self.skip].map(|it| it.map(object_position).unwrap_or_default());
        let mut plain = u16::try_from(resume.len())
            .unwrap_or(u16::MAX)
            .to_be_bytes()
            .to_vec();
        plain.extend_from_slice(resume.as_bytes());
        plain.resize(2 + POSITION_BYTES_MAX, 0);
        plain.extend_from_slice(skip.as_bytes());
        URL_SAFE_NO_PAD.encode(call.store.seal_cursor(call.caller.actor.user, &plain))
    }

    fn open(call: &Call, text: &str) -> Option<Self> {
        let sealed = URL_SAFE_NO_PAD.decode(text).ok()?;
        let plain = call.store.open_cursor(call.caller.actor.user, &sealed)?;
        let (length, rest) = plain.split_first_chunk::<2>()?;
        let (padded, skip) = rest.split_at_checked(POSITION_BYTES_MAX)?;
        let resume = padded.get(..usize::from(u16::from_be_bytes(*length)))?;
        Some(Self {
            resume: parse_position(std::str::from_utf8(resume).ok()?),
            skip: parse_position(std::str::from_utf8(skip).ok()?),
        })
    }
}
