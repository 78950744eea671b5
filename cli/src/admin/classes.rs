//! `ullage admin class`: the rules by which chunks are placed.

use super::class_capacity::lacks;
use super::client::Client;
use super::doctor::fault::Fault;
use super::parse_bytes;
use super::print::list;
use clap::Args;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use ullage_model::fat::rows::majority;
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_model::units;

/// The fields of a class in JSON, with their flags.
const FLAGS: [(&str, &str); 11] = [
    ("copies", "--copies"),
    ("least", "--least"),
    ("zones", "--zones"),
    ("device_class", "--device-class"),
    ("max_price", "--max-price"),
    ("regions", "--regions"),
    ("max_latency_ms", "--max-latency"),
    ("min_availability", "--min-availability"),
    ("max_copies_per_owner", "--max-copies-per-owner"),
    ("pieces", "--pieces"),
    ("chunk_bytes", "--chunk"),
];

#[derive(Debug, Args)]
#[command(mut_arg("copies", |copies| copies.required(true)))]
pub(super) struct ClassRule {
    /// Its name, which S3 clients give as the storage class.
    name: String,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Debug, Args)]
pub(super) struct ClassUpdate {
    /// The name of the class.
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Remove these constraints, separated by commas. The write quorum (`least`) returns to more than half of the copies.
    #[arg(long, value_delimiter = ',', value_name = "CONSTRAINT", value_parser = [
        "least", "zones", "device-class", "max-price", "regions", "max-latency", "min-availability",
        "max-copies-per-owner",
    ])]
    clear: Vec<String>,
}

/// The flags of `class set` and `class update`.
#[derive(Debug, Args)]
struct Settings {
    /// Copies of each chunk, each at a vendor of its own.
    #[arg(long)]
    copies: Option<u32>,
    /// Copies with which a write succeeds while vendors are away; the others follow [`class set` default: more than half].
    #[arg(long)]
    least: Option<u32>,
    /// Distinct zones the copies must lie in [`class set` default: 0].
    #[arg(long)]
    zones: Option<u32>,
    /// Device class the copies must lie on.
    #[arg(long)]
    device_class: Option<String>,
    /// Greatest price of a vendor: for a GiB and month, in millionths of the currency.
    #[arg(long, value_name = "MILLIONTHS", value_parser = super::price)]
    max_price: Option<u64>,
    #[command(flatten)]
    bounds: Bounds,
    /// Least pieces that a vendor cuts a chunk into [`class set` default: 1].
    #[arg(long)]
    pieces: Option<u32>,
    /// Plaintext of a chunk: a multiple of 32 KiB between 1 and 16 MiB [`class set` default: 4MiB].
    #[arg(long = "chunk", value_name = "SIZE", value_parser = parse_bytes)]
    chunk_bytes: Option<u64>,
}

impl Settings {
    /// Adds the flags that were given to `body`. Gateways of earlier releases reject fields that they do not know.
    fn add_to(&self, body: &mut Value) {
        let fields = [
            ("copies", json!(self.copies)),
            ("least", json!(self.least)),
            ("zones", json!(self.zones)),
            ("device_class", json!(self.device_class)),
            ("max_price", json!(self.max_price)),
            ("pieces", json!(self.pieces)),
            ("chunk_bytes", json!(self.chunk_bytes)),
        ];
        for (field, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
            body[field] = value;
        }
        self.bounds.add_to(body);
    }
}

/// Where vendors must be, and how good.
#[derive(Debug, Args)]
pub(super) struct Bounds {
    /// Regions that copies may lie in, with commas between them; `eu-*` stands for all that begin so.
    #[arg(long, value_delimiter = ',', value_name = "REGION")]
    regions: Vec<String>,
    /// Greatest round trip between the gateway that writes and a vendor, like 40ms.
    #[arg(long, value_name = "TIME", value_parser = units::parse_milliseconds)]
    max_latency: Option<u64>,
    /// For how much of the last days a vendor must have been there, like 99.9%.
    #[arg(long, value_name = "SHARE", value_parser = share)]
    min_availability: Option<String>,
    /// The most copies of a chunk at vendors of one owner. Vendors without an assigned owner count as one owner.
    #[arg(long, value_name = "N")]
    max_copies_per_owner: Option<u32>,
}

/// A share as it was written, if it is one.
fn share(text: &str) -> Result<String, String> {
    units::parse_share(text).map(|_| text.to_owned())
}

impl Bounds {
    /// Adds what was said to a class's rule. Gateways of earlier releases do not know it: nothing is said of the rest.
    pub(super) fn add_to(&self, rule: &mut Value) {
        if !self.regions.is_empty() {
            rule["regions"] = json!(self.regions);
        }
        if let Some(ms) = self.max_latency {
            rule["max_latency_ms"] = json!(ms);
        }
        if let Some(share) = &self.min_availability {
            rule["min_availability"] = json!(share);
        }
        if let Some(most) = self.max_copies_per_owner {
            rule["max_copies_per_owner"] = json!(most);
        }
    }
}

