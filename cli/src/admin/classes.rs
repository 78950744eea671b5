//! `ullage admin class`: the rules by which chunks are placed.

use super::class_capacity::lacks;
use super::client::Client;
use super::doctor::fault::Fault;
use super::parse_bytes;
use super::print::list;
use clap::Args;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use ullage_model::units;

#[derive(Debug, Args)]
pub(super) struct ClassRule {
    /// Its name, which S3 clients give as the storage class.
    name: String,
    /// Copies of each chunk, each at a vendor of its own.
    #[arg(long)]
    copies: u32,
    /// Copies with which a write succeeds while vendors are away; the others follow [default: more than half].
    #[arg(long)]
    least: Option<u32>,
    /// Distinct zones the copies must lie in.
    #[arg(long, default_value_t = 0)]
    zones: u32,
    /// Device class the copies must lie on.
    #[arg(long)]
    device_class: Option<String>,
    /// Greatest price of a vendor: for a GiB and month, in millionths of the currency.
    #[arg(long, value_name = "MILLIONTHS", value_parser = super::price)]
    max_price: Option<u64>,
    #[command(flatten)]
    bounds: Bounds,
    /// Least pieces that a vendor cuts a chunk into.
    #[arg(long, default_value_t = 1)]
    pieces: u32,
    /// Plaintext of a chunk: a multiple of 32 KiB between 1 and 16 MiB.
    #[arg(long = "chunk", value_name = "SIZE", value_parser = parse_bytes, default_value = "4MiB")]
    chunk_bytes: u64,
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
    }
}

/// Makes or changes a class.
pub(super) async fn set(client: &Client, rule: &ClassRule) -> anyhow::Result<Value> {
    let mut body = json!({
        "copies": rule.copies,
        "zones": rule.zones,
        "device_class": rule.device_class,
        "max_price": rule.max_price,
        "pieces": rule.pieces,
        "chunk_bytes": rule.chunk_bytes,
    });
    // Gateways of earlier releases do not know it.
    if let Some(least) = rule.least {
        body["least"] = json!(least);
    }
    rule.bounds.add_to(&mut body);
    let before = client.get("/v1/classes", &[]).await;
    let answer = client.put(&format!("/v1/classes/{}", rule.name), &body).await?;
    if let Ok(Value::Array(before)) = before
        && before.iter().all(|class| class["name"] != rule.name.as_str())
    {
        eprintln!(
            "{} is a new class: S3 clients name it as the storage class.",
            rule.name
        );
    }
    // The class is set: a question that fails now takes nothing back.
    let Ok(Value::Array(vendors)) = client.get("/v1/vendors", &[]).await else {
        return Ok(answer);
    };
    if let Some(words) = unknown_device_class(rule, &vendors) {
        eprintln!("Note: {words}");
    } else if let Some(Fault { what, remedy }) = lacks(&answer, &vendors) {
        eprintln!("Note: {what}. Its objects may be refused until that changes.\nWhat to do: {remedy}");
    }
    Ok(answer)
}

/// Says so if no vendor has the rule's device class, which is often a slip.
fn unknown_device_class(rule: &ClassRule, vendors: &[Value]) -> Option<String> {
    let wanted = rule.device_class.as_deref().filter(|class| !class.is_empty())?;
    let vendors = vendors.iter().filter(|vendor| vendor["state"] != "revoked");
    let devices = vendors.flat_map(|vendor| list(vendor, "devices"));
    let known: BTreeSet<&str> = devices.filter_map(|device| device["class"].as_str()).collect();
    if known.is_empty() || known.contains(wanted) {
        return None;
    }
    Some(format!(
        "no vendor has devices of class {wanted}, so objects of class {} are refused.\n\
         What to do: add such devices, or give --device-class one of those that there are: {}",
        rule.name,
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
