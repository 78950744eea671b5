//! Tests `ullage admin apply`. It makes a store match a document, whether the store is new, already
//! configured or still starting. Applying a document a second time changes nothing. An invalid document is
//! rejected with the location of the error.

use std::fs::Permissions;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Output, Stdio};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::{Options, Standalone};

const DOCUMENT: &str = r#"
# As a Kubernetes chart would write it.
classes:
  STANDARD: {copies: 3}
  COLD:
    copies: 2
    chunkBytes: 8MiB
  EUROPE: {copies: 2, regions: [eu-*, uk], maxLatency: 40ms, minAvailability: 99.9%}
policies:
  - name: reads-cellar
    statements:
      - effect: Allow
        actions: ["s3:GetObject", "s3:ListBucket"]
        resources: ["arn:aws:s3:::cellar", "arn:aws:s3:::cellar/*"]
users:
  - accessKey: reader
    secret_key_file: SECRET
    policy: reads-cellar
  - name: Vintner
    access_key: VINTNER
    policy: readwrite
    secret_key: the secret of the vintner
buckets:
  - name: cellar
    versioning: true
    quota: {bytes: 2GiB, objects: 1e+06}
    policy:
      Version: 2012-10-17
      Statement:
        - Effect: Deny
          Principal: {AWS: "arn:aws:iam::000000000000:user/Vintner"}
          Action: s3:DeleteObject
          Resource: arn:aws:s3:::cellar/*
  - name: attic
"#;

/// Writes the reader's secret key to a file, and returns the document that refers to that file.
fn document(directory: &Path) -> anyhow::Result<String> {
    let secret = directory.join("secret");
    std::fs::write(&secret, "the secret of the reader\n")?;
    std::fs::set_permissions(&secret, Permissions::from_mode(0o600))?;
    Ok(DOCUMENT.replace("SECRET", &secret.to_string_lossy()))
}

/// Builds an `ullage admin` command with the environment of a gateway's container: the root key files and the
/// gateway's listen address.
fn admin_in_gateway_container(store: &Standalone, keys: &Path) -> anyhow::Result<std::process::Command> {
    let Credentials {
        access_key,
        secret_key,
    } = store.credentials()?;
    let mut command = ullage(&[])?;
    for (name, key) in [("ACCESS", access_key), ("SECRET", secret_key)] {
        let file = keys.join(name);
        std::fs::write(&file, key)?;
        std::fs::set_permissions(&file, Permissions::from_mode(0o400))?;
        command.env(format!("ULLAGE_ROOT_{name}_KEY_FILE"), file);
    }
    command.env("ULLAGE_ADMIN_LISTEN", store.admin_address().to_string());
    command.arg("admin");
    Ok(command)
}

fn apply(store: &Standalone, document: &str, options: &[&str]) -> anyhow::Result<Output> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("store.yaml");
    std::fs::write(&file, document)?;
    let mut command = admin_in_gateway_container(store, directory.path())?;
    command.args(["--json", "apply"]).args(options).arg(&file);
    output_within(&mut command, 2 * ready_deadline())
}

/// Returns the reported changes, each as `KIND NAME CHANGE: SETTINGS`.
fn changes(output: &Output) -> anyhow::Result<Vec<String>> {
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {stderr}", output.status);
    let response: Value = serde_json::from_slice(&output.stdout)?;
    let changes = response["changes"]
        .as_array()
        .context("the output has no `changes` array")?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let lines = changes.iter().map(|change| {
        let settings = change["settings"]
            .as_array()
            .map(Vec::as_slice)
            .unwrap_or_default();
        let settings: Vec<String> = settings.iter().map(text).collect();
        let [kind, name, action] = ["kind", "name", "change"].map(|field| text(&change[field]));
        format!("{kind} {name} {action}: {}", settings.join(" "))
    });
    Ok(lines.collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn sets_the_default_storage_class_of_a_bucket() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let s3 = store.s3()?;
    let document =
        "classes: {SAFE: {copies: 2}}\nbuckets: [{name: photos, storage_class: SAFE}, {name: films}]";
    assert_eq!(
        changes(&apply(&store, document, &[])?)?,
        [
            "class SAFE made: copies",
            "bucket photos made: storage_class",
            "bucket films made: "
        ]
    );
    assert_eq!(changes(&apply(&store, document, &[])?)?, [""; 0]);
    let class_of_new_object = async |bucket| {
        s3.put(bucket, "new", Body::Bytes(&vec![7; 200_000]))
            .await?
            .expect(200)?;
        let listing = s3
            .send(&Request::object("GET", bucket, ""), Body::Bytes(b""))
            .await?;
        listing.element("StorageClass").context("the bucket is empty")
    };
    assert_eq!(class_of_new_object("photos").await?, "SAFE");
    assert_eq!(class_of_new_object("films").await?, "STANDARD");

    let unknown = apply(&store, "buckets: [{name: music, storage_class: SAVE}]", &[])?;
    let stderr = String::from_utf8_lossy(&unknown.stderr);
    assert!(
        !unknown.status.success() && stderr.contains("\"SAVE\" does not exist"),
        "{stderr}"
    );
    let missing = s3
        .send(&Request::object("GET", "music", ""), Body::Bytes(b""))
        .await?;
    assert_eq!(missing.status(), 404);

    assert_eq!(
        changes(&apply(&store, "buckets: [{name: photos}]", &[])?)?,
        [""; 0]
    );
    let reset = apply(&store, "buckets: [{name: photos, storageClass: STANDARD}]", &[])?;
    assert_eq!(changes(&reset)?, ["bucket photos changed: storage_class"]);
    assert_eq!(class_of_new_object("photos").await?, "STANDARD");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn applies_document_idempotently() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let store = Standalone::start_default().await?;
    let document = document(directory.path())?;
    let all = [
        "class COLD made: copies chunk_bytes",
        "class EUROPE made: copies regions max_latency_ms min_availability",
        "class STANDARD changed: copies",
        "user reader made: policy",
        "user Vintner made: policy",
        "bucket cellar made: versioning policy quota",
        "bucket attic made: ",
    ];
    // A dry run changes nothing, so a second dry run and then the real run report the same changes.
    for options in [&["--dry-run"][..], &["--dry-run"], &[]] {
        assert_eq!(changes(&apply(&store, &document, options)?)?, all, "{options:?}");
    }
    assert_eq!(changes(&apply(&store, &document, &[])?)?, [""; 0]);

    let user = |access_key: &str, secret_key: &str| {
        let (access_key, secret_key) = (access_key.to_owned(), secret_key.to_owned());
        S3::new(
            store.s3_address(),
            Credentials {
                access_key,
                secret_key,
            },
        )
    };
    let (reader, vintner) = (
        user("reader", "the secret of the reader"),
        user("VINTNER", "the secret of the vintner"),
    );
    vintner.put("cellar", "bottle", Body::Bytes(b"red")).await?;
    vintner.put("attic", "box", Body::Bytes(b"dust")).await?;
    assert_eq!(reader.get("cellar", "bottle").await?.body, b"red");
    assert!(
        reader.get("attic", "box").await?.status() == 403,
        "the reader's policy must not allow this bucket"
    );
    assert!(
        vintner.delete("cellar", "bottle").await.is_err(),
        "the bucket policy must deny the delete"
    );
    vintner.delete("attic", "box").await?;

    // Settings that the document omits are kept, and those that differ are updated.
    let later = json!({
        "classes": {"COLD": {"pieces": 2}},
        "users": [{"access_key": "reader", "policy": "readonly"}],
        "buckets": [{"name": "cellar", "versioning": "suspended", "quota": {"objects": 5}}],
    });
    let changed = [
        "class COLD changed: pieces",
        "user reader changed: policy",
        "bucket cellar changed: versioning quota",
    ];
    assert_eq!(changes(&apply(&store, &later.to_string(), &[])?)?, changed);
    assert_eq!(changes(&apply(&store, &later.to_string(), &[])?)?, [""; 0]);
    let mut show = admin_in_gateway_container(&store, directory.path())?;
    let show = output_within(
        show.args(["--json", "bucket", "show", "cellar"]),
        ready_deadline(),
    )?;
    let shown: Value = serde_json::from_slice(&show.stdout)?;
    assert_eq!(
        (
            &shown["versioning"],
            &shown["quota_bytes"],
            &shown["quota_objects"]
        ),
        (&json!("suspended"), &json!(2_u64 << 30), &json!(5)),
        "{shown}"
    );
    assert_eq!(shown["policy"]["Statement"][0]["Effect"], "Deny", "{shown}");

    for (user, expected) in [
        (
            json!({"name": "reader", "access_key": "another"}),
            "does not have access key another",
        ),
        (
            json!({"name": "other", "access_key": "reader"}),
            "belongs to another user",
        ),
        (json!({"access_key": "new"}), "secret_key_file"),
    ] {
        let document = json!({"buckets": [{"name": "never"}], "users": [user]}).to_string();
        let rejected = apply(&store, &document, &[])?;
        let stderr = String::from_utf8_lossy(&rejected.stderr);
        assert!(
            !rejected.status.success() && stderr.contains(expected),
            "{stderr}"
        );
    }
    let never = store.s3()?.get("never", "key").await?;
    assert_eq!(never.element("Code").as_deref(), Some("NoSuchBucket"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_for_store_that_is_starting() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let mut store = Standalone::start_default().await?;
    let mut command = admin_in_gateway_container(&store, directory.path())?;
    store.stop().await?;
    let rejected = apply(&store, "buckets: [{name: early}]", &["--wait", "0"])?;
    let stderr = String::from_utf8_lossy(&rejected.stderr);
    assert!(
        rejected.status.code() == Some(1) && stderr.contains("cannot reach") && stderr.contains("--endpoint"),
        "{stderr}"
    );

    let mut child = command
        .args(["apply", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut input = child.stdin.take().context("stdin is not piped")?;
    input.write_all(b"buckets:\n  - name: early\n")?;
    drop(input);
    store.restart().await?;
    let output = tokio::task::spawn_blocking(|| child.wait_with_output()).await??;
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && stdout.starts_with("Changed:"),
        "{stdout}"
    );
    assert!(stdout.contains("early"), "{stdout}");
    store
        .s3()?
        .put("early", "key", Body::Bytes(b"value"))
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_document_with_error_location() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    for (document, fragments) in [
        (
            "buckets:\n  - name: a-bucket\n    colour: red\n",
            &["colour", "line 3"][..],
        ),
        ("bucket:\n  - name: a-bucket\n", &["bucket", "line 1", "buckets"]),
        (
            "buckets:\n  - name: a-bucket\n    versioning: maybe\n",
            &["maybe", "versioning"],
        ),
        ("classes:\n  COLD: {copies: many}\n", &["line 2"]),
        (
            "classes:\n  COLD: {copies: 2, minAvailability: often}\n",
            &["often", "line 2"],
        ),
        (
            "buckets:\n  - name: a-bucket\n  - name: a-bucket\n",
            &["a-bucket", "duplicate bucket"],
        ),
        ("buckets: [{name: a-bucket/quota}]\n", &["a-bucket/quota"]),
        (
            "users: [{access_key: ann, policy: unheard-of}]\n",
            &["ann", "unheard-of", "policies"],
        ),
        (
            "policies: [{name: readonly, statements: []}]\n",
            &["readonly", "reserved for a built-in policy"],
        ),
        ("classes: {NEW: {zones: 2}}\n", &["NEW", "copies"]),
        ("buckets: [\n", &["line"]),
    ] {
        let rejected = apply(&store, document, &[])?;
        let stderr = String::from_utf8_lossy(&rejected.stderr);
        assert_eq!(rejected.status.code(), Some(2), "{document}: {stderr}");
        for fragment in fragments {
            assert!(
                stderr.contains(fragment),
                "{fragment:?} is missing from: {stderr}"
            );
        }
    }
    // An empty document changes nothing.
    for document in ["", "# only a comment\n", "buckets:\n", "{}"] {
        let output = apply(&store, document, &[])?;
        assert_eq!(changes(&output)?, [""; 0], "{document:?}");
        assert!(
            String::from_utf8(output.stderr)?.contains("the document is empty"),
            "{document:?}"
        );
    }
    assert!(!String::from_utf8(apply(&store, "buckets: [{name: one}]", &[])?.stderr)?.contains("empty"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn applies_groups_managed_policies_and_boundaries() -> anyhow::Result<()> {
    let manual = include_str!("../../../docs/operating/administration.md");
    let mut examples = manual.split("```").filter_map(|it| it.strip_prefix("yaml\n"));
    let document = examples
        .find(|it| it.starts_with("managed_policies:"))
        .context("the manual has no example")?;
    let store = Standalone::start_default().await?;
    for bucket in ["sales", "legal"] {
        store.s3()?.create_bucket(bucket).await?;
        store.s3()?.put(bucket, "key", Body::Empty).await?;
    }
    let all = [
        "policy read-all made: ",
        "policy own-team made: ",
        "group readers made: policies",
        "user ann@example.com made: groups boundary tags",
    ];
    for options in [&["--dry-run"][..], &[]] {
        assert_eq!(changes(&apply(&store, document, options)?)?, all);
    }
    assert_eq!(changes(&apply(&store, document, &[])?)?, [""; 0]);
    let (access_key, secret_key) = ("ann@example.com".to_owned(), "the-secret-of-ann".to_owned());
    let ann = S3::new(
        store.s3_address(),
        Credentials {
            access_key,
            secret_key,
        },
    );
    let reads = async || {
        anyhow::Ok([
            ann.get("sales", "key").await?.status(),
            ann.get("legal", "key").await?.status(),
        ])
    };
    let set = |settings: &str| {
        apply(
            &store,
            &format!("users: [{{access_key: ann@example.com, {settings}}}]"),
            &[],
        )
    };
    assert!(
        ann.put("sales", "new", Body::Empty).await.is_err(),
        "the default policy must be none"
    );

    for (settings, expected) in [
        ("boundary: none, policies: [missing]", "no policy \"missing\""),
        ("boundary: none, groups: [missing]", "no group \"missing\""),
        ("groups: [a, b, c, d, e, f, g, h, i, j, k]", "limit of 10"),
        ("tags: {a: x, A: x}", "invalid tag"),
        ("groups: null", "is empty"),
    ] {
        let error = changes(&set(settings)?).expect_err(settings).to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(reads().await?, [200, 403], "{settings}");
    }

    // This is the state that an interrupted update leaves below format level 8.
    let form = "Action=PutUserPolicy&Version=2010-05-08&UserName=ann@example.com&PolicyName=ullage-apply-in-progress&\
                PolicyDocument={\"Statement\":{\"Effect\":\"Deny\",\"Action\":\"*\",\"Resource\":\"*\"}}";
    crate::iam_form::send(&store, form).await?.expect(200)?;
    assert_eq!(reads().await?, [403, 403]);
    for (settings, expected) in [
        ("groups: [readers]", [200, 403]),
        ("tags: {team: legal}", [403, 200]),
        ("boundary: none", [200, 200]),
        ("enabled: false", [403, 403]),
        ("enabled: true", [200, 200]),
        ("groups: []", [403, 403]),
        ("policies: [read-all]", [200, 200]),
    ] {
        assert_eq!(changes(&set(settings)?)?.len(), 1, "{settings}");
        assert_eq!(reads().await?, expected, "{settings}");
    }
    // IAM keeps only five versions of a policy.
    for bucket in ["a", "b", "c", "d", "e", "legal"] {
        let statement = json!({"effect": "Allow", "action": "s3:GetObject", "resource": format!("arn:aws:s3:::{bucket}/*")});
        let document = json!({"managed_policies": [{"name": "read-all", "statements": [statement]}]});
        assert_eq!(
            changes(&apply(&store, &document.to_string(), &[])?)?,
            ["policy read-all changed: statements"]
        );
    }
    assert_eq!(reads().await?, [403, 200]);
    Ok(())
}

/// Applies these settings to the user `ann`, together with a managed policy `all` that allows everything.
fn apply_to_ann(store: &Standalone, settings: &str) -> anyhow::Result<Vec<String>> {
    let all = "{name: all, statements: [{effect: Allow, action: 's3:*', resource: '*'}]}";
    let document = format!("managed_policies: [{all}]\nusers: [{{access_key: ann, {settings}}}]");
    changes(&apply(store, &document, &[])?)
}

async fn ann_can_read(store: &Standalone) -> anyhow::Result<bool> {
    ann_can_read_with(store, "first-secret").await
}

async fn ann_can_read_with(store: &Standalone, secret: &str) -> anyhow::Result<bool> {
    let keys = Credentials {
        access_key: "ann".to_owned(),
        secret_key: secret.to_owned(),
    };
    Ok(S3::new(store.s3_address(), keys)
        .get("sales", "key")
        .await?
        .status()
        == 200)
}

async fn store_with_object() -> anyhow::Result<Standalone> {
    let store = Standalone::start(Options::single()).await?;
    store.s3()?.create_bucket("sales").await?;
    store.s3()?.put("sales", "key", Body::Empty).await?;
    Ok(store)
}

#[tokio::test(flavor = "multi_thread")]
async fn new_secret_does_not_activate_old_secret() -> anyhow::Result<()> {
    let store = store_with_object().await?;
    let inactive = "secret_key: first-secret, policies: [all], enabled: false";
    apply_to_ann(&store, inactive)?;
    assert_eq!(apply_to_ann(&store, inactive)?, [""; 0]);
    apply_to_ann(&store, "secret_key: second-secret, enabled: true")?;
    assert!(!ann_can_read(&store).await?);
    assert!(ann_can_read_with(&store, "second-secret").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn grant_survives_new_secret_but_not_deletion_of_user() -> anyhow::Result<()> {
    let store = store_with_object().await?;
    let user = "users: [{access_key: ann, secret_key: first-secret, policy: none}]";
    let grant = "{Effect: Allow, Principal: {AWS: 'arn:aws:iam:::user/ann'}, Action: 's3:*', Resource: 'arn:aws:s3:::sales/*'}";
    let both = format!("{user}\nbuckets: [{{name: sales, policy: {{Statement: [{grant}]}}}}]");
    let run = |document: &str| changes(&apply(&store, document, &[])?);
    let directory = tempfile::tempdir()?;
    let mut delete = admin_in_gateway_container(&store, directory.path())?;
    delete.args(["user", "delete", "ann"]);
    run(&both)?;

    assert!(output_within(&mut delete, ready_deadline())?.status.success());
    run(user)?;
    assert!(!ann_can_read(&store).await?, "the new user inherited the grant");
    assert_eq!(run(&both)?, ["bucket sales changed: policy"]);
    assert!(ann_can_read(&store).await?);
    assert!(output_within(&mut delete, ready_deadline())?.status.success());
    assert_eq!(
        run(&both)?,
        ["user ann made: policy", "bucket sales changed: policy"]
    );
    assert!(ann_can_read(&store).await?);

    let rotated = both.replace("first-secret", "second-secret");
    assert_eq!(run(&rotated)?, ["user ann changed: secret_key"]);
    assert_eq!(run(&rotated)?, [""; 0]);
    assert!(!ann_can_read(&store).await?);
    assert!(ann_can_read_with(&store, "second-secret").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_update_leaves_user_unchanged() -> anyhow::Result<()> {
    let store = store_with_object().await?;
    apply_to_ann(&store, "secret_key: first-secret, policies: [all]")?;
    for settings in [
        "policy: readonly, groups: [missing]",
        "secret_key: second-secret, groups: [missing]",
        "secret_key: x, policies: []",
        "policies: [], policy: {Statement: []}",
    ] {
        assert!(apply_to_ann(&store, settings).is_err());
        assert!(ann_can_read(&store).await?, "{settings}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_run_does_not_grant_permissions_without_expiry() -> anyhow::Result<()> {
    let store = store_with_object().await?;
    let expiring = |operator: &str| {
        let condition = json!({operator: {"aws:CurrentTime": "2200-01-01T00:00:00Z"}});
        let deny = json!({"Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": condition});
        apply_to_ann(
            &store,
            &format!("secret_key: first-secret, policies: [all], policy: {{Statement: [{deny}]}}"),
        )
    };
    for (user, settings) in [("new user", "policy"), ("existing user", "policy policies")] {
        // The gateway rejects this operator, which stops the run at the request that sets the expiry.
        let error = expiring("Unknown").expect_err(user).to_string();
        assert!(error.contains("invalid policy"), "{error}");
        assert!(!ann_can_read(&store).await?, "{user}");
        assert_eq!(
            expiring("DateGreaterThan")?,
            [format!("user ann changed: {settings}")]
        );
        assert!(ann_can_read(&store).await?, "{user}");
        apply_to_ann(&store, "policies: [], policy: none")?;
    }
    Ok(())
}
