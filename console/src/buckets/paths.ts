// Splits keys into folders and names, and builds links to their pages. Keys are never normalized, so `a//../b` is
// used literally.

import { href } from "../router";

/** Returns the key up to and including the last slash. */
export function folderOf(key: string): string {
  return key.slice(0, key.lastIndexOf("/") + 1);
}

/** Returns the part after the last slash, or the whole key if that part is empty. */
export function nameOf(key: string): string {
  return key.slice(folderOf(key).length) || key;
}

export function folderHref(
  bucket: string,
  prefix = "",
  view: { search?: string; deleted?: boolean } = {},
): string {
  return href(["buckets", bucket], {
    prefix: prefix || undefined,
    search: view.search || undefined,
    deleted: view.deleted || undefined,
  });
}

export function objectHref(bucket: string, key: string, version?: string): string {
  return href(["buckets", bucket, "object"], { key, version });
}

export function searchHref(bucket: string, prefix: string, text: string): string {
  return href(["buckets", bucket, "find"], { prefix: prefix || undefined, text: text || undefined });
}
