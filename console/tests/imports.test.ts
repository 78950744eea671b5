// Tests the Imports pages, with a second store as the source.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { after, test } from "node:test";
import { attempt, complete, createBucket, keysOf, MIB } from "./buckets/steps.ts";
import { previewAppearance } from "./harness/appearance.ts";
import { admin, checkAppearance, s3, startStore, tryS3, visit } from "./harness/index.ts";
import { browserState, follow, press, see } from "./harness/steps.ts";

const [store, source] = await Promise.all([startStore(), startStore()]);
after(() => Promise.all([store.stop(), source.stop()]));

test("an import is started, paused, resumed and verified, and finishes only when its problems are accepted", async () => {
  await createBucket(source, "photos", ["a"], { versioned: true });
  await s3(source, "PUT", "/photos/large", { body: Buffer.alloc(16 * MIB) });
  const key = randomBytes(32);
  const customer = "x-amz-server-side-encryption-customer";
  await s3(source, "PUT", "/photos/sealed", {
    body: "sealed",
    headers: {
      [`${customer}-algorithm`]: "AES256",
      [`${customer}-key`]: key.toString("base64"),
      [`${customer}-key-md5`]: createHash("md5").update(key).digest("base64"),
    },
  });
  await visit(store, "#/imports", async (page) => {
    const expectState = (state: string) => see(page.locator(".page-header .badge"), state);
    await press(page, "Start import");
    await attempt(page, "Start", {
      Name: "old",
      "Source URL": source.s3Url,
      "Access key": source.accessKey,
      "Secret key": "wrong-secret",
      Buckets: "photos",
      "Rate limit": "128 KiB/s",
    });
    await see(page.getByRole("alert"), /signature/i);
    await previewAppearance(page, "import-form");
    await complete(page, "Start", { "Secret key": source.secretKey });
    await see(page, "of 3 versions");
    await see(page, /^About \d/);
    await previewAppearance(page, "import-copying");
    assert.ok(!(await browserState(page)).includes(source.secretKey));
    await press(page, "Pause");
    await press(page, "Resume");
    assert.equal(await page.getByLabel("Rate limit").inputValue(), "128 KiB/s");
    await complete(page, "Resume", { "Rate limit": "" });
    await expectState("Following");
    await see(
      page.getByRole("table", { name: "Problems" }).getByRole("row", { name: "photos/sealed" }),
      "SSE-C",
    );

    await press(page, "Pause");
    await expectState("Paused");
    await s3(source, "PUT", "/photos/late", { body: "late" });
    await press(page, "Verify");
    await see(page.getByRole("table", { name: "Differences" }), "photos/late");
    await checkAppearance(page, "import");
    await press(page, "Finish");
    await complete(page, "Finish");
    await see(page, "The import did not finish");
    assert.equal((await tryS3(store, "PUT", "/photos/new")).status, 403);
    await press(page, "Finish");
    await page.getByLabel("Accept problems").check();
    await complete(page, "Finish");
    await expectState("Finished");
    await s3(store, "PUT", "/photos/new");
    assert.deepEqual(await keysOf(store, "photos"), ["a", "large", "late", "new"]);
  });
});

test("an import is cancelled and removed", async () => {
  await createBucket(source, "logs", ["a"]);
  await admin(store, "PUT", "imports/trial", {
    body: { url: source.s3Url, access_key: source.accessKey, secret: source.secretKey, buckets: ["logs"] },
  });
  await visit(store, "#/imports", async (page) => {
    await see(page.getByRole("row", { name: "trial" }), "Following");
    await previewAppearance(page, "imports");
    await follow(page, "trial");
    await press(page, "Cancel import");
    await complete(page, "End the import", { "to confirm": "trial" });
    await see(page, /^Cancelled$/);
    await press(page, "Remove");
    await complete(page, "Remove");
    assert.ok((await admin(store, "GET", "imports")).every(({ name }) => name !== "trial"));
    assert.deepEqual(await keysOf(store, "logs"), ["a"]);
  });
});
