// Finds and deletes what a selection stands for, a batch at a time.

import { s3Xml } from "../../api/client";
import { children, text } from "../../api/xml";
import { Tree, withChecksum } from "./document";
import { type Entry, listObjects, listVersions, listVersionsOfKey } from "./listing";

/** A folder stands for all keys that begin with its own. */
export type Target = Pick<Entry, "kind" | "key" | "bytes" | "versionId">;

export interface Selection {
  bucket: string;
  targets: Target[];
  /** Every version and delete marker of these keys. */
  allVersions: boolean;
}

export interface Refusal {
  key: string;
  message: string;
}

/** So many keys of 1024 bytes, each byte escaped to six, stay below the 2 MiB of a DeleteObjects request. */
const BATCH_KEYS = 300;

/** The objects or versions of a selection. A batch may be deleted before the next is asked for. */
export async function* batches(
  { bucket, targets, allVersions }: Selection,
  signal?: AbortSignal,
): AsyncGenerator<Target[]> {
  const known = allVersions ? [] : targets.filter((target) => target.kind !== "folder");
  for (let first = 0; first < known.length; first += BATCH_KEYS) yield known.slice(first, first + BATCH_KEYS);
  for (const { kind, key } of targets.filter((target) => !known.includes(target))) {
    const ofFolder = allVersions ? listVersions : listObjects;
    const list = kind === "folder" ? ofFolder : listVersionsOfKey;
    const scope = { bucket, prefix: key, limit: BATCH_KEYS };
    for (let page = await list(scope, signal); ; ) {
      // Asked for first, while the version that marks its place is still there.
      const following = page.next && (await list({ ...scope, from: page.next }, signal));
      if (page.entries.length) yield page.entries;
      if (!following) break;
      page = following;
    }
  }
}

/** Returns what the store would not delete. */
export async function deleteBatch(bucket: string, batch: Target[]): Promise<Refusal[]> {
  const document = new Tree(
    "Delete",
    batch.map((it) => Tree.of("Object", { Key: it.key, VersionId: it.versionId })),
  );
  document.set("Quiet", "true");
  const answer = await s3Xml("POST", { bucket, delete: "" }, await withChecksum(document));
  return children(answer, "Error").map((it) => ({ key: text(it, "Key"), message: text(it, "Message") }));
}
