//! Tests of renaming objects and appending to them.

use super::Gateway;
use super::access::{root, send_as, user};
use super::client::TestResponse;
use futures::future::join_all;
use serde_json::json;
use ullage_model::namespace::edit::RENAMES_MAX;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

const PREFIX: (&str, &str) = ("x-ullage-rename", "prefix");

async fn start_with_objects(keys: &[&str]) -> Gateway {
    let gateway = Gateway::start().await;
    root(&gateway, "PUT", "/cellar", &[], "").await.expect(200);
    for key in keys {
        put(&gateway, key, &[], key).await.expect(200);
    }
    gateway
}

async fn put(gateway: &Gateway, key: &str, headers: &[(&str, &str)], body: &str) -> TestResponse {
    root(gateway, "PUT", &format!("/cellar/{key}"), headers, body).await
}

async fn get(gateway: &Gateway, key: &str) -> TestResponse {
    root(
        gateway,
        "GET",
        &format!("/cellar/{key}"),
        &[("x-amz-checksum-mode", "ENABLED")],
        "",
    )
    .await
    .expect(200)
}

async fn keys(gateway: &Gateway) -> Vec<String> {
    root(gateway, "GET", "/cellar", &[], "").await.elements("Key")
}

async fn rename(gateway: &Gateway, from: &str, to: &str, headers: &[(&str, &str)]) -> TestResponse {
    put(
        gateway,
        &format!("{to}?renameObject"),
        &[&[("x-amz-rename-source", from)], headers].concat(),
        "",
    )
    .await
}

