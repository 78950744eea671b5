//! `ullage admin` without a subcommand: summarizes the store's status, as far as the caller is permitted to
//! see it, and suggests commands to run next.

use super::client::{AdminApiError, Client, GatewayUnreachable, Raw};
use super::{Options, advice, print, suggestion};
use crate::{escape, progress};
use serde::Serialize;
use serde_json::{Value, json};
use std::path::Path;
use ullage_admin_api::status::{GetStatus, Status};
use ullage_node::credentials::CREDENTIALS_FILE;

/// The data directory that `make run` uses.
const DEFAULT_DATA_DIR: &str = "./ullage-data";

/// The outcome of the status request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Answered,
    NotRoot,
    NoKeys,
    Refused,
    Unreachable,
}

/// A suggested command and its purpose.
type Step = (String, &'static str);

/// Prints the overview. `no_keys` is the reason why no credentials were found; if it is set, no signed
/// request is sent.
///
/// # Errors
/// Fails unless the store responds and accepts the credentials.
pub(super) async fn run(
    client: &Client,
    options: &Options,
    no_keys: Option<anyhow::Error>,
) -> anyhow::Result<()> {
    let (state, status) = progress::during("Querying the store", query_status(client, no_keys)).await;
    let (status, error) = match status {
        Ok(status) => (status, None),
        Err(error) => (None, Some(error)),
    };
    let (status, status_json) = status
        .map(|status| (status.typed, status.json))
        .unwrap_or_default();
    let endpoint = client.endpoint().origin().ascii_serialization();
    let summary = match state {
        State::Answered => match &status.upkeep {
            Some(repair_status) => repair_status.summary.clone(),
            None => "The store is reachable.".to_owned(),
        },
        State::NotRoot => {
            "The store is reachable and accepts your keys. Only the root user and operators may view its status.".to_owned()
        }
        State::NoKeys => "The store is reachable, but viewing its status requires access keys.".to_owned(),
        State::Refused => format!("{endpoint} is reachable, but did not return the store's status."),
        State::Unreachable => format!("No store is reachable at {endpoint}."),
    };
    let is_available = !matches!(state, State::Refused | State::Unreachable);
    let console = is_available.then(|| format!("{endpoint}/console/"));
    let steps = steps(state, &status, options);
    if options.json {
        let next = steps
            .iter()
            .map(|(command, why)| json!({ "command": command, "why": why }));
        print::json(&json!({
            "state": state, "summary": summary, "endpoint": endpoint, "console": console, "status": status_json,
            "next": next.collect::<Value>(),
        }))?;
    } else {
        let s3 = status
            .s3
            .as_deref()
            .map(|s3| super::doctor::s3::resolve_endpoint(client.endpoint(), Some(s3)));
        let urls = [("console", console), ("S3", s3)].into_iter();
        let urls: Vec<_> = urls
            .filter_map(|(name, url)| Some(vec![name.to_owned(), url?]))
            .collect();
        let steps: Vec<_> = steps
            .iter()
            .map(|(command, why)| vec![format!("  {command}"), format!("# {why}")])
            .collect();
        print::paragraphs(&[
            escape::line(&summary),
            print::aligned(&urls),
            format!("Next:\n{}", print::aligned(&steps)),
        ])?;
    }
    error.map_or(Ok(()), |error| Err(advice::with_advice(error, None)))
}

async fn query_status(
    client: &Client,
    no_keys: Option<anyhow::Error>,
) -> (State, anyhow::Result<Option<Raw<Status>>>) {
    let result = match no_keys {
        Some(why) => client.check_live().await.map(|()| (State::NoKeys, Err(why))),
        None => client
            .call_raw(&GetStatus {})
            .await
            .map(|status| (State::Answered, Ok(Some(status)))),
    };
    result.unwrap_or_else(|error| match error.downcast_ref::<AdminApiError>() {
        Some(refused) if refused.code == "AccessDenied" => (State::NotRoot, Ok(None)),
        _ if error.is::<GatewayUnreachable>() => (State::Unreachable, Err(error)),
        _ => (State::Refused, Err(error)),
    })
}

/// Returns commands that can be pasted into a shell. They select the store in the same way as the caller did,
/// and never contain keys.
fn steps(state: State, status: &Status, options: &Options) -> Vec<Step> {
    let program = crate::program_name();
    let data = options.data.as_ref().map(|data| data.to_string_lossy());
    let usable_data = options.data.as_deref().filter(|_| state != State::NoKeys);
    let admin = format!("{program} admin{}", suggestion::flags(options, usable_data));
    let step = |(arguments, purpose): (&str, &'static str)| (format!("{admin} {arguments}"), purpose);
    let default_dir_exists = Path::new(DEFAULT_DATA_DIR).join(CREDENTIALS_FILE).exists();
    let data_flag = format!(
        "--data {}",
        if default_dir_exists {
            DEFAULT_DATA_DIR
        } else {
            "DIR"
        }
    );
    let export = "export AWS_ACCESS_KEY_ID=KEY AWS_SECRET_ACCESS_KEY=SECRET".to_owned();
    let mut steps = match state {
        State::Answered => root_steps(status).into_iter().map(step).collect(),
        State::NotRoot => vec![
            step(("fat list", "list your objects")),
            step(("reserve list", "list your space reservations")),
        ],
        State::NoKeys => vec![
            step((&data_flag, "use the keys of a standalone store")),
            (export, "or supply other keys"),
        ],
        State::Refused => Vec::new(),
        State::Unreachable => {
            let data = escape::for_shell(data.as_deref().unwrap_or(DEFAULT_DATA_DIR));
            vec![
                (format!("{program} standalone --data {data}"), "start a store"),
                (
                    format!("{program} admin {data_flag}"),
                    "connect to a standalone store on its own port",
                ),
                (
                    format!("{program} admin --endpoint HOST:9001"),
                    "connect to a gateway at another address",
                ),
            ]
        }
    };
    steps.push((format!("{program} admin --help"), "list all commands"));
    steps
}

/// Returns suggestions for the root user: first those for current problems, the most urgent first, and then
/// the general ones.
fn root_steps(status: &Status) -> Vec<(&'static str, &'static str)> {
    if status.is_preview() {
        return vec![("restore status", "review the preview, and see how to accept it")];
    }
    let repair_status = status.upkeep.as_ref();
    let chunks = repair_status.and_then(|repair_status| repair_status.chunks.as_ref());
    let outbox = status.outbox.as_ref();
    let steps = [
        (
            chunks.is_some_and(|chunks| chunks.lost > 0 || chunks.unreadable > 0),
            "fat lost",
            "list objects that are currently unreadable",
        ),
        (
            repair_status.is_some_and(|repair_status| !repair_status.distrusted.is_empty()),
            "vendor audits",
            "show which vendors failed audits, and how",
        ),
        (
            status.room.capacity == 0,
            "invite vendor",
            "no vendor offers space yet: add one",
        ),
        (
            outbox.is_some_and(|outbox| !outbox.failing.is_empty() || !outbox.full.is_empty()),
            "target list",
            "show why events or replicas are still queued",
        ),
        (true, "doctor", "test the store and suggest fixes"),
        (true, "status", "show the health and the disks"),
        (true, "vendor list", "list vendors and their space"),
        (true, "bucket list", "list buckets"),
        (
            repair_status.is_none_or(|it| it.last_backup.is_none() && it.vendor_backup.is_none()),
            "backup DIR",
            "the metadata has no backup yet: save one on another disk",
        ),
    ];
    steps
        .into_iter()
        .filter_map(|(applies, arguments, purpose)| applies.then_some((arguments, purpose)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::root_steps;
    use crate::admin::client::decoded;
    use serde_json::json;
    use ullage_admin_api::status::GetStatus;

    #[test]
    fn first_suggestion_addresses_the_most_urgent_problem() {
        for (mut status, first) in [
            (json!({"chunks": {"lost": 0}}), "doctor"),
            (json!({"chunks": {"lost": 1}, "distrusted": ["v1"]}), "fat lost"),
            (json!({"distrusted": ["v1"]}), "vendor audits"),
            (
                json!({"findings": [{"code": "restore_preview"}]}),
                "restore status",
            ),
            (json!({"room": {"capacity": 0}}), "invite vendor"),
            (json!({"outbox": {"full": ["hook"]}}), "target list"),
        ] {
            status["summary"] = json!("");
            if status["room"].is_null() {
                status["room"] = json!({"capacity": 1});
            }
            let status = decoded::<GetStatus>(status);
            assert_eq!(root_steps(&status.typed)[0].0, first, "{}", status.json);
        }
    }
}
