//! Requests that must be refused, because they would reach other data than their author meant.

use crate::sdks::run_program;

#[tokio::test(flavor = "multi_thread")]
async fn edited_links_do_no_more_than_was_signed() -> anyhow::Result<()> {
    let test = "edited_links_do_no_more_than_was_signed";
    run_program(test, "python", &["features/links.py"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn untrusted_proxy_matches_no_allow_and_escapes_no_deny() -> anyhow::Result<()> {
    let test = "untrusted_proxy_matches_no_allow_and_escapes_no_deny";
    run_program(test, "python", &["features/untrusted_proxy.py"]).await
}
