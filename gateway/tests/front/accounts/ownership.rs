//! Whose buckets and objects are.

use super::Accounts;

#[tokio::test(flavor = "multi_thread")]
async fn each_account_sees_its_own_buckets() {
    let it = Accounts::start().await;
    for (who, name) in [
        ("owner-admin", "aaa"),
        ("guest", "bbb"),
        ("root", "ccc"),
        ("root", "ddd"),
        ("owner", "gone"),
    ] {
        it.check(who, &format!("PUT /{name}"), &[], 200).await;
    }
    it.check("owner-admin", "DELETE /gone", &[], 204).await;
    for (who, names) in [("owner", ["aaa", "shared"]), ("root", ["ccc", "ddd"])] {
        assert_eq!(it.check(who, "GET /", &[], 200).await.elements("Name"), names);
        let first = it.check(who, "GET /?max-buckets=1", &[], 200).await;
        let token = first.element("ContinuationToken").expect("more");
        let rest = it
            .check(who, &format!("GET /?continuation-token={token}"), &[], 200)
            .await;
        assert_eq!([first.elements("Name"), rest.elements("Name")].concat(), names);
    }
    let listed = it.check("guest-admin", "GET /", &[], 200).await;
    assert_eq!(listed.element("ID"), Some(it.guest.canonical_id()));
    assert_eq!(listed.elements("DisplayName"), ["guest"]);
    it.check("owner", "PUT /aaa", &[], 200).await;
    it.send("guest", "PUT /aaa", &[], "")
        .await
        .expect_error(409, "BucketAlreadyExists");
    for (expected, status) in [
        (it.owner.to_string(), 200),
        (it.owner.canonical_id(), 200),
        (it.guest.to_string(), 403),
    ] {
        it.check(
            "owner",
            "GET /aaa",
            &[("x-amz-expected-bucket-owner", &expected)],
            status,
        )
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_made_with_all_its_settings_or_not_at_all() {
    let it = Accounts::start().await;
    let tags = "<CreateBucketConfiguration><Tags><Tag><Key>team</Key><Value>a</Value></Tag></Tags></CreateBucketConfiguration>";
    let with = |grantee| {
        [
            ("x-amz-bucket-object-lock-enabled", "True"),
            ("x-amz-grant-read", grantee),
        ]
    };
    it.send("owner", "PUT /vault", &with("id=nobody"), tags)
        .await
        .expect_error(400, "InvalidArgument");
    it.check("owner", "HEAD /vault", &[], 404).await;
    let headers = with("emailAddress=guest@example.com");
    it.send("owner", "PUT /vault", &headers, tags).await.expect(200);
    for (setting, element, value) in [
        ("versioning", "Status", "Enabled"),
        ("object-lock", "ObjectLockEnabled", "Enabled"),
        ("tagging", "Key", "team"),
    ] {
        assert_eq!(
            it.check("owner", &format!("GET /vault?{setting}"), &[], 200)
                .await
                .elements(element),
            [value]
        );
    }
    it.check("guest", "GET /vault", &[], 200).await;
    it.send("owner", "PUT /shared", &headers[..1], "")
        .await
        .expect_error(409, "BucketAlreadyOwnedByYou");
    it.gateway.metad.check_invariants();
}

#[tokio::test(flavor = "multi_thread")]
async fn ownership_controls_say_whose_an_object_is() {
    let it = Accounts::start().await;
    it.invite().await;
    let set = async |name: &str| {
        let document = format!(
            "<OwnershipControls><Rule><ObjectOwnership>{name}</ObjectOwnership></Rule></OwnershipControls>"
        );
        it.send("owner", "PUT /shared?ownershipControls", &[], &document)
            .await
            .expect(200);
        assert_eq!(
            it.check("owner", "GET /shared?ownershipControls", &[], 200)
                .await
                .elements("ObjectOwnership"),
            [name]
        );
    };
    let owners_are = async |names: [&str; 3]| {
        for listing in ["", "?versions", "?list-type=2&fetch-owner=true"] {
            assert_eq!(
                it.check("owner", &format!("GET /shared{listing}"), &[], 200)
                    .await
                    .elements("DisplayName"),
                names
            );
        }
        for (key, name) in ["a", "b", "c"].into_iter().zip(names) {
            assert_eq!(
                it.check(name, &format!("GET /shared/{key}?acl"), &[], 200)
                    .await
                    .elements("DisplayName")[0],
                name
            );
        }
    };
    let full_control = [("x-amz-acl", "bucket-owner-full-control")];
    it.check("guest-admin", "PUT /shared/a", &full_control, 200).await;
    set("BucketOwnerPreferred").await;
    it.check("guest", "PUT /shared/b", &full_control, 200).await;
    it.check(
        "guest",
        "PUT /shared/c",
        &[("x-amz-copy-source", "shared/b")],
        200,
    )
    .await;
    owners_are(["guest", "owner", "guest"]).await;
    it.check("owner-admin", "GET /shared/a", &[], 200).await;
    it.check("owner-plain", "GET /shared/a", &[], 403).await;
    it.check("owner", "GET /shared/c", &[], 403).await;

    set("BucketOwnerEnforced").await;
    owners_are(["owner"; 3]).await;
    it.check("owner", "GET /shared/c", &[], 200).await;
    it.check("guest", "PUT /shared/a", &full_control, 200).await;
    it.send("owner", "PUT /shared/a?acl", &full_control, "")
        .await
        .expect_error(400, "AccessControlListNotSupported");

    it.check("owner", "DELETE /shared?ownershipControls", &[], 204)
        .await;
    it.send("owner", "GET /shared?ownershipControls", &[], "")
        .await
        .expect_error(404, "OwnershipControlsNotFoundError");
    it.check(
        "guest",
        "PUT /shared/c?acl",
        &[("x-amz-acl", "bucket-owner-read")],
        200,
    )
    .await;
    owners_are(["owner", "owner", "guest"]).await;
    it.check("owner", "GET /shared/c", &[], 200).await;
    it.check("owner", "GET /shared/c?acl", &[], 403).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requesters_who_pay_must_say_so() {
    let it = Accounts::start().await;
    it.put_policy("shared", super::allow("*")).await.expect(204);
    let document = "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>";
    it.send("owner", "PUT /shared?requestPayment", &[], document)
        .await
        .expect(200);
    for (who, silent, agreeing) in [
        ("owner-plain", 200, 200),
        ("guest", 403, 200),
        ("anonymous", 403, 403),
    ] {
        it.check(who, "GET /shared", &[], silent).await;
        let answer = it
            .check(
                who,
                "GET /shared",
                &[("x-amz-request-payer", "requester")],
                agreeing,
            )
            .await;
        assert_eq!(
            answer.header("x-amz-request-charged"),
            (who == "guest").then_some("requester")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_appended_does_not_become_a_guests_to_read() {
    let accounts = Accounts::start().await;
    accounts.invite().await;
    accounts.check("guest", "PUT /shared/log", &[], 200).await;
    for (who, status) in [("owner", 403), ("guest-admin", 200)] {
        let from_start = [("x-amz-write-offset-bytes", "0")];
        accounts
            .send(who, "PUT /shared/log", &from_start, "line")
            .await
            .expect(status);
    }
}
