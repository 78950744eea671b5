//! The off-site copy: one more copy of the data and the metadata, on vendors that hold nothing else (friends).

use crate::format::timestamp;
use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::off_site::PointState;
use ullage_model::ids::VendorId;
use ullage_model::units::format_bytes;
use ullage_protocol::off_site::OffSiteStatus;

routes! {
    /// Returns up to what time everything is off-site, what is waiting, and the friends.
    GetOffSite = GET "/v1/off-site", Read -> OffSite;

    /// Limits the rate at which chunks are sent to friends.
    SetOffSiteLimit = PUT "/v1/off-site/limit", Root, body(OffSiteLimit = json) -> OffSite;

    /// Gives up the announced time, so that the friends can delete the data that only it needs.
    AbandonOffSitePoint = POST "/v1/off-site/abandon", Root -> OffSite;

    /// Runs one step of a check that the off-site copy restores. Repeat the request with `next` from the response until `done` is true.
    CheckOffSite = POST "/v1/off-site/check", Root, body(OffSiteCheckStep = json) -> OffSiteCheck;

    /// Makes a vendor a friend, or an ordinary vendor again. The copies that it may no longer hold are moved.
    SetOffSiteRole = PUT "/v1/vendors/{}/off-site", Root, path(vendor: VendorId), body(OffSiteRole = json) -> OffSite;
}

/// The status of the off-site copy. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct OffSite {
    /// The status in one sentence.
    pub summary: String,
    /// The storage classes that are kept off-site.
    pub classes: Vec<String>,
    /// What the copy leaves out.
    pub at_home: AtHome,
    /// The announced time: the friends can restore the state of this time. Null while there is no complete copy.
    pub safe_until_ms: Option<u64>,
    /// For how long changes have been waiting, in milliseconds.
    pub behind_ms: u64,
    /// The chunks that have yet to be sent.
    pub waiting_chunks: u64,
    /// Their size.
    pub waiting_bytes: u64,
    /// Why the copy does not advance, or null.
    pub obstacle: Option<String>,
    /// The rate limit for chunks, or null for no limit.
    pub limit_bytes_per_second: Option<u64>,
    /// The bytes of metadata that the current leader has sent to friends. They include objects that are stored inline.
    pub metadata_sent_bytes: u64,
    /// The vendors that hold the copy.
    pub friends: Vec<Friend>,
}

/// The data that has no off-site copy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AtHome {
    /// The defined storage classes that are not kept off-site.
    pub classes: Vec<String>,
    /// The size of their data, or null if it has not been counted.
    pub bytes: Option<u64>,
}

/// A vendor that holds part of the off-site copy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Friend {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// Whether it is online.
    pub online: bool,
    /// Whether its part is being moved to other friends.
    pub draining: bool,
    /// The space that its chunks occupy, including deleted ones that it still holds.
    pub stored_bytes: u64,
    /// The space that it offers.
    pub capacity_bytes: u64,
    /// When it last passed a storage audit, or null if it has not had one.
    pub proved_ms: Option<u64>,
}

/// A new rate limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct OffSiteLimit {
    /// A rate such as `8Mbit/s`, or `none`.
    pub limit: String,
}

/// A vendor's role.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct OffSiteRole {
    /// Whether the vendor holds only the off-site copy.
    pub off_site: bool,
}

/// One step of a check.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct OffSiteCheckStep {
    /// A random number that identifies the check, and chooses its samples.
    pub seed: u64,
    /// The most chunks to read, up to 10,000.
    pub samples: u32,
    /// 0 at first, and then the value from the last response.
    pub next: u32,
}

/// The progress or result of a check. Each version of an object counts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct OffSiteCheck {
    /// Whether the check has ended.
    pub done: bool,
    /// The number of samples that have been read.
    pub next: u32,
    /// The number of samples that the check reads.
    pub samples: u32,
    /// The bytes of the full metadata backup that have been read. Present only while the metadata is being restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata_bytes: Option<u64>,
    /// The time of the restored state, in milliseconds since 1970.
    pub time_ms: u64,
    /// The objects that a restore would return.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
    /// The objects that a restore would not return, because their class is not kept off-site.
    pub excluded_objects: u64,
    /// What this step has found to be wrong. The check has passed only if no step returned a problem.
    pub problems: Vec<String>,
}

