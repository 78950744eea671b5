// Paginated listings of keys and versions. Keys are requested URL-encoded, because XML cannot represent every
// character.

import { s3Xml } from "../../api/client";
import type { Query } from "../../api/http";
import { children, text, type Xml } from "../../api/xml";

export interface Entry {
  /** "marker" is a delete marker. */
  kind: "folder" | "object" | "marker";
  key: string;
  versionId?: string;
  latest: boolean;
  bytes: number;
  modified: string;
}

export interface Page {
  /** Folders are sorted first. */
  entries: Entry[];
  /** The `from` of the next page, if there is one. */
  next?: Query;
}

export interface Scope {
  bucket: string;
  prefix: string;
  delimiter?: "/";
  /** 1 to 1000. */
  limit: number;
  from?: Query;
}

/**
 * The maximum number of requests to fill one page of `listWithDeleted` when responses consist mostly of old
 * versions.
 */
const FILL_REQUESTS_MAX = 10;

export async function listObjects(scope: Scope, signal?: AbortSignal): Promise<Page> {
  const xml = await list(scope, { "list-type": 2 }, signal);
  const token = text(xml, "NextContinuationToken");
  return { entries: entries(xml), next: token ? { "continuation-token": token } : undefined };
}

/** Lists versions and delete markers, sorted by key and then newest first. */
export async function listVersions(scope: Scope, signal?: AbortSignal): Promise<Page> {
  const xml = await list(scope, { versions: "" }, signal);
  const next = {
    "key-marker": keyAt(xml, "NextKeyMarker"),
    "version-id-marker": text(xml, "NextVersionIdMarker") || undefined,
  };
  return { entries: entries(xml), next: text(xml, "IsTruncated") === "true" ? next : undefined };
}

/** Lists the versions of the exact key `scope.prefix`. They sort before those of longer keys. */
export async function listVersionsOfKey(scope: Scope, signal?: AbortSignal): Promise<Page> {
  const { entries, next } = await listVersions(scope, signal);
  return {
    entries: entries.filter((entry) => entry.key === scope.prefix),
    next: next?.["key-marker"] === scope.prefix ? next : undefined,
  };
}

/** Lists the latest version or delete marker of each key. A page has fewer than twice `limit` entries. */
export async function listWithDeleted(scope: Scope, signal?: AbortSignal): Promise<Page> {
  const found: Entry[] = [];
  let from = scope.from;
  for (let round = 0; round < FILL_REQUESTS_MAX; round++) {
    const { entries, next } = await listVersions({ ...scope, from }, signal);
    found.push(...entries.filter((entry) => entry.latest));
    // Omitting the version marker skips the remaining versions of that key.
    from = next && { "key-marker": next["key-marker"] };
    if (!from || found.length >= scope.limit) break;
  }
  found.sort((a, b) => Number(b.kind === "folder") - Number(a.kind === "folder"));
  return { entries: found, next: from };
}

/** Decodes a key from a response with `encoding-type=url`. */
export function keyAt(parent: Xml, path: string): string {
  return decodeURIComponent(text(parent, path));
}

function list({ limit, from, ...scope }: Scope, operation: Query, signal?: AbortSignal): Promise<Xml> {
  return s3Xml(
    "GET",
    { ...scope, ...operation, ...from, "max-keys": limit, "encoding-type": "url" },
    { signal },
  );
}

function entries(page: Xml): Entry[] {
  const found = children(page, "CommonPrefixes").map(
    (it): Entry => ({ kind: "folder", key: keyAt(it, "Prefix"), latest: true, bytes: 0, modified: "" }),
  );
  for (const it of page.children) {
    if (!("children" in it) || !["Contents", "Version", "DeleteMarker"].includes(it.name)) continue;
    found.push({
      kind: it.name === "DeleteMarker" ? "marker" : "object",
      key: keyAt(it, "Key"),
      versionId: text(it, "VersionId") || undefined,
      latest: text(it, "IsLatest") !== "false",
      bytes: Number(text(it, "Size")),
      modified: text(it, "LastModified"),
    });
  }
  return found;
}
