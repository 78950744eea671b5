// Starts an import, and resumes one with another rate limit or other keys.

import { useState } from "preact/hooks";
import { admin } from "../api/client";
import type { Import } from "../api-types";
import { exactBytes, parseBytes } from "../format";
import { href, navigate } from "../router";
import { FormDialog, TextArea, TextField } from "../ui";

const LIMIT_FIELD = { label: "Rate limit", hint: "For example, 50 MiB/s.", placeholder: "None" };
const SECRET_FIELD = { label: "Secret key", type: "password", autocomplete: "new-password" } as const;

export function StartDialog({ onClose }: { onClose: () => void }) {
  const [draft, setDraft] = useState({
    name: "",
    url: "",
    access_key: "",
    secret: "",
    buckets: "",
    limit: "",
    region: "",
    ca: "",
  });
  const field = (name: keyof typeof draft) => ({
    value: draft[name],
    onChange: (value: string) => setDraft({ ...draft, [name]: value }),
  });
  const start = async () => {
    const { name } = await admin("PUT", `imports/${encodeURIComponent(draft.name.trim())}`, {
      body: {
        url: draft.url.trim(),
        access_key: draft.access_key.trim(),
        secret: draft.secret.trim(),
        buckets: draft.buckets.split(/[\s,]+/).filter(Boolean),
        limit: limitOf(draft.limit),
        region: draft.region.trim() || undefined,
        ca: draft.ca.trim() || undefined,
      },
    });
    navigate(href(["imports", name]));
  };
  return (
    <FormDialog title="Start an import" action="Start" onSubmit={start} onClose={onClose}>
      <TextField label="Name" required {...field("name")} />
      <TextField
        label="Source URL"
        hint="The S3 endpoint, such as https://minio.example.com:9000"
        type="url"
        required
        {...field("url")}
      />
      <div class="grid">
        <TextField label="Access key" required {...field("access_key")} />
        <TextField {...SECRET_FIELD} required {...field("secret")} />
        <TextField
          label="Buckets"
          hint="Separate names with commas."
          placeholder="All"
          {...field("buckets")}
        />
        <TextField {...LIMIT_FIELD} {...field("limit")} />
      </div>
      <details>
        <summary>More options</summary>
        <div class="stack">
          <TextField label="Region" placeholder="Detected automatically" {...field("region")} />
          <TextArea
            label="CA certificates"
            hint="In PEM format. They are trusted instead of the system's."
            rows={3}
            {...field("ca")}
          />
        </div>
      </details>
      <p class="muted">The imported buckets are read-only here until you finish the import.</p>
    </FormDialog>
  );
}

export function ResumeDialog({
  job,
  reload,
  onClose,
}: {
  job: Import;
  reload: () => void;
  onClose: () => void;
}) {
  const rate = job.limit_bytes_per_second;
  const [limit, setLimit] = useState(rate ? `${exactBytes(rate)}/s` : "");
  const [accessKey, setAccessKey] = useState(job.access_key);
  const [secret, setSecret] = useState("");
  const resume = () => {
    const keys = secret ? { access_key: accessKey.trim(), secret: secret.trim() } : {};
    return admin("POST", `imports/${encodeURIComponent(job.name)}/resume`, {
      body: { limit: limitOf(limit) ?? "none", ...keys },
    }).finally(reload);
  };
  return (
    <FormDialog title={`Resume ${job.name}`} action="Resume" onSubmit={resume} onClose={onClose}>
      <TextField {...LIMIT_FIELD} value={limit} onChange={setLimit} />
      <div class="grid">
        <TextField label="Access key" required value={accessKey} onChange={setAccessKey} />
        <TextField
          {...SECRET_FIELD}
          placeholder="Unchanged"
          required={accessKey !== job.access_key}
          value={secret}
          onChange={setSecret}
        />
      </div>
    </FormDialog>
  );
}

/** Rejects a number without a unit, which the server would read as bytes per second. */
function limitOf(text: string): string | undefined {
  return text.trim() ? `${parseBytes(text.trim().replace(/\/s$/i, ""))}B/s` : undefined;
}
