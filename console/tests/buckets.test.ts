// Tests creating, browsing and deleting buckets and folders, including unusual names.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { visitThroughProxy } from "./buckets/fault-proxy.ts";
import {
  attempt,
  choose,
  complete,
  createBucket,
  download,
  expectListing,
  expectPreview,
  file,
  keysOf,
  MIB,
  numbered,
} from "./buckets/steps.ts";
import {
  admin,
  checkAppearance,
  createUser,
  eventually,
  go,
  s3,
  startStore,
  tryS3,
  visit,
} from "./harness/index.ts";
import { follow, press, see } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

test("a bucket is created, listed with its usage, emptied and deleted", async () => {
  await createBucket(store, "backups");
  await visit(store, "#/buckets", async (page) => {
    await press(page, "Create bucket");
    await attempt(page, "Create", { Name: "My Photos" });
    await see(page.getByRole("alert"), "lowercase");
    await attempt(page, "Create", { Name: "backups" });
    await see(page, "The bucket “backups” already exists");
    await page.getByLabel("Enable versioning").check();
    await complete(page, "Create", { Name: " photos " });
    await see(page, "This bucket is empty");
    await press(page, "Create folder");
    await complete(page, "Create", { Name: "2026" });
    await see(page, "This folder is empty");

    await s3(store, "PUT", "/photos/one", { body: Buffer.alloc(2048) });
    await admin(store, "PUT", "buckets/photos/quota", { body: { bytes: 8192 } });
    await go(page, "#/buckets");
    assert.match(
      await page.getByRole("row", { name: "photos" }).innerText(),
      /photos\s+2\s+2 KiB\s+25% of 8 KiB\s+Enabled/,
    );
    await checkAppearance(page, "buckets");

    await follow(page, "photos");
    await follow(page, "Settings");
    await press(page, "Delete bucket");
    await attempt(page, "Delete", { "to confirm": "photos" });
    await see(page, "The bucket is not empty");
    await complete(page, "Cancel");
    await press(page, "Empty bucket");
    await page.getByLabel("Delete all versions").check();
    await complete(page, "Delete", { "to confirm": "delete" });
    await press(page, "Delete bucket");
    await complete(page, "Delete", { "to confirm": "photos" });
    assert.equal((await tryS3(store, "HEAD", "/photos")).status, 404);
  });
});

test("a user who may list only one folder opens it by name, and sees which actions are denied", async () => {
  await createBucket(store, "homes", ["ann/letter", "bob/secret"]);
  const Statement = [
    {
      Effect: "Allow",
      Action: "s3:ListBucket",
      Resource: "arn:aws:s3:::homes",
      Condition: { StringLike: { "s3:prefix": "ann/*" } },
    },
  ];
  await visit(
    await createUser(store, "ann", { Version: "2012-10-17", Statement }),
    "#/buckets",
    async (page) => {
      await press(page, "Open by name");
      await complete(page, "Open", { "Bucket or folder": " s3://homes/ann" });
      await page.getByLabel("Select letter").check();
      await press(page, "Delete");
      await see(page, "This may be permanent");
      await attempt(page, "Delete");
      await see(page, "0 objects deleted, 1 failed");
      await complete(page, "Done");
      await follow(page, "homes");
      await see(page, "Access denied");
      await follow(page, "Settings");
      await see(page, /You do not have permission to view these settings: ([^,]+, ){10}Website/);
      assert.deepEqual(await page.locator("main h2").allTextContents(), ["Empty or delete"]);
      await checkAppearance(page, "settings-denied");
    },
  );
});