/// Makes or changes a class.
pub(super) async fn set(client: &Client, rule: &ClassRule) -> anyhow::Result<Value> {
    let mut body = json!({
        "zones": 0,
        "device_class": null,
        "max_price": null,
        "pieces": 1,
        "chunk_bytes": CHUNK_BYTES_DEFAULT,
    });
    let classes = client.get("/v1/classes", &[]).await?;
    let classes = classes.as_array().map(Vec::as_slice).unwrap_or_default();
    // The gateway keeps this limit unless the request names it. Gateways that do not list the field reject it.
    if classes
        .iter()
        .any(|class| class.get("max_copies_per_owner").is_some())
    {
        body["max_copies_per_owner"] = Value::Null;
    }
    rule.settings.add_to(&mut body);
    let answer = client.put(&format!("/v1/classes/{}", rule.name), &body).await?;
    match classes.iter().find(|class| class["name"] == rule.name.as_str()) {
        Some(before) => eprint!("{}", differences(before, &answer)),
        None => eprintln!(
            "{} is a new class: S3 clients name it as the storage class.",
            rule.name
        ),
    }
    with_warnings(client, answer).await
}

/// Changes only the settings that were named.
pub(super) async fn update(client: &Client, update: &ClassUpdate) -> anyhow::Result<Value> {
    let is_cleared = |flag: &str| {
        update
            .clear
            .iter()
            .any(|name| flag.strip_prefix("--") == Some(name.as_str()))
    };
    let cleared = FLAGS.iter().filter(|(_, flag)| is_cleared(flag));
    let mut body = json!({ "clear": cleared.map(|(field, _)| *field).collect::<Vec<_>>() });
    update.settings.add_to(&mut body);
    let answer = client
        .post(&format!("/v1/classes/{}", update.name), &body)
        .await?;
    if let (Some(copies), None, Some(least)) = (
        update.settings.copies,
        update.settings.least,
        answer["least"].as_u64(),
    ) && least < u64::from(majority(copies))
    {
        eprintln!(
            "Note: writes still succeed with {least} of {copies} copies. `--clear least` requires more than half."
        );
    }
    with_warnings(client, answer).await
}

/// Deletes an unused class. In a large store, the search for its uses takes several requests.
pub(super) async fn delete(client: &Client, name: &str) -> anyhow::Result<Value> {
    let deleting = async {
        loop {
            let answer = client.delete(&format!("/v1/classes/{name}")).await?;
            if answer["deleted"] != false {
                return anyhow::Ok(answer);
            }
        }
    };
    crate::progress::during("Checking that the class is unused", deleting).await
}

/// A line for each setting that `class set` dropped or changed.
fn differences(before: &Value, after: &Value) -> String {
    let (before, after) = (shown(before), shown(after));
    let (mut lines, mut has_dropped) = (String::new(), false);
    for (field, flag) in FLAGS {
        let line = match (
            flag_value(field, &before[field]),
            flag_value(field, &after[field]),
        ) {
            (old, new) if old == new => continue,
            (Some(old), None) => {
                has_dropped = true;
                format!("Dropped {flag} {old}")
            }
            (Some(old), Some(new)) => format!("Changed {flag} from {old} to {new}"),
            (None, new) => format!("Added {flag} {}", new.unwrap_or_default()),
        };
        lines.extend([&*crate::escape::line(&line), "\n"]);
    }
    if has_dropped {
        lines.push_str(
            "Note: `class set` replaces the whole rule, so copies may now be placed where it did not allow them before. \
             `ullage admin class update` restores a constraint and keeps the other settings.\n",
        );
    }
    lines
}

/// A field as it is written after its flag, or `None` if it constrains nothing.
fn flag_value(field: &str, value: &Value) -> Option<String> {
    let text = match value {
        Value::Null => return None,
        Value::Number(zones) if field == "zones" && zones.as_u64() == Some(0) => return None,
        Value::Number(ms) if field == "max_latency_ms" => format!("{ms}ms"),
        Value::Array(all) => all.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(","),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    (!text.is_empty()).then_some(text)
}

/// Returns the class, and warns if the vendors cannot satisfy it.
async fn with_warnings(client: &Client, answer: Value) -> anyhow::Result<Value> {
    // The class is set: a question that fails now takes nothing back.
    let Ok(Value::Array(vendors)) = client.get("/v1/vendors", &[]).await else {
        return Ok(answer);
    };
    if let Some(words) = unknown_device_class(&answer, &vendors) {
        eprintln!("Note: {words}");
    } else if let Some(Fault { what, remedy }) = lacks(&answer, &vendors) {
        eprintln!("Note: {what}. Its objects may be refused until that changes.\nWhat to do: {remedy}");
    }
    Ok(answer)
}

/// Says so if no vendor has the rule's device class, which is often a slip.
fn unknown_device_class(rule: &Value, vendors: &[Value]) -> Option<String> {
    let wanted = rule["device_class"].as_str().filter(|class| !class.is_empty())?;
    let vendors = vendors.iter().filter(|vendor| vendor["state"] != "revoked");
    let devices = vendors.flat_map(|vendor| list(vendor, "devices"));
    let known: BTreeSet<&str> = devices.filter_map(|device| device["class"].as_str()).collect();
    if known.is_empty() || known.contains(wanted) {
        return None;
    }
    Some(format!(
        "no vendor has devices of class {wanted}, so objects of class {} are refused.\n\
         What to do: add such devices, or give --device-class one of those that there are: {}",
        rule["name"].as_str().unwrap_or_default(),
        Vec::from_iter(known).join(", ")
    ))
}

/// A class as tables show it: shares and sizes as people write them.
pub(super) fn shown(class: &Value) -> Value {
    let mut class = class.clone();
    let share = class["min_availability"].as_f64();
    if let Some(parts) = share.and_then(|share| units::parse_share(&share.to_string()).ok()) {
        class["min_availability"] = json!(units::percent(parts));
    }
    if let Some(bytes) = class["chunk_bytes"].as_u64() {
        class["chunk_bytes"] = json!(units::in_words(bytes));
    }
    class
}
