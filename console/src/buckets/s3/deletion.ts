// Expands a selection into objects or versions, and deletes them in batches.

import { s3Xml } from "../../api/client";
import { children, text } from "../../api/xml";
import { withChecksum, XmlNode } from "./document";
import { type Entry, listObjects, listVersions, listVersionsOfKey } from "./listing";

/** A folder selects all keys that have its key as a prefix. */
export type Target = Pick<Entry, "kind" | "key" | "bytes" | "versionId">;

export interface Selection {
  bucket: string;
  targets: Target[];
  /** Selects every version and delete marker of the targets. */
  allVersions: boolean;
}

export interface DeleteFailure {
  key: string;
  message: string;
}

/** Keeps a DeleteObjects request below its 2 MiB limit, even if every key has 1024 bytes and each is escaped to six. */
const BATCH_KEYS = 300;

/** Yields the objects or versions of a selection. The caller may delete each batch before requesting the next. */
export async function* batches(
  { bucket, targets, allVersions }: Selection,
  signal?: AbortSignal,
): AsyncGenerator<Target[]> {
  const objects = allVersions ? [] : targets.filter((target) => target.kind !== "folder");
  for (let first = 0; first < objects.length; first += BATCH_KEYS)
    yield objects.slice(first, first + BATCH_KEYS);
  for (const { kind, key } of targets.filter((target) => !objects.includes(target))) {
    const listFolder = allVersions ? listVersions : listObjects;
    const list = kind === "folder" ? listFolder : listVersionsOfKey;
    const scope = { bucket, prefix: key, limit: BATCH_KEYS };
    for (let page = await list(scope, signal); ;) {
      // Fetch the next page before yielding, while the version that serves as its marker still exists.
      const nextPage = page.next && (await list({ ...scope, from: page.next }, signal));
      if (page.entries.length) yield page.entries;
      if (!nextPage) break;
      page = nextPage;
    }
  }
}

/** Returns the keys that could not be deleted. */
export async function deleteBatch(bucket: string, batch: Target[]): Promise<DeleteFailure[]> {
  const document = new XmlNode(
    "Delete",
    batch.map((it) => XmlNode.of("Object", { Key: it.key, VersionId: it.versionId })),
  );
  document.set("Quiet", "true");
  const response = await s3Xml("POST", { bucket, delete: "" }, await withChecksum(document));
  return children(response, "Error").map((it) => ({ key: text(it, "Key"), message: text(it, "Message") }));
}
