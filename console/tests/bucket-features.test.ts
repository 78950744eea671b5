// Tests the marking of public buckets, and the pages for tags, websites, encryption and targets.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { attempt, complete, configure, createBucket, keysOf, openObject, texts } from "./buckets/steps.ts";
import { previewAppearance } from "./harness/appearance.ts";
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
import { expectError, fill, follow, press, see } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

test("a bucket is marked as public exactly while its policy or ACL admits anonymous callers", async () => {
  await createBucket(store, "closed");
  await createBucket(store, "open", ["file"]);
  const Statement = [
    { Effect: "Allow", Principal: "*", Action: "s3:ListBucket", Resource: "arn:aws:s3:::open" },
  ];
  await configure(store, "/open?policy", JSON.stringify({ Version: "2012-10-17", Statement }));
  const anonymous = () => fetch(`${store.s3Url}/open`, { method: "HEAD" });
  assert.equal((await anonymous()).headers.get("x-ullage-public"), null);
  await visit(store, "#/buckets", async (page) => {
    await see(page.getByRole("row", { name: "open" }), /^Public$/);
    await previewAppearance(page, "public-list");
    assert.doesNotMatch(await page.getByRole("row", { name: "closed" }).innerText(), /Public/);
    await openObject(page, "open", "file");
    await see(page, "Public bucket");
    await follow(page, "Show on the map");
    await see(page.locator("h2"), "Public bucket");

    await s3(store, "PUT", "/open?acl", { headers: { "x-amz-acl": "public-read" } });
    await go(page, "#/buckets/open/settings");
    const badge = page.locator(".page-header .badge");
    await see(badge, /^Public$/);
    await previewAppearance(page, "public-settings");
    for (const [setting, summary, status] of [
      ["Reject new public policies", "through its policy and ACL.", 200],
      ["Restrict a public policy", "through its ACL.", 200],
      ["Ignore public ACLs", "Not public", 403],
    ] as const) {
      const blocks = await page.getByText("Public access block:").innerText();
      await press(page, "Edit public access");
      await page.getByLabel(setting).check();
      await complete(page, "Save");
      await page.getByText(blocks).waitFor({ state: "detached" });
      await see(page, summary);
      assert.equal((await anonymous()).status, status);
    }
    await badge.waitFor({ state: "detached" });
  });
});

test("an object with a public ACL is marked, and its bucket is not reported as safe", async () => {
  await createBucket(store, "mixed", ["shared"]);
  await s3(store, "PUT", "/mixed/shared?acl", { headers: { "x-amz-acl": "public-read" } });
  const anonymous = async () => (await fetch(`${store.s3Url}/mixed/shared`, { method: "HEAD" })).status;
  await visit(store, "#/buckets", async (page) => {
    await openObject(page, "mixed", "shared");
    await see(page, "Public object");
    assert.equal(await anonymous(), 200);
    await go(page, "#/buckets/mixed/settings");
    await see(page, "Objects can be public");
    await press(page, "Edit public access");
    await page.getByLabel("Ignore public ACLs").check();
    await complete(page, "Save");
    await see(page, /^Not public$/);
    assert.equal(await anonymous(), 403);
  });
});

test("bucket tags and the website are edited without losing routing rules or concurrent changes", async () => {
  await createBucket(store, "blog");
  const routing = "<RoutingRule><Redirect><ReplaceKeyWith>moved</ReplaceKeyWith></Redirect></RoutingRule>";
  await configure(
    store,
    "/blog?website",
    `<WebsiteConfiguration><IndexDocument><Suffix>home</Suffix></IndexDocument><RoutingRules>${routing}</RoutingRules></WebsiteConfiguration>`,
  );
  await visit(store, "#/buckets/blog/settings", async (page) => {
    await press(page, "Edit tags");
    await press(page, "Add tag");
    await previewAppearance(page, "tags");
    await complete(page, "Save", { "Key 1": "team", "Value 1": "Zürich", "Key 2": "temporary" });
    await see(page, "team: Zürich");
    assert.deepEqual(texts(await s3(store, "GET", "/blog?tagging"), "Key"), ["team", "temporary"]);
    await press(page, "Edit tags");
    await s3(store, "DELETE", "/blog?tagging");
    await expectError(page, "Save", "Another user has changed the tags");
    await complete(page, "Cancel");

    await see(page, "this bucket is not public");
    await press(page, "Edit website");
    await previewAppearance(page, "website");
    await complete(page, "Save", { "Error document": "404.html" });
    await see(page, "404.html");
    const website = await s3(store, "GET", "/blog?website");
    assert.deepEqual(
      ["Suffix", "Key", "RoutingRules"].flatMap((name) => texts(website, name)),
      ["home", "404.html", routing],
    );
    await press(page, "Edit website");
    await page.getByLabel("Hosting").selectOption("redirect");
    await see(page, "also deletes 1 routing rule");
    await complete(page, "Save", { "Host name": "blog.test" });
    await see(page, "blog.test");
    await press(page, "Edit website");
    await page.getByLabel("Hosting").selectOption("off");
    await complete(page, "Save");
    assert.equal((await tryS3(store, "GET", "/blog?website")).status, 404);
  });
});

