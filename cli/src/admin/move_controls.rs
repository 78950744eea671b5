//! `ullage admin repair` and `ullage admin rebalance`.

use super::client::Client;
use clap::Subcommand;
use serde_json::{Value, json};
use ullage_model::units::in_words;

#[derive(Debug, Subcommand)]
pub(super) enum ControlCommand {
    /// Show whether these moves are paused or limited, and how much has moved since the leader was elected.
    Status,
    /// Start no more of these moves until `resume`. Moves in flight finish.
    Pause,
    /// End a pause. A rate limit stays in effect.
    Resume,
    /// Limit the rate of these moves in the whole cluster.
    Limit {
        /// Bytes per second, such as 50MiB/s, or `none` to remove the limit.
        rate: String,
    },
}

pub(super) async fn request(client: &Client, path: &str, command: &ControlCommand) -> anyhow::Result<Value> {
    let change = match command {
        ControlCommand::Status => return client.get(path, &[]).await,
        ControlCommand::Pause => json!({ "paused": true }),
        ControlCommand::Resume => json!({ "paused": false }),
        ControlCommand::Limit { rate } => json!({ "limit": rate }),
    };
    client.put(path, &change).await
}

/// The sentence above the table. `while_paused` states the consequence of a pause.
pub(super) fn summary(name: &str, while_paused: &str, state: &Value) -> String {
    let limit = match state["limit_bytes_per_second"].as_u64() {
        Some(rate) => format!("a limit of {}/s", in_words(rate)),
        None => "no rate limit".to_owned(),
    };
    if state["paused"] == true {
        format!("{name} is paused, and will resume with {limit}. {while_paused}\n\n")
    } else {
        format!("{name} is enabled, with {limit}.\n\n")
    }
}