impl OffSite {
    /// Returns the status of a store that has neither a friend nor an off-site class.
    #[must_use]
    pub fn unused() -> Self {
        Self {
            summary:
                "none; `ullage admin invite vendor --owner NAME --off-site` invites a friend to hold one"
                    .to_owned(),
            ..Self::default()
        }
    }

    #[must_use]
    pub fn new(status: OffSiteStatus, at_home: AtHome) -> Self {
        let summary = summary(&status, &at_home);
        let friends = status.friends.into_iter().map(|friend| Friend {
            vendor: friend.vendor.0,
            name: friend.name,
            online: friend.is_online,
            draining: friend.is_draining,
            stored_bytes: friend.stored_bytes,
            capacity_bytes: friend.capacity_bytes,
            proved_ms: friend.proved.map(|time| time.0),
        });
        Self {
            summary,
            classes: status.row.classes.into_iter().collect(),
            at_home,
            safe_until_ms: status.safe_until.map(|time| time.0),
            behind_ms: status.behind_ms,
            waiting_chunks: status.row.waiting_chunks,
            waiting_bytes: status.row.waiting_bytes,
            obstacle: status.obstacle.map(|obstacle| obstacle.to_string()),
            limit_bytes_per_second: status.row.limit.map(u64::from),
            metadata_sent_bytes: status.metadata_sent_bytes,
            friends: friends.collect(),
        }
    }
}

fn summary(status: &OffSiteStatus, at_home: &AtHome) -> String {
    if !status.row.is_enabled() {
        return "no class is kept off-site yet; run `ullage admin class update STANDARD --off-site`"
            .to_owned();
    }
    let promise = match (status.safe_until, status.row.point.map(|point| point.state)) {
        (Some(time), _) => format!(
            "everything up to {} is off-site{}",
            to_the_second(time.0),
            exception(at_home)
        ),
        (None, Some(PointState::Withdrawn)) => "the copy is damaged".to_owned(),
        (None, _) => "the copy is not complete yet".to_owned(),
    };
    let waiting = match status.row.waiting_bytes {
        0 if status.safe_until.is_none() => String::new(),
        0 => "; no data is waiting".to_owned(),
        bytes => format!("; {} is waiting", format_bytes(bytes)),
    };
    let obstacle = status.obstacle.map(|obstacle| format!("; {obstacle}"));
    format!("{promise}{waiting}{}", obstacle.unwrap_or_default())
}

/// Returns the clause that qualifies "everything", or nothing if no data stays at home.
fn exception(at_home: &AtHome) -> String {
    let amount = match at_home.bytes {
        Some(0) => return String::new(),
        Some(bytes) => format_bytes(bytes),
        None => "the data".to_owned(),
    };
    let noun = if at_home.classes.len() == 1 {
        "class"
    } else {
        "classes"
    };
    format!(
        ", except {amount} in {noun} {}, which stays at home",
        at_home.classes.join(", ")
    )
}

/// Formats a time like `2015-10-21T07:28:00Z`.
#[must_use]
pub fn to_the_second(unix_ms: u64) -> String {
    timestamp(WallTime(unix_ms - unix_ms % 1000)).replace(".000", "")
}

impl OffSite {
    /// Returns the labels and texts that `status` shows.
    #[must_use]
    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = vec![("off-site", self.summary.clone())];
        let online = self.friends.iter().filter(|friend| friend.online).count();
        let holders = self.friends.iter().filter(|friend| friend.stored_bytes > 0);
        let proof = match holders.map(|friend| friend.proved_ms).min() {
            Some(Some(oldest)) => format!(
                "; all have passed a storage audit, the oldest at {}",
                to_the_second(oldest)
            ),
            Some(None) => "; not all have had a storage audit yet".to_owned(),
            None => String::new(),
        };
        lines.push((
            "friends",
            format!("{online} of {} online{proof}", self.friends.len()),
        ));
        lines
    }
}
