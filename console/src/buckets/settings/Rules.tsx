// A setting that is a list of rules. S3 replaces it as a whole, so each change is made to what is stored at that moment.

import type { ComponentChildren, ComponentType } from "preact";
import { useState } from "preact/hooks";
import { s3 } from "../../api/client";
import { useLoad } from "../../hooks";
import { Button, type Column, Confirm, Facts, Loaded, Name, Table } from "../../ui";
import { getSetting, Tree, withChecksum } from "../s3/document";
import { SettingCard } from "./SettingCard";

export interface EditorProps {
  bucket: string;
  /** Undefined for a new rule. An editor changes a clone of it, and only where it has a field. */
  rule?: Tree;
  save: (rule: Tree) => Promise<void>;
  onClose: () => void;
}

export interface RuleKind {
  title: string;
  description: string;
  /** Like "CORS rule". */
  noun: string;
  /** S3's names: of the query parameter, the root element and a rule's element. */
  names: { parameter: string; root: string; rule: string };
  /** A part of the setting that travels in a header. */
  header?: string;
  columns: Column<Tree>[];
  Editor: ComponentType<EditorProps>;
}

export function Rules({ bucket, kind }: { bucket: string; kind: RuleKind }) {
  const stored = useLoad((signal) => read(bucket, kind, signal), []);
  const [editing, setEditing] = useState<{ rule?: Tree }>();
  const [removing, setRemoving] = useState<Tree>();
  const apply = (edit: Edit) => change(bucket, kind, edit).finally(stored.reload);
  const actions = (rule: Tree): ComponentChildren => (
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
          <Facts facts={Object.fromEntries(kind.columns.map(({ title, cell }) => [title, cell(removing)]))} />
        </Confirm>
      )}
    </SettingCard>
  );
}

/** Texts in a cell, one below the other. */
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
  before?: Tree;
  after?: Tree;
}

async function read(bucket: string, { names, header }: RuleKind, signal?: AbortSignal) {
  const answer = await getSetting({ bucket, [names.parameter]: "" }, signal);
  return {
    document: answer ? Tree.parse(await answer.text()) : new Tree(names.root),
    headers: Object.fromEntries([...(answer?.headers ?? [])].filter(([name]) => name === header)),
  };
}

async function change(bucket: string, kind: RuleKind, { before, after }: Edit): Promise<void> {
  const { document, headers } = await read(bucket, kind);
  const rules = document.children;
  const index = before ? rules.map(String).indexOf(String(before)) : rules.length;
  if (index < 0) throw new Error("Somebody has changed this rule meanwhile. Cancel, and look at it again.");
  rules.splice(index, 1, ...(after ? [after] : []));
  const query = { bucket, [kind.names.parameter]: "" };
  await (rules.length ? s3("PUT", query, await withChecksum(document, headers)) : s3("DELETE", query));
}
