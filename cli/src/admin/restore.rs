//! `ullage admin restore`: describes the preview of a restore, and accepts it.

use super::client::{self, Client, Raw};
use super::print::{self, Printer};
use super::suggestion;
use super::units::Unit;
use crate::escape;
use crate::progress::{Measure, Progress};
use anyhow::{Context as _, bail, ensure};
use chrono::{DateTime, Local, Utc};
use clap::{Args, Subcommand};
use std::time::{Duration, Instant};
use ullage_admin_api::JsonRequest;
use ullage_admin_api::restore::{AcceptRestore, GetRestore, Restore, RestoreAcceptance};
use ullage_protocol::restore::Consent;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the node may not respond. A standalone store loads all of its metadata before it serves its ports.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30 * 60);

const WITHOUT_DISKS: &str = "This node has no disks, so use it only to download files. Accepting takes the store and its friends over, and \
    needs disks. For that, stop the node, and start it again with --disk.";

/// What each flag of `accept` agrees to.
const FLAG_MEANINGS: [(&str, &str); 3] = [
    (
        "--discard-later",
        "gives up the later changes that are listed above",
    ),
    (
        "--without-absent",
        "continues without what is absent; if you can, connect that first",
    ),
    (
        "--widen-access",
        "agrees to the wider access that is listed above",
    ),
];

#[derive(Debug, Subcommand)]
pub(super) enum RestoreCommand {
    /// Show which state the preview has, and what accepting it would discard. Nothing is changed.
    Status,
    /// Make the preview the store, and wait until it serves. The node restarts.
    Accept(Accept),
}

#[derive(Debug, Args)]
pub(super) struct Accept {
    /// The ID that `restore status` has shown. Nothing is changed if the preview has another one now [default: the current preview].
    id: Option<String>,
    /// Accept without asking.
    #[arg(long)]
    yes: bool,
    /// Accept although a later state exists, and give up its changes.
    #[arg(long)]
    discard_later: bool,
    /// Accept although a disk, vendor or metadata node is absent. It is declared lost, and counts again if it returns.
    #[arg(long)]
    without_absent: bool,
    /// Accept although policies or ACLs return to earlier versions, which may allow more.
    #[arg(long)]
    widen_access: bool,
}

pub(super) async fn run(client: &Client, command: &RestoreCommand, out: Printer) -> anyhow::Result<()> {
    let restore = client.call_raw(&GetRestore {}).await?;
    match command {
        RestoreCommand::Status => show(&restore, &status(&restore.typed), out),
        RestoreCommand::Accept(options) => accept(client, options, restore, out).await,
    }
}

async fn accept(
    client: &Client,
    options: &Accept,
    mut restore: Raw<Restore>,
    out: Printer,
) -> anyhow::Result<()> {
    if !is_decidable(&restore.typed) {
        restore = poll(client, &GetRestore {}, "Waiting for the preview", is_decidable).await?;
    }
    if restore.typed.state == "preview" {
        // A script gets only the final document.
        if !(out.is_json() && options.yes) {
            show(&restore, &report(&restore.typed), out)?;
        }
        let body = confirm(options, &restore.typed)?;
        restore = complete(client, body).await?;
    } else {
        ensure!(
            options.id.is_some() && options.id == restore.typed.id,
            "no restore is waiting to be accepted, so nothing was changed\nWhat to do: run `ullage admin restore status` to see the last \
             accepted one, and `ullage admin status` to see the store's health"
        );
    }
    let done = "\nThe restore is accepted. The store is open to its users again, and no flag has to be removed.\nIt now checks its disks and \
                vendors. To follow that, and to see whether anything is left to do, run:\n  ullage admin status";
    show(&restore, &[done.to_owned()], out)
}

/// Whether the operator has all the facts, or there is nothing to decide.
fn is_decidable(restore: &Restore) -> bool {
    restore.state == "none" || (restore.state == "preview" && restore.objects.is_some())
}

/// Returns the request that accepts `preview`, if the operator agrees to all that it needs.
fn confirm(options: &Accept, preview: &Restore) -> anyhow::Result<RestoreAcceptance> {
    ensure!(
        !preview.lacks_disks,
        "this node has no disks, so nothing was changed\nWhat to do: download your files, or start the node again with --disk"
    );
    let id = preview.id.clone().unwrap_or_default();
    ensure!(
        options.id.as_ref().is_none_or(|given| *given == id),
        "the preview has another ID, perhaps because a newer backup has arrived, so nothing was changed\nWhat to do: review it with \
         `ullage admin restore status`"
    );
    let missing = needs(preview).missing_flags(Consent {
        discard_later: options.discard_later,
        without_absent: options.without_absent,
        widen_access: options.widen_access,
    });
    // A person is not asked in vain. A script without --yes fails in the same way as with other commands.
    if !options.yes && (missing.is_empty() || !print::is_interactive()) {
        print::confirm(
            "This state will become the store, and its disks and friends will follow it. That cannot be undone.",
        )?;
    }
    ensure!(
        missing.is_empty(),
        "accepting this preview needs {}, so nothing was changed\nWhat to do: read the report of `ullage admin restore status`. If you agree, \
         run `{}{}`",
        missing.join(" and "),
        accept_command(preview),
        if options.yes { " --yes" } else { "" }
    );
    Ok(RestoreAcceptance {
        id,
        discard_later: options.discard_later,
        without_absent: options.without_absent,
        widen_access: options.widen_access,
    })
}

