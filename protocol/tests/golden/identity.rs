//! IAM accounts and their entities.

use crate::{SESSION, check};
use bytes::Bytes;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::ids::{AccountId, KekId, UserId};
use ullage_model::namespace::identity::{
    AccountName, AccountRow, Change, Detail, Entity, EntityRow, IdentityCommand, IdentityQuery,
    IdentityResponse, KeyState, Kind, Link, Listing, NewKey, PolicyDetail, PolicyName, PolicyText,
    PolicyVersion, ProviderDetail, Rights, RoleDetail, UserDetail,
};
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::{UserPolicy, WrappedKey};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::{IdentityProblem, Rejection};
use ullage_model::reply::{IdentityReply, Reply};
use ullage_protocol::metad::QueryReply;

const ACCOUNT: AccountId = AccountId(3);
/// The seventh id in that account.
const ID: UserId = UserId(0x8000_0003_0000_0007);
const NOW: WallTime = WallTime(1_797_928_200_000);

fn account() -> AccountRow {
    AccountRow {
        account: ACCOUNT,
        name: "acme".into(),
        email: Some("a@example.com".into()),
        created: NOW,
    }
}

fn own_policy() -> PolicyName {
    PolicyName::Own {
        name: "p".into(),
        path: "/x/".into(),
    }
}

pub(crate) fn key() -> NewKey {
    let sealed_secret = WrappedKey {
        kek: KekId(5),
        bytes: Bytes::from_static(b"sealed"),
    };
    NewKey {
        access_key: "AKIA".into(),
        sealed_secret,
        now: NOW,
    }
}

fn entity(detail: Detail) -> EntityRow {
    EntityRow {
        revision: 4,
        description: "words".into(),
        tags: vec![("team".into(), "red".into())],
        inline: [("own".into(), "{}".into())].into(),
        attached: [own_policy()].into(),
        boundary: Some(PolicyName::Builtin("ReadOnlyAccess".into())),
        ..EntityRow::new(ID, "ann", NOW, detail)
    }
}

#[test]
fn rows() {
    assert_eq!(
        (AccountId::of(ID), ACCOUNT.root()),
        (ACCOUNT, UserId(0x8000_0003_0000_0000))
    );
    check("sample", &account());
    let keys = [(
        "AKIA".into(),
        KeyState {
            is_active: true,
            created: NOW,
        },
    )]
    .into();
    for detail in [
        Detail::User(UserDetail {
            keys,
            groups: [ID].into(),
        }),
        Detail::Role(RoleDetail {
            trust: "{}".into(),
            session_seconds_max: 7200,
        }),
        Detail::Group,
        Detail::Policy(PolicyDetail {
            last: 2,
            ..PolicyDetail::new("{}".into(), NOW)
        }),
        Detail::Provider(ProviderDetail {
            client_ids: ["store".into()].into(),
            thumbprints: vec!["ff".into()],
        }),
    ] {
        let row = entity(detail);
        check(&row.kind().to_string(), &row);
    }
}

#[test]
fn commands() {
    let actor = Actor {
        user: ACCOUNT.root(),
        settings_version: 9,
    };
    let change = |change| IdentityCommand::Change {
        actor,
        entity: ID,
        revision: 4,
        change,
    };
    let version = PolicyVersion {
        document: "{}".into(),
        created: NOW,
    };
    for (name, command) in [
        (
            "create-account",
            IdentityCommand::CreateAccount {
                name: "acme".into(),
                email: account().email,
                key: key(),
            },
        ),
        ("delete-account", IdentityCommand::DeleteAccount(ACCOUNT)),
        (
            "replace-root-key",
            IdentityCommand::ReplaceRootKey(ACCOUNT, key()),
        ),
        (
            "create-user",
            IdentityCommand::CreateUser {
                account: ACCOUNT,
                name: "ann".into(),
                policy: UserPolicy::ReadOnly,
                key: key(),
            },
        ),
        ("create", IdentityCommand::Create(actor, entity(Detail::Group))),
        (
            "rename",
            change(Change::Rename {
                name: "bob".into(),
                path: "/x/".into(),
            }),
        ),
        (
            "put-inline",
            change(Change::PutInline {
                name: "own".into(),
                document: "{}".into(),
            }),
        ),
        ("detach", change(Change::Detach(own_policy()))),
        (
            "set-key-active",
            change(Change::SetKeyActive("AKIA".into(), true)),
        ),
        (
            "update-role",
            change(Change::UpdateRole {
                description: None,
                session_seconds_max: Some(7200),
            }),
        ),
        (
            "add-version",
            change(Change::AddVersion {
                version,
                as_default: true,
            }),
        ),
        (
            "set-thumbprints",
            change(Change::SetThumbprints(vec!["ff".into()])),
        ),
    ] {
        let command = SessionCommand::Identity(Box::new(command));
        check(
            &format!("identity-{name}"),
            &Command::InSession {
                session: SESSION,
                sequence: 1,
                command,
            },
        );
    }
    check(
        "identity-made",
        &Reply::Identity(Box::new(IdentityReply::Created(ID))),
    );
    check(
        "identity-version",
        &Reply::Identity(Box::new(IdentityReply::Version(2))),
    );
    check(
        "identity-quota",
        &Reply::Refused(Rejection::Identity(IdentityProblem::Quota("tags".into(), 50))),
    );
}

