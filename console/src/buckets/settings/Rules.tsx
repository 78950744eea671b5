// A bucket setting that consists of a list of rules. S3 replaces the whole list, so each edit is applied to a
// freshly read copy.

import type { ComponentChildren, ComponentType } from "preact";
import { useState } from "preact/hooks";
import { s3 } from "../../api/client";
import { useLoad } from "../../hooks";
import { Button, type Column, Confirm, KeyValueList, Loaded, Name, Table } from "../../ui";
import { getSetting, withChecksum, XmlNode } from "../s3/document";
import { SettingCard } from "./SettingCard";

export interface EditorProps {
  bucket: string;
  /** Undefined for a new rule. Editors modify a clone, and only the elements that they have fields for. */
  rule?: XmlNode;
  save: (rule: XmlNode) => Promise<void>;
  onClose: () => void;
}

export interface RuleKind {
  title: string;
  description: string;
  /** For example, "CORS rule". */
  noun: string;
  /** The S3 query parameter, root element and rule element. */
  names: { parameter: string; root: string; rule: string };
  /** A header that carries part of the setting and must be sent back with it. */
  header?: string;
  columns: Column<XmlNode>[];
  Editor: ComponentType<EditorProps>;
}

export function Rules({ bucket, kind }: { bucket: string; kind: RuleKind }) {
  const stored = useLoad((signal) => read(bucket, kind, signal), []);
  const [editing, setEditing] = useState<{ rule?: XmlNode }>();
  const [removing, setRemoving] = useState<XmlNode>();
  const apply = (edit: Edit) => change(bucket, kind, edit).finally(stored.reload);
  const actions = (rule: XmlNode): ComponentChildren => (
    <>
      <Button
        kind="quiet"
        small
        icon="edit"
        label={`Edit ${kind.noun}`}
        onClick={() => setEditing({ rule })}
      />
      <Button
        kind="quiet"
        small
        icon="trash"
        label={`Remove ${kind.noun}`}
        onClick={() => setRemoving(rule)}
      />
    </>
  );
  return (
    <SettingCard
      error={stored.error}
      title={kind.title}
      description={kind.description}
      actions={
        stored.data && (
          <Button small icon="plus" onClick={() => setEditing({})}>
            Add {kind.noun}
          </Button>
        )
      }
    >
      <Loaded resource={stored}>
        {({ document }) => (
          <Table
            label={kind.title}
            columns={[...kind.columns, { title: "Actions", kind: "actions", cell: actions }]}
            rows={document.all(kind.names.rule)}
            rowKey={(rule) => document.children.indexOf(rule)}
            empty={<p class="muted">No {kind.noun}s.</p>}
          />
        )}
      </Loaded>
      {editing && (
        <kind.Editor
          bucket={bucket}
          rule={editing.rule}
          save={(after) => apply({ before: editing.rule, after })}
          onClose={() => setEditing(undefined)}
        />
      )}
      {removing && (
        <Confirm
          title={`Remove this ${kind.noun}`}
          action="Remove"
          onSubmit={() => apply({ before: removing })}
          onClose={() => setRemoving(undefined)}
        >
          <KeyValueList
            items={Object.fromEntries(kind.columns.map(({ title, cell }) => [title, cell(removing)]))}
          />
        </Confirm>
      )}
    </SettingCard>
  );
}

/** Shows each string on its own line. */
export function Lines({ lines }: { lines: string[] }) {
  return (
    <>
      {lines.map((line, index) => (
        <p key={index}>
          <Name value={line} />
        </p>
      ))}
    </>
  );
}

interface Edit {
  before?: XmlNode;
  after?: XmlNode;
}

async function read(bucket: string, { names, header }: RuleKind, signal?: AbortSignal) {
  const response = await getSetting({ bucket, [names.parameter]: "" }, signal);
  return {
    document: response ? XmlNode.parse(await response.text()) : new XmlNode(names.root),
    headers: Object.fromEntries([...(response?.headers ?? [])].filter(([name]) => name === header)),
  };
}

async function change(bucket: string, kind: RuleKind, { before, after }: Edit): Promise<void> {
  const { document, headers } = await read(bucket, kind);
  const rules = document.children;
  const index = before ? rules.map(String).indexOf(String(before)) : rules.length;
  if (index < 0)
    throw new Error(
      "Another user has changed this rule since you opened this form. Cancel and review the current values.",
    );
  rules.splice(index, 1, ...(after ? [after] : []));
  const query = { bucket, [kind.names.parameter]: "" };
  await (rules.length ? s3("PUT", query, await withChecksum(document, headers)) : s3("DELETE", query));
}
