import { iam } from "../api/client";
import { text } from "../api/xml";
import { useLoad } from "../hooks";
import { Loaded, PageHeader } from "../ui";
import { DeleteButton } from "./DeleteButton";
import { IdentityPoliciesCard } from "./IdentityPoliciesCard";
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
          <DeleteButton resourceType="group" name={name} list="groups" onDelete={() => deleteGroup(name)}>
            The group's inline policies are deleted. Its members are not deleted, but the group's policies no
            longer apply to them.
          </DeleteButton>
        )}
      </PageHeader>
      <Loaded resource={arn}>
        {() => (
          <>
            <MembershipCard kind="Group" name={name} />
            <IdentityPoliciesCard kind="Group" name={name} />
          </>
        )}
      </Loaded>
    </>
  );
}
