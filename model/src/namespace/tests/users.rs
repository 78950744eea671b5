//! Users and access keys.

use super::world::{World, key};
use crate::command::SessionCommand;
use crate::namespace::request::{Actor, Body};
use crate::namespace::rows::UserPolicy;
use crate::query::{Query, QueryResponse};
use crate::rejection::Rejection;
use crate::reply::Reply;

fn create(name: &str, access_key: &str) -> SessionCommand {
    SessionCommand::CreateUser {
        name: name.to_owned(),
        policy: UserPolicy::ReadWrite,
        access_key: access_key.to_owned(),
        sealed_secret: key(),
    }
}

#[test]
fn user_requests_succeed_until_its_settings_change() {
    let mut world = World::new();
    let Reply::User(user) = world.submit(create("alice", "AKIA1")) else {
        panic!()
    };
    let QueryResponse::AccessKey(Some((row, alice))) = world.query(&Query::AccessKey("AKIA1".to_owned()))
    else {
        panic!()
    };
    assert_eq!((row.user, alice.user, alice.name.as_str()), (user, user, "alice"));
    let mut finalize = world.finalize("key", 1, Body::Empty);
    finalize.actor = Actor {
        user,
        settings_version: alice.settings_version,
    };
    world.stored(SessionCommand::FinalizeObject(finalize.clone()));
    let delete = SessionCommand::DeleteAccessKey {
        access_key: "AKIA1".to_owned(),
    };
    world.done(delete.clone());
    assert_eq!(world.rejected(delete), Rejection::NoSuchAccessKey);
    assert_eq!(
        world.query(&Query::AccessKey("AKIA1".to_owned())),
        QueryResponse::AccessKey(None)
    );
    assert_eq!(
        world.rejected(SessionCommand::FinalizeObject(finalize)),
        Rejection::StaleSettings
    );
}

#[test]
fn names_and_access_keys_are_unique() {
    let mut world = World::new();
    let Reply::User(alice) = world.submit(create("alice", "AKIA1")) else {
        panic!()
    };
    assert_eq!(
        world.rejected(create("alice", "AKIA2")),
        Rejection::UserExists("alice".to_owned())
    );
    assert_eq!(
        world.rejected(create("bob", "AKIA1")),
        Rejection::UserExists("AKIA1".to_owned())
    );
    let Reply::User(bob) = world.submit(create("bob", "AKIA2")) else {
        panic!()
    };
    for (name, access_key) in [("", "AKIA3"), ("carol", "")] {
        assert!(matches!(
            world.rejected(create(name, access_key)),
            Rejection::Invalid(_)
        ));
    }
    let QueryResponse::Users(users) = world.query(&Query::Users) else {
        panic!()
    };
    assert_eq!(
        users.iter().map(|user| user.user).collect::<Vec<_>>(),
        [alice, bob]
    );
    let keys = vec![("AKIA1".to_owned(), alice), ("AKIA2".to_owned(), bob)];
    assert_eq!(world.query(&Query::AccessKeys), QueryResponse::AccessKeys(keys));
}
