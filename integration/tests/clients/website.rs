//! Websites and CORS, as a browser sees them.

use ullage_integration::clients::{find, skip};

use crate::reports::run_with_settings;

#[tokio::test(flavor = "multi_thread")]
async fn chromium_follows_a_website_and_obeys_cors() -> anyhow::Result<()> {
    let test = "chromium_follows_a_website_and_obeys_cors";
    let Some(chromium) = find("chromium") else {
        skip(test, "chromium is not installed (`make test-tools` installs it)");
        return Ok(());
    };
    let settings = ["--website-domain=web.test", "--domain=s3.test"];
    run_with_settings(
        test,
        &settings,
        "features/website.py",
        &[&chromium.to_string_lossy()],
    )
    .await
}
