//! IAM, and accounts as operators make them.

use super::Gateway;
use super::client::Client;
use ullage_model::namespace::identity::{AccountId, IdentityCommand};

/// Makes an account with the address `NAME@example.com`; answers it, and an S3 client of its root, whose access key is
/// the name and whose secret is [`SECRET`].
pub async fn account(gateway: &Gateway, name: &str) -> (AccountId, Client) {
    let command = IdentityCommand::CreateAccount {
        name: name.to_owned(),
        email: Some(format!("{name}@example.com")),
        key: gateway.store.new_access_key(name, SECRET),
    };
    assert!(gateway.store.has_identities().await.expect("a level"));
    let root = gateway.store.make_identity(command).await.expect("an account");
    (AccountId::of(root), Client::new(gateway.s3, "s3", name, SECRET))
}

pub const SECRET: &str = "a secret of an account";
