//! Imports from MinIO, Garage, SeaweedFS and another Ullage store, as docs/operating/import.md describes them.
//!
//! Each test starts a source and a store, and runs a boto3 script from this directory against them. A script that
//! needs a process killed or restarted prints the action, and waits for a line on its standard input.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;

use anyhow::{Context as _, bail, ensure};
use ullage_integration::clients::{self, Client, repository};
use ullage_integration::daemon::binary;
use ullage_integration::layout;
use ullage_integration::s3::S3;
use ullage_integration::seed;
use ullage_integration::standalone::{Options, Standalone};

use super::garage::Garage;
use super::minio::Minio;
use super::seaweedfs::SeaweedFs;

#[tokio::test(flavor = "multi_thread")]
async fn keeps_versions_attributes_and_settings_of_minio() -> anyhow::Result<()> {
    from_minio("from_minio.py", Options::default()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn detects_the_region_of_garage_and_keeps_its_small_parts() -> anyhow::Result<()> {
    let Some(garage) = Garage::start_in_region("from_garage.py", "garage").await? else {
        return Ok(());
    };
    run("from_garage.py", Options::single(), &garage.s3, None).await
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_the_keys_that_seaweedfs_lists_late_or_skips() -> anyhow::Result<()> {
    let Some(source) = SeaweedFs::start("from_seaweedfs.py").await? else {
        return Ok(());
    };
    run("from_seaweedfs.py", Options::single(), &source.s3, None).await
}

#[tokio::test(flavor = "multi_thread")]
async fn handles_the_listings_and_errors_of_other_services() -> anyhow::Result<()> {
    from_minio("other_services.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_stay_deleted_if_the_source_omits_their_delete_markers() -> anyhow::Result<()> {
    from_minio("omitted_markers.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn keeps_acls_and_settings_of_ullage_and_reports_the_rest() -> anyhow::Result<()> {
    let source = Standalone::start(Options::single()).await?;
    run(
        "from_ullage.py",
        Options::single(),
        &source.s3()?,
        Some(Source::Ullage(&source)),
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_version_ids_work_in_requests_after_read_only_ends() -> anyhow::Result<()> {
    from_minio("version_ids.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_versions_cause_no_events_and_expire_only_after_finish() -> anyhow::Result<()> {
    let options = Options {
        arguments: vec!["--lifecycle-day-ms=500ms".to_owned()],
        ..Options::single()
    };
    from_minio("side_effects.py", options).await
}

#[tokio::test(flavor = "multi_thread")]
async fn passes_catch_up_with_the_differences_that_verify_finds() -> anyhow::Result<()> {
    from_minio("catching_up.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn can_be_limited_paused_cancelled_and_removed() -> anyhow::Result<()> {
    from_minio("controls.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn survives_crashes_outages_and_key_changes() -> anyhow::Result<()> {
    from_minio("outages.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_for_space_in_a_full_store() -> anyhow::Result<()> {
    let options = Options {
        device_capacity: Some(256 << 20),
        ..Options::single()
    };
    from_minio("full_store.py", options).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_unreadable_versions_and_imports_them_later_in_order() -> anyhow::Result<()> {
    from_minio("problems.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn warns_about_unusual_version_ids_etags_and_parts() -> anyhow::Result<()> {
    from_minio("unusual_source.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn event_holds_stay_protected_and_unknown_locks_are_problems() -> anyhow::Result<()> {
    from_minio("foreign_locks.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_a_key_with_too_many_versions() -> anyhow::Result<()> {
    from_minio("long_history.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "writes more than 5 GiB"]
async fn splits_an_object_that_is_too_large_for_one_part() -> anyhow::Result<()> {
    from_minio("huge_object.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn keeps_its_copy_and_accepts_only_known_problems() -> anyhow::Result<()> {
    from_minio("safeguards.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_policies_never_allow_more_than_in_minio() -> anyhow::Result<()> {
    from_minio("minio_policies.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_of_amazon_and_public_buckets_of_b2_do_not_widen_access() -> anyhow::Result<()> {
    from_minio("other_policies.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_of_an_unknown_kind_of_source_gets_the_narrower_meaning() -> anyhow::Result<()> {
    from_minio("unknown_source.py", Options::single()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_bad_input_and_buckets_that_are_in_use() -> anyhow::Result<()> {
    from_minio("bad_input.py", Options::single()).await
}

/// A source that the script controls by other means than S3.
enum Source<'a> {
    Minio(&'a mut Minio),
    Ullage(&'a Standalone),
}

async fn from_minio(script: &str, options: Options) -> anyhow::Result<()> {
    let Some(mut minio) = Minio::start_empty(script).await? else {
        return Ok(());
    };
    let s3 = S3::new(minio.address, minio.s3.credentials().clone());
    run(script, options, &s3, Some(Source::Minio(&mut minio))).await
}

async fn run(script: &str, options: Options, s3: &S3, mut source: Option<Source<'_>>) -> anyhow::Result<()> {
    let mut store = Standalone::start(options).await?;
    let Some(python) = Client::for_standalone(script, "python", &store)? else {
        return Ok(());
    };
    let Some(mc) = clients::find("mc") else {
        clients::skip(script, "mc is not installed");
        return Ok(());
    };
    let (directory, tests) = (tempfile::tempdir()?, repository().join("integration/tests"));
    let errors = directory.path().join("stderr");
    let mut command = python.command(directory.path(), &["-B"]);
    command
        .arg(tests.join("standalone/other_stores/import").join(script))
        .env("PYTHONPATH", tests.join("clients/features"))
        .env("MC", mc)
        .env(
            "POLICY_SEED",
            seed::number_from_env(seed::SEED_VARIABLE, 1).to_string(),
        )
        .env("POLICY_COUNT", seed::ci_or_all("15", "300"))
        .env("LARGE_DIRECTORY_KEYS", seed::ci_or_all("5", "1100"))
        .env("ULLAGE_BIN", binary()?)
        .env("STORE_DATA", store.data())
        .env("STORE_KEK", layout::kek(store.data()))
        .env("SOURCE_ADDRESS", s3.address().to_string())
        .env("SOURCE_ACCESS_KEY", &s3.credentials().access_key)
        .env("SOURCE_SECRET_KEY", &s3.credentials().secret_key);
    if let Some(Source::Ullage(source)) = &source {
        command.env("SOURCE_DATA", source.data());
    }
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(std::fs::File::create(&errors)?).spawn()?;
    let mut input = child.stdin.take().context("the script has no input")?;
    let output = child.stdout.take().context("the script has no output")?;
    for action in BufReader::new(output).lines() {
        match (action?.as_str(), &mut source) {
            ("kill store", _) => store.kill()?,
            ("stop store", _) => store.stop().await?,
            ("restart store", _) => store.restart().await?,
            ("kill source", Some(Source::Minio(minio))) => minio.kill()?,
            ("restart source", Some(Source::Minio(minio))) => minio.restart().await?,
            (other, _) => bail!("{script} requested an unknown action: {other}"),
        }
        writeln!(input)?;
    }
    ensure!(child.wait()?.success(), "{}", std::fs::read_to_string(errors)?);
    ensure!(
        !store.log()?.contains(&s3.credentials().secret_key),
        "the log contains the source's secret"
    );
    Ok(())
}
