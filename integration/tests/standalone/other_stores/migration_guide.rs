//! Checks the commands in the table "What replaces `mc admin`". integration/manual/test_migration.py follows the rest of that page.

use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::standalone::{Options, Standalone};

const GUIDE: &str = include_str!("../../../../docs/tasks/from-minio.md");

#[tokio::test(flavor = "multi_thread")]
async fn table_names_only_commands_that_exist() -> anyhow::Result<()> {
    let commands = |prefix: &str| {
        let cells = GUIDE
            .lines()
            .filter(|line| line.starts_with('|'))
            .flat_map(|line| line.split('`'));
        let found = Vec::from_iter(cells.filter_map(|it| it.strip_prefix(prefix)));
        assert!(found.len() > 5, "the table has too few commands of {prefix}");
        found
    };
    for command in commands("ullage ") {
        let help = output_within(
            ullage(&[])?.args(command.split(' ')).arg("--help"),
            ready_deadline(),
        )?;
        let usage = format!("Usage: ullage {command} ");
        assert!(
            String::from_utf8_lossy(&help.stdout).contains(&usage),
            "{command}: {help:?}"
        );
    }
    let store = Standalone::start(Options::single()).await?;
    for command in commands("aws iam ") {
        let action = String::from_iter(
            command
                .split('-')
                .map(|word| word[..1].to_uppercase() + &word[1..]),
        );
        // A supported action complains about its missing parameters.
        let response = crate::iam_form::send(&store, &format!("Action={action}&Version=2010-05-08")).await?;
        let code = response.element("Code");
        assert!(
            matches!(code.as_deref(), Some("ValidationError" | "InvalidInput")),
            "{command}: {code:?}"
        );
    }
    Ok(())
}
