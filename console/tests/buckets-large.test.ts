// Tests a large upload and a large folder. ULLAGE_CONSOLE_UPLOAD_MIB and ULLAGE_CONSOLE_FOLDER_KEYS (1000 or more) set the sizes.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { appendFile } from "node:fs/promises";
import { Agent, request } from "node:http";
import { after, type TestContext, test } from "node:test";
import { choose, configure, createBucket, expectListing, file, MIB, numbered } from "./buckets/steps.ts";
import { admin, startStore, TIMEOUT_MS, tryS3, visit } from "./harness/index.ts";
import { follow, press, see } from "./harness/steps.ts";

const IS_FULL_SIZE = process.env.ULLAGE_TEST_ALL === "1";
const UPLOAD_MIB = Number(process.env.ULLAGE_CONSOLE_UPLOAD_MIB ?? (IS_FULL_SIZE ? 1024 : 128));
const FOLDER_KEYS = Number(process.env.ULLAGE_CONSOLE_FOLDER_KEYS ?? (IS_FULL_SIZE ? 100_000 : 6000));

const store = await startStore();
after(store.stop);

async function timed(t: TestContext, label: string, work: () => Promise<unknown>): Promise<void> {
  const start = performance.now();
  await work();
  t.diagnostic(`${label}: ${Math.round(performance.now() - start)} ms`);
}

test(`an upload of ${UPLOAD_MIB} MiB is stored intact`, async (t) => {
  await createBucket(store, "large");
  const path = file("large", "");
  const [sent, stored] = [createHash("sha256"), createHash("sha256")];
  for (let count = 0; count < UPLOAD_MIB; count++) {
    const bytes = randomBytes(MIB);
    sent.update(bytes);
    await appendFile(path, bytes);
  }
  await visit(store, "#/buckets/large", (page) =>
    timed(t, `upload of ${UPLOAD_MIB} MiB`, async () => {
      await choose(page, [path]);
      assert.equal(
        await page.getByText(/1 file uploaded|1 upload failed/).innerText({ timeout: 5 * TIMEOUT_MS }),
        "1 file uploaded",
      );
    }),
  );
  const { body } = await tryS3(store, "GET", "/large/large");
  await body?.pipeTo(new WritableStream({ write: (bytes) => void stored.update(bytes) }));
  assert.equal(stored.digest("hex"), sent.digest("hex"));
});

test(`a folder of ${FOLDER_KEYS} keys takes one request for each view`, async (t) => {
  await timed(t, `storing ${FOLDER_KEYS} keys`, () => fill("crowd", numbered("all/", FOLDER_KEYS)));
  assert.equal((await admin(store, "GET", "buckets/crowd")).objects, FOLDER_KEYS);
  await visit(store, "#/buckets/crowd", async (page) => {
    await expectListing(page, ["all/"]);
    let listings = 0;
    page.on("request", (sent) => {
      if (sent.url().includes("prefix=all")) listings++;
    });
    const view = (label: string, act: () => Promise<void>, names: string[]) =>
      timed(t, label, () => act().then(() => expectListing(page, names)));
    const last = numbered("", 1, FOLDER_KEYS - 1);
    await view("opening the folder", () => follow(page, "all/"), numbered("", 100));
    await view(
      "the next page",
      () => press(page.locator(".bucket-bar"), "Next page"),
      numbered("", 100, 100),
    );
    await view("finding the last key", () => page.getByLabel("Search by prefix").fill(last.join()), last);
    assert.equal(listings, 3);

    await follow(page, "crowd");
    await page.getByLabel("Select all/").check();
    await timed(t, "counting the objects before deletion", async () => {
      await press(page, "Delete");
      await see(
        page,
        FOLDER_KEYS > 5100 ? "More than 5,100 objects" : `${FOLDER_KEYS.toLocaleString("en")} objects`,
      );
    });
  });
});

/** Stores empty objects anonymously and without fetch, because signing and fetch would dominate the run time. */
async function fill(bucket: string, keys: string[]): Promise<void> {
  await createBucket(store, bucket);
  const Statement = [
    { Effect: "Allow", Principal: "*", Action: "s3:PutObject", Resource: `arn:aws:s3:::${bucket}/*` },
  ];
  await configure(store, `/${bucket}?policy`, JSON.stringify({ Version: "2012-10-17", Statement }));
  const agent = new Agent({ keepAlive: true });
  const put = async (key: string) => {
    const [response] = await once(
      request(`${store.s3Url}/${bucket}/${key}`, { method: "PUT", agent }).end(),
      "response",
    );
    await once(response.resume(), "end");
    assert.equal(response.statusCode, 200);
  };
  const shared = keys.values();
  const work = async () => {
    for (const key of shared) await put(key);
  };
  await Promise.all(Array.from({ length: 64 }, work)).finally(() => agent.destroy());
}
