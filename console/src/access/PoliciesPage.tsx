// Lists the managed policies of the signed-in user's account.

import { useState } from "preact/hooks";
import { iam } from "../api/client";
import { formatCount } from "../format";
import { useLoad } from "../hooks";
import type { Column } from "../ui";
import { listPolicies, type ManagedPolicy } from "./iam";
import { ListPage } from "./ListPage";
import { policyHref } from "./links";
import { NEW_POLICY, PolicyDialog, type PolicyDraft } from "./PolicyDialog";

const COLUMNS: Column<ManagedPolicy>[] = [
  { title: "Name", cell: ({ name, arn }) => <a href={policyHref(arn)}>{name}</a> },
  { title: "Type", cell: ({ builtIn }) => (builtIn ? "Built in" : "Custom") },
  { title: "Used by", kind: "number", cell: ({ uses }) => formatCount(uses) },
];

export function PoliciesPage() {
  const policies = useLoad(listPolicies, []);
  const [creating, setCreating] = useState(false);
  const create = ({ name, document }: PolicyDraft) =>
    iam("CreatePolicy", { PolicyName: name, PolicyDocument: document }).finally(policies.reload);
  return (
    <>
      <ListPage
        list="policies"
        resource={policies}
        columns={COLUMNS}
        searchText={({ name, builtIn }) => `${name} ${builtIn ? "built in" : "custom"}`}
        onCreate={() => setCreating(true)}
      />
      {creating && <PolicyDialog draft={NEW_POLICY} onSave={create} onClose={() => setCreating(false)} />}
    </>
  );
}
