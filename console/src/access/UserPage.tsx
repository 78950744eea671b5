// One user: keys, rights and groups.

import { iam } from "../api/client";
import { ApiError } from "../api/http";
import { useSession } from "../api/session";
import { text } from "../api/xml";
import { useLoad } from "../hooks";
import { Loaded, Name, Notice, PageHeader } from "../ui";
import { isAccountRoot, isOfOtherAccount } from "./admin";
import { BaseAccessCard } from "./BaseAccess";
import { DeleteButton } from "./DeleteButton";
import { HeldPoliciesCard } from "./HeldPoliciesCard";
import { deleteUser } from "./iam";
import { KeysCard, StoreKeysCard } from "./KeysCard";
import { listHref, policyHref } from "./links";
import { MembershipCard } from "./MembershipCard";

export function UserPage({ name }: { name: string }) {
  const session = useSession();
  const user = useLoad(() => describe(name), [name]);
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
            what="user"
            name={name}
            list="users"
            onDelete={() => deleteUser(name, session.access_key)}
          >
            The user's keys stop working, and its inline policies are deleted. Buckets and objects stay.
          </DeleteButton>
        )}
      </PageHeader>
      <Loaded resource={user}>
        {({ boundary, beyondIam }) => (
          <>
            {beyondIam && <Notice>{beyondIam}</Notice>}
            {boundary && (
              <Notice>
                A <a href={policyHref(boundary)}>permissions boundary</a> limits what this user's policies
                grant.
              </Notice>
            )}
            {arn ? <KeysCard user={name} /> : <StoreKeysCard user={name} />}
            {session.root && !isAccountRoot(name) && <BaseAccessCard user={name} />}
            {arn && <HeldPoliciesCard kind="User" name={name} />}
            {arn && <MembershipCard kind="User" name={name} />}
          </>
        )}
      </Loaded>
    </>
  );
}

/** What IAM knows of a user, or why only the admin API can tell. */
async function describe(name: string): Promise<{ arn?: string; boundary?: string; beyondIam?: string }> {
  if (isOfOtherAccount(name))
    return {
      beyondIam: "This user belongs to another account. Sign in with that account's keys to manage the rest.",
    };
  try {
    const found = await iam("GetUser", { UserName: name });
    return {
      arn: text(found, "User/Arn"),
      boundary: text(found, "User/PermissionsBoundary/PermissionsBoundaryArn"),
    };
  } catch (error) {
    // An upgrade is not finalized yet.
    if (error instanceof ApiError && error.status === 501) return { beyondIam: error.message };
    throw error;
  }
}
