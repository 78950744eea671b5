//! The summary that `ullage admin fat show` prints above the table of a large object's copies.

use super::client::Client;
use super::names::Names;
use super::print::{Numbers, Table, ToCell as _};
use std::collections::{BTreeMap, BTreeSet};
use ullage_admin_api::classes::ListClasses;
use ullage_admin_api::fat::{FatChunk, FatCopy, FatObject};
use ullage_admin_api::vendors::ListVendors;
use ullage_model::units::format_bytes;

/// The current state of the store, against which an object's health is evaluated.
#[derive(Default)]
struct StoreState {
    /// The replication factor of the object's class, if it is known.
    required_copies: Option<usize>,
    /// The FAT lists an offline vendor's copies as `good` until the vendor is declared lost.
    offline_vendors: BTreeSet<u64>,
}

/// Returns the summary and a blank line, or nothing if the object has at most one chunk.
pub(super) async fn of(client: &Client, object: &FatObject, names: &Names) -> String {
    if object.chunks.len() <= 1 {
        return String::new();
    }
    // The current state says nothing about an earlier time.
    let state = match object.at {
        Some(_) => None,
        None => StoreState::fetch(client, &object.class).await.ok(),
    };
    summary(object, names, &state.unwrap_or_default())
}

impl StoreState {
    async fn fetch(client: &Client, class: &str) -> anyhow::Result<Self> {
        let classes = client.call(&ListClasses {}).await?;
        let class = classes.iter().find(|it| it.name == class);
        let vendors = client
            .call(&ListVendors {
                device_paths: Some(false),
            })
            .await?;
        let offline = vendors.iter().filter(|vendor| vendor.state != "alive");
        Ok(Self {
            required_copies: class.map(|class| class.copies as usize),
            offline_vendors: offline.map(|vendor| vendor.vendor).collect(),
        })
    }

    fn readable_copies(&self, chunk: &FatChunk) -> usize {
        let is_online = |copy: &&FatCopy| !self.offline_vendors.contains(&copy.vendor);
        valid_copies(chunk).filter(is_online).count()
    }
}

fn valid_copies(chunk: &FatChunk) -> impl Iterator<Item = &FatCopy> {
    chunk
        .copies
        .iter()
        .filter(|copy| matches!(copy.state.as_str(), "good" | "leaving"))
}

fn summary(object: &FatObject, names: &Names, state: &StoreState) -> String {
    let readable = Vec::from_iter(object.chunks.iter().map(|chunk| state.readable_copies(chunk)));
    let mut copies = format!("{} readable", readable.iter().sum::<usize>());
    if let Some(required) = state.required_copies {
        copies.push_str(&format!("; class {} requires {required} per chunk", object.class));
    }
    let mut table = Table::default();
    for (label, text) in [
        (
            "Size:",
            format!("{} ({} bytes)", format_bytes(object.length), object.length),
        ),
        ("Chunks:", object.chunks.len().to_string()),
        ("Copies:", copies),
        ("Health:", health(&readable, state.required_copies)),
        ("Vendors:", vendors(object, names, state)),
    ] {
        table.push(vec![label.cell(), text.cell()]);
    }
    table.to_text(Numbers::Exact) + "\n"
}

/// `readable` has the number of readable copies of each chunk.
fn health(readable: &[usize], required: Option<usize>) -> String {
    let chunks_below = |minimum| readable.iter().filter(|copies| **copies < minimum).count();
    let all = readable.len();
    match (chunks_below(1), required.map(chunks_below)) {
        (0, None) => "every chunk has a readable copy".to_owned(),
        (0, Some(0)) => "fully replicated".to_owned(),
        (0, Some(chunks)) => format!("under-replicated: too few readable copies of {chunks} of {all} chunks"),
        (chunks, _) => format!("unreadable: no readable copy of {chunks} of {all} chunks"),
    }
}

/// Lists each vendor with the number of valid copies that it stores.
fn vendors(object: &FatObject, names: &Names, state: &StoreState) -> String {
    let mut counts = BTreeMap::<u64, usize>::new();
    for copy in object.chunks.iter().flat_map(valid_copies) {
        *counts.entry(copy.vendor).or_default() += 1;
    }
    let entries = counts.into_iter().map(|(vendor, count)| {
        let name = names.get(&vendor).cloned().unwrap_or_else(|| vendor.to_string());
        let noun = if count == 1 { "copy" } else { "copies" };
        let offline = if state.offline_vendors.contains(&vendor) {
            ", offline"
        } else {
            ""
        };
        format!("{name} ({count} {noun}{offline})")
    });
    Vec::from_iter(entries).join(", ")
}

#[cfg(test)]
mod tests {
    use super::{StoreState, summary};
    use crate::admin::client::decoded;
    use crate::admin::names::Names;
    use serde_json::json;
    use ullage_admin_api::fat::GetFatObject;

    #[test]
    fn health_counts_neither_damaged_copies_nor_those_on_offline_vendors() {
        let chunk =
            |state| json!({"copies": [{"vendor": 1, "state": "good"}, {"vendor": 2, "state": state}]});
        let object = decoded::<GetFatObject>(json!({"chunks": [chunk("good"), chunk("bad")]})).typed;
        for (required_copies, offline, expected) in [
            (None, vec![], "every chunk has a readable copy"),
            (Some(1), vec![], "fully replicated"),
            (Some(2), vec![], "too few readable copies of 1 of 2 chunks"),
            (Some(2), vec![1], "no readable copy of 1 of 2 chunks"),
            (Some(2), vec![1], "1 (2 copies, offline), 2 (1 copy)"),
        ] {
            let state = StoreState {
                required_copies,
                offline_vendors: offline.into_iter().collect(),
            };
            let text = summary(&object, &Names::new(), &state);
            assert!(text.contains(expected), "{text}");
        }
    }
}
