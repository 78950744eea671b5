// The policies of a user or group: attached ones, and those written inline.

import { useState } from "preact/hooks";
import { iam } from "../api/client";
import { useSession } from "../api/session";
import { requireUnchanged } from "../api/unchanged";
import { useLoad } from "../hooks";
import { Button, Card, Confirm, Loaded, Notice, Table, toastError } from "../ui";
import { ChooseDialog } from "./ChooseDialog";
import {
  BASE_POLICY,
  type HeldPolicy,
  type Holder,
  inlineDocument,
  listHeldPolicies,
  listPolicies,
  named,
  removePolicy,
  requireNewInline,
} from "./iam";
import { policyHref } from "./links";
import { NEW_POLICY, PolicyDialog, type PolicyDraft } from "./PolicyDialog";

export function HeldPoliciesCard(holder: Holder) {
  const { root } = useSession();
  const held = useLoad(() => listHeldPolicies(holder), [holder.name]);
  const [attaching, setAttaching] = useState(false);
  const [draft, setDraft] = useState<PolicyDraft>();
  const [removing, setRemoving] = useState<HeldPolicy>();
  const attach = (arn: string) =>
    iam(`Attach${holder.kind}Policy`, { ...named(holder), PolicyArn: arn }).finally(held.reload);
  const edit = ({ name }: HeldPolicy) =>
    inlineDocument(holder, name).then((document) => setDraft({ name, document }), toastError);
  const save = async ({ name, document }: PolicyDraft) => {
    if (draft === NEW_POLICY) await requireNewInline(holder, name);
    else requireUnchanged("the policy", draft?.document, await inlineDocument(holder, name));
    await iam(`Put${holder.kind}Policy`, { ...named(holder), PolicyName: name, PolicyDocument: document });
    held.reload();
  };
  // The store's root has a card of its own for it.
  const isShown = ({ name, arn }: HeldPolicy) =>
    !(root && holder.kind === "User" && !arn && name === BASE_POLICY);
  const actions = (
    <>
      <Button small onClick={() => setAttaching(true)}>
        Attach policy
      </Button>
      <Button small onClick={() => setDraft(NEW_POLICY)}>
        Write inline policy
      </Button>
    </>
  );
  return (
    <Card title="Policies" actions={held.data && actions}>
      <Loaded resource={held}>
        {(rows) => <PolicyTable rows={rows.filter(isShown)} onEdit={edit} onRemove={setRemoving} />}
      </Loaded>
      {attaching && (
        <ChooseDialog
          title="Attach policy"
          label="Policy"
          action="Attach"
          load={() => attachable(held.data)}
          onChoose={attach}
          onClose={() => setAttaching(false)}
        />
      )}
      {draft && (
        <PolicyDialog draft={draft} onSave={save} onClose={() => setDraft(undefined)}>
          {draft.name === BASE_POLICY && <Notice>Only the store's root can change this policy.</Notice>}
        </PolicyDialog>
      )}
      {removing && (
        <Confirm
          title={`Remove ${removing.name}?`}
          action="Remove"
          onSubmit={() => removePolicy(holder, removing).finally(held.reload)}
          onClose={() => setRemoving(undefined)}
        >
          <p>
            What it allows or denies no longer applies here.{" "}
            {removing.arn ? "The policy itself stays." : "Its text is deleted."}
          </p>
        </Confirm>
      )}
    </Card>
  );
}

function PolicyTable({
  rows,
  onEdit,
  onRemove,
}: {
  rows: HeldPolicy[];
  onEdit: (policy: HeldPolicy) => void;
  onRemove: (policy: HeldPolicy) => void;
}) {
  const actions = (policy: HeldPolicy) => (
    <>
      {!policy.arn && (
        <Button small label={`Edit ${policy.name}`} onClick={() => onEdit(policy)}>
          Edit
        </Button>
      )}
      <Button small label={`Remove ${policy.name}`} onClick={() => onRemove(policy)}>
        Remove
      </Button>
    </>
  );
  return (
    <Table
      label="Policies"
      rows={rows}
      rowKey={({ name, arn }) => arn ?? name}
      empty={<p class="muted">No policies.</p>}
      columns={[
        { title: "Name", cell: ({ name, arn }) => (arn ? <a href={policyHref(arn)}>{name}</a> : name) },
        { title: "Kind", cell: ({ arn }) => (arn ? "Attached" : "Inline") },
        { title: "Actions", kind: "actions", cell: actions },
      ]}
    />
  );
}

async function attachable(held: HeldPolicy[] = []): Promise<[string, string][]> {
  return (await listPolicies())
    .filter(({ arn }) => !held.some((policy) => policy.arn === arn))
    .map(({ arn, name, builtIn }) => [arn, builtIn ? `${name} (built in)` : name]);
}
