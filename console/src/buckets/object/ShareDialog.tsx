// Creates a presigned URL for an object.

import { useState } from "preact/hooks";
import { presign } from "../../api/client";
import { useSession } from "../../api/session";
import { formatDate } from "../../format";
import { useAction } from "../../hooks";
import { Button, CopyBlock, Dialog, ErrorNotice, Name, SelectField, TextField } from "../../ui";
import { nameOf } from "../paths";
import type { ObjectName } from "../s3/objects";

/** In seconds. A presigned URL is valid for at most one week. */
const DURATIONS = [
  ["900", "15 minutes"],
  ["3600", "1 hour"],
  ["86400", "1 day"],
  ["259200", "3 days"],
  ["604800", "7 days"],
] as const;

/** The endpoint of the previous link, which is the default for the next one. */
let lastEndpoint: string | undefined;

export function ShareDialog({
  object: { bucket, key, versionId },
  onClose,
}: {
  object: ObjectName;
  onClose: () => void;
}) {
  const session = useSession();
  const [form, setForm] = useState({ seconds: "86400", endpoint: lastEndpoint ?? session.s3_url });
  const [link, setLink] = useState<{ url: string; expiresAt: number; form: typeof form }>();
  const { busy, error, run } = useAction();
  const create = (event: Event) => {
    event.preventDefault();
    run(async () => {
      const [seconds, endpoint] = [Number(form.seconds), form.endpoint.trim()];
      const url = await presign({ bucket, key, version_id: versionId, seconds, endpoint });
      lastEndpoint = endpoint;
      setLink({ url, expiresAt: Date.now() + 1000 * seconds, form });
    });
  };
  return (
    <Dialog
      title={
        <>
          Share <Name value={nameOf(key)} />
        </>
      }
      onClose={onClose}
    >
      <form class="stack" onSubmit={create}>
        <p>
          Anyone with the link can download{" "}
          {versionId ? "this version" : "the current version of this object"} without signing in. The link
          stops working early only if your access key or your permission is revoked.
        </p>
        <SelectField<string>
          label="Valid for"
          options={DURATIONS}
          value={form.seconds}
          onChange={(seconds) => setForm({ ...form, seconds })}
        />
        <TextField
          label="S3 endpoint"
          hint="The URL at which the recipient can reach S3. Behind a proxy, enter the public URL."
          required
          value={form.endpoint}
          onChange={(endpoint) => setForm({ ...form, endpoint })}
        />
        <ErrorNotice error={error} />
        {link?.form === form && (
          <>
            <CopyBlock text={link.url} label="Copy link" />
            <p class="hint" role="status">
              The link is valid until {formatDate(link.expiresAt)}.
            </p>
          </>
        )}
        <footer>
          <Button type="submit" kind="primary" busy={busy}>
            Create link
          </Button>
        </footer>
      </form>
    </Dialog>
  );
}
