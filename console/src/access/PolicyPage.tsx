// One managed policy: its document, its versions, and who has it.

import { useState } from "preact/hooks";
import { iam } from "../api/client";
import { ApiError } from "../api/http";
import { requireUnchanged } from "../api/unchanged";
import { formatDate } from "../format";
import { useLoad } from "../hooks";
import { indentPolicy } from "../policy/PolicyEditor";
import {
  Badge,
  Button,
  Card,
  CopyBlock,
  FormDialog,
  Loaded,
  Notice,
  PageHeader,
  Table,
  toastError,
} from "../ui";
import { DeleteButton } from "./DeleteButton";
import {
  deletePolicy,
  getPolicy,
  listHolders,
  listVersions,
  type PolicyVersion,
  versionDocument,
} from "./iam";
import { HolderLink, listHref } from "./links";
import { PolicyDialog } from "./PolicyDialog";

/** IAM's quotas for a policy; characters are counted without white space. */
const MOST_VERSIONS = 5;
const MOST_CHARACTERS = 6144;

export function PolicyPage({ arn }: { arn: string }) {
  const policy = useLoad(() => load(arn), [arn]);
  const [editing, setEditing] = useState<string>();
  const save = async (document: string, oldest?: PolicyVersion) => {
    requireUnchanged("the policy", editing, (await load(arn)).document);
    await addVersion(arn, document, oldest);
  };
  const name = arn.slice(arn.lastIndexOf("/") + 1);
  return (
    <>
      <PageHeader
        title={name}
        back={{ href: listHref("policies"), label: "Policies" }}
        description={<code>{arn}</code>}
      >
        {policy.data?.builtIn === false && (
          <>
            <DeleteButton what="policy" name={name} list="policies" onDelete={() => deletePolicy(arn)}>
              The policy is deleted with all its versions.
            </DeleteButton>
            <Button kind="primary" icon="edit" onClick={() => setEditing(policy.data?.document)}>
              Edit policy
            </Button>
          </>
        )}
      </PageHeader>
      <Loaded resource={policy}>
        {({ document, description, versions, builtIn, oldest }) => (
          <>
            <Card title="Document" description={builtIn ? "Built in: it cannot be changed." : description}>
              <CopyBlock text={indentPolicy(document)} label="Copy policy" />
            </Card>
            <HoldersCard arn={arn} />
            {versions.length > 1 && <VersionsCard arn={arn} versions={versions} onChange={policy.reload} />}
            {editing && (
              <PolicyDialog
                draft={{ name, document: editing }}
                onSave={(draft) => save(draft.document, oldest).finally(policy.reload)}
                onClose={() => setEditing(undefined)}
              >
                {oldest && (
                  <Notice>
                    A policy keeps {MOST_VERSIONS} versions. Saving deletes {oldest.id}.
                  </Notice>
                )}
              </PolicyDialog>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}

function HoldersCard({ arn }: { arn: string }) {
  const holders = useLoad(() => listHolders(arn), [arn]);
  return (
    <Card title="Used by">
      <Loaded resource={holders}>
        {(rows) => (
          <Table
            label="Used by"
            rows={rows}
            rowKey={({ kind, name }) => kind + name}
            empty={<p class="muted">Nobody. Attach it on the page of a user or group.</p>}
            columns={[
              { title: "Name", cell: (holder) => <HolderLink {...holder} /> },
              { title: "Kind", cell: ({ kind }) => kind },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

function VersionsCard({
  arn,
  versions,
  onChange,
}: {
  arn: string;
  versions: PolicyVersion[];
  onChange: () => void;
}) {
  const [shown, setShown] = useState<{ id: string; document: string }>();
  const show = (id: string) =>
    versionDocument(arn, id).then((document) => setShown({ id, document }), toastError);
  return (
    <Card title="Versions">
      <Table
        label="Versions"
        rows={versions}
        rowKey={({ id }) => id}
        columns={[
          {
            title: "Version",
            cell: ({ id, current }) => (
              <>
                {id} {current && <Badge tone="good">Current</Badge>}
              </>
            ),
          },
          { title: "Created", cell: ({ created }) => formatDate(created) },
          {
            title: "Actions",
            kind: "actions",
            cell: ({ id, current }) =>
              !current && (
                <Button small label={`View ${id}`} onClick={() => show(id)}>
                  View
                </Button>
              ),
          },
        ]}
      />
      {shown && (
        <FormDialog
          wide
          title={`Version ${shown.id}`}
          action="Restore"
          onClose={() => setShown(undefined)}
          onSubmit={() =>
            iam("SetDefaultPolicyVersion", { PolicyArn: arn, VersionId: shown.id }).finally(onChange)
          }
        >
          <CopyBlock text={indentPolicy(shown.document)} label="Copy policy" />
        </FormDialog>
      )}
    </Card>
  );
}

async function load(arn: string) {
  const [policy, versions] = await Promise.all([getPolicy(arn), listVersions(arn)]);
  const document = await versionDocument(arn, versions.find(({ current }) => current)?.id);
  const oldest = versions.length >= MOST_VERSIONS ? versions.findLast(({ current }) => !current) : undefined;
  return { ...policy, versions, document, oldest };
}

/** `oldest` makes way only once the store has found no fault with the document. */
async function addVersion(arn: string, document: string, oldest?: PolicyVersion): Promise<void> {
  try {
    await iam("CreatePolicyVersion", { PolicyArn: arn, PolicyDocument: document, SetAsDefault: true });
  } catch (error) {
    const isFull =
      error instanceof ApiError &&
      error.code === "LimitExceeded" &&
      document.replace(/\s/g, "").length <= MOST_CHARACTERS;
    if (!oldest || !isFull) throw error;
    await iam("DeletePolicyVersion", { PolicyArn: arn, VersionId: oldest.id });
    await addVersion(arn, document);
  }
}