/// Requests the acceptance, and waits until the store serves the accepted state.
async fn complete(client: &Client, body: RestoreAcceptance) -> anyhow::Result<Raw<Restore>> {
    const LABEL: &str = "Accepting the restore";
    let id = Some(body.id.clone());
    poll(client, &AcceptRestore { body }, LABEL, |_| true).await?;
    let has_ended = |restore: &Restore| matches!(restore.state.as_str(), "none" | "preview");
    let restore = poll(client, &GetRestore {}, LABEL, has_ended).await;
    let restore =
        restore.context("the acceptance has started, and `ullage admin restore status` shows its outcome")?;
    let cause = match (restore.typed.state.as_str(), &restore.typed.message) {
        ("none", _) if restore.typed.id == id => return Ok(restore),
        ("none", _) => "the preview has ended, and the store serves another state".to_owned(),
        (_, Some(failure)) => escape::line(failure),
        (_, None) => "the preview was built again before its state had been saved".to_owned(),
    };
    bail!("the restore was not accepted: {cause}\nWhat to do: run `ullage admin restore status`")
}

/// Repeats `request` until its response `is_final`, also while the node restarts.
async fn poll<R: JsonRequest<Response = Restore>>(
    client: &Client,
    request: &R,
    label: &str,
    is_final: fn(&Restore) -> bool,
) -> anyhow::Result<Raw<Restore>> {
    let mut progress = Progress::new(label, Measure::Time);
    let mut last_response = Instant::now();
    loop {
        let note = match client.call_raw(request).await {
            Ok(restore) if is_final(&restore.typed) => return Ok(restore),
            Ok(restore) => {
                last_response = Instant::now();
                activity(&restore.typed).to_owned()
            }
            Err(error) if client::is_unavailable(&error) && last_response.elapsed() < RESTART_TIMEOUT => {
                "Waiting for the node to start again. If it has stopped, start it with the same flags."
                    .to_owned()
            }
            Err(error) => return Err(error),
        };
        progress.set_position_with_note(0, &note);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn activity(restore: &Restore) -> &str {
    match restore.state.as_str() {
        "preview" => "The objects are being counted.",
        "accepting" => "The state is being saved.",
        _ => restore.message.as_deref().unwrap_or_default(),
    }
}

fn show(restore: &Raw<Restore>, paragraphs: &[String], out: Printer) -> anyhow::Result<()> {
    match out.is_json() {
        true => print::json(&restore.json),
        false => print::paragraphs(&Vec::from_iter(
            paragraphs.iter().map(|text| suggestion::connect(text)),
        )),
    }
}

/// Returns the paragraphs of `restore status`.
fn status(restore: &Restore) -> Vec<String> {
    match restore.state.as_str() {
        "none" => {
            let last = restore.id.as_deref().map(escape::line);
            let last = last.map(|id| format!(" The last one that was accepted has the ID {id}."));
            vec![format!(
                "No restore is waiting to be accepted.{}\nTo see the store's health, run:\n  ullage admin status",
                last.unwrap_or_default()
            )]
        }
        "preview" => [report(restore), next_steps(restore)].concat(),
        state => vec![format!(
            "{} {}\nRun `ullage admin restore status` again in a moment.",
            if state == "accepting" {
                "The restore is being accepted."
            } else {
                "The metadata is not ready yet."
            },
            escape::line(activity(restore))
        )],
    }
}

/// Returns the paragraphs that describe `preview`.
fn report(preview: &Restore) -> Vec<String> {
    let counted =
        |number: Option<u64>| number.map_or_else(|| "still being counted".to_owned(), |it| it.to_string());
    let facts = [
        (
            "Time of this state:",
            describe_time(preview.time_ms.unwrap_or_default(), Utc::now()),
        ),
        ("Source:", preview.source.clone().unwrap_or_default()),
        ("Objects:", counted(preview.objects)),
        ("Unreadable objects:", counted(preview.unreadable_objects)),
        ("Preview ID:", preview.id.clone().unwrap_or_default()),
    ];
    let facts = facts.map(|(label, text)| vec![label.to_owned(), escape::line(&text)]);
    let list = |heading: &str, sentences: &[String]| {
        let lines = sentences
            .iter()
            .map(|sentence| format!("  - {}\n", escape::line(sentence)));
        match sentences {
            [] => format!("{heading}:\n  Nothing to report."),
            _ => format!("{heading}:\n{}", String::from_iter(lines)),
        }
    };
    let mut paragraphs = vec![
        "This is the read-only preview of a restore. Nothing changes on your disks or at your friends until you accept it.".to_owned(),
        print::aligned(&facts),
        list("What is absent, and may have data or a later state", &preview.absent),
        list("What accepting would discard", &preview.later),
        list("Who would have access", &preview.access),
    ];
    paragraphs.extend(preview.lacks_disks.then(|| WITHOUT_DISKS.to_owned()));
    let failure = preview.message.as_deref().map(escape::line);
    paragraphs.extend(failure.map(|failure| format!("The last attempt to accept it failed: {failure}")));
    paragraphs
}

fn next_steps(preview: &Restore) -> Vec<String> {
    let download = "You can list and download the objects with any S3 client and the root keys.";
    let stop = "stop the node. That discards only the preview.";
    if preview.lacks_disks {
        return vec![format!("{download}\nWhen you have your files, {stop}")];
    }
    let flags = needs(preview).missing_flags(Consent::default());
    let meanings = FLAG_MEANINGS.iter().filter(|(flag, _)| flags.contains(flag));
    vec![
        format!("{download}\nIf this is a rehearsal, or not the state that you want, {stop}"),
        format!(
            "To make this state the store, run:\n  {}",
            accept_command(preview)
        ),
        String::from_iter(meanings.map(|(flag, meaning)| format!("{flag} {meaning}.\n"))),
    ]
}

/// Returns the command that accepts exactly `preview`.
fn accept_command(preview: &Restore) -> String {
    let id = escape::for_shell(preview.id.as_deref().unwrap_or_default());
    let flags = needs(preview).missing_flags(Consent::default());
    let command = format!("ullage admin restore accept {id} {}", flags.join(" "));
    command.trim_end().to_owned()
}

fn needs(preview: &Restore) -> Consent {
    Consent {
        discard_later: preview.needs.discard_later,
        without_absent: preview.needs.without_absent,
        widen_access: preview.needs.widen_access,
    }
}

/// Formats a Unix time in this machine's time zone, with its age.
fn describe_time(time_ms: u64, now: DateTime<Utc>) -> String {
    let time = i64::try_from(time_ms)
        .ok()
        .and_then(DateTime::from_timestamp_millis);
    let time = time.unwrap_or_default();
    let age = match u64::try_from((now - time).num_seconds()) {
        Ok(seconds) => format!("{} ago", Unit::Seconds.format(seconds)),
        Err(_) => "in the future, so check this machine's clock".to_owned(),
    };
    format!("{} ({age})", time.with_timezone(&Local).format("%F %T %:z"))
}

#[cfg(test)]
mod tests {
    use super::{Accept, confirm, describe_time, status};
    use crate::admin::client::decoded;
    use chrono::DateTime;
    use serde_json::json;
    use ullage_admin_api::restore::{GetRestore, Restore};

    fn preview() -> Restore {
        let json = json!({
            "state": "preview", "id": "a1b2", "source": "the off-site copy at anna", "time_ms": 1000, "objects": 12, "unreadable_objects": 3,
            "absent": ["The friend ben\n is absent."], "needs": {"without_absent": true, "widen_access": true},
        });
        decoded::<GetRestore>(json).typed
    }

    #[test]
    fn status_of_a_preview_advises_only_the_flags_that_it_needs() {
        let text = status(&preview()).join("\n");
        for expected in [
            "Unreadable objects:  3\n",
            "later state:\n  - The friend ben\\n is absent.\n",
            "What accepting would discard:\n  Nothing to report.",
            "\n  ullage admin restore accept a1b2 --without-absent --widen-access\n",
            "\n--widen-access agrees",
        ] {
            assert!(text.contains(expected), "{expected:?} is missing from:\n{text}");
        }
        assert!(!text.contains("--discard-later"), "{text}");
    }

    #[test]
    fn status_on_a_node_without_disks_advises_downloading_instead_of_accepting() {
        let preview = Restore {
            lacks_disks: true,
            ..preview()
        };
        let text = status(&preview).join("\n");
        assert!(text.contains("list and download the objects"), "{text}");
        assert!(
            text.contains("takes the store and its friends over, and needs disks"),
            "{text}"
        );
        assert!(!text.contains("restore accept"), "{text}");
    }

    #[test]
    fn acceptance_needs_the_current_id_and_every_flag() {
        let accept = |id: &str, widen_access| {
            let options = Accept {
                id: Some(id.to_owned()),
                yes: true,
                discard_later: false,
                without_absent: true,
                widen_access,
            };
            confirm(&options, &preview()).map_err(|error| error.to_string())
        };
        assert_eq!(accept("a1b2", true).unwrap().id, "a1b2");
        assert!(accept("c3d4", true).unwrap_err().contains("another ID"));
        let refusal = accept("a1b2", false).unwrap_err();
        assert!(refusal.contains("needs --widen-access, so"), "{refusal}");
        assert!(
            refusal.ends_with("accept a1b2 --without-absent --widen-access --yes`"),
            "{refusal}"
        );
    }

    #[test]
    fn time_has_its_age_unless_the_clock_is_behind() {
        let now = DateTime::from_timestamp_millis(7_201_000).unwrap();
        assert!(describe_time(1000, now).ends_with("(2 h ago)"));
        assert!(describe_time(9_000_000, now).contains("in the future"));
    }
}