test("a KMS key is created, made a bucket's default, rotated, disabled and enabled", async () => {
  await createBucket(store, "wages");
  await visit(store, "#/encryption", async (page) => {
    await press(page, "Create KMS key");
    await complete(page, "Create", { Alias: "payroll" });
    await see(page, (await admin(store, "GET", "kek")).kek);
    await checkAppearance(page, "encryption");
    await go(page, "#/buckets/wages/settings");
    await press(page, "Edit default encryption");
    await page.getByLabel("Type").selectOption("aws:kms");
    await page.getByLabel("Reject customer-provided keys").check();
    await attempt(page, "Save", { "KMS key": "payrol" });
    await see(page, "There is no enabled KMS key");
    await previewAppearance(page, "default-encryption");
    await complete(page, "Save", { "KMS key": "alias/payroll" });
    await see(page, "with alias/payroll. Customer-provided keys are rejected.");
    await s3(store, "PUT", "/wages/may", { body: "1" });
    await follow(page, "Encryption");
    for (const [verb, status] of [
      ["Rotate", 200],
      ["Disable", 400],
      ["Enable", 200],
    ] as const) {
      await press(page, verb);
      await complete(page, verb);
      assert.equal((await tryS3(store, "GET", "/wages/may")).status, status);
    }
    assert.equal((await admin(store, "GET", "kms"))[0]?.version, 2);
  });
});

test("a webhook's queue shows why it fails, and drains when the target gets the right token", async (t) => {
  const keys: string[] = [];
  const hook = createServer(async (request, response) => {
    const event = JSON.parse(await text(request));
    const authorized = request.headers.authorization === "Bearer right";
    if (authorized && event.Records) keys.push(event.Records[0].s3.object.key);
    response.writeHead(authorized ? 200 : 401, { connection: "close" }).end();
  });
  await once(hook.listen(0, "127.0.0.1"), "listening");
  t.after(() => hook.close());
  await createBucket(store, "inbox");
  await visit(store, "#/targets", async (page) => {
    await press(page, "Add target");
    await complete(page, "Add", {
      Name: "hook",
      URL: `http://127.0.0.1:${(hook.address() as AddressInfo).port}/`,
      "Bearer token": "wrong",
    });
    await previewAppearance(page, "targets");
    await go(page, "#/buckets/inbox/delivery");
    await press(page, "Add notification rule");
    await fill(page, { Target: { label: "hook" }, Prefix: "a+b c/" });
    await previewAppearance(page, "notification-rule");
    await complete(page, "Save");
    await see(page, "Prefix “a+b c/”");
    for (const key of ["a%20b%20c/no", "a%2Bb%20c/yes"]) await s3(store, "PUT", `/inbox/${key}`);

    await go(page, "#/targets/hook");
    await press(page, "Test");
    await see(page.getByRole("alert"), "401");
    await see(page, /Delivery is failing.*401/);
    await see(page, "2 of at most 1,000,000");
    await checkAppearance(page, "target");
    await press(page, "Replace");
    await complete(page, "Replace", { "Bearer token": "right" });
    await eventually(() => assert.deepEqual([...new Set(keys)], ["a%2Bb+c/yes"]));
    await press(page, "Remove");
    await expectError(page, "Remove", /bucket/);
    await page.getByLabel("Force removal").check();
    await complete(page, "Remove", { "to confirm": "hook" });
    await see(page, "No targets");
    await go(page, "#/buckets/inbox/delivery");
    await press(page, "Remove notification rule");
    await complete(page, "Remove");
    await see(page, "No notification rules");
  });
});

test("a replication rule and a resync copy existing objects, and other users manage rules by ARN", async () => {
  await createBucket(store, "primary", ["docs/old", "other"], { versioned: true });
  await createBucket(store, "mirror", [], { versioned: true });
  await visit(store, "#/targets", async (page) => {
    await press(page, "Add target");
    await fill(page, {
      Type: { label: "S3 replication" },
      Name: "offsite",
      URL: store.s3Url,
      Bucket: "mirror",
      "Access key": store.accessKey,
      "Secret key": store.secretKey,
    });
    await previewAppearance(page, "target-form");
    await complete(page, "Add");
    await go(page, "#/buckets/primary/delivery");
    await press(page, "Add replication rule");
    await fill(page, { Target: { label: "offsite" }, Prefix: "docs/" });
    await previewAppearance(page, "replication-rule");
    await complete(page, "Save");
    await press(page, "Resync");
    await complete(page, "Start");
    await checkAppearance(page, "delivery");
    await eventually(async () => assert.deepEqual(await keysOf(store, "mirror"), ["docs/old"]));
  });
  const Statement = [{ Effect: "Allow", Action: "s3:*", Resource: "*" }];
  await visit(
    await createUser(store, "ada", { Version: "2012-10-17", Statement }),
    "#/buckets/primary/delivery",
    async (page) => {
      await press(page, "Add replication rule");
      await complete(page, "Save", { "Target ARN": "arn:aws:s3:::offsite", "KMS key": "remote" });
      const stored = await s3(store, "GET", "/primary?replication");
      assert.deepEqual(
        ["Priority", "SseKmsEncryptedObjects"].flatMap((name) => texts(stored, name)),
        ["1", "2", "<Status>Enabled</Status>"],
      );
      for (const name of ["All objects", "docs/"]) {
        await press(page.getByRole("row", { name }), "Remove replication rule");
        await complete(page, "Remove");
      }
      assert.equal((await tryS3(store, "GET", "/primary?replication")).status, 404);
    },
  );
});
