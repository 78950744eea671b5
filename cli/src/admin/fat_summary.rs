//! The summary that `ullage admin fat show` prints above the table of copies, for a large or erasure-coded object.

use super::client::Client;
use super::names::Names;
use super::print::Numbers;
use super::vendors::LIST_WITHOUT_PATHS;
use std::collections::{BTreeMap, BTreeSet};
use ullage_admin_api::classes::{Class, ListClasses};
use ullage_admin_api::fat::{FatChunk, FatCopy, FatObject};
use ullage_admin_api::redundancy::Redundancy;
use ullage_model::units::{count, format_bytes};

/// The current state of the store, against which an object's health is evaluated.
#[derive(Default)]
struct StoreState {
    /// The layout of the object's class, if it is known.
    class: Option<Redundancy>,
    /// The FAT lists an offline vendor's copies as `good` until the vendor is declared lost.
    offline_vendors: BTreeSet<u64>,
}

/// Returns the summary and a blank line, or nothing if the object has at most one chunk and no shards.
pub(super) async fn of(client: &Client, object: &FatObject, names: &Names) -> String {
    if object.chunks.len() <= 1 && !has_shards(object) {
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
        let vendors = client.call(&LIST_WITHOUT_PATHS).await?;
        let offline = vendors.iter().filter(|vendor| vendor.state != "alive");
        Ok(Self {
            class: class.map(Class::redundancy),
            offline_vendors: offline.map(|vendor| vendor.vendor).collect(),
        })
    }

    fn online<'a>(&'a self, chunk: &'a FatChunk) -> impl Iterator<Item = &'a FatCopy> {
        valid_copies(chunk).filter(|copy| !self.offline_vendors.contains(&copy.vendor))
    }

    /// Returns the number of readable copies of a chunk, or of distinct readable shards. The off-site copy does not count.
    fn readable(&self, chunk: &FatChunk) -> usize {
        let online = self.online(chunk).filter(|copy| copy.kind != "off_site");
        match chunk.stripe {
            Some(_) => BTreeSet::from_iter(online.filter_map(|copy| copy.shard)).len(),
            None => online.count(),
        }
    }

    /// Returns the number of copies or shards that a chunk should have in its present layout, if it is known.
    fn required(&self, chunk: &FatChunk) -> Option<usize> {
        match &chunk.stripe {
            Some(stripe) => Some(usize::from(stripe.data_shards) + usize::from(stripe.parity_shards)),
            None => self.class.map(|class| class.losses_survived() as usize + 1),
        }
    }
}

fn has_shards(object: &FatObject) -> bool {
    object.chunks.iter().any(|chunk| chunk.stripe.is_some())
}

fn valid_copies(chunk: &FatChunk) -> impl Iterator<Item = &FatCopy> {
    chunk
        .copies
        .iter()
        .filter(|copy| matches!(copy.state.as_str(), "good" | "leaving"))
}

fn summary(object: &FatObject, names: &Names, state: &StoreState) -> String {
    let size = format!("{} ({} bytes)", format_bytes(object.length), object.length);
    let mut lines = vec![("Size:", size), ("Chunks:", object.chunks.len().to_string())];
    if has_shards(object) || state.class.is_some_and(|class| class.copies().is_none()) {
        let copies = object.chunks.iter().flat_map(|chunk| &chunk.copies);
        lines.push(("Layout:", layouts(object, state)));
        lines.push(("Space:", format_bytes(copies.map(|copy| copy.space).sum())));
    } else {
        let readable: usize = object.chunks.iter().map(|chunk| state.readable(chunk)).sum();
        let mut copies = format!("{readable} readable");
        if let Some(required) = state.class.map(Redundancy::vendors) {
            copies.push_str(&format!("; class {} requires {required} per chunk", object.class));
        }
        lines.push(("Copies:", copies));
    }
    lines.push(("Health:", health(object, state)));
    lines.push(("Vendors:", vendors(object, names, state)));
    super::status::labelled(lines).to_text(Numbers::Exact) + "\n"
}

