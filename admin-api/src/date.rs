//! The date that lifecycle rules trust.

use crate::route::routes;
use serde::{Deserialize, Serialize};

routes! {
    /// Confirms that the store's clock shows the right date, so that lifecycle rules follow it.
    ConfirmDate = PUT "/v1/date", Root, body(DateConfirmation = json) -> ConfirmedDate;
}

/// The operator's statement about the date.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DateConfirmation {
    /// Today's date in any time zone, such as 2027-01-31. The request fails if the gateway's clock shows another day.
    pub today: String,
    /// Whether the time for which the store was stopped counts towards the age of its objects. Overdue objects then expire at once.
    #[serde(default)]
    pub count_downtime: bool,
}

/// The result of confirming the date.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ConfirmedDate {
    /// The Unix time that lifecycle rules now trust, in milliseconds.
    pub time_ms: u64,
}