#[test]
fn queries() {
    let rights = Box::new(Rights {
        policies: vec![PolicyText::Document("{}".into())],
        boundary: Some(PolicyText::Builtin("ReadOnlyAccess".into())),
        session: vec![PolicyText::Gone],
        ..Rights::of_first_root()
    });
    let found = Entity {
        attached_to: 2,
        boundary_of: 1,
        ..entity(Detail::Group).into()
    };
    let from = Bytes::from_static(b"ann");
    let list = IdentityQuery::List {
        account: ACCOUNT,
        listing: Listing::Linked(Link::Member(ID)),
        path_prefix: "/".into(),
        from: from.clone(),
        limit: 100,
    };
    for (name, query, response) in [
        (
            "accounts",
            IdentityQuery::Accounts(Some(AccountName::Name("acme".into()))),
            IdentityResponse::Accounts(vec![account()]),
        ),
        (
            "signer",
            IdentityQuery::Signer("AKIA".into()),
            IdentityResponse::Signer(Some((key().sealed_secret, rights.clone()))),
        ),
        (
            "rights",
            IdentityQuery::Rights(ID, vec![own_policy()]),
            IdentityResponse::Rights(Some(rights)),
        ),
        (
            "named",
            IdentityQuery::Named(ACCOUNT, Kind::Provider, "ann".into()),
            IdentityResponse::Entity(None),
        ),
        (
            "by-id",
            IdentityQuery::ById(ID),
            IdentityResponse::Entity(Some(Box::new(found.clone()))),
        ),
        ("list", list, IdentityResponse::Page(vec![found], Some(from))),
        (
            "count",
            IdentityQuery::Count(ACCOUNT, Link::Uses(own_policy())),
            IdentityResponse::Count(2),
        ),
    ] {
        let (name, response) = (
            format!("identity-{name}"),
            QueryResponse::Identity(Box::new(response)),
        );
        check(&name, &Query::Identity(query));
        check(
            &name,
            &QueryReply {
                index: 70_000,
                response,
            },
        );
    }
}

#[test]
fn atomic_updates_and_name_holders() {
    use ullage_model::admin::AdminCommand;
    use ullage_model::namespace::identity::{EntityUpdate, NameHolder, NamesInPolicy, PolicyOwner};

    let command = SessionCommand::Admin(Box::new(AdminCommand::UpdateEntity(Box::new(EntityUpdate {
        entity: ID,
        changes: vec![Change::Detach(own_policy())],
        policy: Some(UserPolicy::ReadOnly),
        secrets: vec![key()],
    }))));
    assert_eq!(command.level(), 8);
    check("update-entity", &command);
    let names = NamesInPolicy::new(
        PolicyOwner::Role(ID),
        "{}",
        vec![(ACCOUNT, Kind::User, "ann".into())],
    );
    let query = Query::Identity(IdentityQuery::NameHolders(Box::new(names)));
    check("name-holders", &query);
    let holders = vec![NameHolder::None, NameHolder::Original(ID), NameHolder::Later];
    let response = QueryResponse::Identity(Box::new(IdentityResponse::NameHolders(Some(holders))));
    check(
        "name-holders",
        &QueryReply {
            index: 70_000,
            response,
        },
    );
}
