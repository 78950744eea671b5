// Tests uploads by button and by drag and drop, including conflicts and network failures.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import type { Page } from "playwright-core";
import { type FaultProxy, visitThroughProxy } from "./buckets/fault-proxy.ts";
import {
  choose,
  createBucket,
  expectContent,
  expectListing,
  FILES,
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
  s3,
  screenshot,
  signIn,
  startStore,
  tryS3,
  visit,
} from "./harness/index.ts";
import { follow, press, see } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

/** Large enough to be uploaded in two parts. */
const LARGE = randomBytes(8 * MIB + 4321);
const large = file("large", LARGE);

/** Starts uploading LARGE, and returns when the first part is stored and `fault` has been injected into the second. */
async function uploadFirstPart(
  page: Page,
  proxy: FaultProxy,
  fault: "cut" | "hold",
  path = large,
): Promise<void> {
  proxy.fault = ({ part }) => part === 2 && fault;
  const first = page.waitForEvent("requestfinished", (request) => request.url().endsWith("partNumber=1"));
  await Promise.all([first, choose(page, [path])]);
  if (fault === "hold") await eventually(() => assert.equal(proxy.held.length, 1));
  else await see(page, "The upload will resume automatically");
}

test("files and folders are uploaded by button and by drag and drop, over plain HTTP", async () => {
  await createBucket(store, "ways");
  const steps = async (page: Page) => {
    await choose(page, [file("a+b %41#.txt", "hello"), file("empty", ""), large]);
    await see(page, "3 files uploaded");
    await expectListing(page, ["a+b %41#.txt", "empty", "large"]);
    await expectContent(store, "/ways/in/large", LARGE);
    const { headers } = await tryS3(store, "HEAD", "/ways/in/a%2Bb%20%2541%23.txt", {
      headers: { "x-amz-checksum-mode": "ENABLED" },
    });
    assert.deepEqual(
      [headers.get("content-type"), headers.get("x-amz-checksum-crc32")],
      ["text/plain; charset=utf-8", "NhCmhg=="],
    );

    file("chosen/deep/one", "1");
    await choose(page, [join(FILES, "chosen")], "Upload folder");
    await see(page, "1 file uploaded");

    // Chromium reads at most 100 directory entries at a time.
    const many = numbered("dropped/many/", 101);
    for (const name of many) file(name, name);
    mkdirSync(join(FILES, "dropped/nothing"));
    const mouse = await page.context().newCDPSession(page);
    const data = { items: [], files: [join(FILES, "dropped"), file("loose", "2")], dragOperationsMask: 1 };
    const drag = (type: "dragEnter" | "dragOver" | "drop") =>
      mouse.send("Input.dispatchDragEvent", { type, x: 600, y: 500, data });
    await drag("dragEnter");
    await drag("dragOver");
    await see(page, "Drop to upload to ways/in/");
    await drag("drop");
    await see(page, "103 files uploaded");
    const all = ["a+b %41#.txt", "chosen/deep/one", ...many, "dropped/nothing/", "empty", "large", "loose"];
    assert.deepEqual(
      await keysOf(store, "ways"),
      all.map((name) => `in/${name}`),
    );
    await follow(page, "Settings");
    await page.getByRole("region", { name: "Uploads", exact: true }).waitFor({ state: "detached" });
  };
  await visit(store, "#/buckets/ways?prefix=in/", steps, { lan: true });
});

test("no object is replaced without confirmation, even if the user has no read permission", async () => {
  await createBucket(store, "taken", ["one", "two", "three"]);
  const Statement = [{ Effect: "Allow", Action: "s3:PutObject", Resource: "arn:aws:s3:::taken/*" }];
  await visit(
    await createUser(store, "writer", { Version: "2012-10-17", Statement }),
    "#/buckets/taken",
    async (page) => {
      const names = ["one", "two", "three", "four"];
      await choose(
        page,
        names.map((name) => file(name, "new")),
      );
      await see(page, "Replace 3 files?");
      await checkAppearance(page, "upload-conflict");
      await press(page, "Replace two");
      await see(page, "Replace 2 files?");
      await press(page, "Skip all");
      await see(page, "2 of 4 files uploaded");
      assert.deepEqual(await Promise.all(names.map((name) => s3(store, "GET", `/taken/${name}`))), [
        "one",
        "new",
        "three",
        "new",
      ]);
    },
  );
});

test("a key created before or during an upload needs confirmation, and no part is sent twice", async () => {
  await createBucket(store, "race");
  await visitThroughProxy(store, "#/buckets/race", async (page, proxy) => {
    await uploadFirstPart(page, proxy, "hold");
    await s3(store, "PUT", "/race/large", { body: "theirs" });
    proxy.release();
    await see(page, "Replace 1 file?");
    assert.equal(await s3(store, "GET", "/race/large"), "theirs");
    await press(page, "Replace large");
    await see(page, "1 file uploaded");
    await expectContent(store, "/race/large", LARGE);
    await choose(page, [large]);
    await see(page, "Replace 1 file?");
    assert.deepEqual(proxy.parts, [1, 2]);
  });
});

