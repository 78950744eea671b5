// Makes buckets and folders public and private, and checks what an anonymous client can then do.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { Page } from "playwright-core";
import { makePublic } from "../src/policy/public-read.ts";
import { complete, configure, createBucket } from "./buckets/steps.ts";
import { checkAppearance, go, s3, startStore, tryS3, visit } from "./harness/index.ts";
import { expectError, press, see } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

const encode = (key: string) =>
  key.replace(/[^\w/]/g, (it) => `%${it.charCodeAt(0).toString(16).toUpperCase()}`);
const anonymous = async (path: string, method = "GET") =>
  (await fetch(store.s3Url + path, { method })).status;
const block = (setting: string) =>
  `<PublicAccessBlockConfiguration><${setting}>true</${setting}></PublicAccessBlockConfiguration>`;

async function open(page: Page, bucket: string, folder = ""): Promise<void> {
  await go(page, `#/buckets/${bucket}?prefix=${encodeURIComponent(folder)}`);
  await page
    .locator(`.bucket-path a[href$="${folder ? encodeURIComponent(folder) : bucket}"]:last-child`)
    .last()
    .waitFor();
  await press(page, "Public access");
}

test("only the chosen folder becomes readable, also with special characters, and other statements are kept", async () => {
  // biome-ignore lint/suspicious/noTemplateCurlyInString: a variable of the policy language
  const folders = ["a*/", "b?/", "${aws:userid}/", "c:d$/", "pub/"];
  const others = ["ab/", "bc/", "anonymous/", "public/", ""];
  await createBucket(
    store,
    "site",
    [...folders, ...others].map((it) => encode(`${it}file`)),
  );
  const kept = {
    Sid: "Kept",
    Effect: "Deny",
    Principal: "*",
    Action: "s3:ListBucket",
    Resource: "arn:aws:s3:::site",
    Condition: { StringEquals: { "s3:prefix": "1.10" } },
  };
  // Without a Version, the policy has no escapes.
  await configure(
    store,
    "/site?policy",
    JSON.stringify({ Id: "mine", Statement: kept }).replace('"1.10"', "1.10"),
  );
  const readable = async () => {
    const all = [...folders, ...others];
    const statuses = await Promise.all(all.map((it) => anonymous(`/site/${encode(it)}file`)));
    return all.filter((_, index) => statuses[index] === 200);
  };
  await visit(store, "#/buckets", async (page) => {
    for (const folder of folders) {
      await open(page, "site", folder);
      const address = await page.locator("dialog .copy-block code").innerText();
      if (folder === "pub/") await checkAppearance(page, "make-public");
      await complete(page, "Make public");
      assert.equal(await (await fetch(`${address}file`)).text(), encode(`${folder}file`));
    }
    assert.deepEqual(await readable(), folders);
    await see(page.locator(".page-header .badge"), "Public");
    assert.equal(await anonymous("/site?list-type=2&prefix=pub/"), 403);
    assert.equal(await anonymous("/site/pub/file", "PUT"), 403);

    await open(page, "site", "a*/");
    await complete(page, "Make private");
    assert.deepEqual(await readable(), folders.slice(1));

    await open(page, "site");
    await see(page, "These folders are already public");
    await complete(page, "Make public");
    assert.deepEqual(await readable(), [...folders, ...others]);
    assert.equal(await anonymous("/site"), 403);
    await open(page, "site", "pub/");
    await see(page, "This folder is public because site/ is");
    assert.ok(await page.getByRole("button", { name: "Make private" }).isDisabled());
    await complete(page, "Cancel");

    await open(page, "site");
    await see(page, "These folders become private too");
    await checkAppearance(page, "make-private");
    await complete(page, "Make private");
    assert.deepEqual(await readable(), []);
    assert.deepEqual(JSON.parse(await s3(store, "GET", "/site?policy")), {
      Version: "2012-10-17",
      Id: "mine",
      Statement: [kept],
    });
  });
});

test("a public access block of the bucket or its account is reported, and leaves no policy behind", async () => {
  await createBucket(store, "closed", ["file"]);
  await visit(store, "#/buckets", async (page) => {
    for (const setting of ["BlockPublicPolicy", "RestrictPublicBuckets"]) {
      await configure(store, "/closed?publicAccessBlock", block(setting));
      await open(page, "closed");
      await see(page, "The bucket's public access block forbids public policies");
      assert.ok(await page.getByRole("button", { name: "Make public" }).isDisabled());
      await checkAppearance(page, "public-blocked");
      await complete(page, "Cancel");
      await s3(store, "DELETE", "/closed?publicAccessBlock");

      const path = "/v20180820/configuration/publicAccessBlock";
      const headers = { "x-amz-account-id": "000000000000" };
      await configure(store, path, block(setting), headers);
      await open(page, "closed");
      await expectError(page, "Make public", `${setting} setting of this bucket or its account`);
      await complete(page, "Cancel");
      await s3(store, "DELETE", path, { headers });
      assert.equal((await tryS3(store, "GET", "/closed?policy")).status, 404);
    }
  });
});

test("other public statements are reported, and a concurrent change is not overwritten", async () => {
  await createBucket(store, "mixed");
  const Statement = {
    Effect: "Allow",
    Principal: { AWS: "*" },
    Action: "s3:Get*",
    Resource: "arn:aws:s3:::mixed/*",
  };
  const policy = JSON.stringify({ Version: "2012-10-17", Statement });
  await configure(store, "/mixed?policy", makePublic("mixed", policy, ""));
  await visit(store, "#/buckets", async (page) => {
    await open(page, "mixed");
    await see(page, "Other statements of the policy also grant public access");
    await configure(store, "/mixed?policy", policy);
    await expectError(page, "Make private", "Another user has changed the policy");
  });
});

test("a policy in which `${` is not a variable is not converted", () => {
  const policy = JSON.stringify({ Statement: { Effect: "Deny", Resource: "arn:aws:s3:::old/${" } });
  assert.throws(() => makePublic("old", policy, ""), /Edit it under Settings/);
});
