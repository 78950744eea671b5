//! Determines whether a decision shows behaviour that the recording does not cover yet.

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::decide::Decision;
use ullage_model::reply::Reply;

#[derive(Default)]
pub struct Coverage {
    behaviours: BTreeSet<String>,
    /// Whether a command of each kind was ever accepted.
    kinds: BTreeMap<String, bool>,
}

impl Coverage {
    /// Records a decision at a format level and returns whether anything about it is new.
    pub fn add(&mut self, level: u32, command: &Value, decision: &Decision) -> bool {
        let before = self.behaviours.len();
        let kind = kind(command);
        let is_accepted = !matches!(decision.reply, Reply::Refused(_));
        let size = decision.changes.len().next_power_of_two();
        self.behaviours.extend([
            format!("{kind} at level {level}: {is_accepted}"),
            format!("{kind} returns {}", outline(&decision.reply)),
            format!("{kind} changes {size} rows"),
        ]);
        for change in &decision.changes {
            let layout = change.value.as_ref().map(|value| value.first());
            self.behaviours
                .insert(format!("{kind} writes {} {layout:?}", change.column.name()));
        }
        *self.kinds.entry(kind).or_default() |= is_accepted;
        self.behaviours.len() > before
    }

    pub fn was_accepted(&self, kind: &str) -> bool {
        self.kinds.get(kind) == Some(&true)
    }

    pub fn print(&self) {
        let rejected: Vec<_> = self
            .kinds
            .iter()
            .filter(|(_, is_accepted)| !**is_accepted)
            .map(|(kind, _)| kind)
            .collect();
        println!(
            "covered {} kinds of commands; never accepted: {rejected:?}",
            self.kinds.len()
        );
    }
}

/// Returns the nested variant names of a command, such as `InSession Identity Change Attach`.
pub fn kind(command: &Value) -> String {
    match command {
        Value::String(name) if name.starts_with(char::is_uppercase) => name.clone(),
        Value::Object(fields) => match fields.iter().next() {
            Some((name, inner)) if name.starts_with(char::is_uppercase) => {
                let inner = if inner.is_object() {
                    kind(inner)
                } else {
                    String::new()
                };
                format!("{name} {inner}").trim_end().to_owned()
            }
            _ => fields
                .get("command")
                .or_else(|| fields.get("change"))
                .map(kind)
                .unwrap_or_default(),
        },
        _ => String::new(),
    }
}

/// Returns the start of a reply's text without numbers and short words, which are mostly generated names.
fn outline(reply: &Reply) -> String {
    let text = format!("{reply:?}");
    let words = text.split(|character: char| !character.is_alphabetic());
    words
        .filter(|word| word.len() > 3)
        .take(7)
        .collect::<Vec<_>>()
        .join(" ")
}