test("a folder is paged and searched, and its deletion can be stopped and finished", async () => {
  await createBucket(store, "logs", [...numbered("app/", 310), "app.txt", "apple/kept"]);
  await visitThroughProxy(store, "#/buckets/logs", async (page, proxy) => {
    await follow(page, "app/");
    await expectListing(page, numbered("", 100));
    await press(page.locator(".bucket-bar"), "Next page");
    await expectListing(page, numbered("", 100, 100));
    await follow(page, "000100");
    await expectPreview(page, "app/000100");
    await page.goBack();
    await expectListing(page, numbered("", 100, 100));
    await page.getByLabel("Show deleted").click();
    await expectListing(page, numbered("", 100));
    await press(page.locator(".bucket-bar"), "Next page");
    await expectListing(page, numbered("", 100, 100));
    await press(page.locator(".bucket-bar"), "Previous page");
    await expectListing(page, numbered("", 100));
    await page.getByLabel("Search by prefix").fill("00030");
    await expectListing(page, numbered("", 10, 300));
    await page.goBack();

    await page.getByLabel("Select app/").check();
    await press(page, "Delete");
    await see(page, "310 objects, 3 KiB. An operator can undo this");
    assert.ok(await page.locator("dialog").getByRole("button", { name: "Delete" }).isDisabled());
    await checkAppearance(page, "delete");
    proxy.fault = ({ query }) => query.has("delete") && "hold";
    await attempt(page, "Delete", { "to confirm": "delete" });
    await eventually(() => assert.equal(proxy.held.length, 1));
    await press(page, "Stop");
    proxy.release();
    await see(page, "300 objects deleted");
    await complete(page, "Done");
    assert.equal((await keysOf(store, "logs")).length, 12);

    await page.getByLabel("Select app/").check();
    await press(page, "Delete");
    await complete(page, "Delete", { "to confirm": "delete" });
    await expectListing(page, ["apple/", "app.txt"]);
    await page.locator("main:focus").waitFor();
    assert.deepEqual(await keysOf(store, "logs"), ["app.txt", "apple/kept"]);
  });
});

test("any key is shown as text, opened, restored and deleted", async () => {
  // Each key, followed by its displayed form if that differs. The keys are in byte order.
  const names = [
    ["\0\x01\r\n", "“U+0000U+0001U+000DU+000A”"],
    [" spaces ", "“ spaces ”"],
    [".."],
    ["<img src=x onerror=alert(1)>&amp;'\""],
    ["a+b %2F%#?versionId=1&key=\\"],
    ["gpj\u202eexe", "gpjU+202Eexe"],
    ["w".repeat(1024)],
    ["שלום مرحبا 日本語 🍷.txt"],
  ] as const;
  const keys = names.map(([key]) => key);
  await createBucket(store, "names", [], { versioned: true });
  await visit(store, "#/buckets/names?prefix=%2F..%2F%2F%01%2F", async (page) => {
    await choose(page, [file("deep", Buffer.alloc(8 * MIB + 1))]);
    await expectListing(page, ["deep"]);
    await press(page, "Close uploads");
    // Node's fetch would normalize the dot segments.
    await page.evaluate(async (keys) => {
      const headers = { "x-ullage-token": (await (await fetch("api/session")).json()).token };
      for (const [index, key] of keys.entries()) {
        for (const body of [`old ${index}`, `new ${index}`])
          await fetch(`api/s3?bucket=names&key=${encodeURIComponent(key)}`, { method: "PUT", headers, body });
      }
    }, keys);
    assert.deepEqual(await keysOf(store, "names"), [...keys, "/..//\x01/deep"].sort());
    await follow(page, "names");
    await expectListing(page, ["/", ...names.map(([key, shown]) => shown ?? key)]);
    await checkAppearance(page, "folder");

    const rows = page.locator(".bucket-name a");
    for (const index of keys.keys()) {
      await rows.nth(index + 1).click();
      await expectPreview(page, `new ${index}`);
      await press(page, "Restore");
      await complete(page, "Restore");
      await expectPreview(page, `old ${index}`);
      await page.goBack();
    }
    assert.deepEqual(await download(page, `Download ${keys.at(-1)}`), {
      name: keys.at(-1),
      bytes: Buffer.from("old 7"),
    });
    for (const inside of ["../", "/", "U+0001/", "deep"]) {
      await rows.first().click();
      await expectListing(page, [inside]);
    }
    await follow(page, "names");
    await see(page, "9 items");
    await page.getByLabel("Select all").check();
    await press(page, "Delete");
    await page.getByLabel("Delete all versions").check();
    await see(page, "25 versions");
    await complete(page, "Delete", { "to confirm": "delete" });
    assert.deepEqual(await keysOf(store, "names", "versions"), []);
  });
});
