// A bucket's default encryption.

import { useState } from "preact/hooks";
import { admin } from "../../api/client";
import { useAdminRights } from "../../api/session";
import type { KmsKey } from "../../api-types";
import { useLoad } from "../../hooks";
import { Badge, Checkbox, ErrorNotice, FormDialog, Name, SelectField, TextField } from "../../ui";
import { XmlNode } from "../s3/document";
import type { DocumentEditorProps, DocumentKind, SummaryProps } from "./DocumentCard";

const ALGORITHM = "Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm";
const KEY = "Rule/ApplyServerSideEncryptionByDefault/KMSMasterKeyID";
const BLOCKED = "Rule/BlockedEncryptionTypes/EncryptionType";
/** Each account's default key, which the store creates on first use. */
const DEFAULT_KEY = "alias/aws/s3";
const TYPES = [
  ["AES256", "SSE-S3: the store's own key"],
  ["aws:kms", "SSE-KMS: a key that can be disabled"],
] as const;

export const ENCRYPTION: DocumentKind = {
  title: "Default encryption",
  parameter: "encryption",
  Summary,
  Editor,
};

function Summary({ document }: SummaryProps) {
  const usesKms = document?.get(ALGORITHM) === "aws:kms";
  return (
    <p>
      <Badge tone="good">{usesKms ? "SSE-KMS" : "SSE-S3"}</Badge> New objects are encrypted with{" "}
      {usesKms ? <Name value={document.get(KEY) || DEFAULT_KEY} /> : "the store's own key"}.
      {document?.get(BLOCKED) === "SSE-C" && " Customer-provided keys are rejected."}
    </p>
  );
}

function Editor({ document, save, onClose }: DocumentEditorProps) {
  const { canView } = useAdminRights();
  const keys = useLoad(async (signal) => (canView ? admin("GET", "kms", { signal }) : []), []);
  const [algorithm, setAlgorithm] = useState(document?.get(ALGORITHM) || "AES256");
  const [key, setKey] = useState(document?.get(KEY) ?? "");
  const [blocked, setBlocked] = useState(document?.get(BLOCKED) ?? "");
  const usesKms = algorithm === "aws:kms";
  const submit = async () => {
    const name = usesKms ? key.trim() : "";
    if (canView && name && name !== DEFAULT_KEY) requireUsable(name, await admin("GET", "kms"));
    const edited = document?.clone() ?? new XmlNode("ServerSideEncryptionConfiguration");
    edited.set(ALGORITHM, algorithm);
    edited.set(KEY, name);
    edited.set(BLOCKED, blocked);
    await save(edited);
  };
  return (
    <FormDialog title="Default encryption" action="Save" onSubmit={submit} onClose={onClose}>
      <SelectField<string>
        label="Type"
        hint="Applies to new objects. Existing objects are not affected."
        options={TYPES}
        value={algorithm}
        onChange={setAlgorithm}
      />
      {usesKms && (
        <TextField
          label="KMS key"
          hint="The alias, ID or ARN of an enabled key in the bucket's account. With any other key, uploads fail."
          placeholder={DEFAULT_KEY}
          suggestions={keys.data?.filter((it) => it.enabled).map((it) => it.alias)}
          value={key}
          onChange={setKey}
        />
      )}
      <Checkbox
        label="Reject customer-provided keys (SSE-C)"
        value={blocked === "SSE-C"}
        onChange={(on) => setBlocked(on ? "SSE-C" : "NONE")}
      />
      <ErrorNotice error={keys.error} retry={keys.reload} />
    </FormDialog>
  );
}

/** S3 accepts any key as the default, and a typing mistake would then fail every upload. */
function requireUsable(name: string, keys: KmsKey[]): void {
  const matches = ({ id, arn, alias }: KmsKey) =>
    [id, arn, alias].includes(name) || alias === `alias/${name}` || name.endsWith(`:${alias}`);
  if (!keys.some((key) => key.enabled && matches(key)))
    throw new Error(`There is no enabled KMS key “${name}”. Create or enable it on the Encryption page.`);
}
