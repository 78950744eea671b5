// Keys as folders and names, and the addresses of their pages. Keys are never normalized: `a//../b` is just that.

import { href } from "../router";

/** Up to and with the last slash. */
export function folderOf(key: string): string {
  return key.slice(0, key.lastIndexOf("/") + 1);
}

/** What follows the last slash; the whole key if nothing does. */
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
