// Marks public buckets and objects. The gateway reports a bucket's status, because it also depends on the account's
// public access block, which the page cannot read.

import { useLayoutEffect } from "preact/hooks";
import { s3, s3Xml } from "../api/client";
import { children, textOf } from "../api/xml";
import { messageOf } from "../format";
import { type Resource, useLoad } from "../hooks";
import { Observable } from "../observable";
import { Badge, Icon } from "../ui";
import { hasStatus } from "./s3/errors";
import type { ObjectName } from "./s3/objects";

const accessChanges = new Observable(0);

/** Refreshes every visible status after a change to a policy or a public access block. */
export function refreshPublicStatus(): void {
  accessChanges.set(accessChanges.value + 1);
}

interface PublicStatus {
  /** What makes the bucket public: "policy", "ACL" or "policy and ACL". It is "" if nothing does. */
  cause: string;
  /** Whether an object's ACL can make that object public. */
  objectsCanBePublic: boolean;
}

export function usePublicStatus(bucket: string): Resource<PublicStatus> {
  const status = useLoad(
    async (signal) => {
      const { headers } = await s3("HEAD", { bucket }, { signal });
      const value = headers.get("x-ullage-public");
      if (!value) throw new Error("The response does not say whether this bucket is public.");
      return {
        cause: value === "no" ? "" : value.replace("acl", "ACL").replace(",", " and "),
        objectsCanBePublic: headers.get("x-ullage-public-acls") !== "false",
      };
    },
    [bucket],
  );
  useLayoutEffect(() => accessChanges.subscribe(status.reload), [status.reload]);
  return status;
}

interface Props {
  bucket: string;
  label?: string;
  /** Shows the status as unknown, instead of nothing, if the user may not list the bucket. */
  showDenied?: boolean;
}

/** Renders nothing for a private or missing bucket. */
export function PublicBadge({ bucket, label = "Public", showDenied }: Props) {
  const { data, error } = usePublicStatus(bucket);
  const cause = data?.cause;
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

/** Marks an object that is public through its own ACL. The ACL is read again whenever `head` changes. */
export function PublicObjectBadge({ object, head }: { object: ObjectName; head: Headers }) {
  const bucket = usePublicStatus(object.bucket);
  const acl = useLoad((signal) => s3Xml("GET", { ...object, acl: "" }, { signal }), [object, ...head]);
  if (!bucket.error && !bucket.data?.objectsCanBePublic) return null;
  if (acl.error) return <Badge title={messageOf(acl.error)}>Object ACL unknown</Badge>;
  const groups = children(acl.data, "AccessControlList/Grant/Grantee/URI").map(textOf);
  if (!groups.some((uri) => /\/(All|Authenticated)Users$/.test(uri))) return null;
  return (
    <Badge tone="bad" title="This object's ACL grants access to everyone, or to all users.">
      <Icon name="globe" />
      {bucket.error ? "Public ACL" : "Public object"}
    </Badge>
  );
}
