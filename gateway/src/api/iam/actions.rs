//! The actions that are offered, and what each is. One needs the permission of its name: `iam:CreateUser`.

use self::Work::{Change, Create, List, Read, Session};
use super::changes::Edit;
use super::error::IamError;
use super::listings::Listed;
use super::reads::Aspect;
use super::reports::Report;
use super::sts::Grant;
use http::StatusCode;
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
    /// Reports on an access key or on the account.
    Report(Report),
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

/// The answer to a name that [`named`] does not know.
pub(super) fn refusal(name: &str) -> IamError {
    if NOT_OFFERED.split(' ').any(|known| known == name) {
        let message = format!("The action {name} is not offered by this store.");
        return IamError::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", message);
    }
    IamError::bad(
        "InvalidAction",
        format!("The action {name:.64} is not known to this store's IAM and STS."),
    )
}

#[rustfmt::skip]
const ACTIONS: &[(&str, Work)] = &[
    ("GetCallerIdentity", Work::CallerIdentity),
    ("GetSessionToken", Session(Grant::Own)),
    ("GetFederationToken", Session(Grant::Federated)),
    ("AssumeRole", Session(Grant::Role)),
    ("AssumeRoleWithWebIdentity", Work::WebIdentity),

    ("GetAccessKeyInfo", Work::Report(Report::KeyInfo)),
    ("GetAccessKeyLastUsed", Work::Report(Report::KeyLastUsed)),
    ("GetAccountSummary", Work::Report(Report::AccountSummary)),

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

/// The other actions of IAM and STS, from the API models of botocore 1.45.
const NOT_OFFERED: &str = "\
    AcceptDelegationRequest AcquireRole AddRoleToInstanceProfile AssociateDelegationRequest AssumeRoleWithSAML AssumeRoot ChangePassword \
    CreateAccountAlias CreateDelegationRequest CreateInstanceProfile CreateLoginProfile CreateSAMLProvider CreateServiceLinkedRole \
    CreateServiceSpecificCredential CreateVirtualMFADevice CreateWorkloadIdentityProvider CreateWorkloadIdentityProviderOutboundSigner \
    CreateWorkloadIdentityTemplate DeactivateMFADevice DecodeAuthorizationMessage DeleteAccountAlias DeleteAccountPasswordPolicy \
    DeleteInstanceProfile DeleteSAMLProvider DeleteSSHPublicKey DeleteServerCertificate DeleteServiceLinkedRole \
    DeleteServiceSpecificCredential DeleteSigningCertificate DeleteVirtualMFADevice DeleteWorkloadIdentityProvider \
    DeleteWorkloadIdentityProviderOutboundSigner DeleteWorkloadIdentityProviderResourcePolicy DeleteWorkloadIdentityTemplate \
    DeleteWorkloadIdentityTemplateAttestationPolicy DisableOrganizationLevelResources DisableOrganizationsRootCredentialsManagement \
    DisableOrganizationsRootSessions DisableOutboundWebIdentityFederation DisableWorkloadIdentityProviderOutboundSigner EnableMFADevice \
    EnableOrganizationLevelResources EnableOrganizationsRootCredentialsManagement EnableOrganizationsRootSessions \
    EnableOutboundWebIdentityFederation EnableWorkloadIdentityProviderOutboundSigner GenerateCredentialReport \
    GenerateOrganizationsAccessReport GenerateServiceLastAccessedDetails \
    GetAccountAuthorizationDetails GetAccountPasswordPolicy GetAccountProperties GetCertificate \
    GetContextKeysForCustomPolicy GetContextKeysForPrincipalPolicy GetCredentialReport GetDelegatedAccessToken GetDelegationRequest \
    GetHumanReadableSummary GetInstanceProfile GetMFADevice GetOrganizationsAccessReport GetOutboundWebIdentityFederationInfo \
    GetRoleTemplateVersion GetSAMLProvider GetSSHPublicKey GetScopedCredentials GetServerCertificate GetServiceLastAccessedDetails \
    GetServiceLastAccessedDetailsWithEntities GetServiceLinkedRoleDeletionStatus GetTrustBundles GetWebIdentityToken \
    GetWorkloadIdentityProvider GetWorkloadIdentityProviderDeletionStatus GetWorkloadIdentityProviderResourcePolicy \
    GetWorkloadIdentityTemplate GetWorkloadIdentityTemplateAttestationPolicy IssueWorkloadIdentityContext ListDelegationRequests \
    ListInstanceProfileTags ListInstanceProfiles ListMFADeviceTags ListOrganizationsFeatures ListPoliciesGrantingServiceAccess \
    ListSAMLProviderTags ListSAMLProviders ListServerCertificateTags ListServerCertificates ListWorkloadIdentityProviderOutboundSigners \
    ListWorkloadIdentityProviderTags ListWorkloadIdentityProviders ListWorkloadIdentityTemplateTags ListWorkloadIdentityTemplates \
    PutAccountProperties PutWorkloadIdentityProviderResourcePolicy PutWorkloadIdentityTemplateAttestationPolicy RejectDelegationRequest \
    RemoveRoleFromInstanceProfile ResetServiceSpecificCredential ResyncMFADevice SendDelegationToken SetSecurityTokenServicePreferences \
    SimulateCustomPolicy SimulatePrincipalPolicy TagInstanceProfile TagMFADevice TagSAMLProvider TagServerCertificate \
    TagWorkloadIdentityProvider TagWorkloadIdentityTemplate UntagInstanceProfile UntagMFADevice UntagSAMLProvider UntagServerCertificate \
    UntagWorkloadIdentityProvider UntagWorkloadIdentityTemplate UpdateAccountPasswordPolicy UpdateDelegationRequest UpdateLoginProfile \
    UpdateOpenIDConnectProvider UpdateSAMLProvider UpdateSSHPublicKey UpdateServerCertificate UpdateServiceSpecificCredential \
    UpdateSigningCertificate UpdateWorkloadIdentityProviderOutboundSigner UploadSSHPublicKey UploadServerCertificate \
    UploadSigningCertificate";
