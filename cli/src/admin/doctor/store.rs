//! How the store does by its own account: clocks, copies, room, and whether its classes can be kept.

use super::Report;
use super::fault::Fault;
use crate::admin::client::{Client, Refused};
use serde_json::Value;
use std::time::SystemTime;
use ullage_gateway::time::UnixMs;
use ullage_model::fat::placement;
use ullage_model::limits::CHUNK_BYTES_DEFAULT;

/// How far the clocks may be apart for signatures to hold: as the gateway has it.
const SKEW_MAX_MS: u64 = 15 * 60 * 1000;
/// With less of its room free, a store is called full.
const FREE_PERCENT_MIN: u64 = 5;
/// Class of objects that name none.
const DEFAULT_CLASS: &str = "STANDARD";

/// What the trial needs to know.
#[derive(Debug)]
pub(super) struct Seen {
    /// Where the gateway says that it serves S3.
    pub(super) s3: Option<String>,
    /// Its clock.
    pub(super) now: UnixMs,
    /// Plaintext of a chunk of an object that names no class.
    pub(super) chunk_bytes: u64,
}

/// Looks at the store through the admin API. `None` if it cannot be asked: then nothing else can be tried.
pub(super) async fn look(client: &Client, report: &mut Report) -> anyhow::Result<Option<Seen>> {
    let Some(now) = clock(client, report).await? else {
        return Ok(None);
    };
    let mut answers = [Value::Null, Value::Null, Value::Null];
    for (answer, path) in answers
        .iter_mut()
        .zip(["/v1/status", "/v1/classes", "/v1/vendors"])
    {
        *answer = match client.get(path, &[]).await {
            Ok(answer) => answer,
            Err(error) => {
                let access_key = client.access_key();
                let fault = match error.downcast_ref::<Refused>() {
                    Some(Refused { code, message, .. }) => {
                        Fault::refused("ask the store", code, message, access_key)
                    }
                    None => Fault::new(
                        crate::told(&error),
                        "see that the gateway runs, and what its log says",
                    ),
                };
                report.wrong(&fault)?;
                return Ok(None);
            }
        };
    }
    let [status, classes, vendors] = answers;
    copies(&status, report)?;
    room(&status, report)?;
    let (classes, vendors) = (entries(&classes), entries(&vendors));
    let mut lacking = classes
        .iter()
        .filter_map(|class| lacks(class, vendors))
        .peekable();
    if lacking.peek().is_none() {
        report.well("there are enough vendors for every storage class")?;
    }
    for fault in lacking {
        report.wrong(&fault)?;
    }
    let standard = classes.iter().find(|class| class["name"] == DEFAULT_CLASS);
    let chunk_bytes = standard.and_then(|class| class["chunk_bytes"].as_u64());
    Ok(Some(Seen {
        s3: status["s3"].as_str().map(str::to_owned),
        now,
        chunk_bytes: chunk_bytes.unwrap_or(CHUNK_BYTES_DEFAULT),
    }))
}

/// Reaches the gateway, and compares the clocks. Answers its time.
async fn clock(client: &Client, report: &mut Report) -> anyhow::Result<Option<UnixMs>> {
    let here = unix_ms(SystemTime::now());
    let answer = match client.public("/health/ready").await {
        Ok(answer) => answer,
        Err(error) => {
            let fault = Fault::unanswered("reach the gateway", client.endpoint(), "--endpoint", &error);
            report.wrong(&fault)?;
            return Ok(None);
        }
    };
    let date = answer.headers().get(reqwest::header::DATE);
    let there = date.and_then(|date| UnixMs::parse_http_date(date.to_str().ok()?));
    let there = there.unwrap_or(here);
    if there.0.abs_diff(here.0) > SKEW_MAX_MS {
        let minutes = there.0.abs_diff(here.0) / 60_000;
        let side = if here < there { "behind" } else { "ahead of" };
        let what = format!(
            "the clock of this machine is {minutes} minutes {side} the gateway's, and with more than 15 no signature holds"
        );
        let remedy = "set the wrong one right (`timedatectl` shows whether a clock follows a time server)";
        report.wrong(&Fault::new(what, remedy))?;
        return Ok(None);
    }
    report.well(&format!("the gateway answers at {}", client.endpoint()))?;
    Ok(Some(there))
}

