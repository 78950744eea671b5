//! `ullage admin upgrade`: shows the progress of a rolling upgrade, and finalizes it, after which it cannot
//! be rolled back.

use super::client::Client;
use super::print::{Printer, Table, ToCell as _};
use super::units::Unit;
use clap::Subcommand;
use ullage_admin_api::upgrade::{FinalizeOptions, FinalizeUpgrade, GetUpgrade, Upgrade};
use ullage_model::codec::FORMAT_LEVEL;

#[derive(Debug, Subcommand)]
pub(super) enum UpgradeCommand {
    /// Show the cluster's format level, the highest level that each metadata node supports, and the gateways and vendors that
    /// have not been upgraded.
    Status,
    /// Raise the format level to the highest that all metadata nodes support. Do this only when you are
    /// satisfied with the new release: afterwards, the previous release cannot open the cluster's data.
    Finalize {
        /// Finalize although gateways or vendors run an older release. Older gateways do not enforce the new level's rules.
        #[arg(long)]
        force: bool,
    },
}

pub(super) async fn run(client: &Client, command: &UpgradeCommand, out: Printer) -> anyhow::Result<()> {
    let upgrade = match command {
        UpgradeCommand::Status => client.call_raw(&GetUpgrade {}).await?,
        UpgradeCommand::Finalize { force } => {
            let body = FinalizeOptions { force: *force };
            client.call_raw(&FinalizeUpgrade { body }).await?
        }
    };
    let table = Table::rows(
        &upgrade.typed.members,
        &[
            ("NODE", |member| member.node.cell()),
            ("ADDRESS", |member| member.address.cell()),
            ("RELEASE", |member| member.release.cell()),
            ("MAX FORMAT", |member| member.format_level.cell()),
        ],
    );
    out.report(
        &upgrade.json,
        &format!("{}{}\n", summary(&upgrade.typed), delay_change(&upgrade.typed)),
        &table,
        &older_services(&upgrade.typed, out),
    )?;
    let is_finalizing = matches!(command, UpgradeCommand::Finalize { .. });
    anyhow::ensure!(
        !is_finalizing || newest_level(&upgrade.typed) <= upgrade.typed.format_level,
        "the upgrade was not finalized, because some metadata nodes are offline or still run the previous release"
    );
    Ok(())
}

fn newest_level(upgrade: &Upgrade) -> u32 {
    let levels = upgrade.members.iter().filter_map(|member| member.format_level);
    levels.max().unwrap_or(upgrade.format_level)
}

fn older_services(upgrade: &Upgrade, out: Printer) -> String {
    if upgrade.older_services.is_empty() {
        return String::new();
    }
    let table = Table::rows(
        &upgrade.older_services,
        &[
            ("SERVICE", |service| service.kind.cell()),
            ("NAME", |service| service.name.cell()),
            ("OWNER", |service| service.owner.cell()),
            ("ONLINE", |service| service.online.cell()),
            ("MAX FORMAT", |service| service.format_level.cell()),
            ("BLOCKS FINALIZE", |service| service.blocks.cell()),
        ],
    );
    format!(
        "\nThese services have not reported support for level {}, and need the new release to use its features:\n\n{}",
        upgrade.known_by_all,
        table.to_text(out.numbers())
    )
}

fn delay_change(upgrade: &Upgrade) -> String {
    let Some(delay_ms) = upgrade.raised_deletion_delay_ms else {
        return String::new();
    };
    format!(
        "\nFinalizing {} the deletion delay from 1 d to {}, so that you can undo a deletion for longer. Deleted data uses only spare \
         space. To choose another delay, run `ullage admin deletion-delay set` after finalizing.\n",
        if upgrade.is_pending() {
            "raises"
        } else {
            "has raised"
        },
        Unit::Milliseconds.format(delay_ms)
    )
}

/// Describes the state of the upgrade and the next step.
fn summary(upgrade: &Upgrade) -> String {
    let (current, supported) = (upgrade.format_level, upgrade.known_by_all);
    if upgrade.blocking().next().is_some() {
        format!(
            "The cluster is at format level {current}, and all metadata nodes support level {supported}. Before you \
             finalize, upgrade the services that are marked BLOCKS FINALIZE below.\n"
        )
    } else if upgrade.is_pending() {
        format!(
            "The cluster is at format level {current}, and all metadata nodes support level \
             {supported}. Until you run\n\n    ullage admin upgrade finalize\n\nevery component can be \
             rolled back to the previous release; afterwards none can.\n"
        )
    } else {
        let newest = newest_level(upgrade);
        if newest > current {
            format!(
                "The cluster is at format level {current}, and some metadata nodes support level \
                 {newest}. The upgrade can be finalized once all of them run the new release.\n"
            )
        } else if current < FORMAT_LEVEL {
            format!(
                "The cluster is at format level {current}, the highest that its metadata nodes support. They run an older release than this \
                 command. To upgrade them, restart them with the new one.\n"
            )
        } else {
            format!(
                "The cluster is at format level {current}, the highest that its metadata nodes support.\n"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::admin::client::decoded;
    use serde_json::{Value, json};
    use ullage_admin_api::upgrade::GetUpgrade;

    fn summary(response: Value) -> String {
        super::summary(&decoded::<GetUpgrade>(response).typed)
    }

    #[test]
    fn finalizing_is_incomplete_while_a_node_supports_a_higher_level() {
        let newest = |members| {
            let response = json!({"format_level": 8, "known_by_all": 8, "members": members});
            super::newest_level(&decoded::<GetUpgrade>(response).typed)
        };
        assert_eq!(newest(json!([{"format_level": 9}, {"format_level": 8}])), 9);
        assert_eq!(newest(json!([{"format_level": 8}, {"format_level": null}])), 8);
    }

    #[test]
    fn suggests_finalize_only_when_all_nodes_are_upgraded() {
        let finalizable = summary(json!({"format_level": 1, "known_by_all": 2}));
        assert!(
            finalizable.contains("ullage admin upgrade finalize"),
            "{finalizable}"
        );
        let mixed = json!({"format_level": 1, "known_by_all": 1, "members": [{"format_level": 2}, {"format_level": null}]});
        let partial = summary(mixed);
        assert!(
            partial.contains("some metadata nodes support level 2"),
            "{partial}"
        );
        let done = summary(json!({"format_level": 2, "known_by_all": 2}));
        assert!(
            done.contains("level 2") && done.contains("an older release") && !done.contains("ullage admin"),
            "{done}"
        );
    }
}
