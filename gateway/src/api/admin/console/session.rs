//! Sessions of the console. All of one stands in its cookie, under a MAC by its user's secret: every gateway of a cluster takes it,
//! and it ends with its key.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use std::collections::{HashSet, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use subtle::ConstantTimeEq as _;
use ullage_model::cluster_time::WallTime;
use zeroize::Zeroizing;

/// A session ends when it was not renewed for so many milliseconds …
const IDLE_MS: u64 = 30 * 60 * 1000;
/// … and so many after it began. Both are the bounds of NIST SP 800-63B (revision 3), section 4.2.3.
const LIFE_MS: u64 = 12 * 60 * 60 * 1000;
/// Most sessions that a gateway remembers as signed out; the oldest is forgotten first.
const SIGNED_OUT_MAX: usize = 100_000;

/// What a cookie says. Believe it only after [`Session::is_proved_by`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Session {
    pub(super) access_key: String,
    id: u64,
    began_ms: u64,
    renewed_ms: u64,
}

impl Session {
    /// `id` is random.
    pub(super) fn begin(access_key: &str, id: u64, now: WallTime) -> Self {
        Self {
            access_key: access_key.to_owned(),
            id,
            began_ms: now.0,
            renewed_ms: now.0,
        }
    }

    pub(super) fn renew(&mut self, now: WallTime) {
        self.renewed_ms = now.0;
    }

    /// Milliseconds until it ends; 0 when it has.
    pub(super) fn left_ms(&self, now: WallTime) -> u64 {
        let end = self
            .renewed_ms
            .saturating_add(IDLE_MS)
            .min(self.began_ms.saturating_add(LIFE_MS));
        end.saturating_sub(now.0)
    }

    /// The cookie's value: `KEY.ID.BEGAN.RENEWED.MAC`.
    pub(super) fn cookie(&self, secret: &str) -> String {
        let fields = format!(
            "{}.{}.{}.{}",
            BASE64.encode(&self.access_key),
            self.id,
            self.began_ms,
            self.renewed_ms
        );
        format!("{fields}.{}", mac("ullage console cookie 1", secret, &fields))
    }

    /// The inverse of [`Session::cookie`], unchecked.
    pub(super) fn parse(cookie: &str) -> Option<Self> {
        let mut fields = cookie.split('.');
        Some(Self {
            access_key: String::from_utf8(BASE64.decode(fields.next()?).ok()?).ok()?,
            id: fields.next()?.parse().ok()?,
            began_ms: fields.next()?.parse().ok()?,
            renewed_ms: fields.next()?.parse().ok()?,
        })
    }

    pub(super) fn is_proved_by(&self, cookie: &str, secret: &str) -> bool {
        same(cookie, &self.cookie(secret))
    }

    /// What the page sends with each change. It stays the same through renewals.
    pub(super) fn token(&self, secret: &str) -> String {
        mac(
            "ullage console token 1",
            secret,
            &format!("{}.{}", self.id, self.began_ms),
        )
    }
}

fn mac(purpose: &str, secret: &str, text: &str) -> String {
    let key = Zeroizing::new(blake3::derive_key(purpose, secret.as_bytes()));
    BASE64.encode(blake3::keyed_hash(&key, text.as_bytes()).as_bytes())
}

/// Compares in a time that does not tell where the texts differ.
pub(super) fn same(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

/// Sessions that were signed out at this gateway, so that a copy of their cookie is of no use here.
#[derive(Debug, Default)]
pub(super) struct SignedOut(Mutex<Ids>);

#[derive(Debug, Default)]
struct Ids {
    all: HashSet<u64>,
    oldest_first: VecDeque<u64>,
}

impl SignedOut {
    pub(super) fn add(&self, session: &Session) {
        let mut ids = self.ids();
        if ids.all.insert(session.id) {
            ids.oldest_first.push_back(session.id);
        }
        if ids.all.len() > SIGNED_OUT_MAX
            && let Some(oldest) = ids.oldest_first.pop_front()
        {
            ids.all.remove(&oldest);
        }
    }

    pub(super) fn contains(&self, session: &Session) -> bool {
        self.ids().all.contains(&session.id)
    }

    fn ids(&self) -> MutexGuard<'_, Ids> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
