//! Tests handwritten files: scalars in policies keep their text, empty values are errors, and no error
//! message reveals a secret.

use std::process::Output;

use anyhow::ensure;
use serde_json::{Value, json};
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::standalone::{Options, Standalone, free_addresses};

const SECRET: &str = "73196428";

/// Runs `ullage` with `arguments` and the path of a file that contains `text`.
fn with_file(arguments: &[&str], text: &str) -> anyhow::Result<Output> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("typed");
    std::fs::write(&file, text)?;
    output_within(ullage(&[])?.args(arguments).arg(file), ready_deadline())
}

fn apply(store: &Standalone, document: &str) -> anyhow::Result<Output> {
    with_file(
        &[
            "admin",
            "--json",
            "--data",
            &store.data().to_string_lossy(),
            "apply",
        ],
        document,
    )
}

fn admin(store: &Standalone, arguments: &[&str]) -> anyhow::Result<Output> {
    let mut command = ullage(&[])?;
    output_within(
        command
            .arg("admin")
            .arg("--data")
            .arg(store.data())
            .args(arguments),
        ready_deadline(),
    )
}

fn json_of(output: &Output) -> anyhow::Result<Value> {
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Asserts exit code 2 and a one-line message that contains `fragments`, but neither the secret nor any
/// parser internals.
#[track_caller]
fn assert_rejected(output: &Output, fragments: &[&str]) {
    assert_rejected_in_lines(output, 1, fragments);
}

#[track_caller]
fn assert_rejected_in_lines(output: &Output, lines: usize, fragments: &[&str]) {
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(
        (output.status.code(), message.lines().count()),
        (Some(2), lines),
        "{message}"
    );
    for fragment in fragments {
        assert!(
            message.contains(fragment),
            "{fragment:?} is missing from: {message}"
        );
    }
    for fragment in [
        SECRET,
        "Option",
        "from_",
        "struct",
        "u32",
        "deserialize",
        "budget",
    ] {
        assert!(
            !message.contains(fragment),
            "{fragment:?} must not appear in: {message}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scalars_in_policies_and_names_keep_their_text() -> anyhow::Result<()> {
    let store = Standalone::start(Options::single()).await?;
    let typed = [
        "000000000002",
        "1e3",
        "1.10",
        "2026-01-02",
        "yes",
        "No",
        "0x1F",
        "1_000",
        "+1",
        "1e999",
        ".inf",
        "123456789012345678901234567890123456789012",
    ];
    let yaml = format!(
        "# Größe\r
policies:
  - name: 007
    statements:
      - &statement
        sid: 010
        effect: Deny
        actions: s3:*
        resources: '*'
        conditions:
          StringEquals: {{s3:prefix: [{}], aws:PrincipalAccount: &account 000000000002 }}
          StringLike:
            aws:ResourceAccount: *account
          Bool: {{aws:SecureTransport: no}}
          Null: {{s3:delimiter: True}}
          NumericLessThan: {{s3:max-keys: 1e+06}}
      - {{<<: *statement, sid: 2}}
users:
  - {{name: 1.10, access_key: 000123, secret_key: 00012345e3, policy: 007}}
",
        typed.join(", ")
    );
    assert_eq!(
        json_of(&apply(&store, &yaml)?)?["changes"][0]["policy"],
        "document"
    );
    assert_eq!(json_of(&apply(&store, &yaml)?)?["changes"], json!([]));
    let shown = json_of(&admin(&store, &["--json", "user", "policy", "1.10"])?)?;
    let conditions = json!({
        "StringEquals": {"s3:prefix": typed, "aws:PrincipalAccount": "000000000002"},
        "StringLike": {"aws:ResourceAccount": "000000000002"},
        "Bool": {"aws:SecureTransport": "false"},
        "Null": {"s3:delimiter": "true"},
        "NumericLessThan": {"s3:max-keys": "1000000"},
    });
    let statement = |sid| json!({"Sid": sid, "Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": conditions});
    assert_eq!(
        shown["policy"]["Statement"],
        json!([statement("010"), statement("2")])
    );
    json_of(&admin(
        &store,
        &[
            "--json",
            "--access-key",
            "000123",
            "--secret-key",
            "00012345e3",
            "fat",
            "list",
        ],
    )?)?;

    // A policy that is already stored with unquoted scalars is not stored again.
    let policy = r#"{"Statement": {"Effect": "Deny", "Action": "s3:*", "Resource": "*",
        "Condition": {"StringEquals": {"s3:prefix": [1.10, 7, true]}}}}"#;
    let data = store.data().to_string_lossy();
    json_of(&with_file(
        &["admin", "--json", "--data", &data, "user", "policy", "1.10"],
        policy,
    )?)?;
    let document =
        format!(r#"{{"users": [{{"name": "1.10", "access_key": "000123", "policy": {policy}}}]}}"#);
    assert_eq!(json_of(&apply(&store, &document)?)?["changes"], json!([]));
    let changed = apply(&store, &document.replace("[1.10", "[1.1"))?;
    assert_eq!(json_of(&changed)?["changes"][0]["settings"], json!(["policy"]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn permissions_are_reported_and_never_granted_by_empty_value() -> anyhow::Result<()> {
    let store = Standalone::start(Options::single()).await?;
    let user = format!("users:\n  - access_key: ann\n    secret_key: {SECRET}\n");
    for (document, fragments) in [
        (user.clone(), ["user ann", "its `policy`: readonly"]),
        (
            format!("{user}    admin: none\n"),
            ["user ann", "its `policy`: readonly"],
        ),
        (
            format!("{user}    policy:\n"),
            ["line 4, column 5", "`policy` is empty"],
        ),
        (
            format!("{user}    policy: null\n"),
            ["line 4", "`policy` is empty"],
        ),
        (
            format!("{user}    policy: ''\n"),
            ["ann", "not defined in `policies`"],
        ),
        (format!("{user}    name: ~\n"), ["line 4", "`name` is empty"]),
        (
            "buckets:\n- name: abc\n  policy:\n".into(),
            ["line 3", "`policy` is empty"],
        ),
        (
            "buckets:\n- name: abc\n  versioning:\n".into(),
            ["line 3", "`versioning` is empty"],
        ),
        (
            "buckets:\n- name: abc\n  quota:\n    bytes:\n".into(),
            ["line 4", "`bytes` is empty"],
        ),
        (
            "classes:\n  STANDARD: {copies: }\n".into(),
            ["line 2", "`copies` is empty"],
        ),
        (
            "policies:\n- name: p\n  statements:\n  - condition:\n".into(),
            ["line 4", "`condition` is empty"],
        ),
    ] {
        assert_rejected(&apply(&store, &document)?, &fragments);
    }
    for flag in ["--json", "--admin=none", "--account=0"] {
        let refused = admin(&store, &["user", "create", "guest", flag])?;
        assert_rejected_in_lines(&refused, 7, &["--bucket NAME", "--policy readonly"]);
    }
    assert_eq!(json_of(&admin(&store, &["--json", "user", "list"])?)?, json!([]));

    json_of(&apply(&store, &format!("{user}    policy: readwrite\n"))?)?;
    // An existing user keeps its rights.
    assert_eq!(json_of(&apply(&store, &user)?)?["changes"], json!([]));
    assert_eq!(
        json_of(&admin(&store, &["--json", "user", "list"])?)?[0]["policy"],
        "readwrite"
    );
    let printed = String::from_utf8(admin(&store, &["user", "create", "bob", "--policy=readwrite"])?.stdout)?;
    assert!(
        printed.contains("readwrite") && printed.contains("every S3 action"),
        "{printed}"
    );
    let created = admin(&store, &["--json", "user", "create", "eve", "--policy", "none"])?;
    assert_eq!(json_of(&created)?["policy"], "none");
    let note = String::from_utf8(admin(&store, &["user", "policy", "bob", "none"])?.stderr)?;
    assert!(note.contains("IAM policies and groups"), "{note}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_many_aliases_but_rejects_alias_bombs() -> anyhow::Result<()> {
    let store = Standalone::start(Options::single()).await?;
    let mut document = "buckets:\n- {name: first, quota: &quota {bytes: 1GiB}}\n".to_owned();
    document.extend((0..150).map(|n| format!("- {{name: bucket-{n}, quota: *quota}}\n")));
    let data = store.data().to_string_lossy();
    let planned = with_file(
        &["admin", "--json", "--data", &data, "apply", "--dry-run"],
        &document,
    )?;
    assert_eq!(json_of(&planned)?["changes"][150]["settings"], json!(["quota"]));

    let mut nested = "a0: &a0 [x]\n".to_owned();
    nested.extend((0..30).map(|n| format!("a{0}: &a{0} [*a{n}, *a{n}, *a{n}]\n", n + 1)));
    let long = format!("a: &a {}\nb: [{}]\n", "x".repeat(100_000), "*a, ".repeat(2000));
    for bomb in [nested, long] {
        assert_rejected(&apply(&store, &bomb)?, &["too large"]);
    }
    Ok(())
}

#[test]
fn errors_near_secret_are_reported_by_position_only() -> anyhow::Result<()> {
    let endpoint = free_addresses()?.0.to_string();
    // The document is read before any request is sent.
    let apply = [
        "admin",
        "--endpoint",
        &endpoint,
        "--access-key",
        "unused",
        "--secret-key",
        "unused",
        "apply",
        "--wait",
        "0",
    ];
    for user in [
        "access_key: ann\n    secret_key: SECRET\n    polcy: none",
        "access_key: ann\n    secret_key: SECRET\n   policy: none",
        "access_key: ann\n    secret_key: SECRET\n      policy none",
        "access_key: ann\n    secret_key: SECRET\n    secret_key: SECRET",
        "access_key: ann\n    secret_key: \"SECRET\n    policy: none",
        "access_key: ann\n    secret_key: [SECRET]",
        "access_key: ann\n    secret_key: *SECRET",
        "access_key: ann\n    secret_key: @SECRET",
        "access_key: ann\n    secret_key: SECRET\n---\nusers: []",
        "access_key: ann\n    policy: none\n      secret_key SECRET",
        "{access_key: ann, secret_key:SECRET}",
        "{access_key: ann, secret_key: a,SECRET}",
        "{access_key: , secret_key: SECRET}",
        "ann/SECRET",
        "{access_key: ann, secret_key: SECRET}\nclasses: {A: {copies: x}}",
    ] {
        let document = format!("users:\n  - {}\n", user.replace("SECRET", SECRET));
        assert_rejected(&with_file(&apply, &document)?, &["typed: line ", ", column "]);
    }
    for service in ["gateway", "standalone", "metad", "vendor-agent"] {
        for line in [
            "root_secret_key = SECRET",
            "root_secret_key = \"SECRET",
            "root_secret_key = SECRETabc",
            "root_secret_key: SECRET",
            "root_secret_kye = \"SECRET\"",
            "root_secret_key = \"SECRET\"\nroot_secret_key = \"SECRET\"",
            "abcSECRET==",
        ] {
            let output = with_file(&[service, "--config"], &line.replace("SECRET", SECRET))?;
            assert_rejected(&output, &["typed: line ", ", column "]);
        }
    }
    let mut command = ullage(&[])?;
    command
        .args(["admin", "--endpoint", &endpoint, "status"])
        .env("ULLAGE_ROOT_ACCESS_KEY", "root");
    command.env("ULLAGE_ROOT_SECRET_KEY_FILE", SECRET.repeat(5));
    assert_rejected(
        &output_within(&mut command, ready_deadline())?,
        &["must be the path of a file"],
    );
    Ok(())
}
