//! Console sessions. The whole session is stored in its cookie, authenticated by a MAC that is keyed with the
//! user's secret key. Every gateway in the cluster therefore accepts it, and it ends when its access key
//! becomes invalid. After single sign-on, the keys are temporary ones (`person.rs`).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use subtle::ConstantTimeEq as _;
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::identity::ConsoleSessionId;
use ullage_s3_protocol::limits::CLOCK_SKEW_SECONDS;
use zeroize::Zeroizing;

/// A session expires if it is not renewed for this long.
const IDLE_TIMEOUT_MS: u64 = 30 * 60 * 1000;
/// A session expires this long after it began. This limit and [`IDLE_TIMEOUT_MS`] are from NIST SP 800-63B
/// (revision 3), section 4.2.3.
pub(super) const LIFETIME_MS: u64 = 12 * 60 * 60 * 1000;

/// The contents of a session cookie. Do not trust them until [`Session::is_authentic`] has returned true.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Session {
    pub(super) access_key: String,
    /// The sealed token of the access key, if that is temporary.
    pub(super) session_token: Option<String>,
    id: u64,
    began: WallTime,
    renewed: WallTime,
}

impl Session {
    /// `id` must be random.
    pub(super) fn begin(access_key: &str, id: u64, now: WallTime) -> Self {
        Self {
            access_key: access_key.to_owned(),
            session_token: None,
            id,
            began: now,
            renewed: now,
        }
    }

    pub(super) fn id(&self) -> ConsoleSessionId {
        (self.began, self.id)
    }

    pub(super) fn renew(&mut self, now: WallTime) {
        self.renewed = now;
    }

    /// Returns the time until the session expires, or 0 if it has expired.
    pub(super) fn remaining_ms(&self, now: WallTime) -> u64 {
        // Signing out of sessions with a future start time could move the cutoff in `SignOutsRow` far ahead.
        if self.began.since(now) > CLOCK_SKEW_SECONDS * 1000 {
            return 0;
        }
        let end = self
            .renewed
            .plus(IDLE_TIMEOUT_MS)
            .min(self.began.plus(LIFETIME_MS));
        end.since(now)
    }

    /// Returns the cookie's value: `KEY.ID.START_TIME.RENEWAL_TIME[.SESSION_TOKEN].MAC`.
    pub(super) fn cookie(&self, secret: &str) -> String {
        let mut fields = format!(
            "{}.{}.{}.{}",
            BASE64.encode(&self.access_key),
            self.id,
            self.began.0,
            self.renewed.0
        );
        if let Some(token) = &self.session_token {
            fields = format!("{fields}.{token}");
        }
        format!("{fields}.{}", mac("ullage console cookie 1", secret, &fields))
    }

    /// The inverse of [`Session::cookie`]. Does not verify the MAC.
    pub(super) fn parse(cookie: &str) -> Option<Self> {
        let (fields, _mac) = cookie.rsplit_once('.')?;
        let mut fields = fields.split('.');
        Some(Self {
            access_key: String::from_utf8(BASE64.decode(fields.next()?).ok()?).ok()?,
            id: fields.next()?.parse().ok()?,
            began: WallTime(fields.next()?.parse().ok()?),
            renewed: WallTime(fields.next()?.parse().ok()?),
            session_token: fields.next().map(str::to_owned),
        })
    }

    pub(super) fn is_authentic(&self, cookie: &str, secret: &str) -> bool {
        constant_time_eq(cookie, &self.cookie(secret))
    }

    /// Returns the CSRF token that the page sends with every change. It stays the same when the session is
    /// renewed.
    pub(super) fn token(&self, secret: &str) -> String {
        mac(
            "ullage console token 1",
            secret,
            &format!("{}.{}", self.id, self.began.0),
        )
    }
}

fn mac(purpose: &str, secret: &str, text: &str) -> String {
    let key = Zeroizing::new(blake3::derive_key(purpose, secret.as_bytes()));
    BASE64.encode(blake3::keyed_hash(&key, text.as_bytes()).as_bytes())
}

/// Compares in constant time, so that the timing does not reveal where the strings differ.
pub(super) fn constant_time_eq(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}
