// The bucket policy card.

import { useState } from "preact/hooks";
import { s3, s3Xml } from "../../api/client";
import { requireUnchanged } from "../../api/unchanged";
import { text } from "../../api/xml";
import { useLoad } from "../../hooks";
import { indentPolicy, PolicyEditor } from "../../policy/PolicyEditor";
import { Button, Confirm, FormDialog, Loaded, Notice } from "../../ui";
import { refreshPublicStatus } from "../PublicBadge";
import { getSetting, withChecksum } from "../s3/document";
import { ignoreStatus } from "../s3/errors";
import { SettingCard } from "./SettingCard";

/** S3's size limit, including whitespace. */
const POLICY_BYTES_MAX = 20 * 1024;

export function Policy({ bucket }: { bucket: string }) {
  const stored = useLoad(async (signal) => {
    const policy = await read(bucket, signal);
    const status =
      policy && (await ignoreStatus([403, 404], s3Xml("GET", { bucket, policyStatus: "" }, { signal })));
    return { policy, isPublic: status && text(status, "IsPublic").toLowerCase() === "true" };
  }, []);
  const [editing, setEditing] = useState<{ before: string; after: string }>();
  const [removing, setRemoving] = useState<string>();
  const before = stored.data?.policy;
  const actions = before !== undefined && (
    <>
      {before && (
        <Button small label="Remove policy" onClick={() => setRemoving(before)}>
          Remove
        </Button>
      )}
      <Button
        small
        icon={before ? undefined : "plus"}
        onClick={() => setEditing({ before, after: indentPolicy(before) })}
      >
        {before ? "Edit policy" : "Add policy"}
      </Button>
    </>
  );
  return (
    <SettingCard
      error={stored.error}
      title="Policy"
      description="The bucket policy controls access to this bucket, in addition to user policies."
      actions={actions}
    >
      <Loaded resource={stored}>
        {({ policy, isPublic }) => (
          <>
            {isPublic && (
              <Notice tone="warn">
                This policy is public: it allows anonymous requests, unless a public access block restricts
                it.
              </Notice>
            )}
            {policy ? (
              <details>
                <summary>Document</summary>
                <pre class="bucket-names">{indentPolicy(policy)}</pre>
              </details>
            ) : (
              <p class="muted">No policy.</p>
            )}
          </>
        )}
      </Loaded>
      {editing && (
        <FormDialog
          wide
          title={`Bucket policy for ${bucket}`}
          action="Save"
          disabled={!editing.after.trim()}
          onSubmit={() => change(bucket, editing).finally(stored.reload)}
          onClose={() => setEditing(undefined)}
        >
          <PolicyEditor
            bucket={bucket}
            value={editing.after}
            onChange={(after) => setEditing({ ...editing, after })}
          />
        </FormDialog>
      )}
      {removing && (
        <Confirm
          title="Remove the policy"
          action="Remove"
          onSubmit={() => change(bucket, { before: removing }).finally(stored.reload)}
          onClose={() => setRemoving(undefined)}
        >
          <p>The policy's Allow and Deny statements no longer apply.</p>
        </Confirm>
      )}
    </SettingCard>
  );
}

async function read(bucket: string, signal?: AbortSignal): Promise<string> {
  return (await getSetting({ bucket, policy: "" }, signal))?.text() ?? "";
}

async function change(bucket: string, { before, after }: { before: string; after?: string }): Promise<void> {
  requireUnchanged("the policy", before, await read(bucket));
  const query = { bucket, policy: "" };
  await (after ? s3("PUT", query, await withChecksum(minifyIfTooLarge(after.trim()))) : s3("DELETE", query));
  refreshPublicStatus();
}

/** Minifies the policy if it exceeds the size limit, which the editor's indentation can cause. */
function minifyIfTooLarge(policy: string): string {
  return new Blob([policy]).size <= POLICY_BYTES_MAX
    ? policy
    : policy.replace(/("(?:[^"\\]|\\.)*")|\s+/g, "$1");
}
