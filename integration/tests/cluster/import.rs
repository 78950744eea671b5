//! An import in a cluster. The other tests of imports are in standalone/other_stores/import.

use anyhow::{Context as _, ensure};
use ullage_admin_api::imports::{GetImport, NewImport, StartImport};
use ullage_integration::admin_json::Admin;
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::http1::Body;
use ullage_integration::layout;
use ullage_integration::nodes::Nodes;
use ullage_integration::s3::{Request, S3, elements};
use ullage_integration::settle;
use ullage_integration::standalone::{Options, Standalone};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::backup::accept_complete_preview;
use crate::health::advice;

const BUCKET: &str = "imported";
const KEYS: u64 = 40;
/// At this rate the first pass takes 16 seconds.
const RATE: &str = "500kB/s";
const VERSION_BYTES: u64 = 100_000;

#[tokio::test(flavor = "multi_thread")]
async fn another_node_continues_the_import_of_a_killed_node() -> anyhow::Result<()> {
    let source = Standalone::start(Options::single()).await?;
    let (original, credentials) = (source.s3()?, source.credentials()?);
    fill(&original).await?;
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    let body = NewImport {
        url: format!("http://{}", source.s3_address()),
        access_key: credentials.access_key,
        secret: credentials.secret_key,
        limit: Some(RATE.to_owned()),
        ..NewImport::default()
    };
    let status = GetImport {
        name: "old".to_owned(),
    };
    nodes
        .admin(0)
        .call(&StartImport {
            name: status.name.clone(),
            body,
        })
        .await?;
    let (gateway, checkpoint) = settle::until(settle::deadline(), async || {
        let import = nodes.admin(0).call(&status).await?;
        let checked = import.pass.as_ref().map_or(0, |pass| pass.checked_versions);
        ensure!(checked > 0, "{import:?}");
        Ok((import.gateway.context("no gateway runs the import")?, checked))
    })
    .await?;
    let killed = nodes
        .machines
        .iter()
        .position(|it| gateway.starts_with(&format!("{}:", it.daemon.name())));
    let killed = killed.with_context(|| format!("no node has the gateway {gateway}"))?;
    nodes.machines[killed].daemon.kill()?;

    let (admin, copy) = (nodes.admin((killed + 1) % 3), nodes.s3((killed + 2) % 3));
    let pass = settle::until(settle::deadline(), async || {
        let import = admin.call(&status).await?;
        ensure!(
            import.gateway.as_ref().is_some_and(|it| *it != gateway),
            "{import:?}"
        );
        import.pass.context("the import has no pass")
    })
    .await?;
    ensure!(
        pass.number == 1 && pass.checked_versions >= checkpoint,
        "{pass:?}"
    );
    let write = Request::object("PUT", BUCKET, "new");
    copy.send(&write, Body::Empty).await?.expect(403)?;

    admin.run(&["import", "resume", "old", "--rate", "none"])?;
    let first = settle::until(settle::deadline(), async || {
        let import = admin.call(&status).await?;
        import.last_copy.clone().with_context(|| format!("{import:?}"))
    })
    .await?;
    assert_eq!((first.checked_versions, first.problems), (2 * KEYS, 0));
    assert_same_versions(&original, &copy).await?;
    advice::run(&admin, Code::ImportActive, commands::FINISH_IMPORT, &[]).await?;
    copy.send(&write, Body::Empty).await?.expect(200)?;
    Ok(())
}

/// Returns a new store that has completed the first pass of the import `old`.
async fn import_from(source: &Standalone, credentials: Credentials) -> anyhow::Result<Standalone> {
    let store = Standalone::start(Options::single()).await?;
    let admin = Admin::for_standalone(&store)?;
    let start = StartImport {
        name: "old".to_owned(),
        body: NewImport {
            url: format!("http://{}", source.s3_address()),
            access_key: credentials.access_key,
            secret: credentials.secret_key,
            ..NewImport::default()
        },
    };
    settle::until(settle::deadline(), async || admin.call(&start).await).await?;
    admin.run(&["import", "status", "old", "--wait"])?;
    Ok(store)
}