async fn append(gateway: &Gateway, key: &str, offset: usize, body: &str) -> TestResponse {
    put(
        gateway,
        key,
        &[("x-amz-write-offset-bytes", &offset.to_string())],
        body,
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_object_keeps_everything_except_its_key() {
    let gateway = start_with_objects(&[]).await;
    for (bytes, source) in [
        (0, "a%20b"),
        (9, "/a%20b"),
        (5000, "cellar/a%20b"),
        (200_000, "/cellar/a%20b"),
    ] {
        let body = "w".repeat(bytes);
        put(
            &gateway,
            "a%20b",
            &[("x-amz-meta-grape", "merlot"), ("x-amz-tagging", "year=1999")],
            &body,
        )
        .await
        .expect(200);
        let before = get(&gateway, "a%20b").await;
        rename(&gateway, source, "new", &[]).await.expect(200);
        let after = get(&gateway, "new").await;
        assert_eq!(after.text(), body);
        for name in ["etag", "last-modified", "x-amz-meta-grape", "x-amz-tagging-count"] {
            assert_eq!(after.header(name).unwrap(), before.header(name).unwrap());
        }
        assert_eq!(keys(&gateway).await, ["new"]);
        gateway.metad.check_invariants();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rename_enforces_conditions_and_is_idempotent_with_client_token() {
    let gateway = start_with_objects(&["a", "b"]).await;
    let long_ago = "Mon, 01 Jan 2001 00:00:00 GMT";
    for condition in [
        ("if-none-match", "*"),
        ("if-match", "\"other\""),
        ("if-unmodified-since", long_ago),
        ("x-amz-rename-source-if-match", "\"other\""),
        ("x-amz-rename-source-if-none-match", "*"),
        ("x-amz-rename-source-if-unmodified-since", long_ago),
    ] {
        rename(&gateway, "a", "b", &[condition])
            .await
            .expect_error(412, "PreconditionFailed");
    }
    rename(&gateway, "a", "a", &[])
        .await
        .expect_error(400, "InvalidArgument");
    rename(&gateway, "absent", "b", &[])
        .await
        .expect_error(404, "NoSuchKey");
    let once = [("x-amz-client-token", "once"), ("if-none-match", "*")];
    rename(&gateway, "a", "c", &once).await.expect(200);
    put(&gateway, "a", &[], "a later one").await.expect(200);
    rename(&gateway, "a", "c", &once).await.expect(200);
    assert_eq!(keys(&gateway).await, ["a", "b", "c"]);
    assert_eq!(get(&gateway, "c").await.text(), "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_concurrent_rename_or_append_wins() {
    let names = ["1", "2", "3", "4", "5", "6"];
    let gateway = start_with_objects(&names).await;
    let winner = |responses: Vec<TestResponse>, loser_status: u16| {
        let statuses: Vec<u16> = responses.iter().map(|response| response.status).collect();
        assert_eq!(
            statuses.iter().filter(|it| **it == loser_status).count(),
            names.len() - 1,
            "{statuses:?}"
        );
        names[statuses.iter().position(|it| *it == 200).unwrap()]
    };
    let first = winner(
        join_all(names.map(|name| rename(&gateway, name, "lock", &[("if-none-match", "*")]))).await,
        412,
    );
    assert_eq!(
        (
            get(&gateway, "lock").await.text().as_str(),
            keys(&gateway).await.len()
        ),
        (first, names.len())
    );
    let mut log = String::new();
    for offset in 0..3 {
        log += winner(
            join_all(names.map(|name| append(&gateway, "log", offset, name))).await,
            400,
        );
    }
    assert_eq!(get(&gateway, "log").await.text(), log);
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn prefix_rename_is_atomic() {
    let before = ["new/b", "old/a", "old/b", "older"];
    let gateway = start_with_objects(&before).await;
    rename(&gateway, "old/", "new/", &[PREFIX, ("if-none-match", "*")])
        .await
        .expect(412);
    rename(&gateway, "old/", "old/in/", &[PREFIX]).await.expect(400);
    assert_eq!(keys(&gateway).await, before);
    rename(&gateway, "old/", "new/", &[PREFIX]).await.expect(200);
    assert_eq!(keys(&gateway).await, ["new/a", "new/b", "older"]);
    assert_eq!(get(&gateway, "new/b").await.text(), "old/b");
    for number in 2..RENAMES_MAX {
        put(&gateway, &format!("new/{number}"), &[], "").await.expect(200);
    }
    rename(&gateway, "new/", "most/", &[PREFIX]).await.expect(200);
    put(&gateway, "most/one-more", &[], "").await.expect(200);
    rename(&gateway, "most/", "new/", &[PREFIX])
        .await
        .expect_error(400, "InvalidRequest");
    gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn rename_requires_read_delete_and_write_permissions() {
    let gateway = start_with_objects(&[]).await;
    put(
        &gateway,
        "a",
        &[("x-amz-tagging", "k=v"), ("x-amz-acl", "public-read")],
        "",
    )
    .await
    .expect(200);
    for (denied, key, status) in [
        ("GetObject", "a", 403),
        ("GetObjectTagging", "a", 403),
        ("RenameObject", "a", 403),
        ("Rename*", "b", 403),
        ("DeleteObject", "a", 403),
        ("PutObject", "b", 403),
        ("PutObjectTagging", "b", 403),
        ("PutObjectAcl", "b", 403),
        ("GetObjectAcl", "b", 200),
    ] {
        let policy = json!({"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Action": "s3:*", "Resource": "*"},
            {"Effect": "Deny", "Action": format!("s3:{denied}"), "Resource": format!("arn:aws:s3:::cellar/{key}")}]});
        let name = denied.trim_end_matches('*');
        user(&gateway, name, policy).await;
        let response = send_as(
            &gateway,
            name,
            "PUT",
            "/cellar/b?renameObject",
            &[("x-amz-rename-source", "a")],
            "",
        )
        .await;
        assert_eq!(response.status, status, "{denied}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn append_extends_object_but_not_its_copies() {
    let gateway = start_with_objects(&[]).await;
    for (first, is_copied) in [
        (0, false),
        (7, true),
        (5000, false),
        (70_000, false),
        (70_000, true),
    ] {
        let mut whole = "w".repeat(first);
        put(&gateway, "log", &[("x-amz-meta-kept", "yes")], &whole)
            .await
            .expect(200);
        for more in ["a".to_owned(), "b".repeat(40_000), "c".repeat(3), "d".to_owned()] {
            if is_copied {
                put(&gateway, "copy", &[("x-amz-copy-source", "cellar/log")], "")
                    .await
                    .expect(200);
            }
            let response = append(&gateway, "log", whole.len(), &more).await.expect(200);
            if is_copied {
                assert!(get(&gateway, "copy").await.text() == whole);
            }
            whole += &more;
            assert_eq!(
                response.header("x-amz-object-size").unwrap(),
                whole.len().to_string()
            );
            let got = get(&gateway, "log").await;
            assert!(got.text() == whole);
            assert_eq!(
                got.header("x-amz-checksum-crc64nvme").unwrap(),
                Checksum::of(ChecksumAlgorithm::Crc64Nvme, whole.as_bytes()).to_base64()
            );
            assert_eq!(
                (got.header("etag"), got.header("x-amz-meta-kept")),
                (response.header("etag"), Some("yes"))
            );
            gateway.metad.check_invariants();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_renames_and_appends_change_nothing() {
    let gateway = start_with_objects(&["log"]).await;
    for offset in [0, 2, 4] {
        append(&gateway, "log", offset, "x")
            .await
            .expect_error(400, "InvalidWriteOffset");
    }
    for offset in ["", "-1", "end"] {
        put(&gateway, "log", &[("x-amz-write-offset-bytes", offset)], "x")
            .await
            .expect_error(400, "InvalidArgument");
    }
    append(&gateway, "absent", 3, "x")
        .await
        .expect_error(404, "NoSuchKey");
    append(&gateway, "log", 3, "")
        .await
        .expect_error(400, "InvalidArgument");
    for (header, status, code) in [
        (("x-amz-meta-a", "b"), 400, "InvalidRequest"),
        (
            ("x-amz-server-side-encryption", "aws:kms"),
            400,
            "EncryptionTypeMismatch",
        ),
        (("x-amz-checksum-crc32", "AAAAAA=="), 400, "BadDigest"),
        (("if-match", "\"other\""), 412, "PreconditionFailed"),
    ] {
        put(&gateway, "log", &[("x-amz-write-offset-bytes", "3"), header], "x")
            .await
            .expect_error(status, code);
    }
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    root(&gateway, "PUT", "/cellar?versioning", &[], enabled)
        .await
        .expect(200);
    append(&gateway, "log", 3, "x").await.expect(501);
    rename(&gateway, "log", "other", &[]).await.expect(501);
    assert_eq!(get(&gateway, "log").await.text(), "log");
}

#[tokio::test(flavor = "multi_thread")]
async fn append_requires_permissions_for_objects_existing_tags_and_grants() {
    let gateway = start_with_objects(&[]).await;
    for (name, action, status) in [
        ("storer", "s3:PutObject", 403),
        ("publisher", "s3:PutObject*", 200),
    ] {
        let policy = json!({"Statement": {"Effect": "Allow", "Action": action, "Resource": "*"}});
        user(&gateway, name, policy).await;
        for (header, status) in [
            (("x-amz-acl", "private"), 200),
            (("x-amz-acl", "public-read"), status),
            (("x-amz-tagging", "checked=yes"), status),
        ] {
            put(&gateway, "log", &[header], "a").await.expect(200);
            let offset = [("x-amz-write-offset-bytes", "1")];
            let response = send_as(&gateway, name, "PUT", "/cellar/log", &offset, "b").await;
            assert_eq!(response.status, status, "{name}: {header:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn user_who_can_list_only_one_prefix_can_rename_within_it() {
    let gateway = start_with_objects(&["team/old/a"]).await;
    let policy = super::access::TEAM_POLICY.replace("private", "cellar");
    user(
        &gateway,
        "team",
        serde_json::from_str::<serde_json::Value>(&policy).unwrap(),
    )
    .await;
    let headers = [("x-amz-rename-source", "team/old/"), PREFIX];
    send_as(
        &gateway,
        "team",
        "PUT",
        "/cellar/team/new/?renameObject",
        &headers,
        "",
    )
    .await
    .expect(200);
    assert_eq!(keys(&gateway).await, ["team/new/a"]);
}
