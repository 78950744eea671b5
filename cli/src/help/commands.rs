//! The groups in which the help of `ullage admin` lists its commands. clap has only one heading for commands, so the list is part of
//! the help's template.

use super::flags::lists;
use clap::Command;

/// Each heading with its commands, separated by spaces. The last group takes all other commands.
const ADMIN_GROUPS: [(&str, &str); 6] = [
    (
        "Everyday commands",
        "status doctor alert disk user key bucket deletion-delay backup restore off-site",
    ),
    ("Access and encryption", "account kms kek secret trace"),
    ("Data and placement", "apply import class fat target replication"),
    ("Background work", "repair rebalance conversion confirm-date"),
    ("Cluster", "upgrade metad vendor invite path"),
    ("Other commands", "*"),
];

/// Lists the subcommands of `admin` in groups, each with the first sentence of its description.
pub(super) fn group(admin: Command) -> Command {
    let (header, literal) = (admin.get_styles().get_header(), admin.get_styles().get_literal());
    let mut unlisted = Vec::from_iter(admin.get_subcommands().filter(|it| !it.is_hide_set()));
    let width = unlisted.iter().map(|it| it.get_name().len()).max().unwrap_or(0);
    let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    for (heading, names) in ADMIN_GROUPS {
        lines.push(format!("\n{header}{heading}:{header:#}"));
        for pattern in names.split(' ') {
            for command in unlisted.extract_if(.., |it| lists(pattern, it.get_name())) {
                let about = command.get_about().map(ToString::to_string).unwrap_or_default();
                let (name, summary) = (command.get_name(), about.split(". ").next().unwrap_or_default());
                lines.push(format!("  {literal}{name:width$}{literal:#}  {summary}"));
            }
        }
    }
    lines.push(format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}"));
    admin.help_template(lines.join("\n"))
}
