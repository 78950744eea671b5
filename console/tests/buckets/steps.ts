// Steps that the bucket tests share, both in the page and directly against the store.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { after } from "node:test";
import type { Page } from "playwright-core";
import { admin, eventually, go, s3, type Target, tryS3 } from "../harness/index.ts";
import { follow, press } from "../harness/steps.ts";

export const MIB = 1024 * 1024;

/** The directory for the files that tests upload. */
export const FILES = mkdtempSync(join(tmpdir(), "ullage-files-"));
after(() => rmSync(FILES, { recursive: true }));

export function file(name: string, content: string | Buffer): string {
  const path = join(FILES, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
  return path;
}

/** Fills in the open dialog by its labels, presses a button, and waits until no dialog is left. */
export async function complete(
  page: Page,
  action: string,
  fields: Record<string, string> = {},
): Promise<void> {
  await attempt(page, action, fields);
  await page.locator("dialog").waitFor({ state: "detached" });
}

export async function attempt(
  page: Page,
  action: string,
  fields: Record<string, string> = {},
): Promise<void> {
  const dialog = page.locator("dialog");
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label).fill(value);
  await press(dialog, action);
}

/** Waits until the folder shows exactly these names. */
export function expectListing(page: Page, names: string[]): Promise<void> {
  return eventually(async () =>
    assert.deepEqual(await page.locator("tbody .bucket-name").allTextContents(), names),
  );
}

export async function openObject(page: Page, bucket: string, key: string): Promise<void> {
  await go(page, `#/buckets/${bucket}/object?key=${encodeURIComponent(key)}`);
  await page
    .locator("h1")
    .getByText(key.split("/").at(-1) ?? "", { exact: true })
    .waitFor();
}

export function expectPreview(page: Page, text: string): Promise<void> {
  return eventually(async () =>
    assert.equal(await page.getByLabel("Content", { exact: true }).inputValue(), text),
  );
}

export async function choose(page: Page, paths: string[], button = "Upload files"): Promise<void> {
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), press(page, button)]);
  await chooser.setFiles(paths);
}

export async function download(page: Page, link = "Download"): Promise<{ name: string; bytes: Buffer }> {
  const [saved] = await Promise.all([page.waitForEvent("download"), follow(page, link)]);
  return { name: saved.suggestedFilename(), bytes: await buffer(await saved.createReadStream()) };
}

/** Creates a bucket with objects whose content is their key. */
export async function createBucket(
  store: Target,
  bucket: string,
  keys: string[] = [],
  { versioned = false } = {},
): Promise<void> {
  await s3(store, "PUT", `/${bucket}`);
  if (versioned)
    await configure(
      store,
      `/${bucket}?versioning`,
      "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
    );
  for (let first = 0; first < keys.length; first += 32) {
    await Promise.all(
      keys.slice(first, first + 32).map((key) => s3(store, "PUT", `/${bucket}/${key}`, { body: key })),
    );
  }
}

/** Creates the storage class COLD. */
export function createColdClass(store: Target): Promise<unknown> {
  return admin(store, "PUT", "classes/COLD", {
    body: { copies: 1, zones: 1, pieces: 1, chunk_bytes: 4 * MIB },
  });
}

export function configure(store: Target, path: string, body: string, headers = {}): Promise<string> {
  return s3(store, "PUT", path, {
    body,
    headers: { ...headers, "content-md5": createHash("md5").update(body).digest("base64") },
  });
}

/** Returns the keys on the first page of a listing. */
export async function keysOf(
  store: Target,
  bucket: string,
  listing: "list-type=2" | "versions" | "uploads" = "list-type=2",
): Promise<string[]> {
  return texts(await s3(store, "GET", `/${bucket}?${listing}&encoding-type=url`), "Key").map(
    decodeURIComponent,
  );
}

export function texts(xml: string, element: string): string[] {
  return Array.from(
    xml.matchAll(new RegExp(`<${element}>(.*?)</${element}>`, "gs")),
    (match) => match[1] ?? "",
  );
}

export async function expectContent(store: Target, path: string, bytes: Buffer): Promise<void> {
  const stored = Buffer.from(await (await tryS3(store, "GET", path)).arrayBuffer());
  assert.ok(stored.equals(bytes), `${path} has unexpected content (${stored.length} bytes)`);
}

/** Returns `count` keys that consist of `prefix` and a number from `first` upwards, in sort order. */
export function numbered(prefix: string, count: number, first = 0): string[] {
  return Array.from({ length: count }, (_, index) => prefix + String(first + index).padStart(6, "0"));
}
