// One group: members and policies.

import { iam } from "../api/client";
import { text } from "../api/xml";
import { useLoad } from "../hooks";
import { Loaded, PageHeader } from "../ui";
import { DeleteButton } from "./DeleteButton";
import { HeldPoliciesCard } from "./HeldPoliciesCard";
import { deleteGroup } from "./iam";
import { listHref } from "./links";
import { MembershipCard } from "./MembershipCard";

export function GroupPage({ name }: { name: string }) {
  const arn = useLoad(
    async () => text(await iam("GetGroup", { GroupName: name, MaxItems: 1 }), "Group/Arn"),
    [name],
  );
  return (
    <>
      <PageHeader
        title={name}
        back={{ href: listHref("groups"), label: "Groups" }}
        description={arn.data && <code>{arn.data}</code>}
      >
        {arn.data && (
          <DeleteButton what="group" name={name} list="groups" onDelete={() => deleteGroup(name)}>
            Its members stay users, without what the group allows or denies them. Its inline policies are
            deleted.
          </DeleteButton>
        )}
      </PageHeader>
      <Loaded resource={arn}>
        {() => (
          <>
            <MembershipCard kind="Group" name={name} />
            <HeldPoliciesCard kind="Group" name={name} />
          </>
        )}
      </Loaded>
    </>
  );
}
