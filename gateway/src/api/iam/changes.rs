//! Actions that create, change and delete entities. Condition keys are derived from the change itself, never
//! from parameters that the action ignores.

use super::arn::{Arn, arn};
use super::call::{Call, with_request_tags};
use super::error::{IamError, Result};
use super::parameters::{Parameters, must};
use super::views::{self, element};
use std::ops::RangeInclusive;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::{
    AdminRights, Change, Detail, EntityRow, IdentityCommand, KeyState, Kind, PolicyDetail, PolicyVersion,
    ProviderDetail, RoleDetail, UserDetail,
};
use ullage_model::namespace::rows::ROOT_USER;
use ullage_model::reply::IdentityReply;
use ullage_s3_policy::PolicyKind;

/// The valid range of a role's maximum session duration. The minimum is also the default.
const SESSION_SECONDS: RangeInclusive<u32> = 3600..=43_200;

/// The change that an action requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    Delete,
    Rename,
    Tag,
    Untag,
    PutInline,
    DeleteInline,
    Attach,
    Detach,
    PutBoundary,
    DeleteBoundary,
    AddMember,
    RemoveMember,
    AddKey,
    SetKeyStatus,
    DeleteKey,
    SetTrust,
    UpdateRole,
    Describe,
    AddVersion,
    SetDefaultVersion,
    DeleteVersion,
    AddClientId,
    RemoveClientId,
    SetThumbprints,
}

pub(super) async fn create(call: &Call<'_>, kind: Kind) -> Result<String> {
    let mut row = new_entity(call, kind)?;
    let facts = with_request_tags(call.facts(), &row.tags);
    let facts = call.with_policy(facts, "iam:PermissionsBoundary", row.boundary.as_ref());
    let resource = Arn::of(&row).to_string();
    call.authorize(&resource, &facts)?;
    if !row.tags.is_empty() {
        call.authorize_action(&format!("Tag{}", element(kind)), &resource, &facts)?;
    }
    row.id = call
        .store
        .create_identity(IdentityCommand::Create(call.user.actor(), row.clone()))
        .await?;
    Ok(call.response(|xml| {
        if kind == Kind::Provider {
            xml.text("OpenIDConnectProviderArn", &resource);
            views::tags(xml, &row.tags);
        } else {
            views::wrapped(xml, &row.into());
        }
    }))
}

/// Builds the entity from the request. Its ID is a placeholder that only identifies the account.
fn new_entity(call: &Call<'_>, kind: Kind) -> Result<EntityRow> {
    let parameters = &call.parameters;
    let (name, path) = match kind {
        Kind::Provider => (provider_name(parameters)?, None),
        _ => (
            parameters.entity_name(&format!("{}Name", element(kind)), kind)?,
            parameters.path("Path")?,
        ),
    };
    let detail = match kind {
        Kind::User => Detail::User(UserDetail::default()),
        Kind::Group => Detail::Group,
        Kind::Role => Detail::Role(RoleDetail {
            trust: parameters.document("AssumeRolePolicyDocument", PolicyKind::Trust)?,
            session_seconds_max: parameters
                .number("MaxSessionDuration", SESSION_SECONDS)?
                .unwrap_or(*SESSION_SECONDS.start()),
        }),
        Kind::Policy => Detail::Policy(PolicyDetail::new(
            parameters.document("PolicyDocument", PolicyKind::Identity)?,
            call.now,
        )),
        Kind::Provider => Detail::Provider(ProviderDetail {
            client_ids: parameters.list("ClientIDList", "").into_iter().collect(),
            thumbprints: thumbprints(parameters)?,
        }),
    };
    let mut row = EntityRow::new(call.user.account().root(), name, call.now, detail);
    row.path = path.unwrap_or("/").to_owned();
    if kind != Kind::Group {
        row.tags = parameters.tags()?;
    }
    if matches!(kind, Kind::Role | Kind::Policy) {
        row.description = parameters.description()?.unwrap_or_default();
    }
    if matches!(kind, Kind::Role | Kind::User) && parameters.get("PermissionsBoundary").is_some() {
        row.boundary = Some(call.policy_parameter("PermissionsBoundary")?);
    }
    Ok(row)
}

