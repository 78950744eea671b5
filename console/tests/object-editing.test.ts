// Tests editing an object's tags and locks, copying and renaming it, and finding it by part of its name.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { Query } from "../src/api/http.ts";
import { NOT_STARTED, type SearchProgress, search } from "../src/buckets/browse/search.ts";
import { visitThroughProxy } from "./buckets/fault-proxy.ts";
import {
  attempt,
  complete,
  configure,
  createBucket,
  keysOf,
  numbered,
  openObject,
  texts,
} from "./buckets/steps.ts";
import { previewAppearance } from "./harness/appearance.ts";
import { checkAppearance, createUser, eventually, s3, startStore, tryS3, visit } from "./harness/index.ts";
import { expectError, follow, press, see } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

const header = async (path: string, name: string) =>
  (await tryS3(store, "HEAD", path)).headers.get(`x-amz-${name}`);

test("tags and locks apply to the version that the page shows", async () => {
  await s3(store, "PUT", "/vault", { headers: { "x-amz-bucket-object-lock-enabled": "true" } });
  await s3(store, "PUT", "/vault/deed", { body: "deed", headers: { "x-amz-tagging": "a=1&b=2" } });
  const shown = `/vault/deed?versionId=${await header("/vault/deed", "version-id")}`;
  await visit(store, "#/buckets/vault/object?key=deed", async (page) => {
    await press(page, "Edit tags");
    await s3(store, "PUT", "/vault/deed", { body: "newer", headers: { "x-amz-tagging": "a=1&b=2" } });
    await press(page, "Remove tag 1");
    await complete(page, "Save", { "Value 1": "3" });
    assert.deepEqual(texts(await s3(store, "GET", `${shown}&tagging`), "Tag"), [
      "<Key>b</Key><Value>3</Value>",
    ]);
    await see(page, "b: 3");
    for (const [verb, status] of [
      ["Place", "ON"],
      ["Remove", "OFF"],
    ] as const) {
      await press(page, `${verb} legal hold`);
      await complete(page, verb);
      assert.equal(await header(shown, "object-lock-legal-hold"), status);
    }
    await press(page, "Edit retention");
    await complete(page, "Save", { "Retain until": "2090-01-02T03:04" });
    await see(page, "2 Jan 2090, 03:04 (governance)");
    await checkAppearance(page, "object-lock");
    await press(page, "Edit retention");
    await page.getByLabel("Mode").selectOption("");
    assert.ok(await page.getByRole("button", { name: "Save" }).isDisabled());
    await page.getByLabel("Bypass").check();
    await complete(page, "Save");
    await see(page.locator(".object-setting"), "None");
    await press(page, "Edit retention");
    await page.getByLabel("Mode").selectOption("COMPLIANCE");
    await previewAppearance(page, "retention");
    await complete(page, "Save", { "Retain until": "2080-01-01T00:00", "to confirm": "compliance" });
    assert.equal(await header(shown, "object-lock-mode"), "COMPLIANCE");
    assert.equal(await header("/vault/deed", "object-lock-mode"), null);
  });
});

test("a rename replaces an object only after confirmation, and fails if the source has changed", () =>
  visit(store, "#/buckets", async (page) => {
    for (const bucket of ["plain", "versioned"]) {
      await createBucket(store, bucket, ["taken"], { versioned: bucket === "versioned" });
      const key = `${bucket}/é +%?.txt`;
      await s3(store, "PUT", `/${bucket}/${bucket}/%C3%A9%20%2B%25%3F.txt`, {
        body: "moved",
        headers: { "x-amz-tagging": "a=1" },
      });
      await openObject(page, bucket, key);
      await press(page, "Rename");
      await attempt(page, "Rename", { "New key": "taken" });
      await see(page, "already exists");
      assert.equal(await s3(store, "GET", `/${bucket}/taken`), "taken");
      await page.getByLabel("Replace the existing").check();
      await complete(page, "Rename");
      await see(page.locator("h1"), "taken");
      await see(page, "a: 1");
      assert.equal(await s3(store, "GET", `/${bucket}/taken`), "moved");

      await press(page, "Rename");
      await s3(store, "PUT", `/${bucket}/taken`, { body: "changed" });
      await attempt(page, "Rename", { "New key": "elsewhere" });
      await see(page, "The object has changed");
      await complete(page, "Cancel");
      assert.deepEqual(await keysOf(store, bucket), ["taken"]);
    }
  }));

test("a copy gets the destination's KMS key and keeps it, and consent to replace covers one key", async () => {
  await createBucket(store, "from", ["file"]);
  await createBucket(store, "into", ["file", "other"]);
  await configure(
    store,
    "/into?encryption",
    "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>" +
      "</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>",
  );
  await visit(store, "#/buckets/from/object?key=file", async (page) => {
    await press(page, "Copy");
    await attempt(page, "Copy", { "Destination bucket": "into" });
    await page.getByLabel("Replace the existing").check();
    await previewAppearance(page, "copy");
    await page.getByLabel("New key").fill("other");
    await expectError(page, "Copy", "already exists");
    assert.equal(await page.getByLabel("Replace the existing").isChecked(), false);
    await complete(page, "Copy", { "New key": "new" });
    await see(page.locator("h1"), "new");
    await press(page, "Copy");
    await complete(page, "Copy", { "Destination bucket": "from" });
    assert.equal(await header("/from/new", "server-side-encryption"), "aws:kms");
    assert.deepEqual(await keysOf(store, "from"), ["file", "new"]);
  });
});

