//! Actions that return information about one entity.

use super::arn::Arn;
use super::call::Call;
use super::error::{IamError, Result};
use super::listings::{self, Paging, paged};
use super::views::{self, element};
use std::collections::BTreeMap;
use ullage_gateway_core::data::settings::BuiltinPolicy;
use ullage_model::namespace::identity::{
    Detail, Entity, EntityRow, Kind, Link, Listing, OPERATOR_POLICY, PolicyVersion,
};
use ullage_model::namespace::rows::UserPolicy;

/// The part of the entity that is requested.
#[derive(Clone, Copy, Debug)]
pub(super) enum Aspect {
    Itself,
    Tags,
    Inline,
    InlineNames,
    Attached,
    Keys,
    Groups,
    Version,
    Versions,
    /// The entities that use a policy.
    Holders,
    /// No user has a login profile.
    LoginProfile,
    /// An always empty list with this element name.
    EmptyList(&'static str),
}

pub(super) async fn read(call: &Call<'_>, kind: Kind, aspect: Aspect) -> Result<String> {
    let entity = call.target(kind).await?;
    let row = &entity.row;
    call.authorize_on(row, call.facts())?;
    match aspect {
        Aspect::Itself if kind == Kind::Group => group(call, &entity).await,
        Aspect::Itself if kind == Kind::Provider => Ok(call.response(|xml| views::entity(xml, &entity))),
        Aspect::Itself => Ok(call.response(|xml| views::wrapped(xml, &entity))),
        Aspect::Tags => paged(
            call,
            "Tags",
            row.tags.iter().map(|tag| (tag.0.clone(), tag)),
            views::tag,
        ),
        Aspect::Inline => inline_policy(call, &entity),
        Aspect::InlineNames => {
            let names = inline(&entity).into_keys().map(|name| (name.clone(), name));
            paged(call, "PolicyNames", names, |xml, name| xml.content(&name))
        }
        Aspect::Attached => attached(call, row),
        Aspect::Keys => {
            let keys = row.keys().map(|key| (key.0.clone(), key));
            paged(call, "AccessKeyMetadata", keys, |xml, (key, state)| {
                views::access_key(xml, row, key, *state)
            })
        }
        Aspect::Groups => groups(call, row).await,
        Aspect::Version => version(call, row),
        Aspect::Versions => {
            // Newest first.
            let all = versions(row).into_iter().map(|it| (format!("{:08x}", !it.0), it));
            paged(call, "Versions", all, |xml, (number, it, is_default)| {
                views::version(xml, number, it, is_default)
            })
        }
        Aspect::Holders => holders(call, row).await,
        Aspect::LoginProfile => Err(IamError::missing(format!("login profile for user {}", row.name))),
        Aspect::EmptyList(name) => Ok(listings::empty(call, name)),
    }
}

async fn group(call: &Call<'_>, group: &Entity) -> Result<String> {
    let members = Paging::of(call)?
        .entities(call, Listing::Linked(Link::Member(group.row.id)), &|_| true)
        .await?;
    Ok(call.response(|xml| {
        views::wrapped(xml, group);
        listings::write_page(xml, "Users", &members);
    }))
}

async fn groups(call: &Call<'_>, user: &EntityRow) -> Result<String> {
    let (ids, mut found) = (Vec::from_iter(user.groups()), Vec::new());
    for id in ids {
        found.extend(call.store.entity_by_id(id).await?);
    }
    paged(
        call,
        "Groups",
        found.iter().map(|it| (it.row.name.clone(), &**it)),
        views::entity,
    )
}

/// Returns the entity's inline policies, including the one that an operator assigned.
fn inline(entity: &Entity) -> BTreeMap<String, String> {
    let like = |name| BuiltinPolicy::named(name).map(BuiltinPolicy::document);
    let by_operator = match &entity.operator_policy {
        UserPolicy::ReadWrite => like("AmazonS3FullAccess"),
        UserPolicy::ReadOnly => like("AmazonS3ReadOnlyAccess"),
        UserPolicy::None => None,
        UserPolicy::Document(text) => Some(text.clone()),
    };
    let mut all = entity.row.inline.clone();
    all.extend(by_operator.map(|text| (OPERATOR_POLICY.to_owned(), text)));
    all
}

fn inline_policy(call: &Call<'_>, entity: &Entity) -> Result<String> {
    let name = call.parameters.required("PolicyName")?;
    let document = inline(entity)
        .remove(name)
        .ok_or_else(|| IamError::missing(format!("inline policy {name}")))?;
    Ok(call.response(|xml| {
        xml.text(&format!("{}Name", element(entity.row.kind())), &entity.row.name);
        xml.text("PolicyName", name);
        views::document(xml, "PolicyDocument", &document);
    }))
}

fn attached(call: &Call<'_>, row: &EntityRow) -> Result<String> {
    let path_prefix = Paging::of(call)?.path_prefix;
    let all = row
        .attached
        .iter()
        .map(|policy| Arn::of_policy(row.account(), policy));
    let wanted = all.filter(|arn| arn.path.starts_with(path_prefix));
    let keyed = wanted.map(|arn| (format!("{} {}", arn.name, arn.account.is_some()), arn));
    paged(call, "AttachedPolicies", keyed, |xml, arn| {
        xml.text("PolicyName", arn.name);
        xml.text("PolicyArn", &arn.to_string());
    })
}

/// Returns the versions of a managed policy, each with its number and whether it is the default.
fn versions(row: &EntityRow) -> Vec<(u32, &PolicyVersion, bool)> {
    let Detail::Policy(policy) = &row.detail else {
        return Vec::new();
    };
    policy
        .versions
        .iter()
        .map(|(number, version)| (*number, version, *number == policy.default))
        .collect()
}

fn version(call: &Call<'_>, row: &EntityRow) -> Result<String> {
    let number = call.parameters.version()?;
    let found = versions(row).into_iter().find(|it| it.0 == number);
    let (_, version, is_default) =
        found.ok_or_else(|| IamError::missing(format!("policy version v{number}")))?;
    Ok(call.response(|xml| {
        xml.open("PolicyVersion");
        views::document(xml, "Document", &version.document);
        views::version(xml, number, version, is_default);
        xml.close("PolicyVersion");
    }))
}

async fn holders(call: &Call<'_>, policy: &EntityRow) -> Result<String> {
    let kinds = ["User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy"];
    let only = call.parameters.choice("EntityFilter", &kinds)?;
    let link = listings::usage(call)?.unwrap_or(Link::Uses)(Arn::of(policy).policy_in(call.user.account())?);
    let is_wanted = |it: &Entity| only.is_none_or(|only| only == element(it.row.kind()));
    let (mut found, next) = Paging::of(call)?
        .entities(call, Listing::Linked(link), &is_wanted)
        .await?;
    // An entity may have the policy both attached and as its boundary.
    found.sort_by_key(|it| it.row.id);
    found.dedup_by_key(|it| it.row.id);
    Ok(call.response(|xml| {
        for kind in [Kind::Group, Kind::User, Kind::Role] {
            let rows = found.iter().map(|it| &it.row).filter(|row| row.kind() == kind);
            views::members(
                xml,
                &format!("Policy{}s", element(kind)),
                rows,
                views::name_and_id,
            );
        }
        views::marker(xml, next.as_deref());
    }))
}
