//! Tests of bucket and object ownership.

use super::Accounts;

#[tokio::test(flavor = "multi_thread")]
async fn each_account_sees_its_own_buckets() {
    let accounts = Accounts::start().await;
    for (caller, name) in [
        ("owner-admin", "aaa"),
        ("guest", "bbb"),
        ("root", "ccc"),
        ("root", "ddd"),
        ("owner", "gone"),
    ] {
        accounts.check(caller, &format!("PUT /{name}"), &[], 200).await;
    }
    accounts.check("owner-admin", "DELETE /gone", &[], 204).await;
    for (caller, names) in [("owner", ["aaa", "shared"]), ("root", ["ccc", "ddd"])] {
        assert_eq!(
            accounts.check(caller, "GET /", &[], 200).await.elements("Name"),
            names
        );
        let first = accounts.check(caller, "GET /?max-buckets=1", &[], 200).await;
        let token = first.element("ContinuationToken").expect("more");
        let rest = accounts
            .check(caller, &format!("GET /?continuation-token={token}"), &[], 200)
            .await;
        assert_eq!([first.elements("Name"), rest.elements("Name")].concat(), names);
    }
    let listed = accounts.check("guest-admin", "GET /", &[], 200).await;
    assert_eq!(listed.element("ID"), Some(accounts.guest.canonical_id()));
    assert_eq!(listed.elements("DisplayName"), ["guest"]);
    accounts.check("owner", "PUT /aaa", &[], 200).await;
    accounts
        .send("guest", "PUT /aaa", &[], "")
        .await
        .expect_error(409, "BucketAlreadyExists");
    for (expected, status) in [
        (accounts.owner.to_string(), 200),
        (accounts.owner.canonical_id(), 200),
        (accounts.guest.to_string(), 403),
    ] {
        accounts
            .check(
                "owner",
                "GET /aaa",
                &[("x-amz-expected-bucket-owner", &expected)],
                status,
            )
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_is_created_atomically_with_all_its_settings() {
    let accounts = Accounts::start().await;
    let tags = "<CreateBucketConfiguration><Tags><Tag><Key>team</Key><Value>a</Value></Tag></Tags></CreateBucketConfiguration>";
    let with = |grantee| {
        [
            ("x-amz-bucket-object-lock-enabled", "True"),
            ("x-amz-grant-read", grantee),
        ]
    };
    accounts
        .send("owner", "PUT /vault", &with("id=nobody"), tags)
        .await
        .expect_error(400, "InvalidArgument");
    accounts.check("owner", "HEAD /vault", &[], 404).await;
    let headers = with("emailAddress=guest@example.com");
    accounts
        .send("owner", "PUT /vault", &headers, tags)
        .await
        .expect(200);
    for (setting, element, value) in [
        ("versioning", "Status", "Enabled"),
        ("object-lock", "ObjectLockEnabled", "Enabled"),
        ("tagging", "Key", "team"),
    ] {
        assert_eq!(
            accounts
                .check("owner", &format!("GET /vault?{setting}"), &[], 200)
                .await
                .elements(element),
            [value]
        );
    }
    accounts.check("guest", "GET /vault", &[], 200).await;
    accounts
        .send("owner", "PUT /shared", &headers[..1], "")
        .await
        .expect_error(409, "BucketAlreadyOwnedByYou");
    accounts.gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn ownership_controls_determine_object_owner() {
    let accounts = Accounts::start().await;
    accounts.grant_guest_access().await;
    let set = async |name: &str| {
        let document = format!(
            "<OwnershipControls><Rule><ObjectOwnership>{name}</ObjectOwnership></Rule></OwnershipControls>"
        );
        accounts
            .send("owner", "PUT /shared?ownershipControls", &[], &document)
            .await
            .expect(200);
        assert_eq!(
            accounts
                .check("owner", "GET /shared?ownershipControls", &[], 200)
                .await
                .elements("ObjectOwnership"),
            [name]
        );
    };
    let owners_are = async |names: [&str; 3]| {
        for listing in ["", "?versions", "?list-type=2&fetch-owner=true"] {
            assert_eq!(
                accounts
                    .check("owner", &format!("GET /shared{listing}"), &[], 200)
                    .await
                    .elements("DisplayName"),
                names
            );
        }
        for (key, name) in ["a", "b", "c"].into_iter().zip(names) {
            assert_eq!(
                accounts
                    .check(name, &format!("GET /shared/{key}?acl"), &[], 200)
                    .await
                    .elements("DisplayName")[0],
                name
            );
        }
    };
    let full_control = [("x-amz-acl", "bucket-owner-full-control")];
    accounts
        .check("guest-admin", "PUT /shared/a", &full_control, 200)
        .await;
    set("BucketOwnerPreferred").await;
    accounts.check("guest", "PUT /shared/b", &full_control, 200).await;
    accounts
        .check(
            "guest",
            "PUT /shared/c",
            &[("x-amz-copy-source", "shared/b")],
            200,
        )
        .await;
    owners_are(["guest", "owner", "guest"]).await;
    accounts.check("owner-admin", "GET /shared/a", &[], 200).await;
    accounts.check("owner-plain", "GET /shared/a", &[], 403).await;
    accounts.check("owner", "GET /shared/c", &[], 403).await;

    set("BucketOwnerEnforced").await;
    owners_are(["owner"; 3]).await;
    accounts.check("owner", "GET /shared/c", &[], 200).await;
    accounts.check("guest", "PUT /shared/a", &full_control, 200).await;
    accounts
        .send("owner", "PUT /shared/a?acl", &full_control, "")
        .await
        .expect_error(400, "AccessControlListNotSupported");

    accounts
        .check("owner", "DELETE /shared?ownershipControls", &[], 204)
        .await;
    accounts
        .send("owner", "GET /shared?ownershipControls", &[], "")
        .await
        .expect_error(404, "OwnershipControlsNotFoundError");
    accounts
        .check(
            "guest",
            "PUT /shared/c?acl",
            &[("x-amz-acl", "bucket-owner-read")],
            200,
        )
        .await;
    owners_are(["owner", "owner", "guest"]).await;
    accounts.check("owner", "GET /shared/c", &[], 200).await;
    accounts.check("owner", "GET /shared/c?acl", &[], 403).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requester_pays_bucket_requires_request_payer_header() {
    let accounts = Accounts::start().await;
    accounts.put_policy("shared", super::allow("*")).await.expect(204);
    let document = "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>";
    accounts
        .send("owner", "PUT /shared?requestPayment", &[], document)
        .await
        .expect(200);
    for (caller, without_header, with_header) in [
        ("owner-plain", 200, 200),
        ("guest", 403, 200),
        ("anonymous", 403, 403),
    ] {
        accounts.check(caller, "GET /shared", &[], without_header).await;
        let response = accounts
            .check(
                caller,
                "GET /shared",
                &[("x-amz-request-payer", "requester")],
                with_header,
            )
            .await;
        assert_eq!(
            response.header("x-amz-request-charged"),
            (caller == "guest").then_some("requester")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cannot_append_to_object_that_another_account_owns() {
    let accounts = Accounts::start().await;
    accounts.grant_guest_access().await;
    accounts.check("guest", "PUT /shared/log", &[], 200).await;
    for (caller, status) in [("owner", 403), ("guest-admin", 200)] {
        let from_start = [("x-amz-write-offset-bytes", "0")];
        accounts
            .send(caller, "PUT /shared/log", &from_start, "line")
            .await
            .expect(status);
    }
}
