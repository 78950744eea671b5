// Marks a public bucket. The gateway reports the status, because it also depends on the account's public access
// block, which the page cannot read.

import { useLayoutEffect } from "preact/hooks";
import { s3 } from "../api/client";
import { messageOf } from "../format";
import { type Resource, useLoad } from "../hooks";
import { Observable } from "../observable";
import { Badge, Icon } from "../ui";
import { hasStatus } from "./s3/errors";

const accessChanges = new Observable(0);

/** Refreshes every visible status after a change to a policy or a public access block. */
export function refreshPublicStatus(): void {
  accessChanges.set(accessChanges.value + 1);
}

/** Loads what makes the bucket public: "policy", "ACL" or "policy and ACL". It is "" if the bucket is not public. */
export function usePublicCause(bucket: string): Resource<string> {
  const cause = useLoad(
    async (signal) => {
      const { headers } = await s3("HEAD", { bucket }, { signal });
      const value = headers.get("x-ullage-public");
      if (!value)
        throw new Error(
          "The gateway did not report whether this bucket is public. It may run an older release.",
        );
      return value === "no" ? "" : value.replace("acl", "ACL").replace(",", " and ");
    },
    [bucket],
  );
  useLayoutEffect(() => accessChanges.subscribe(cause.reload), [cause.reload]);
  return cause;
}

interface Props {
  bucket: string;
  label?: string;
  /** Shows the status as unknown, instead of nothing, if the user may not list the bucket. */
  showDenied?: boolean;
}

/** Renders nothing for a private or missing bucket. */
export function PublicBadge({ bucket, label = "Public", showDenied }: Props) {
  const { data: cause, error } = usePublicCause(bucket);
  if (error && !hasStatus(error, 400, 404) && (showDenied || !hasStatus(error, 403)))
    return <Badge title={messageOf(error)}>Public status unknown</Badge>;
  if (!cause) return null;
  return (
    <Badge tone="bad" title={`This bucket is public through its ${cause}.`}>
      <Icon name="globe" />
      {label}
    </Badge>
  );
}