test("a copy or rename warns that suspended versioning replaces null versions", async () => {
  await createBucket(store, "paused", ["file"]);
  for (const status of ["Enabled", "Suspended"]) {
    await configure(
      store,
      "/paused?versioning",
      `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
    );
    if (status === "Enabled") await s3(store, "PUT", "/paused/file", { body: "newer" });
  }
  await visit(store, "#/buckets/paused/object?key=file", async (page) => {
    await press(page, "Copy");
    await see(page, /Versioning is suspended.*“null” version of the new key/);
    await complete(page, "Cancel");
    await press(page, "Rename");
    await see(page, /Versioning is suspended.*“null” version of both the old and the new key/);
    assert.equal(await s3(store, "GET", "/paused/file?versionId=null"), "file");
    await complete(page, "Rename", { "New key": "moved" });
    assert.equal(await header("/paused/file?versionId=null", "delete-marker"), "true");
  });
});

test("a copy shows the destination's default retention, or what the user may not check", async () => {
  await createBucket(store, "drafts", ["file"]);
  await s3(store, "PUT", "/records", { headers: { "x-amz-bucket-object-lock-enabled": "true" } });
  await configure(
    store,
    "/records?object-lock",
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>" +
      "<Mode>COMPLIANCE</Mode><Years>7</Years></DefaultRetention></Rule></ObjectLockConfiguration>",
  );
  await visit(store, "#/buckets/drafts/object?key=file", async (page) => {
    await press(page, "Copy");
    await page.getByLabel("Destination bucket").fill("missing");
    await see(page, "bucket does not exist");
    await page.getByLabel("Destination bucket").fill("records");
    await see(page, "locked for 7 years, in compliance mode");
    assert.ok(await page.getByRole("dialog").getByRole("button", { name: "Copy" }).isDisabled());
    await complete(page, "Copy", { "to confirm": "compliance" });
    assert.equal(await header("/records/file", "object-lock-mode"), "COMPLIANCE");
  });
  const clerk = await createUser(store, "clerk", {
    Statement: [
      { Effect: "Allow", Action: "s3:*", Resource: "arn:aws:s3:::drafts*" },
      { Effect: "Allow", Action: "s3:PutObject", Resource: "arn:aws:s3:::records/*" },
    ],
  });
  await visit(clerk, "#/buckets/drafts/object?key=file", async (page) => {
    await press(page, "Copy");
    await page.getByLabel("Destination bucket").fill("records");
    for (const text of ["Public status unknown", "The copy may be locked", "If it is suspended"])
      await see(page, text);
    await complete(page, "Copy", { "New key": "second" });
    assert.deepEqual(await keysOf(store, "records"), ["file", "second"]);
  });
});

test("a search finds part of a name in subfolders, and can be stopped and continued", async () => {
  await createBucket(store, "haystack", [
    "caf%C3%A9",
    "docs/2026/Le-CAFE%CC%81.txt",
    ...numbered("docs/log", 502),
  ]);
  await visitThroughProxy(store, "#/buckets/haystack?prefix=docs/", async (page, proxy) => {
    const find = (text: string) =>
      page
        .getByLabel("Part of a name")
        .fill(text)
        .then(() => press(page, "Find"));
    await follow(page, "Find by name");
    proxy.fault = ({ query }) => query.get("max-keys") === "1000" && "hold";
    await find("café");
    await eventually(() => assert.equal(proxy.held.length, 1));
    await Promise.all([page.waitForEvent("requestfailed"), press(page, "Stop")]);
    await see(page, "but not the whole folder");
    proxy.fault = undefined;
    await press(page, "Continue");
    await see(page, "1 match. Searched 503 objects.");
    await see(page, "2026/Le-CAFE");
    await checkAppearance(page, "find");
    await find("og0");
    await see(page, "500 matches. Searched 501 objects, but");
    await press(page, "Next matches");
    await see(page, "2 matches. Searched 503 objects.");
    await follow(page, "log000500");
    await see(page.locator("h1"), "log000500");
  });
});

test("a search pauses after 100 pages, even if they are empty", async () => {
  const endless = async (from?: Query) => ({ entries: [], next: { page: Number(from?.page ?? 0) + 1 } });
  let progress: SearchProgress = NOT_STARTED;
  for (const page of [100, 200]) {
    for await (const step of search({ folder: "", text: "x" }, endless, progress)) progress = step;
    assert.deepEqual([progress.next, progress.complete], [{ page }, false]);
  }
});
