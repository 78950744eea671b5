//! `ullage admin upgrade`: shows the progress of a rolling upgrade, and finalizes it, after which it cannot
//! be rolled back.

use super::client::Client;
use super::print::{Printer, Table, ToCell as _};
use clap::Subcommand;
use ullage_admin_api::upgrade::{FinalizeUpgrade, GetUpgrade, Upgrade};

#[derive(Debug, Subcommand)]
pub(super) enum UpgradeCommand {
    /// Show the cluster's format level and the highest level that each metadata node supports.
    Status,
    /// Raise the format level to the highest that all metadata nodes support. Do this only when you are
    /// satisfied with the new release: afterwards, the previous release cannot open the cluster's data.
    Finalize,
}

pub(super) async fn run(client: &Client, command: &UpgradeCommand, out: Printer) -> anyhow::Result<()> {
    let upgrade = match command {
        UpgradeCommand::Status => client.call_raw(&GetUpgrade {}).await?,
        UpgradeCommand::Finalize => client.call_raw(&FinalizeUpgrade {}).await?,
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
        &format!("{}\n", summary(&upgrade.typed)),
        &table,
        "",
    )
}

/// Describes the state of the upgrade and the next step.
fn summary(upgrade: &Upgrade) -> String {
    let (current, supported) = (upgrade.format_level, upgrade.known_by_all);
    if supported > current {
        format!(
            "The cluster is at format level {current}, and all metadata nodes support level \
             {supported}. Until you run\n\n    ullage admin upgrade finalize\n\nevery component can be \
             rolled back to the previous release; afterwards none can.\n"
        )
    } else {
        let levels = upgrade.members.iter().filter_map(|member| member.format_level);
        let newest = levels.max().unwrap_or(current);
        if newest > current {
            format!(
                "The cluster is at format level {current}, and some metadata nodes support level \
                 {newest}. The upgrade can be finalized once all of them run the new release.\n"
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
            done.contains("level 2") && !done.contains("ullage admin"),
            "{done}"
        );
    }
}
