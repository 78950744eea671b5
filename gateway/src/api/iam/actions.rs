//! The actions that are offered, and what each is. One needs the permission of its name: `iam:CreateUser`.

use self::Work::{Change, Create, List, Read, Session};
use super::changes::Edit;
use super::listings::Listed;
use super::reads::Aspect;
use super::sts::Grant;
use ullage_model::namespace::identity::Kind::{self, Group, Policy, Provider, Role, User};

/// What an action does.
#[derive(Clone, Copy, Debug)]
pub(super) enum Work {
    /// Makes an entity.
    Create(Kind),
    /// Changes or deletes the entity that the request names.
    Change(Kind, Edit),
    /// Tells of that entity.
    Read(Kind, Aspect),
    /// Lists what the account has.
    List(Listed),
    /// Makes temporary credentials for whoever signed.
    Session(Grant),
    /// Makes them for the holder of an ID token, who does not sign.
    WebIdentity,
    /// Tells who signed.
    CallerIdentity,
}

/// The action of this name.
pub(super) fn named(name: &str) -> Option<(&'static str, Work)> {
    ACTIONS.iter().copied().find(|(known, _)| *known == name)
}

#[rustfmt::skip]
const ACTIONS: &[(&str, Work)] = &[
    ("GetCallerIdentity", Work::CallerIdentity),
    ("GetSessionToken", Session(Grant::Own)),
    ("GetFederationToken", Session(Grant::Federated)),
    ("AssumeRole", Session(Grant::Role)),
    ("AssumeRoleWithWebIdentity", Work::WebIdentity),

    ("CreateUser", Create(User)),
    ("ListUsers", List(Listed::Entities(User))),
    ("GetUser", Read(User, Aspect::Itself)),
    ("DeleteUser", Change(User, Edit::Delete)),
    ("UpdateUser", Change(User, Edit::Rename)),
    ("CreateAccessKey", Change(User, Edit::AddKey)),
    ("UpdateAccessKey", Change(User, Edit::SetKeyStatus)),
    ("DeleteAccessKey", Change(User, Edit::DeleteKey)),
    ("ListAccessKeys", Read(User, Aspect::Keys)),
    ("ListGroupsForUser", Read(User, Aspect::Groups)),
    ("TagUser", Change(User, Edit::Tag)),
    ("UntagUser", Change(User, Edit::Untag)),
    ("ListUserTags", Read(User, Aspect::Tags)),
    ("PutUserPolicy", Change(User, Edit::PutInline)),
    ("DeleteUserPolicy", Change(User, Edit::DeleteInline)),
    ("GetUserPolicy", Read(User, Aspect::Inline)),
    ("ListUserPolicies", Read(User, Aspect::InlineNames)),
    ("AttachUserPolicy", Change(User, Edit::Attach)),
    ("DetachUserPolicy", Change(User, Edit::Detach)),
    ("ListAttachedUserPolicies", Read(User, Aspect::Attached)),
    ("PutUserPermissionsBoundary", Change(User, Edit::PutBoundary)),
    ("DeleteUserPermissionsBoundary", Change(User, Edit::DeleteBoundary)),

    ("CreateGroup", Create(Group)),
    ("ListGroups", List(Listed::Entities(Group))),
    ("GetGroup", Read(Group, Aspect::Itself)),
    ("DeleteGroup", Change(Group, Edit::Delete)),
    ("UpdateGroup", Change(Group, Edit::Rename)),
    ("AddUserToGroup", Change(Group, Edit::AddMember)),
    ("RemoveUserFromGroup", Change(Group, Edit::RemoveMember)),
    ("PutGroupPolicy", Change(Group, Edit::PutInline)),
    ("DeleteGroupPolicy", Change(Group, Edit::DeleteInline)),
    ("GetGroupPolicy", Read(Group, Aspect::Inline)),
    ("ListGroupPolicies", Read(Group, Aspect::InlineNames)),
    ("AttachGroupPolicy", Change(Group, Edit::Attach)),
    ("DetachGroupPolicy", Change(Group, Edit::Detach)),
    ("ListAttachedGroupPolicies", Read(Group, Aspect::Attached)),

    ("CreateRole", Create(Role)),
    ("ListRoles", List(Listed::Entities(Role))),
    ("GetRole", Read(Role, Aspect::Itself)),
    ("DeleteRole", Change(Role, Edit::Delete)),
    ("UpdateRole", Change(Role, Edit::UpdateRole)),
    ("UpdateRoleDescription", Change(Role, Edit::Describe)),
    ("UpdateAssumeRolePolicy", Change(Role, Edit::SetTrust)),
    ("TagRole", Change(Role, Edit::Tag)),
    ("UntagRole", Change(Role, Edit::Untag)),
    ("ListRoleTags", Read(Role, Aspect::Tags)),
    ("PutRolePolicy", Change(Role, Edit::PutInline)),
    ("DeleteRolePolicy", Change(Role, Edit::DeleteInline)),
    ("GetRolePolicy", Read(Role, Aspect::Inline)),
    ("ListRolePolicies", Read(Role, Aspect::InlineNames)),
    ("AttachRolePolicy", Change(Role, Edit::Attach)),
    ("DetachRolePolicy", Change(Role, Edit::Detach)),
    ("ListAttachedRolePolicies", Read(Role, Aspect::Attached)),
    ("PutRolePermissionsBoundary", Change(Role, Edit::PutBoundary)),
    ("DeleteRolePermissionsBoundary", Change(Role, Edit::DeleteBoundary)),

    ("CreatePolicy", Create(Policy)),
    ("ListPolicies", List(Listed::Policies)),
    ("GetPolicy", Read(Policy, Aspect::Itself)),
    ("DeletePolicy", Change(Policy, Edit::Delete)),
    ("CreatePolicyVersion", Change(Policy, Edit::AddVersion)),
    ("SetDefaultPolicyVersion", Change(Policy, Edit::SetDefaultVersion)),
    ("DeletePolicyVersion", Change(Policy, Edit::DeleteVersion)),
    ("GetPolicyVersion", Read(Policy, Aspect::Version)),
    ("ListPolicyVersions", Read(Policy, Aspect::Versions)),
    ("ListEntitiesForPolicy", Read(Policy, Aspect::Holders)),
    ("TagPolicy", Change(Policy, Edit::Tag)),
    ("UntagPolicy", Change(Policy, Edit::Untag)),
    ("ListPolicyTags", Read(Policy, Aspect::Tags)),

    ("CreateOpenIDConnectProvider", Create(Provider)),
    ("ListOpenIDConnectProviders", List(Listed::Providers)),
    ("GetOpenIDConnectProvider", Read(Provider, Aspect::Itself)),
    ("DeleteOpenIDConnectProvider", Change(Provider, Edit::Delete)),
    ("AddClientIDToOpenIDConnectProvider", Change(Provider, Edit::AddClientId)),
    ("RemoveClientIDFromOpenIDConnectProvider", Change(Provider, Edit::RemoveClientId)),
    ("UpdateOpenIDConnectProviderThumbprint", Change(Provider, Edit::SetThumbprints)),
    ("TagOpenIDConnectProvider", Change(Provider, Edit::Tag)),
    ("UntagOpenIDConnectProvider", Change(Provider, Edit::Untag)),
    ("ListOpenIDConnectProviderTags", Read(Provider, Aspect::Tags)),

    // What cannot be made here, and what tools ask for before they delete a user or a role.
    ("GetLoginProfile", Read(User, Aspect::LoginProfile)),
    ("DeleteLoginProfile", Read(User, Aspect::LoginProfile)),
    ("ListMFADevices", Read(User, Aspect::NoneOf("MFADevices"))),
    ("ListSSHPublicKeys", Read(User, Aspect::NoneOf("SSHPublicKeys"))),
    ("ListSigningCertificates", Read(User, Aspect::NoneOf("Certificates"))),
    ("ListServiceSpecificCredentials", Read(User, Aspect::NoneOf("ServiceSpecificCredentials"))),
    ("ListInstanceProfilesForRole", Read(Role, Aspect::NoneOf("InstanceProfiles"))),
    ("ListVirtualMFADevices", List(Listed::NoneOf("VirtualMFADevices"))),
    ("ListAccountAliases", List(Listed::NoneOf("AccountAliases"))),
];
