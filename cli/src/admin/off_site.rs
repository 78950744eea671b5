//! `ullage admin off-site`.

use super::client::Client;
use super::print::{self, Cell, Printer, Table, ToCell as _};
use super::suggestion;
use super::units::Limit;
use crate::escape;
use crate::progress::{Measure, Progress};
use anyhow::bail;
use clap::{Args, Subcommand};
use std::time::Duration;
use ullage_admin_api::off_site::{
    AbandonOffSitePoint, CheckOffSite, GetOffSite, OffSite, OffSiteCheckStep, OffSiteLimit, SetOffSiteLimit,
    to_the_second,
};
use ullage_metad::node::DEFAULT_CLASS;
use ullage_model::fat::class::BUILT_IN;
use ullage_model::ids::VendorId;
use ullage_model::units::{count, format_bytes};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const ABANDON_WARNING: &str = "Until the copy has caught up, a restore from the friends may lack any object.";

#[derive(Debug, Subcommand)]
pub(super) enum OffSiteCommand {
    /// Show up to what time everything is off-site, how much is waiting, and the friends.
    Status,
    /// Check that the copy restores: read the metadata and a sample of the objects from the friends alone. Nothing is changed.
    Check {
        /// The number of chunks to read, each of up to 4 MiB by default.
        #[arg(long, value_name = "N", default_value_t = 20)]
        samples: u32,
    },
    /// Limit the rate at which chunks are sent to all friends together.
    Limit {
        /// A rate such as 8Mbit/s or 1MiB/s, or `none` to remove the limit.
        rate: String,
    },
    /// Give up the announced time, so that full friends can delete the data that only it needs.
    Abandon {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// The flag of `class update` and `vendor set`.
#[derive(Debug, Args)]
pub(super) struct OffSiteFlag {
    /// For a class, keep its data at friends too. That turns the copy on for all classes that have not opted out. For a vendor, make it a
    /// friend. `--off-site=false` opts a class out or ends the role, and deletes or moves the copies [default: unchanged].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) off_site: Option<bool>,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(super) yes: bool,
}

impl OffSiteFlag {
    pub(super) fn needs_confirmation(&self) -> bool {
        self.off_site == Some(false) && !self.yes
    }
}

/// Asks before the friends delete their copies of `class`.
pub(super) async fn confirm_opt_out(client: &Client, class: &str) -> anyhow::Result<()> {
    let status = client.call(&GetOffSite {}).await?;
    let is_listed = |classes: &[String], name: &str| classes.iter().any(|it| it == name);
    let follows_default = BUILT_IN.contains(&class) && !is_listed(&status.at_home.classes, class);
    let is_covered =
        is_listed(&status.classes, class) || follows_default && is_listed(&status.classes, DEFAULT_CLASS);
    if !is_covered || status.friends.is_empty() {
        return Ok(());
    }
    let stored = format_bytes(status.friends.iter().map(|friend| friend.stored_bytes).sum());
    print::confirm(&if status.classes == [class] {
        format!(
            "The friends will delete their copies of class {class} at once, which is the whole off-site copy ({stored}). If this server is \
             lost, all objects are then lost with it."
        )
    } else {
        format!(
            "The friends will delete their copies of class {class} at once. If this server is lost, all objects of that class are then \
             lost with it."
        )
    })
}

/// Returns what the off-site copy loses without `vendor`, or `None` if that is no friend, or the copy does not need it.
pub(super) async fn loss_without(client: &Client, vendor: VendorId) -> anyhow::Result<Option<String>> {
    let status = client.call(&GetOffSite {}).await?;
    let friend = status.friends.iter().find(|friend| friend.vendor == vendor.0);
    let Some(friend) = friend.filter(|_| !status.classes.is_empty()) else {
        return Ok(None);
    };
    let (name, stored) = (escape::line(&friend.name), format_bytes(friend.stored_bytes));
    Ok(if status.friends.len() == 1 {
        Some(format!(
            "{name} is the only friend, and holds the whole off-site copy ({stored}). Until another friend has received everything again, \
             nothing survives the loss of this server."
        ))
    } else {
        (friend.stored_bytes > 0).then(|| {
            format!(
                "{name} holds {stored} of the off-site copy. Until the other friends have received that again, it does not survive the \
                 loss of this server."
            )
        })
    })
}

/// Reports which classes are sent to the friends, because turning the copy on affects more than the named one.
pub(super) async fn announce_coverage(client: &Client) -> anyhow::Result<()> {
    let classes = client.call(&GetOffSite {}).await?.classes;
    eprintln!(
        "Old and new objects of {} {} are now sent to the friends. `{}` shows the progress.",
        if classes.len() == 1 { "class" } else { "classes" },
        classes.join(", "),
        suggestion::connect("ullage admin off-site status")
    );
    Ok(())
}

pub(super) async fn run(client: &Client, command: &OffSiteCommand, out: Printer) -> anyhow::Result<()> {
    let status = match command {
        OffSiteCommand::Status => client.call_raw(&GetOffSite {}).await?,
        OffSiteCommand::Check { samples } => return check(client, *samples, out).await,
        OffSiteCommand::Limit { rate } => {
            // The gateway would read `8M` as a size, but this is the speed of a link, which providers quote in bits.
            Limit::rate(rate).map_err(crate::BadConfiguration)?;
            let body = OffSiteLimit { limit: rate.clone() };
            client.call_raw(&SetOffSiteLimit { body }).await?
        }
        OffSiteCommand::Abandon { yes } => {
            if !yes {
                print::confirm(ABANDON_WARNING)?;
            }
            client.call_raw(&AbandonOffSitePoint {}).await?
        }
    };
    if out.is_json() {
        return print::json(&status.json);
    }
    print::paragraphs(&paragraphs(&status.typed, out))
}

fn paragraphs(status: &OffSite, out: Printer) -> Vec<String> {
    let mut paragraphs = vec![suggestion::connect(&format!(
        "Off-site copy: {}.",
        escape::line(&status.summary)
    ))];
    if status.classes.is_empty() && status.friends.is_empty() {
        return paragraphs;
    }
    let mut facts = Table::default();
    let limit = status
        .limit_bytes_per_second
        .map(|rate| format!("{}/s", format_bytes(rate)));
    facts.push(vec!["classes".cell(), status.classes.cell()]);
    if !status.at_home.classes.is_empty() {
        facts.push(vec!["stay at home".cell(), status.at_home.classes.cell()]);
    }
    facts.push(vec![
        "rate limit".cell(),
        limit.unwrap_or_else(|| "none".to_owned()).cell(),
    ]);
    facts.push(vec![
        "metadata sent".cell(),
        Cell::bytes(status.metadata_sent_bytes),
    ]);
    let friends = Table::rows(
        &status.friends,
        &[
            ("FRIEND", |it| it.name.cell()),
            ("STATE", |it| {
                match (it.online, it.draining) {
                    (false, _) => "offline",
                    (true, true) => "draining",
                    (true, false) => "online",
                }
                .cell()
            }),
            ("STORED", |it| Cell::bytes(it.stored_bytes)),
            ("CAPACITY", |it| Cell::bytes(it.capacity_bytes)),
            ("LAST PROOF", |it| it.proved_ms.map(to_the_second).cell()),
        ],
    );
    let tables = [facts, friends].into_iter().filter(|table| !table.is_empty());
    paragraphs.extend(tables.map(|table| table.to_text(out.in_units().numbers())));
    paragraphs
}

async fn check(client: &Client, samples: u32, out: Printer) -> anyhow::Result<()> {
    let mut body = OffSiteCheckStep {
        seed: u64::from(rand::random::<u32>()),
        samples,
        next: 0,
    };
    let mut progress = Progress::new("Checking the off-site copy", Measure::Time);
    let mut problems = Vec::new();
    let mut last = loop {
        let mut step = client.call_raw(&CheckOffSite { body: body.clone() }).await?;
        problems.append(&mut step.typed.problems);
        if step.typed.done {
            break step;
        }
        body.next = step.typed.next;
        if let Some(bytes) = step.typed.metadata_bytes {
            progress.set_position_with_note(0, &format!("{} of metadata read", format_bytes(bytes)));
            tokio::time::sleep(POLL_INTERVAL).await;
        } else {
            progress.set_position_with_note(
                0,
                &format!("{} of {} samples read", body.next, step.typed.samples),
            );
        }
    };
    drop(progress);
    let check = last.typed;
    if out.is_json() {
        last.json["problems"] = problems.clone().into();
        print::json(&last.json)?;
    } else if problems.is_empty() {
        let mut text = format!(
            "The off-site copy restores the state of {}: {} ({}).\nThe metadata and {} were read from the friends, and are intact.\n",
            to_the_second(check.time_ms),
            count(check.objects, "object"),
            format_bytes(check.bytes),
            count(check.samples, "sample chunk")
        );
        if check.excluded_objects > 0 {
            text += &format!(
                "It omits {} in classes that are not kept off-site.\n",
                count(check.excluded_objects, "object")
            );
        }
        print::paragraphs(&[text])?;
    }
    if !problems.is_empty() {
        bail!(
            "the off-site copy does not restore completely:\n{}\nWhat to do: damaged copies are replaced automatically. \
             `ullage admin vendor scrub NAME` checks all copies of a friend. Then repeat the check",
            Vec::from_iter(problems.iter().map(|problem| escape::line(problem))).join("\n")
        );
    }
    Ok(())
}
