//! Owners and access control lists.

use crate::check;
use crate::namespace::{VERSION, version};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::ids::{AccountId, BucketId, UserId, VersionName};
use ullage_model::namespace::grants::{
    AccountBlockRow, BucketGrantsRow, GrantsCommand, GrantsQuery, GrantsResponse, NewBucket, SetObjectGrants,
};
use ullage_model::namespace::request::{Actor, BucketRef, ObservedVersion};
use ullage_model::namespace::rows::{
    BucketAccess, Content, Grant, Grantee, Permission, PublicAccessBlock, VersionEntry,
};
use ullage_model::query::{Query, QueryResponse};
use ullage_protocol::metad::QueryReply;

const ACCOUNT: AccountId = AccountId(7);
const GRANTS: [Grant; 6] = [
    (Grantee::Owner, Permission::FullControl),
    (Grantee::BucketOwner, Permission::WriteAcp),
    (Grantee::Id(UserId(9)), Permission::ReadAcp),
    (Grantee::AllUsers, Permission::Read),
    (Grantee::AuthenticatedUsers, Permission::Read),
    (Grantee::LogDelivery, Permission::Write),
];
const BLOCK: PublicAccessBlock = PublicAccessBlock {
    block_public_acls: true,
    ignore_public_acls: false,
    block_public_policy: true,
    restrict_public_buckets: false,
};

fn bucket_grants() -> BucketGrantsRow {
    BucketGrantsRow {
        list: Some(GRANTS.to_vec()),
        without_ownership_controls: true,
        policy_accounts: vec![ACCOUNT],
    }
}

#[test]
fn rows() {
    check("bucket-grants", &bucket_grants());
    check("account-block", &AccountBlockRow { block: BLOCK });
    let mut row = version(Content::Empty);
    row.metadata.set_grants(Some(ACCOUNT), &GRANTS);
    check("version-with-grants", &VersionEntry::Object(Box::new(row)));
}

#[test]
fn commands() {
    let actor = Actor {
        user: UserId(3),
        settings_version: 4,
    };
    let bucket = BucketRef {
        bucket: BucketId(5),
        settings_version: 6,
    };
    let access = BucketAccess::default();
    let check = |name, command| check(name, &SessionCommand::Grants(Box::new(command)));
    let new = NewBucket {
        actor,
        name: "vault".to_owned(),
        region: "eu".to_owned(),
        now: WallTime(8),
        access,
        grants: bucket_grants(),
        tags: Some("<Tagging/>".to_owned()),
        object_lock: true,
    };
    check("create-bucket-with-settings", GrantsCommand::CreateBucket(new));
    check(
        "set-bucket-grants",
        GrantsCommand::SetBucket {
            actor,
            bucket,
            access,
            grants: bucket_grants(),
        },
    );
    check(
        "set-bucket-policy",
        GrantsCommand::SetPolicy {
            actor,
            bucket,
            text: "{}".to_owned(),
            accounts: vec![ACCOUNT],
        },
    );
    let seen = ObservedVersion {
        version: VERSION,
        tags: Vec::new(),
    };
    let change = SetObjectGrants {
        actor,
        bucket,
        key: "k".to_owned(),
        version: Some(VersionName::Null),
        stored_for: Some(ACCOUNT),
        seen: Some((seen, GRANTS[..1].to_vec())),
        grants: GRANTS.to_vec(),
    };
    check("set-object-grants", GrantsCommand::SetObject(change));
    check(
        "set-account-block",
        GrantsCommand::SetAccountBlock {
            actor,
            account: ACCOUNT,
            block: Some(BLOCK),
        },
    );
}

#[test]
fn queries() {
    let buckets = GrantsQuery::Buckets {
        account: ACCOUNT,
        prefix: "a".to_owned(),
        after: Some("ab".to_owned()),
        limit: 3,
    };
    let owners = GrantsQuery::Owners(BucketId(5), vec![("k".to_owned(), VersionName::Null)]);
    for (name, query, response) in [
        (
            "buckets-of-account",
            buckets,
            GrantsResponse::Buckets(Vec::new(), true),
        ),
        (
            "object-owners",
            owners,
            GrantsResponse::Owners(vec![Some(ACCOUNT)]),
        ),
        (
            "has-user",
            GrantsQuery::HasUser(UserId(9)),
            GrantsResponse::HasUser(true),
        ),
        (
            "account-block",
            GrantsQuery::AccountBlock(ACCOUNT),
            GrantsResponse::AccountBlock(Some(BLOCK)),
        ),
    ] {
        check(name, &Query::Grants(query));
        check(
            name,
            &QueryReply {
                response: QueryResponse::Grants(Box::new(response)),
                index: 9,
            },
        );
    }
}