/// Returns the provider's URL without its scheme. The URL is never fetched; it only identifies one of the
/// issuers that the operator may allow.
fn provider_name(parameters: &Parameters) -> Result<&str> {
    let url = parameters.text("Url", 1..=255)?.unwrap_or_default();
    let name = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    name.filter(|name| {
        !name.is_empty()
            && name
                .bytes()
                .all(|it| it.is_ascii_graphic() && !b"?#*".contains(&it))
    })
    .ok_or_else(|| {
        must(
            "Url",
            "be an issuer URL without a query, such as https://id.example.com",
        )
    })
}

fn thumbprints(parameters: &Parameters) -> Result<Vec<String>> {
    let all = parameters.list("ThumbprintList", "");
    if all
        .iter()
        .all(|it| it.len() == 40 && it.bytes().all(|byte| byte.is_ascii_alphanumeric()))
    {
        return Ok(all);
    }
    Err(must(
        "ThumbprintList",
        "contain only values of 40 hexadecimal digits",
    ))
}

pub(super) async fn change(call: &Call<'_>, kind: Kind, edit: Edit) -> Result<String> {
    let mut row = call.target(kind).await?.row;
    if Arn::of(&row).account.is_none() {
        return Err(IamError::denied(
            "A built-in policy cannot be changed: create your own policy instead.",
        ));
    }
    if row.id == ROOT_USER {
        return Err(IamError::invalid(
            "The root keys are configured in the gateway settings and cannot be changed through IAM. Specify a user with UserName.",
        ));
    }
    let (access_key, secret) = if edit == Edit::AddKey {
        call.generate_keys("AKIA")
    } else {
        Default::default()
    };
    let change = requested_change(call, &row, edit, (&access_key, &secret))?;
    authorize(call, &row, &change)?;
    if change.is_denied_on_operator(call.user.row.user, row.id)
        && call.store.admin_rights(row.id).await? != AdminRights::None
    {
        return Err(IamError::denied(format!(
            "User {} has admin rights, so {} is denied whatever your policies allow. Use the root keys, or revoke those rights first.",
            row.name, call.action
        )));
    }
    let (entity, revision) = match change {
        Change::Join(_) | Change::Leave(_) => member(call).await?,
        _ => (row.id, row.revision),
    };
    let command = IdentityCommand::Change {
        actor: call.user.actor(),
        entity,
        revision,
        change: change.clone(),
    };
    let reply = call.store.change_identities(command).await?;
    Ok(call.response(|xml| match (change, reply) {
        (Change::AddKey(key), _) => {
            xml.open("AccessKey");
            let state = KeyState {
                is_active: true,
                created: key.now,
            };
            views::access_key(xml, &row, call.created_key.get_or_init(|| access_key), state);
            xml.text("SecretAccessKey", &secret);
            xml.close("AccessKey");
        }
        (Change::AddVersion { version, as_default }, IdentityReply::Version(number)) => {
            xml.open("PolicyVersion");
            views::version(xml, number, &version, as_default);
            xml.close("PolicyVersion");
        }
        (Change::UpdateRole { description, .. }, _) if edit == Edit::Describe => {
            row.description = description.unwrap_or_default();
            views::wrapped(xml, &row.into());
        }
        _ => {}
    }))
}

/// Returns the ID and revision of the user that joins or leaves a group. Membership changes are authorized on
/// the group but stored with the user.
async fn member(call: &Call<'_>) -> Result<(UserId, u64)> {
    let name = call.parameters.required("UserName")?;
    let user = call.store.entity(call.user.account(), Kind::User, name).await?;
    let user = user.ok_or_else(|| IamError::missing(format!("user with name {name}")))?;
    Ok((user.row.id, user.row.revision))
}