fn unix_ms(time: SystemTime) -> UnixMs {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    UnixMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// How copies do, as the store says it.
fn copies(status: &Value, report: &mut Report) -> anyhow::Result<()> {
    let summary = status["summary"].as_str().unwrap_or("the store answers");
    // An older gateway does not say whether all is well.
    if status["healthy"] == false && status["checking"] != true {
        let is_distrusted = status["distrusted"].is_array();
        let remedy = match status["chunks"]["lost"].as_u64().unwrap_or_default() {
            0 if is_distrusted => {
                "`ullage admin vendor audits` shows who failed, and how: look at its disks, or take it out for good \
                 (`ullage admin vendor remove NAME`)"
            }
            0 => {
                "`ullage admin vendor list` shows which vendors and devices are away: bring them back, or take out what never \
                 returns (`ullage admin vendor remove NAME`)"
            }
            _ => {
                "`ullage admin vendor list` shows which vendors and devices are away: bring them back, and remove none, because \
                 the last copies may be there. `ullage admin fat lost` names the objects"
            }
        };
        return report.wrong(&Fault::new(summary, remedy));
    }
    report.well(summary)
}

fn room(status: &Value, report: &mut Report) -> anyhow::Result<()> {
    let bytes = |name: &str| status["room"][name].as_u64().unwrap_or_default();
    let (free, capacity) = (bytes("free"), bytes("capacity"));
    if capacity == 0 {
        let remedy = "start vendors: `ullage admin invite vendor` prints a token that lets one in";
        return report.wrong(&Fault::new("no vendor offers room", remedy));
    }
    let percent = u128::from(free) * 100 / u128::from(capacity);
    if percent < u128::from(FREE_PERCENT_MIN) {
        let remedy = "offer more room (more vendors or devices), or delete objects";
        return report.wrong(&Fault::new(
            format!("only {percent} % of the room is free"),
            remedy,
        ));
    }
    report.well(&format!("{percent} % of the room is free"))
}

/// What a class lacks to have all its copies, if anything.
pub(in crate::admin) fn lacks(class: &Value, vendors: &[Value]) -> Option<Fault> {
    let number = |name: &str| class[name].as_u64().unwrap_or_default();
    let text = |name: &str| class[name].as_str().filter(|text| !text.is_empty());
    let (name, copies, zones) = (text("name")?, number("copies"), number("zones"));
    let (device_class, max_price) = (text("device_class"), class["max_price"].as_u64());
    let regions = entries(&class["regions"]).iter();
    let regions: Vec<String> = regions.filter_map(|it| it.as_str().map(str::to_owned)).collect();
    let takes = |vendor: &&Value| {
        let rooms = entries(&vendor["rooms"]).iter();
        let mut rooms = rooms.filter(|room| device_class.is_none_or(|class| room["device_class"] == class));
        vendor["state"] == "alive"
            && vendor["plan"] != "drain"
            && placement::is_in_region(&regions, vendor["region"].as_str().unwrap_or_default())
            && max_price.is_none_or(|most| vendor["price"].as_u64().is_some_and(|price| price <= most))
            && rooms.any(|room| room["free"].as_u64() >= class["chunk_bytes"].as_u64())
    };
    let able: Vec<&Value> = vendors.iter().filter(takes).collect();
    let mut named: Vec<&str> = able.iter().filter_map(|vendor| vendor["zone"].as_str()).collect();
    named.retain(|zone| !zone.is_empty());
    named.sort_unstable();
    named.dedup();
    let what = if (able.len() as u64) < copies {
        let mut terms = "are there with room".to_owned();
        for term in [
            device_class.map(|class| format!(" on {class}")),
            max_price.map(|price| format!(" for at most {price}")),
            (!regions.is_empty()).then(|| format!(" in {}", regions.join(" or "))),
        ] {
            terms.push_str(&term.unwrap_or_default());
        }
        format!(
            "class {name} wants {copies} copies, each at a vendor of its own, and {} {terms}",
            able.len()
        )
    } else if (named.len() as u64) < zones {
        format!(
            "class {name} wants its copies in {zones} zones, and the vendors that are there are in {}",
            named.len()
        )
    } else {
        return None;
    };
    let remedy = format!(
        "start or invite more vendors (`ullage admin vendor list` shows who is there), or ask less: \
         `ullage admin class set {name}`"
    );
    Some(Fault::new(what, remedy))
}

fn entries(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::lacks;
    use serde_json::{Value, json};

    fn vendor(zone: &str, class: &str, free: u64, state: &str) -> Value {
        json!({
            "state": state, "plan": "stay", "zone": zone, "price": 10,
            "rooms": [{"device_class": class, "free": free}],
        })
    }

    #[test]
    fn a_class_is_told_what_it_lacks() {
        let vendors = [
            vendor("a", "ssd", 100, "alive"),
            vendor("a", "ssd", 100, "alive"),
            vendor("b", "hdd", 100, "alive"),
            vendor("c", "ssd", 3, "alive"),
            vendor("d", "ssd", 100, "dead"),
        ];
        let class = |more: Value| {
            let mut class = json!({"name": "COLD", "copies": 2, "zones": 0, "chunk_bytes": 50});
            for (name, value) in more.as_object().into_iter().flatten() {
                class[name] = value.clone();
            }
            lacks(&class, &vendors).map(|fault| fault.what)
        };
        assert_eq!(class(json!({})), None);
        assert_eq!(
            class(json!({"copies": 3, "zones": 2, "device_class": null})),
            None
        );
        let few = class(json!({"copies": 4})).unwrap();
        assert!(
            few.contains("wants 4 copies") && few.contains("and 3 are there"),
            "{few}"
        );
        let disks = class(json!({"device_class": "hdd"})).unwrap();
        assert!(disks.contains("1 are there with room on hdd"), "{disks}");
        let zones = class(json!({"zones": 3})).unwrap();
        assert!(zones.contains("in 3 zones") && zones.ends_with("in 2"), "{zones}");
        let cheap = class(json!({"max_price": 9})).unwrap();
        assert!(cheap.contains("0 are there with room for at most 9"), "{cheap}");
    }
}
