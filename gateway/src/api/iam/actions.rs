//! The supported actions and what each one does. An action requires the permission of the same name, such as
//! `iam:CreateUser`.

use self::ActionKind::{Change, Create, List, Read, Session};
use super::changes::Edit;
use super::error::IamError;
use super::listings::ListTarget;
use super::reads::Aspect;
use super::reports::Report;
use super::sts::CredentialsKind;
use http::StatusCode;
use ullage_model::namespace::identity::Kind::{self, Group, Policy, Provider, Role, User};

/// The kind of operation that an action performs.
#[derive(Clone, Copy, Debug)]
pub(super) enum ActionKind {
    /// Creates an entity.
    Create(Kind),
    /// Changes or deletes the entity that the request names.
    Change(Kind, Edit),
    /// Returns information about the entity that the request names.
    Read(Kind, Aspect),
    /// Lists the account's entities.
    List(ListTarget),
    /// Reports on an access key or on the account.
    Report(Report),
    /// Issues temporary credentials to the caller that signed the request.
    Session(CredentialsKind),
    /// Issues temporary credentials to the holder of an ID token. The request is not signed.
    WebIdentity,
    /// Returns the identity of the caller that signed the request.
    CallerIdentity,
}

impl ActionKind {
    /// Whether the action changes nothing and issues no credentials.
    pub(super) fn is_read(self) -> bool {
        matches!(self, Read(..) | List(_) | Self::Report(_) | Self::CallerIdentity)
    }
}

/// Looks up a supported action by name.
pub(super) fn find(name: &str) -> Option<(&'static str, ActionKind)> {
    ACTIONS.iter().copied().find(|(known, _)| *known == name)
}

/// Returns the error for an action that [`find`] does not know.
pub(super) fn unsupported_error(name: &str) -> IamError {
    if UNSUPPORTED.split(' ').any(|known| known == name) {
        let message = format!("The action {name} is not supported by this store.");
        return IamError::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", message);
    }
    IamError::bad_request(
        "InvalidAction",
        format!("The action {name:.64} is not a valid IAM or STS action."),
    )
}

#[rustfmt::skip]
const ACTIONS: &[(&str, ActionKind)] = &[
    ("GetCallerIdentity", ActionKind::CallerIdentity),
    ("GetSessionToken", Session(CredentialsKind::Own)),
    ("GetFederationToken", Session(CredentialsKind::Federated)),
    ("AssumeRole", Session(CredentialsKind::Role)),
    ("AssumeRoleWithWebIdentity", ActionKind::WebIdentity),

    ("GetAccessKeyInfo", ActionKind::Report(Report::KeyInfo)),
    ("GetAccessKeyLastUsed", ActionKind::Report(Report::KeyLastUsed)),
    ("GetAccountSummary", ActionKind::Report(Report::AccountSummary)),

    ("CreateUser", Create(User)),
    ("ListUsers", List(ListTarget::Entities(User))),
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
    ("ListGroups", List(ListTarget::Entities(Group))),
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
    ("ListRoles", List(ListTarget::Entities(Role))),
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
    ("ListPolicies", List(ListTarget::Policies)),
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
    ("ListOpenIDConnectProviders", List(ListTarget::Providers)),
    ("GetOpenIDConnectProvider", Read(Provider, Aspect::Itself)),
    ("DeleteOpenIDConnectProvider", Change(Provider, Edit::Delete)),
    ("AddClientIDToOpenIDConnectProvider", Change(Provider, Edit::AddClientId)),
    ("RemoveClientIDFromOpenIDConnectProvider", Change(Provider, Edit::RemoveClientId)),
    ("UpdateOpenIDConnectProviderThumbprint", Change(Provider, Edit::SetThumbprints)),
    ("TagOpenIDConnectProvider", Change(Provider, Edit::Tag)),
    ("UntagOpenIDConnectProvider", Change(Provider, Edit::Untag)),
    ("ListOpenIDConnectProviderTags", Read(Provider, Aspect::Tags)),

    // These resources cannot be created here, but tools query them before they delete a user or a role.
    ("GetLoginProfile", Read(User, Aspect::LoginProfile)),
    ("DeleteLoginProfile", Read(User, Aspect::LoginProfile)),
    ("ListMFADevices", Read(User, Aspect::EmptyList("MFADevices"))),
    ("ListSSHPublicKeys", Read(User, Aspect::EmptyList("SSHPublicKeys"))),
    ("ListSigningCertificates", Read(User, Aspect::EmptyList("Certificates"))),
    ("ListServiceSpecificCredentials", Read(User, Aspect::EmptyList("ServiceSpecificCredentials"))),
    ("ListInstanceProfilesForRole", Read(Role, Aspect::EmptyList("InstanceProfiles"))),
    ("ListVirtualMFADevices", List(ListTarget::EmptyList("VirtualMFADevices"))),
    ("ListAccountAliases", List(ListTarget::EmptyList("AccountAliases"))),
];

/// The remaining IAM and STS actions, taken from the API models of botocore 1.45.
const UNSUPPORTED: &str = "\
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