fn requested_change(
    call: &Call<'_>,
    row: &EntityRow,
    edit: Edit,
    (access_key, secret): (&str, &str),
) -> Result<Change> {
    let parameters = &call.parameters;
    let text = |name: &str| parameters.required(name).map(str::to_owned);
    let document = || parameters.document("PolicyDocument", PolicyKind::Identity);
    Ok(match edit {
        Edit::Delete => Change::Delete,
        Edit::Rename => {
            let parameter = format!("New{}Name", element(row.kind()));
            let name = parameters
                .get(&parameter)
                .map(|_| parameters.entity_name(&parameter, row.kind()));
            Change::Rename {
                name: name.transpose()?.unwrap_or(&row.name).to_owned(),
                path: parameters.path("NewPath")?.unwrap_or(&row.path).to_owned(),
            }
        }
        Edit::Tag => Change::Tag(parameters.tags()?),
        Edit::Untag => Change::Untag(parameters.list("TagKeys", "")),
        Edit::PutInline => Change::PutInline {
            name: parameters.name("PolicyName", 1..=128)?.to_owned(),
            document: document()?,
        },
        Edit::DeleteInline => Change::DeleteInline(text("PolicyName")?),
        Edit::Attach => Change::Attach(call.policy_parameter("PolicyArn")?),
        Edit::Detach => Change::Detach(call.policy_parameter("PolicyArn")?),
        Edit::PutBoundary => Change::SetBoundary(Some(call.policy_parameter("PermissionsBoundary")?)),
        Edit::DeleteBoundary => Change::SetBoundary(None),
        Edit::AddMember => Change::Join(row.id),
        Edit::RemoveMember => Change::Leave(row.id),
        Edit::AddKey => Change::AddKey(call.store.new_access_key(access_key, secret)),
        Edit::SetKeyStatus => {
            let status = parameters
                .choice("Status", &["Active", "Inactive"])?
                .ok_or_else(|| must("Status", "be specified"))?;
            Change::SetKeyActive(text("AccessKeyId")?, status == "Active")
        }
        Edit::DeleteKey => Change::DeleteKey(text("AccessKeyId")?),
        Edit::SetTrust => Change::SetTrust(parameters.document("PolicyDocument", PolicyKind::Trust)?),
        Edit::UpdateRole => Change::UpdateRole {
            description: parameters.description()?,
            session_seconds_max: parameters.number("MaxSessionDuration", SESSION_SECONDS)?,
        },
        Edit::Describe => Change::UpdateRole {
            description: Some(
                parameters
                    .description()?
                    .ok_or_else(|| must("Description", "be specified"))?,
            ),
            session_seconds_max: None,
        },
        Edit::AddVersion => Change::AddVersion {
            version: PolicyVersion {
                document: document()?,
                created: call.now,
            },
            as_default: parameters.flag("SetAsDefault")?,
        },
        Edit::SetDefaultVersion => Change::SetDefaultVersion(parameters.version()?),
        Edit::DeleteVersion => Change::DeleteVersion(parameters.version()?),
        Edit::AddClientId => Change::AddClientId(text("ClientID")?),
        Edit::RemoveClientId => Change::RemoveClientId(text("ClientID")?),
        Edit::SetThumbprints => Change::SetThumbprints(thumbprints(parameters)?),
    })
}

fn authorize(call: &Call<'_>, row: &EntityRow, change: &Change) -> Result<()> {
    let facts = call.facts();
    let facts = match change {
        Change::Tag(tags) => with_request_tags(facts, tags),
        Change::Untag(keys) => facts.with_all("aws:TagKeys", keys.clone()),
        Change::Attach(policy) | Change::Detach(policy) => {
            call.with_policy(facts, "iam:PolicyARN", Some(policy))
        }
        // The condition key is the new boundary, not the current one.
        Change::SetBoundary(policy) => call.with_policy(facts, "iam:PermissionsBoundary", policy.as_ref()),
        Change::Rename { name, path } => {
            let renamed = EntityRow {
                name: name.clone(),
                path: path.clone(),
                ..row.clone()
            };
            if arn(&renamed) != arn(row) {
                call.authorize_on(&renamed, facts.clone())?;
            }
            facts
        }
        _ => facts,
    };
    call.authorize_on(row, facts)
}