/// Lists each layout with the number of chunks that have it. Short chunks and unconverted ones differ from their class.
fn layouts(object: &FatObject, state: &StoreState) -> String {
    let mut counts = BTreeMap::<Option<(u8, u8)>, usize>::new();
    for chunk in &object.chunks {
        let shape = chunk.stripe.as_ref().map(|it| (it.data_shards, it.parity_shards));
        *counts.entry(shape).or_default() += 1;
    }
    let entries = counts.into_iter().rev().map(|(shape, chunks)| match shape {
        Some((data, parity)) => format!("{data}+{parity} shards ({})", count(chunks, "chunk")),
        None => format!("whole copies ({})", count(chunks, "chunk")),
    });
    let class = state
        .class
        .map(|class| format!("; class {} has {class}", object.class));
    Vec::from_iter(entries).join(", ") + &class.unwrap_or_default()
}

fn health(object: &FatObject, state: &StoreState) -> String {
    let (all, mut unreadable, mut degraded) = (object.chunks.len(), 0, 0);
    for chunk in &object.chunks {
        let readable = state.readable(chunk);
        let needed = chunk.stripe.as_ref().map_or(1, |it| usize::from(it.data_shards));
        unreadable +=
            usize::from(readable < needed && state.online(chunk).all(|copy| copy.kind != "off_site"));
        degraded += usize::from(state.required(chunk).is_some_and(|required| readable < required));
    }
    match (has_shards(object), unreadable, degraded) {
        (false, 0, 0) if state.class.is_none() => "every chunk has a readable copy".to_owned(),
        (false, 0, 0) => "fully replicated".to_owned(),
        (false, 0, _) => format!("under-replicated: too few readable copies of {degraded} of {all} chunks"),
        (false, _, _) => format!("unreadable: no readable copy of {unreadable} of {all} chunks"),
        (true, 0, 0) => "all shards are readable".to_owned(),
        (true, 0, _) => {
            format!("degraded: {degraded} of {all} chunks lack shards or copies, but can be read")
        }
        (true, _, _) => {
            format!("unreadable: too few readable shards or copies of {unreadable} of {all} chunks")
        }
    }
}

/// Lists each vendor with the number of valid copies and shards that it stores.
fn vendors(object: &FatObject, names: &Names, state: &StoreState) -> String {
    let mut counts = BTreeMap::<u64, (usize, usize)>::new();
    for copy in object.chunks.iter().flat_map(valid_copies) {
        let (shards, copies) = counts.entry(copy.vendor).or_default();
        *shards += usize::from(copy.shard.is_some());
        *copies += usize::from(copy.shard.is_none());
    }
    let entries = counts.into_iter().map(|(vendor, (shards, copies))| {
        let name = names.get(&vendor).cloned().unwrap_or_else(|| vendor.to_string());
        let details = [
            (shards > 0).then(|| count(shards, "shard")),
            (copies > 0).then(|| count(copies, "copy")),
            state
                .offline_vendors
                .contains(&vendor)
                .then(|| "offline".to_owned()),
        ];
        format!(
            "{name} ({})",
            Vec::from_iter(details.into_iter().flatten()).join(", ")
        )
    });
    Vec::from_iter(entries).join(", ")
}

#[cfg(test)]
mod tests {
    use super::{Redundancy, StoreState, summary};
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
                class: required_copies.map(Redundancy::Copies),
                offline_vendors: offline.into_iter().collect(),
            };
            let text = summary(&object, &Names::new(), &state);
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn health_counts_distinct_shards_against_the_chunks_own_layout() {
        let copies = [(1, 0), (2, 1), (3, 2), (4, 2)];
        let copies = copies.map(|(vendor, shard)| json!({"vendor": vendor, "shard": shard, "state": "good"}));
        let chunk = json!({"stripe": {"data_shards": 2, "parity_shards": 1}, "copies": copies});
        let object = decoded::<GetFatObject>(json!({"chunks": [chunk]})).typed;
        for (offline, expected) in [
            (vec![], "2+1 shards (1 chunk)"),
            (vec![4], "all shards are readable"),
            (vec![1], "degraded: 1 of 1 chunks"),
            (vec![1, 2], "unreadable: too few readable shards"),
        ] {
            let state = StoreState {
                class: Some(Redundancy::Shards { data: 4, parity: 1 }),
                offline_vendors: offline.into_iter().collect(),
            };
            let text = summary(&object, &Names::new(), &state);
            assert!(text.contains(expected), "{text}");
        }
    }
}