fn expect_withheld_deletions(admin: &Admin, cause: &str) -> anyhow::Result<()> {
    let output = admin.output(&["import", "finish", "old"])?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(
        !output.status.success() && text.contains(cause) && text.contains("--allow-deletions"),
        "{output:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn import_keeps_buckets_that_the_source_has_mostly_lost() -> anyhow::Result<()> {
    // The name, the number of objects, how many the source loses, and the status of a lost one here.
    let buckets = [
        ("emptied", 1, 1, 200),
        ("halved", 100, 51, 200),
        ("in-use", 3, 2, 404),
        ("shrinking", 100, 30, 404),
    ];
    let source = Standalone::start(Options::single()).await?;
    let original = source.s3()?;
    for (bucket, objects, ..) in buckets {
        original.create_bucket(bucket).await?;
        for key in 0..objects {
            original
                .put(bucket, &key.to_string(), Body::Bytes(b"data"))
                .await?
                .expect(200)?;
        }
    }
    let store = import_from(&source, source.credentials()?).await?;
    let admin = Admin::for_standalone(&store)?;
    admin.run(&["import", "pause", "old"])?;
    for (bucket, _, lost, _) in buckets {
        for key in 0..lost {
            original.delete(bucket, &key.to_string()).await?;
        }
    }
    expect_withheld_deletions(&admin, "lost most of this bucket")?;
    // This is less than half of what is left, but most of the bucket is now gone.
    for key in 30..60 {
        original.delete("shrinking", &key.to_string()).await?;
    }
    expect_withheld_deletions(&admin, "lost most of this bucket")?;
    admin.run(&["import", "finish", "old", "--accept-problems"])?;
    for key in 30..60 {
        store
            .s3()?
            .get("shrinking", &key.to_string())
            .await?
            .expect(200)?;
    }
    for (bucket, _, lost, status) in buckets {
        for key in 0..lost {
            store.s3()?.get(bucket, &key.to_string()).await?.expect(status)?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_gives_an_import_new_keys() -> anyhow::Result<()> {
    let source = Standalone::start(Options::single()).await?;
    let (source_admin, original) = (Admin::for_standalone(&source)?, source.s3()?);
    original.create_bucket(BUCKET).await?;
    let keys = Credentials {
        access_key: "READERKEY".to_owned(),
        secret_key: "the-secret-of-the-reader".to_owned(),
    };
    let flags = ["--access-key", &keys.access_key, "--secret-key", &keys.secret_key];
    source_admin.run(&[&["user", "create", "reader", "--policy", "readwrite"][..], &flags].concat())?;
    let store = import_from(&source, keys).await?;
    source_admin.run(&["user", "delete", "reader"])?;

    let (admin, copy) = (Admin::for_standalone(&store)?, store.s3()?);
    let (root, secret) = (source.credentials()?, tempfile::NamedTempFile::new()?);
    std::fs::write(&secret, &root.secret_key)?;
    let keys = [&*root.access_key, &secret.path().to_string_lossy()];
    let resume = advice::paste(&admin, Code::ImportFailing, commands::RESUME_IMPORT, &keys).await?;
    original.put(BUCKET, "later", Body::Bytes(b"data")).await?;
    resume.run()?;
    settle::until(settle::deadline(), async || {
        copy.get(BUCKET, "later").await?.expect(200)?;
        ensure!(admin.status()?.finding("import_failing").is_none());
        Ok(())
    })
    .await
}

/// Returns a source that has lost `moved` and overwritten `reused`, and a store that was restored to a state during their import.
async fn restore_during_import() -> anyhow::Result<(Standalone, Standalone)> {
    let source = Standalone::start(Options::single()).await?;
    let original = source.s3()?;
    original.create_bucket(BUCKET).await?;
    for key in ["moved", "reused"] {
        original.put(BUCKET, key, Body::Bytes(b"the only copy")).await?;
    }
    let mut store = import_from(&source, source.credentials()?).await?;
    let admin = Admin::for_standalone(&store)?;
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup").display().to_string();
    admin.run(&["backup", &backup])?;
    store.kill()?;
    original.delete(BUCKET, "moved").await?;
    original.put(BUCKET, "reused", Body::Bytes(b"other data")).await?;

    std::fs::remove_dir_all(layout::metad(store.data()))?;
    store.set_environment(vec![("ULLAGE_RESTORE_FROM".to_owned(), backup)]);
    store.restart().await?;
    accept_complete_preview(&admin).await?;
    Ok((source, store))
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_after_a_restore_lists_the_differences_and_keeps_the_imported_objects() -> anyhow::Result<()> {
    let (_source, store) = restore_during_import().await?;
    let (admin, copy) = (Admin::for_standalone(&store)?, store.s3()?);
    let verify = advice::paste(&admin, Code::ImportActive, commands::VERIFY_IMPORT, &[]).await?;
    let output = verify.output()?;
    let differences = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.code() == Some(1) && differences.contains("moved") && differences.contains("reused"),
        "{output:?}"
    );

    advice::run(&admin, Code::ImportActive, commands::CANCEL_IMPORT, &[]).await?;
    ensure!(admin.status()?.finding("import_active").is_none());
    for key in ["moved", "reused"] {
        assert_eq!(&copy.get(BUCKET, key).await?.body[..], b"the only copy");
    }
    copy.put(BUCKET, "new", Body::Bytes(b"data")).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_import_advises_cancel_and_deletes_only_after_confirmation() -> anyhow::Result<()> {
    let (_source, store) = restore_during_import().await?;
    let (admin, copy) = (Admin::for_standalone(&store)?, store.s3()?);
    let import = admin
        .call(&GetImport {
            name: "old".to_owned(),
        })
        .await?;
    ensure!(import.state == "paused", "{import:?}");
    let finding = settle::until(settle::deadline(), async || {
        let mut findings = admin.findings()?.into_iter();
        findings
            .find(|it| it.code == "import_active")
            .context("the import has no finding")
    })
    .await?;
    for advice in [finding.next_step, admin.run(&["import", "status", "old"])?] {
        ensure!(
            advice.contains("import cancel old") && !advice.contains("import finish"),
            "{advice}"
        );
    }

    admin.run(&["import", "resume", "old"])?;
    let problems = advice::run(&admin, Code::ImportIncomplete, commands::IMPORT_PROBLEMS, &[]).await?;
    ensure!(problems.contains("moved"), "{problems}");
    expect_withheld_deletions(&admin, "restored during the import")?;
    copy.get(BUCKET, "moved").await?.expect(200)?;
    assert_eq!(&copy.get(BUCKET, "reused").await?.body[..], b"the only copy");
    admin.run(&["import", "finish", "old", "--allow-deletions", "--yes"])?;
    copy.get(BUCKET, "moved").await?.expect(404)?;
    assert_eq!(&copy.get(BUCKET, "reused").await?.body[..], b"other data");
    Ok(())
}

async fn fill(s3: &S3) -> anyhow::Result<()> {
    s3.create_bucket(BUCKET).await?;
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    let request = Request::object("PUT", BUCKET, "").query(&[("versioning", "")]);
    s3.send(&request, Body::Bytes(versioning.as_bytes()))
        .await?
        .expect(200)?;
    for number in 0..2 * KEYS {
        let key = format!("{:02}", number / 2);
        s3.put(
            BUCKET,
            &key,
            Body::Content(Content::new(number, &key, VERSION_BYTES)),
        )
        .await?;
    }
    Ok(())
}

async fn assert_same_versions(original: &S3, copy: &S3) -> anyhow::Result<()> {
    let read_both = async |request: &Request<'_>| {
        let expected = original.send(request, Body::Empty).await?.expect(200)?;
        let actual = copy.send(request, Body::Empty).await?.expect(200)?;
        anyhow::Ok((expected.body, actual.body))
    };
    let (expected, actual) =
        read_both(&Request::object("GET", BUCKET, "").query(&[("versions", "")])).await?;
    for name in ["Key", "VersionId", "LastModified", "ETag"] {
        assert_eq!(elements(&actual, name), elements(&expected, name));
    }
    for (key, id) in elements(&expected, "Key")
        .iter()
        .zip(elements(&expected, "VersionId"))
    {
        let query = [("versionId", id.as_str())];
        let (expected, actual) = read_both(&Request::object("GET", BUCKET, key).query(&query)).await?;
        ensure!(expected == actual, "version {id} of {key} has other data");
    }
    Ok(())
}
