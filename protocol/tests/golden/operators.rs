//! The layouts of admin rights and of users' creation dates.

use crate::check;
use ullage_model::admin::AdminCommand;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::{
    AdminRights, IdentityQuery, IdentityResponse, SetAdminRights, UserCreatedRow,
};
use ullage_model::namespace::rows::UserPolicy;
use ullage_model::query::{Query, QueryResponse};
use ullage_protocol::metad::QueryReply;

const NOW: WallTime = WallTime(1_797_928_200_000);

#[test]
fn rows_commands_and_queries() {
    let user = UserId(3);
    let rights = AdminRights::ReadOnly;
    check("read-only", &rights);
    check("full", &AdminRights::Full);
    check("sample", &UserCreatedRow(NOW));
    let set = AdminCommand::SetAdminRights(SetAdminRights {
        caller: UserId(2),
        user,
        settings_version: 300,
        rights,
    });
    let create = SessionCommand::CreateDatedUser {
        name: "olga".to_owned(),
        policy: UserPolicy::None,
        key: crate::identity::key(),
    };
    for (name, command) in [
        ("set-admin-rights", SessionCommand::Admin(Box::new(set))),
        ("create-dated-user", create),
    ] {
        assert_eq!(command.level(), 8);
        check(name, &command);
    }
    for (name, query, response) in [
        (
            "admin-rights",
            IdentityQuery::AdminRights(user),
            IdentityResponse::AdminRights(rights),
        ),
        (
            "operators",
            IdentityQuery::Operators,
            IdentityResponse::Operators([(user, rights)].into()),
        ),
        (
            "first-date",
            IdentityQuery::FirstDate,
            IdentityResponse::FirstDate(Some(NOW)),
        ),
    ] {
        let query = Query::Identity(query);
        check(name, &query);
        let response = QueryResponse::Identity(Box::new(response));
        check(
            name,
            &QueryReply {
                index: 70_000,
                response,
            },
        );
    }
}
