// The attached and inline policies of a user or group.

import { useState } from "preact/hooks";
import { iam } from "../api/client";
import { useAdminRights } from "../api/session";
import { requireUnchanged } from "../api/unchanged";
import { useLoad } from "../hooks";
import { Button, Card, Confirm, Loaded, Notice, Table, toastError } from "../ui";
import {
  BASE_POLICY,
  type Identity,
  type IdentityPolicy,
  inlineDocument,
  listIdentityPolicies,
  listPolicies,
  nameParameter,
  removePolicy,
  requireNewInline,
} from "./iam";
import { policyHref } from "./links";
import { NEW_POLICY, PolicyDialog, type PolicyDraft } from "./PolicyDialog";
import { SelectDialog } from "./SelectDialog";

export function IdentityPoliciesCard(identity: Identity) {
  const { canView } = useAdminRights();
  const policies = useLoad(() => listIdentityPolicies(identity), [identity.name]);
  const [attaching, setAttaching] = useState(false);
  const [draft, setDraft] = useState<PolicyDraft>();
  const [removing, setRemoving] = useState<IdentityPolicy>();
  const attach = (arn: string) =>
    iam(`Attach${identity.kind}Policy`, { ...nameParameter(identity), PolicyArn: arn }).finally(
      policies.reload,
    );
  const edit = ({ name }: IdentityPolicy) =>
    inlineDocument(identity, name).then((document) => setDraft({ name, document }), toastError);
  const save = async ({ name, document }: PolicyDraft) => {
    if (draft === NEW_POLICY) await requireNewInline(identity, name);
    else requireUnchanged("the policy", draft?.document, await inlineDocument(identity, name));
    await iam(`Put${identity.kind}Policy`, {
      ...nameParameter(identity),
      PolicyName: name,
      PolicyDocument: document,
    });
    policies.reload();
  };
  // Operators see the base access policy in a separate card.
  const isShown = ({ name, arn }: IdentityPolicy) =>
    !(canView && identity.kind === "User" && !arn && name === BASE_POLICY);
  const actions = (
    <>
      <Button small onClick={() => setAttaching(true)}>
        Attach policy
      </Button>
      <Button small onClick={() => setDraft(NEW_POLICY)}>
        Create inline policy
      </Button>
    </>
  );
  return (
    <Card title="Policies" actions={policies.data && actions}>
      <Loaded resource={policies}>
        {(rows) => <PolicyTable rows={rows.filter(isShown)} onEdit={edit} onRemove={setRemoving} />}
      </Loaded>
      {attaching && (
        <SelectDialog
          title="Attach policy"
          label="Policy"
          action="Attach"
          load={() => attachable(policies.data)}
          onChoose={attach}
          onClose={() => setAttaching(false)}
        />
      )}
      {draft && (
        <PolicyDialog draft={draft} onSave={save} onClose={() => setDraft(undefined)}>
          {draft.name === BASE_POLICY && <Notice>Only operators can change this policy.</Notice>}
        </PolicyDialog>
      )}
      {removing && (
        <Confirm
          title={`Remove ${removing.name}?`}
          action="Remove"
          onSubmit={() => removePolicy(identity, removing).finally(policies.reload)}
          onClose={() => setRemoving(undefined)}
        >
          <p>
            The policy no longer applies to this {identity.kind.toLowerCase()}.{" "}
            {removing.arn ? "It is detached, but not deleted." : "The inline policy is permanently deleted."}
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
  rows: IdentityPolicy[];
  onEdit: (policy: IdentityPolicy) => void;
  onRemove: (policy: IdentityPolicy) => void;
}) {
  const actions = (policy: IdentityPolicy) => (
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
        { title: "Type", cell: ({ arn }) => (arn ? "Attached" : "Inline") },
        { title: "Actions", kind: "actions", cell: actions },
      ]}
    />
  );
}

async function attachable(policies: IdentityPolicy[] = []): Promise<[string, string][]> {
  return (await listPolicies())
    .filter(({ arn }) => !policies.some((policy) => policy.arn === arn))
    .map(({ arn, name, builtIn }) => [arn, builtIn ? `${name} (built in)` : name]);
}
