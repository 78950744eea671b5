// Recovers deleted and overwritten objects, and checks what the console promises before a deletion.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Page } from "playwright-core";
import {
  attempt,
  complete,
  configure,
  createBucket,
  expectListing,
  keysOf,
  MIB,
  numbered,
} from "./buckets/steps.ts";
import { admin, checkAppearance, createUser, eventually, s3, startStore, visit } from "./harness/index.ts";
import { fill, press, see } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);
await eventually(async () => assert.ok((await admin(store, "GET", "status")).vendor_backup?.time_ms));

test("a folder is previewed and recovered at a local time, and newer objects are replaced only on request", async () => {
  await createBucket(store, "photos", ["2026/edited", "2027/other"]);
  const large = "x".repeat(MIB);
  await s3(store, "PUT", "/photos/2026/large", { body: large });
  const time = await passSecond();
  await s3(store, "PUT", "/photos/2026/edited", { body: "newer" });
  await s3(store, "DELETE", "/photos/2027/other");
  // India is 5.5 hours ahead of UTC all year.
  const local = fieldValue(time + 5.5 * 3_600_000);
  const steps = async (page: Page) => {
    await page.getByLabel("Select large").check();
    await press(page, "Delete");
    await see(page, "An operator can undo this with “Recover” for up to 14 d");
    await complete(page, "Delete");

    await press(page, "Recover");
    await see(page, /your time zone \(Asia\/(Kolkata|Calcutta)\)/);
    await fill(page, { Time: local });
    await checkAppearance(page, "recover");
    await press(page, "Preview");
    await see(page, "Can be recovered: 1 object (1 MiB)");
    await see(page, `GMT+5:30 (${new Date(time).toISOString()})`);
    assert.deepEqual(await keysOf(store, "photos"), ["2026/edited"]);
    await attempt(page, "Recover");
    await see(page, "Recovered: 1 object");
    await checkAppearance(page, "recover-result");
    await complete(page, "Done");
    await expectListing(page, ["edited", "large"]);
    assert.ok((await s3(store, "GET", "/photos/2026/large")) === large);
    assert.equal(await s3(store, "GET", "/photos/2026/edited"), "newer");

    await press(page, "Recover");
    await attempt(page, "Preview", { Time: local });
    await page.getByLabel("Replace them with their earlier contents").check();
    assert.ok(await page.locator("dialog").getByRole("button", { name: "Recover" }).isDisabled());
    await checkAppearance(page, "recover-preview");
    await attempt(page, "Recover", { "to confirm": "replace" });
    await see(page, "Recovered: 1 object");
    assert.equal(await s3(store, "GET", "/photos/2026/edited"), "2026/edited");
    assert.deepEqual(await keysOf(store, "photos"), ["2026/edited", "2026/large"]);
  };
  await visit(store, "#/buckets/photos?prefix=2026/", steps, { timeZone: "Asia/Kolkata" });
});

test("a deleted bucket is recovered by name, in several steps", async () => {
  // One step recovers about a thousand objects.
  const keys = numbered("k", 1300);
  await createBucket(store, "gone", keys);
  const time = await passSecond();
  for (const part of [keys.slice(0, 1000), keys.slice(1000)]) {
    const body = `<Delete>${part.map((key) => `<Object><Key>${key}</Key></Object>`).join("")}</Delete>`;
    await s3(store, "POST", "/gone?delete", { body, headers: { "content-md5": md5(body) } });
  }
  await s3(store, "DELETE", "/gone");
  await visit(store, "#/buckets", async (page) => {
    await press(page, "Recover a bucket");
    await fill(page, { Bucket: "gone", Time: "2001-01-01T00:00" });
    await press(page, "Preview");
    await see(page.getByRole("alert"), "choose a later time");
    await press(page, "Back");
    await attempt(page, "Preview", { Time: fieldValue(time) });
    await see(page, "and 1,292 more");
    await attempt(page, "Recover");
    await see(page, "Recovery finished");
    await see(page, "Recovered: 1,300 objects");
    await see(page, "was created, with public access blocked");
    await complete(page, "Done");
    await see(page.getByRole("row", { name: "gone" }), "1,300");
  });
});

test("a bucket that has become public is recovered only into a new bucket", async () => {
  await createBucket(store, "papers", ["secret"]);
  const time = await passSecond();
  await s3(store, "DELETE", "/papers/secret");
  const Statement = {
    Effect: "Allow",
    Principal: "*",
    Action: "s3:GetObject",
    Resource: "arn:aws:s3:::papers/*",
  };
  await configure(store, "/papers?policy", JSON.stringify({ Statement }));
  await visit(store, "#/buckets/papers", async (page) => {
    await press(page, "Recover");
    await attempt(page, "Preview", { Time: fieldValue(time) });
    await see(page.getByRole("alert"), "Use “Recover into a new bucket”.");
    await press(page, "Back");
    await attempt(page, "Preview", { "Recover into a new bucket": "papers-2" });
    await attempt(page, "Recover");
    await see(page, "Only the root keys can use it");
    assert.deepEqual([await keysOf(store, "papers"), await keysOf(store, "papers-2")], [[], ["secret"]]);
  });
});

test("no recovery is promised to a user, or without the backup or a deletion delay", async () => {
  await createBucket(store, "notes", ["a"]);
  const expectWarning = async (page: Page, text: string, action: string) => {
    await press(page, "Delete");
    await see(page, text);
    await page.locator("dialog").getByRole("button", { name: action, exact: true }).waitFor();
    await complete(page, "Cancel");
  };
  const route = "#/buckets/notes/object?key=a";
  await visit(await createUser(store, "ute", "readwrite"), route, (page) =>
    expectWarning(page, "This may be permanent. Only an operator can try", "Delete"),
  );
  await visit(store, route, async (page) => {
    await admin(store, "PUT", "deletion-delay", { body: { delay_ms: 0 } });
    await expectWarning(page, "This cannot be undone.", "Delete permanently");
    await admin(store, "PUT", "deletion-delay", { body: { delay_ms: 3_600_000 } });
    await expectWarning(page, "for up to 1 h", "Delete");
    await admin(store, "PUT", "backup/vendors", { body: { enabled: false } });
    await eventually(async () => assert.ok(!(await admin(store, "GET", "status")).vendor_backup));
    await expectWarning(page, "This cannot be undone.", "Delete permanently");
  });
});

/** Returns a whole second that is after all earlier writes, and before all later ones. */
async function passSecond(): Promise<number> {
  const time = 1000 * Math.ceil(Date.now() / 1000) + 1000;
  await sleep(time + 1000 - Date.now());
  return time;
}

/** Browsers omit the seconds of a datetime-local value if they are zero. */
function fieldValue(time: number): string {
  return new Date(time).toISOString().slice(0, 19).replace(/:00$/, "");
}

function md5(body: string): string {
  return createHash("md5").update(body).digest("base64");
}
