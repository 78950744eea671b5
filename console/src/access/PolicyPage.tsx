// Shows a managed policy's document, its versions and the identities that use it.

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
  listPolicyIdentities,
  listVersions,
  type PolicyVersion,
  versionDocument,
} from "./iam";
import { IdentityLink, listHref } from "./links";
import { PolicyDialog } from "./PolicyDialog";

/** IAM quotas per policy. The character count excludes whitespace. */
const VERSIONS_MAX = 5;
const CHARACTERS_MAX = 6144;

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
            <DeleteButton
              resourceType="policy"
              name={name}
              list="policies"
              onDelete={() => deletePolicy(arn)}
            >
              The policy and all its versions are permanently deleted.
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
            <Card
              title="Document"
              description={builtIn ? "Built-in policies cannot be edited." : description}
            >
              <CopyBlock text={indentPolicy(document)} label="Copy policy" />
            </Card>
            <IdentitiesCard arn={arn} />
            {versions.length > 1 && <VersionsCard arn={arn} versions={versions} onChange={policy.reload} />}
            {editing && (
              <PolicyDialog
                draft={{ name, document: editing }}
                onSave={(draft) => save(draft.document, oldest).finally(policy.reload)}
                onClose={() => setEditing(undefined)}
              >
                {oldest && (
                  <Notice>
                    A policy can have up to {VERSIONS_MAX} versions. Saving deletes {oldest.id}.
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

function IdentitiesCard({ arn }: { arn: string }) {
  const identities = useLoad(() => listPolicyIdentities(arn), [arn]);
  return (
    <Card title="Used by">
      <Loaded resource={identities}>
        {(rows) => (
          <Table
            label="Used by"
            rows={rows}
            rowKey={({ kind, name }) => kind + name}
            empty={<p class="muted">Not in use. Attach it from a user's or group's page.</p>}
            columns={[
              { title: "Name", cell: (identity) => <IdentityLink {...identity} /> },
              { title: "Type", cell: ({ kind }) => kind },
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
  const [viewed, setViewed] = useState<{ id: string; document: string }>();
  const show = (id: string) =>
    versionDocument(arn, id).then((document) => setViewed({ id, document }), toastError);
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
      {viewed && (
        <FormDialog
          wide
          title={`Version ${viewed.id}`}
          action="Restore"
          onClose={() => setViewed(undefined)}
          onSubmit={() =>
            iam("SetDefaultPolicyVersion", { PolicyArn: arn, VersionId: viewed.id }).finally(onChange)
          }
        >
          <CopyBlock text={indentPolicy(viewed.document)} label="Copy policy" />
        </FormDialog>
      )}
    </Card>
  );
}

async function load(arn: string) {
  const [policy, versions] = await Promise.all([getPolicy(arn), listVersions(arn)]);
  const document = await versionDocument(arn, versions.find(({ current }) => current)?.id);
  const oldest = versions.length >= VERSIONS_MAX ? versions.findLast(({ current }) => !current) : undefined;
  return { ...policy, versions, document, oldest };
}

/** Deletes `oldest` only after the server has validated the document and reported that the version limit is reached. */
async function addVersion(arn: string, document: string, oldest?: PolicyVersion): Promise<void> {
  try {
    await iam("CreatePolicyVersion", { PolicyArn: arn, PolicyDocument: document, SetAsDefault: true });
  } catch (error) {
    const isFull =
      error instanceof ApiError &&
      error.code === "LimitExceeded" &&
      document.replace(/\s/g, "").length <= CHARACTERS_MAX;
    if (!oldest || !isFull) throw error;
    await iam("DeletePolicyVersion", { PolicyArn: arn, VersionId: oldest.id });
    await addVersion(arn, document);
  }
}
