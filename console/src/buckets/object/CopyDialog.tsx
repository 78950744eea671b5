// Copies or renames an object, and then opens the result.

import { useState } from "preact/hooks";
import { useLoad } from "../../hooks";
import { navigate } from "../../router";
import { Checkbox, Confirm, ErrorNotice, TextField, toast } from "../../ui";
import { PublicBadge } from "../PublicBadge";
import { objectHref } from "../paths";
import { describeRecovery, useRecoverableMs } from "../recover/delay";
import { listBuckets } from "../s3/buckets";
import { copyObject, DestinationExists, renameObject } from "../s3/copy";
import { ignoreStatus } from "../s3/errors";
import { retention } from "../s3/lock";
import type { ObjectName } from "../s3/objects";
import { CopyWarnings, loadProtection } from "./CopyWarnings";

interface Props {
  verb: "Copy" | "Rename";
  source: ObjectName;
  head: Headers;
  onClose: () => void;
}

export function CopyDialog({ verb, source, head, onClose }: Props) {
  const isCopy = verb === "Copy";
  const [destination, setDestination] = useState({ bucket: source.bucket, key: source.key });
  // Undefined until the destination turns out to exist. The user's consent applies only to that destination.
  const [replace, setReplace] = useState<boolean>();
  // By default, a copy neither loses its KMS key nor evades the KMS key of the destination bucket.
  const [defaultEncryption, setDefaultEncryption] = useState(
    isCopy && head.get("x-amz-server-side-encryption") !== "aws:kms",
  );
  const { bucket, key } = destination;
  // The result is null while the name is not that of a bucket, which is normal during typing.
  const recoverableMs = useRecoverableMs();
  const protection = useLoad(
    async (signal) => (bucket && (await ignoreStatus([400, 404], loadProtection(bucket, signal)))) || null,
    [bucket],
  );
  const compliance = retention(protection.data?.lock ?? undefined).mode === "COMPLIANCE";
  const edit = (change: Partial<ObjectName>) => {
    setDestination({ ...destination, ...change });
    setReplace(undefined);
  };
  const submit = async () => {
    if (key.endsWith("/"))
      throw new Error("The key ends with a slash. Add the object's name after the folder.");
    try {
      await (isCopy ? copyObject : renameObject)({
        source,
        head,
        destination,
        replace: Boolean(replace),
        defaultEncryption,
      });
    } catch (error) {
      if (error instanceof DestinationExists) setReplace(false);
      throw error;
    }
    toast(`The object was ${isCopy ? "copied" : "renamed"}.`);
    navigate(objectHref(bucket, key), { replace: !isCopy });
  };
  return (
    <Confirm
      title={`${verb} this object`}
      action={verb}
      danger={replace || compliance || protection.data?.versioning === "suspended"}
      confirmText={compliance ? "compliance" : undefined}
      disabled={!protection.data || (bucket === source.bucket && key === source.key)}
      onSubmit={submit}
      onClose={onClose}
    >
      {isCopy && <BucketField value={bucket} onChange={(name) => edit({ bucket: name.trim() })} />}
      <TextField
        label="New key"
        hint="The full path, including any folders."
        required
        value={key}
        onChange={(key) => edit({ key })}
      />
      {isCopy && (
        <Checkbox
          label="Use the destination's default encryption"
          hint="Otherwise, the copy is encrypted like the original. Objects above 5 GiB cannot change between SSE-S3 and SSE-KMS."
          value={defaultEncryption}
          onChange={setDefaultEncryption}
        />
      )}
      {(isCopy || head.has("x-amz-version-id")) && (
        <p class="muted">
          {!isCopy &&
            "In a versioned bucket, the object is copied and then deleted. Versions that were created while versioning was enabled stay under the old key. "}
          The copy keeps the metadata, tags and class, but not the original's ACL, retention or legal hold.
          {isCopy && " In another bucket, a STANDARD object gets that bucket's default class."}
        </p>
      )}
      {bucket && protection.data === null && <p class="muted">The destination bucket does not exist.</p>}
      {protection.data && <CopyWarnings {...protection.data} isCopy={isCopy} />}
      <ErrorNotice error={protection.error} retry={protection.reload} />
      {replace !== undefined && (
        <Checkbox
          label="Replace the existing object"
          hint={
            protection.data?.versioning === "enabled"
              ? "It remains as an earlier version."
              : describeRecovery(recoverableMs ?? "unknown")
          }
          value={replace}
          onChange={setReplace}
        />
      )}
    </Confirm>
  );
}

function BucketField({ value, onChange }: { value: string; onChange: (bucket: string) => void }) {
  const buckets = useLoad((signal) => ignoreStatus([403], listBuckets(signal)), []);
  return (
    <>
      <TextField
        label="Destination bucket"
        hint={value && <PublicBadge bucket={value} label="Public bucket" showDenied />}
        suggestions={buckets.data?.map((it) => it.name)}
        required
        value={value}
        onChange={onChange}
      />
      <ErrorNotice error={buckets.error} retry={buckets.reload} />
    </>
  );
}
