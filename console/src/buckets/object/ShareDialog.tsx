// A presigned link to an object.

import { useState } from "preact/hooks";
import { presign } from "../../api/client";
import { useSession } from "../../api/session";
import { formatDate } from "../../format";
import { useAction } from "../../hooks";
import { Button, CopyBlock, Dialog, ErrorNotice, Name, SelectField, TextField } from "../../ui";
import { nameOf } from "../paths";
import type { ObjectName } from "../s3/objects";

/** In seconds; a week is the most that a signature lasts. */
const DURATIONS = [
  ["900", "15 minutes"],
  ["3600", "1 hour"],
  ["86400", "1 day"],
  ["259200", "3 days"],
  ["604800", "7 days"],
] as const;

/** The address of the last link, for the next. */
let lastEndpoint: string | undefined;

export function ShareDialog({
  object: { bucket, key, versionId },
  onClose,
}: {
  object: ObjectName;
  onClose: () => void;
}) {
  const session = useSession();
  const [asked, setAsked] = useState({ seconds: "86400", endpoint: lastEndpoint ?? session.s3_url });
  const [link, setLink] = useState<{ url: string; until: number; asked: typeof asked }>();
  const { busy, error, run } = useAction();
  const create = (event: Event) => {
    event.preventDefault();
    run(async () => {
      const [seconds, endpoint] = [Number(asked.seconds), asked.endpoint.trim()];
      const url = await presign({ bucket, key, version_id: versionId, seconds, endpoint });
      lastEndpoint = endpoint;
      setLink({ url, until: Date.now() + 1000 * seconds, asked });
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
          Anyone with the link can download {versionId ? "this version" : "what is stored under this key"}{" "}
          without signing in. It ends early only if your access key or your permission does.
        </p>
        <SelectField<string>
          label="Valid for"
          options={DURATIONS}
          value={asked.seconds}
          onChange={(seconds) => setAsked({ ...asked, seconds })}
        />
        <TextField
          label="Address of S3"
          hint="As the recipient reaches it. Behind a proxy, give the public address."
          required
          value={asked.endpoint}
          onChange={(endpoint) => setAsked({ ...asked, endpoint })}
        />
        <ErrorNotice error={error} />
        {link?.asked === asked && (
          <>
            <CopyBlock text={link.url} label="Copy link" />
            <p class="hint" role="status">
              The link is valid until {formatDate(link.until)}.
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