test("an upload resumes after a lost connection, even while another page is open", async () => {
  await createBucket(store, "lost");
  await visitThroughProxy(store, "#/buckets/lost", async (page, proxy) => {
    await uploadFirstPart(page, proxy, "cut");
    proxy.fault = () => "cut";
    await follow(page, "Settings");
    await see(page.locator("main"), "Cannot connect to the gateway");
    await screenshot(page, "upload-lost");
    proxy.release();
    await see(page, "1 file uploaded");
    assert.deepEqual(proxy.parts, [1, 2]);
    await expectContent(store, "/lost/large", LARGE);
  });
});

test("an upload resumes after a new sign-in", async () => {
  await createBucket(store, "again");
  await visitThroughProxy(store, "#/buckets/again", async (page, proxy) => {
    await uploadFirstPart(page, proxy, "cut");
    // A session renewal that is in flight may set the cookie again.
    await eventually(async () => {
      await page.context().clearCookies();
      assert.ok(await page.locator(".sign-in").isVisible());
    });
    proxy.release();
    await signIn(page, store);
    await see(page, "1 file uploaded");
    assert.deepEqual(proxy.parts, [1, 2]);
    await expectContent(store, "/again/large", LARGE);
  });
});

test("a lost response causes neither a conflict nor a second version", async () => {
  await createBucket(store, "unheard", [], { versioned: true });
  await visitThroughProxy(store, "#/buckets/unheard", async (page, proxy) => {
    const once = new Set(["PUT small false", "POST large true"]);
    proxy.fault = ({ method, query }) =>
      once.delete(`${method} ${query.get("key")} ${query.has("uploadId")}`) && "drop response";
    await choose(page, [file("small", "small"), large]);
    await see(page, "2 files uploaded");
    assert.equal(once.size, 0);
    assert.deepEqual(await keysOf(store, "unheard", "versions"), ["large", "small"]);
  });
});

test("an upload shows its rate and remaining time, and cancelling frees its parts", async () => {
  await createBucket(store, "cancel");
  await visit(store, "#/buckets/cancel", async (page) => {
    const network = await page.context().newCDPSession(page);
    await network.send("Network.enable");
    await network.send("Network.emulateNetworkConditions", {
      offline: false,
      latency: 0,
      downloadThroughput: -1,
      uploadThroughput: 20_000,
    });
    await choose(page, [large]);
    await see(page, /of 8 MiB · .*B\/s · .* left/);
    await screenshot(page, "upload-running");
    assert.deepEqual(await keysOf(store, "cancel", "uploads"), ["large"]);
    await press(page, "Cancel large");
    await see(page, "0 of 1 file uploaded");
    assert.deepEqual([await keysOf(store, "cancel", "uploads"), await keysOf(store, "cancel")], [[], []]);
  });
});

test("cancelling after a completion request without a response reports whether the object was created", async () => {
  await createBucket(store, "late");
  await visitThroughProxy(store, "#/buckets/late", async (page, proxy) => {
    for (const [fault, summary, keys] of [
      ["cut", /^0 of 1 file uploaded/, []],
      ["drop response", /^1 file uploaded/, ["large"]],
    ] as const) {
      proxy.fault = ({ method, query }) => {
        if (method !== "DELETE") return method === "POST" && query.has("uploadId") && fault;
        proxy.release();
        return "drop response";
      };
      await choose(page, [large]);
      await see(page, "The upload will resume automatically");
      await press(page, "Cancel large");
      await see(page, summary);
      assert.deepEqual(await keysOf(store, "late"), keys);
    }
  });
});

test("a rejected upload shows the error and can be retried", async () => {
  await createBucket(store, "full");
  await admin(store, "PUT", "buckets/full/quota", { body: { bytes: MIB } });
  await visit(store, "#/buckets/full", async (page) => {
    await choose(page, [large]);
    await see(page, "1 upload failed");
    await see(page, /quota/);
    await admin(store, "PUT", "buckets/full/quota", { body: {} });
    await press(page, "Retry large");
    await see(page, "1 file uploaded");
    await expectContent(store, "/full/large", LARGE);
  });
});

test("a file that disappears is not mistaken for a lost connection", async () => {
  await createBucket(store, "gone");
  await visitThroughProxy(store, "#/buckets/gone", async (page, proxy) => {
    const path = file("fleeting", LARGE);
    await uploadFirstPart(page, proxy, "cut", path);
    rmSync(path);
    await see(page, "The file cannot be read");
    await press(page, "Skip fleeting");
    await see(page, "0 of 1 file uploaded");
    assert.deepEqual(await keysOf(store, "gone", "uploads"), []);
  });
});
