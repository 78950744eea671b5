// Shows whether a bucket is public, and edits its public access block.

import { useState } from "preact/hooks";
import { Badge, Checkbox, FormDialog, Loaded } from "../../ui";
import { refreshPublicStatus, usePublicStatus } from "../PublicBadge";
import { XmlNode } from "../s3/document";
import type { DocumentEditorProps, DocumentKind, SummaryProps } from "./DocumentCard";

const BLOCKS = [
  [
    "RestrictPublicBuckets",
    "Restrict a public policy",
    "A public policy grants nothing to anonymous callers and other accounts.",
  ],
  ["IgnorePublicAcls", "Ignore public ACLs", "Public ACLs on the bucket and its objects have no effect."],
  ["BlockPublicPolicy", "Reject new public policies", "The existing policy stays in effect."],
  ["BlockPublicAcls", "Reject new public ACLs", "Existing ACLs stay in effect."],
] as const;

export const PUBLIC_ACCESS: DocumentKind = {
  title: "Public access",
  parameter: "publicAccessBlock",
  Summary,
  Editor,
};

function enabledBlocks(document: XmlNode | null): string[] {
  return BLOCKS.map(([name]) => name).filter((name) => document?.get(name) === "true");
}

function Summary({ bucket, document }: SummaryProps) {
  return (
    <div class="stack tight">
      <Loaded resource={usePublicStatus(bucket)}>
        {({ cause, objectsCanBePublic }) =>
          cause ? (
            <p>
              <Badge tone="bad">Public</Badge> This bucket is public through its {cause}.
            </p>
          ) : objectsCanBePublic ? (
            <p>
              <Badge>Objects can be public</Badge> The bucket is private, but an object's own ACL can make
              that object public. Ignore public ACLs to prevent this.
            </p>
          ) : (
            <p>
              <Badge tone="good">Not public</Badge> Neither the bucket nor any of its objects is public.
            </p>
          )
        }
      </Loaded>
      <p class="muted">
        Public access block: {enabledBlocks(document).length} of {BLOCKS.length} settings on.
      </p>
    </div>
  );
}

function Editor({ document, save, onClose }: DocumentEditorProps) {
  const [enabled, setEnabled] = useState(enabledBlocks(document));
  const submit = () => {
    const values = Object.fromEntries(BLOCKS.map(([name]) => [name, String(enabled.includes(name))]));
    return save(XmlNode.of("PublicAccessBlockConfiguration", values)).finally(refreshPublicStatus);
  };
  return (
    <FormDialog title="Block public access" action="Save" onSubmit={submit} onClose={onClose}>
      {BLOCKS.map(([name, label, hint]) => (
        <Checkbox
          key={name}
          label={label}
          hint={hint}
          value={enabled.includes(name)}
          onChange={(on) => setEnabled(on ? [...enabled, name] : enabled.filter((it) => it !== name))}
        />
      ))}
      <p class="muted">A setting also applies if it is on for the bucket's account.</p>
    </FormDialog>
  );
}
