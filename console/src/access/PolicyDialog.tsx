// Creates or edits an IAM policy.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { indentPolicy, PolicyEditor } from "../policy/PolicyEditor";
import { FormDialog, TextField, toast } from "../ui";
import { NAME_HINT } from "./iam";

/** `name` is empty for a new policy. */
export interface PolicyDraft {
  name: string;
  document: string;
}

export const NEW_POLICY: PolicyDraft = { name: "", document: "" };

export function PolicyDialog(props: {
  draft: PolicyDraft;
  onSave: (policy: PolicyDraft) => Promise<unknown>;
  onClose: () => void;
  children?: ComponentChildren;
}) {
  const [name, setName] = useState(props.draft.name);
  const [document, setDocument] = useState(() => indentPolicy(props.draft.document));
  const save = async () => {
    await props.onSave({ name: name.trim(), document: document.trim() });
    toast("Policy saved.");
  };
  return (
    <FormDialog
      wide
      title={props.draft.name ? `Edit ${name}` : "Create policy"}
      action="Save"
      disabled={!document.trim()}
      onSubmit={save}
      onClose={props.onClose}
    >
      {!props.draft.name && (
        <TextField label="Name" hint={NAME_HINT} required value={name} onChange={setName} />
      )}
      <PolicyEditor value={document} onChange={setDocument} />
      {props.children}
    </FormDialog>
  );
}
