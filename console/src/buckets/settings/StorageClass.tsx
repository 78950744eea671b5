// A bucket's default storage class. Only operators can list the classes, so other users type the name.

import { useState } from "preact/hooks";
import { admin } from "../../api/client";
import { useAdminRights } from "../../api/session";
import { useLoad } from "../../hooks";
import { ErrorNotice, FormDialog, Name, SelectField, TextField } from "../../ui";
import { XmlNode } from "../s3/document";
import type { DocumentEditorProps, DocumentKind, SummaryProps } from "./DocumentCard";

export const STORAGE_CLASS: DocumentKind = {
  title: "Default storage class",
  parameter: "default-storage-class",
  Summary,
  Editor,
};

function classOf(document: XmlNode | null): string {
  return document?.get("DefaultStorageClass") || "STANDARD";
}

function Summary({ document }: SummaryProps) {
  return (
    <p>
      New objects are stored in <Name value={classOf(document)} />, unless the client names another class.
    </p>
  );
}

function Editor({ document, save, onClose }: DocumentEditorProps) {
  const { canView } = useAdminRights();
  const classes = useLoad(async (signal) => (canView ? admin("GET", "classes", { signal }) : []), []);
  const [name, setName] = useState(classOf(document));
  // The current default may be one of Amazon's classes, which are not listed unless they are defined.
  const names = new Set([...(classes.data ?? []).map((it) => it.name), classOf(document)]);
  const field = {
    label: "Class",
    hint: "Applies to new objects. To move existing objects, add a lifecycle rule.",
    value: name,
    onChange: setName,
  };
  const submit = () =>
    save(XmlNode.of("DefaultStorageClassConfiguration", { DefaultStorageClass: name.trim() }));
  return (
    <FormDialog title="Default storage class" action="Save" onSubmit={submit} onClose={onClose}>
      {canView ? (
        <SelectField<string> options={[...names].map((it) => [it, it] as const)} {...field} />
      ) : (
        <TextField required {...field} />
      )}
      <ErrorNotice error={classes.error} retry={classes.reload} />
    </FormDialog>
  );
}
