// Adds or replaces a target. The API does not return credentials or connection options, so a replacement needs them again.

import { useState } from "preact/hooks";
import { admin } from "../api/client";
import type { NewTarget, Target, TargetKind } from "../api-types";
import { Checkbox, FormDialog, Notice, SelectField, TextArea, TextField } from "../ui";
import { KINDS } from "./TargetTable";

const FORMS = {
  webhook: { example: "https://hooks.example.com/s3", secret: "Bearer token" },
  nats: { example: "nats://nats.example.com:4222", secret: "Token or password" },
  s3: { example: "https://s3.example.com", secret: "Secret key" },
};

type Draft = ReturnType<typeof draftOf>;

export function TargetDialog({
  existing,
  onSaved,
  onClose,
}: {
  existing?: Target;
  onSaved: () => void;
  onClose: () => void;
}) {
  const [draft, setDraft] = useState(draftOf(existing));
  const field = <K extends keyof Draft>(name: K) => ({
    value: draft[name],
    onChange: (value: Draft[K]) => setDraft({ ...draft, [name]: value }),
  });
  const { kind } = draft;
  const replace = Boolean(existing);
  const save = async () => {
    await admin("PUT", `targets/${encodeURIComponent(draft.name.trim())}`, {
      body: { ...targetOf(draft), replace },
    });
    onSaved();
  };
  return (
    <FormDialog
      title={replace ? `Replace ${draft.name}` : "Add a target"}
      action={replace ? "Replace" : "Add"}
      onSubmit={save}
      onClose={onClose}
    >
      {replace ? (
        <Notice tone="warn">
          The queue is kept, but all settings are replaced. Enter the credentials, the other options and any
          query in the URL again.
        </Notice>
      ) : (
        <div class="grid">
          <TextField label="Name" required {...field("name")} />
          <SelectField
            label="Type"
            options={Object.entries(KINDS) as [TargetKind, string][]}
            {...field("kind")}
          />
        </div>
      )}
      <TextField
        label="URL"
        type="url"
        hint={`For example, ${FORMS[kind].example}`}
        required
        {...field("url")}
      />
      <div class="grid">
        {kind !== "webhook" && (
          <TextField label={kind === "s3" ? "Bucket" : "Subject"} required {...field("destination")} />
        )}
        {kind === "s3" && <TextField label="Region" placeholder="us-east-1" {...field("region")} />}
        {kind === "s3" && <TextField label="Access key" required {...field("access_key")} />}
        {kind === "nats" && <TextField label="User" placeholder="None" {...field("user")} />}
        <TextField
          label={FORMS[kind].secret}
          type="password"
          autocomplete="new-password"
          placeholder={kind === "s3" ? "" : "None"}
          required={kind === "s3"}
          {...field("secret")}
        />
      </div>
      {kind === "nats" && (
        <Checkbox
          label="Use JetStream"
          hint="An event counts as delivered only when a stream has stored it."
          {...field("jetstream")}
        />
      )}
      <details open={replace}>
        <summary>More options</summary>
        <div class="stack">
          <div class="grid">
            <TextField
              label="Account"
              hint="Only its buckets may use the target."
              placeholder="The first account"
              disabled={replace}
              {...field("account")}
            />
            <TextField
              label="Queue limit"
              type="number"
              min={1}
              placeholder="1000000"
              {...field("queue_limit")}
            />
          </div>
          {kind !== "nats" && (
            <TextArea
              label="CA certificates"
              hint="In PEM format. They are trusted instead of the system's."
              rows={3}
              {...field("ca")}
            />
          )}
        </div>
      </details>
    </FormDialog>
  );
}

function draftOf(existing?: Target) {
  return {
    name: existing?.name ?? "",
    kind: (existing?.kind ?? "webhook") as TargetKind,
    url: existing?.url ?? "",
    destination: existing?.destination ?? "",
    account: existing?.account ?? "",
    queue_limit: String(existing?.queue_limit ?? ""),
    region: "",
    access_key: "",
    user: "",
    secret: "",
    ca: "",
    jetstream: false,
  };
}

function targetOf(draft: Draft): NewTarget {
  const text = (name: Exclude<keyof Draft, "jetstream">) => draft[name].trim() || undefined;
  const byKind: Record<TargetKind, Partial<NewTarget>> = {
    webhook: { ca: text("ca") },
    nats: { subject: text("destination"), user: text("user"), jetstream: draft.jetstream },
    s3: {
      bucket: text("destination"),
      region: text("region"),
      access_key: text("access_key"),
      ca: text("ca"),
    },
  };
  return {
    kind: draft.kind,
    url: draft.url.trim(),
    account: text("account"),
    secret: text("secret"),
    queue_limit: Number(draft.queue_limit) || undefined,
    ...byKind[draft.kind],
  };
}
