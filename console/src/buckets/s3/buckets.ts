// Lists and creates buckets, and manages their versioning.

import { admin, s3, s3Xml } from "../../api/client";
import { children, text } from "../../api/xml";
import type { Bucket as Usage } from "../../api-types";
import { withChecksum, XmlNode } from "./document";
import { ignoreStatus } from "./errors";

export type Versioning = "off" | "enabled" | "suspended";

export interface Bucket {
  name: string;
  created: string | number;
  usage?: Usage;
}

/** Lists the buckets that S3 shows to the signed-in user. */
export async function listBuckets(signal: AbortSignal): Promise<Bucket[]> {
  const buckets: Bucket[] = [];
  let token: string | undefined;
  do {
    const page = await s3Xml("GET", { "max-buckets": 1000, "continuation-token": token }, { signal });
    for (const it of children(page, "Buckets/Bucket"))
      buckets.push({ name: text(it, "Name"), created: text(it, "CreationDate") });
    token = text(page, "ContinuationToken");
  } while (token);
  return buckets;
}

/** Lists all buckets with their usage. Requires admin rights. */
export async function listUsage(signal: AbortSignal): Promise<Bucket[]> {
  const buckets: Bucket[] = [];
  let after: string | undefined;
  do {
    const page = await admin("GET", "buckets", {
      query: { after },
      signal,
    });
    for (const usage of page.buckets) buckets.push({ name: usage.name, created: usage.created_ms, usage });
    after = page.next ?? undefined;
  } while (after);
  return buckets;
}

/** Returns the bytes that count towards the size quota. Sizes above 2^53 arrive as strings. */
export function usedBytes(usage: Usage): number {
  return Number(usage.bytes) + Number(usage.part_bytes);
}

export async function createBucket(
  bucket: string,
  { region, lock }: { region: string; lock: boolean },
): Promise<void> {
  // Check first, because in us-east-1 CreateBucket succeeds for a bucket that the caller already owns.
  if (await ignoreStatus([400, 403, 404], s3("HEAD", { bucket })))
    throw new Error(`The bucket “${bucket}” already exists.`);
  const location = XmlNode.of("CreateBucketConfiguration", { LocationConstraint: region });
  await s3(
    "PUT",
    { bucket },
    {
      headers: lock ? { "x-amz-bucket-object-lock-enabled": "true" } : {},
      body: region === "us-east-1" ? undefined : String(location),
    },
  );
}

export async function getVersioning(bucket: string, signal?: AbortSignal): Promise<Versioning> {
  const status = text(await s3Xml("GET", { bucket, versioning: "" }, { signal }), "Status");
  return (status.toLowerCase() || "off") as Versioning;
}

export async function setVersioning(bucket: string, Status: "Enabled" | "Suspended"): Promise<void> {
  await s3(
    "PUT",
    { bucket, versioning: "" },
    await withChecksum(XmlNode.of("VersioningConfiguration", { Status })),
  );
}
