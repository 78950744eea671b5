// The overview's totals and traffic history.

import assert from "node:assert/strict";
import { test } from "node:test";
import { addResponse, type Gateway, needsHistory, pointsOf } from "../src/cluster/overview/rates.ts";
import { createBucket } from "./buckets/steps.ts";
import { admin, s3, screenshot, startStore, visit } from "./harness/index.ts";
import { see } from "./harness/steps.ts";

const sample = (seconds: number, requests: number) => ({
  uptime_ms: seconds * 1000,
  requests,
  errors: 0,
  received_bytes: 0,
  sent_bytes: 0,
});

/** The response of a gateway that has served `rate` requests per second for `seconds`. */
function steady(gateway: string, seconds: number, rate: number) {
  const history = Array.from({ length: seconds / 10 }, (_, n) => sample(n * 10, n * 10 * rate));
  return { gateway, ...sample(seconds, seconds * rate), history };
}

const requests = (gateways: Gateway[], now: number) => pointsOf(gateways, now).map((it) => it.requests);

test("the first response fills the charts with at most one hour", () => {
  assert.deepEqual(requests(addResponse([], steady("a", 7200, 3), 0), 0), Array(361).fill(3));
});

test("rates are summed over gateways, and a stopped gateway keeps only its earlier traffic", () => {
  const both = addResponse(addResponse([], steady("a", 30, 1), 0), steady("b", 10, 5), 0);
  assert.deepEqual(requests(both, 0), [0, 1, 1, 6]);
  assert.deepEqual(requests(addResponse(both, steady("a", 40, 1), 10_000), 10_000), [0, 1, 1, 6, 6]);
  assert.deepEqual(requests(addResponse(both, steady("a", 60, 1), 30_000), 30_000), [0, 1, 1, 6, 1, 1, 1]);
});

test("the history is requested only at first, for a new gateway, and after a pause", () => {
  const first = addResponse([], steady("a", 30, 1), 0);
  const next = (gateway: string) => addResponse(first, { gateway, ...sample(31, 31), history: [] }, 1000);
  assert.ok(needsHistory([], 0));
  assert.ok(!needsHistory(next("a"), 2000));
  assert.ok(needsHistory(next("b"), 2000));
  assert.ok(needsHistory(first, 60_000));
});

test("the overview counts buckets and objects, and shows traffic from before it was opened", async (t) => {
  const store = await startStore();
  t.after(store.stop);
  await createBucket(store, "cellar", ["a", "b"], { versioned: true });
  await createBucket(store, "attic", ["c"]);
  await s3(store, "PUT", "/cellar/a", { body: Buffer.alloc(500) });
  assert.deepEqual((await admin(store, "GET", "rates")).history, []);
  await visit(store, "#/overview", async (page) => {
    const figure = (name: string) => page.getByRole("figure", { name, exact: true });
    for (const [name, value] of Object.entries({ Buckets: "2", Objects: "3", Versions: "4" }))
      assert.equal(await figure(name).locator("p").innerText(), value);
    await see(figure("Size of all versions"), /^503\s/);
    await see(figure("Received"), /Peak .*[1-9]/);
    await see(page, "Leased space is allocated to gateways in advance");
    await screenshot(page, "overview-contents");
  });
});
