import { iam } from "../api/client";
import { ApiError } from "../api/http";
import { useAdminRights, useSession } from "../api/session";
import { text } from "../api/xml";
import { useLoad } from "../hooks";
import { Loaded, Name, Notice, PageHeader } from "../ui";
import { AdminRightsCard } from "./AdminRightsCard";
import { isAccountRoot, isInOtherAccount } from "./admin";
import { BaseAccessCard } from "./BaseAccess";
import { DeleteButton } from "./DeleteButton";
import { IdentityPoliciesCard } from "./IdentityPoliciesCard";
import { deleteUser } from "./iam";
import { KeysCard, StoreKeysCard } from "./KeysCard";
import { listHref, policyHref } from "./links";
import { MembershipCard } from "./MembershipCard";

export function UserPage({ name }: { name: string }) {
  const session = useSession();
  const { canView } = useAdminRights();
  const user = useLoad(() => describe(name, canView), [name, canView]);
  const arn = user.data?.arn;
  return (
    <>
      <PageHeader
        title={name}
        back={{ href: listHref("users"), label: "Users" }}
        description={
          arn && (
            <code>
              <Name value={arn} />
            </code>
          )
        }
      >
        {arn && (
          <DeleteButton
            resourceType="user"
            name={name}
            list="users"
            onDelete={() => deleteUser(name, session.access_key)}
          >
            The user's access keys and inline policies are deleted. Buckets and objects are not affected.
          </DeleteButton>
        )}
      </PageHeader>
      <Loaded resource={user}>
        {({ boundary, iamUnavailable }) => (
          <>
            {iamUnavailable && <Notice>{iamUnavailable}</Notice>}
            {boundary && (
              <Notice>
                A <a href={policyHref(boundary)}>permissions boundary</a> limits what this user's policies
                grant.
              </Notice>
            )}
            {arn ? <KeysCard user={name} /> : <StoreKeysCard user={name} />}
            {canView && !isAccountRoot(name) && <BaseAccessCard user={name} />}
            {canView && !isInOtherAccount(name) && <AdminRightsCard user={name} />}
            {arn && <IdentityPoliciesCard kind="User" name={name} />}
            {arn && <MembershipCard kind="User" name={name} />}
          </>
        )}
      </Loaded>
    </>
  );
}

/** Returns the user's IAM details, or a notice that explains why IAM cannot manage this user. */
async function describe(
  name: string,
  isOperator: boolean,
): Promise<{ arn?: string; boundary?: string; iamUnavailable?: string }> {
  if (isInOtherAccount(name))
    return {
      iamUnavailable:
        "This user belongs to another account. Sign in with that account's keys to manage the user's other settings.",
    };
  try {
    const response = await iam("GetUser", { UserName: name });
    return {
      arn: text(response, "User/Arn"),
      boundary: text(response, "User/PermissionsBoundary/PermissionsBoundaryArn"),
    };
  } catch (error) {
    if (isOperator && error instanceof ApiError && error.status === 403)
      return {
        iamUnavailable:
          "Managing this user's groups, policies and new keys needs IAM permissions, such as IAMFullAccess.",
      };
    throw error;
  }
}
