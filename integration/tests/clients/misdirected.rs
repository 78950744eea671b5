//! Requests that must be refused, because they would reach other data than their author meant.

use crate::sdks::run_program;

#[tokio::test(flavor = "multi_thread")]
async fn edited_links_do_no_more_than_was_signed() -> anyhow::Result<()> {
    let test = "edited_links_do_no_more_than_was_signed";
    run_program(test, "python", &["features/links.py"]).await
}
