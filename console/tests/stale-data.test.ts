// The data that a page has loaded becomes stale. The page must not overwrite newer changes with it or show it as current.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { admin, createUser, eventually, go, iam, s3, signIn, startStore, visit } from "./harness/index.ts";
import { expectError, fill, press, see, submit } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

const CHANGED = "Another user has changed";

test("a stale form does not reduce a class's copies or remove a bucket's quota", async () => {
  const setCopies = (copies: number) =>
    admin(store, "PUT", "classes/COLD", { body: { copies, zones: 0, pieces: 1, chunk_bytes: "4MiB" } });
  await setCopies(2);
  await s3(store, "PUT", "/cellar");
  await visit(store, "#/classes", async (page) => {
    await press(page, "Edit COLD");
    await setCopies(3);
    await submit(page, "Review");
    await expectError(page, "Save", CHANGED);
    await see(page.locator("tr", { hasText: "COLD" }), /^3 copies$/);

    await go(page, "#/buckets/cellar/settings");
    await press(page, "Edit quota");
    await fill(page, { "Object limit": "7" });
    await admin(store, "PUT", "buckets/cellar/quota", { body: { bytes: 8192 } });
    await expectError(page, "Save", CHANGED);
    await see(page, "of 8 KiB");
  });
});

test("a stale form does not restore revoked permissions", async () => {
  const policy = (Effect: string) =>
    JSON.stringify({ Version: "2012-10-17", Statement: [{ Effect, Action: "s3:*", Resource: "*" }] });
  const setInline = (effect: string) =>
    iam(store, "PutUserPolicy", { UserName: "ann", PolicyName: "own", PolicyDocument: policy(effect) });
  const PolicyArn = "arn:aws:iam::000000000000:policy/common";
  await createUser(store, "ann", "readwrite");
  await setInline("Allow");
  await iam(store, "CreatePolicy", { PolicyName: "common", PolicyDocument: policy("Allow") });
  await visit(store, "#/access/user?name=ann", async (page) => {
    const expectConflict = async (button: string, change: () => Promise<unknown>) => {
      await press(page, button);
      await page.getByRole("dialog").waitFor();
      await change();
      await expectError(page, "Save", CHANGED);
      await submit(page, "Cancel");
    };
    await expectConflict("Change access", () =>
      admin(store, "PUT", "users/policy", { body: { user: "ann", policy: "readonly" } }),
    );
    await see(page, "Read all buckets");
    await expectConflict("Edit own", () => setInline("Deny"));
    await go(page, `#/access/policy?arn=${PolicyArn}`);
    await expectConflict("Edit policy", () =>
      iam(store, "CreatePolicyVersion", { PolicyArn, PolicyDocument: policy("Deny"), SetAsDefault: "true" }),
    );
    await see(page, '"Deny"');
  });
});

test("the overview drops its verdict while a request to the gateway hangs", () =>
  visit(
    store,
    "#/overview",
    async (page) => {
      await page.clock.install();
      await signIn(page, store);
      await see(page, "raw capacity");
      const held: (() => Promise<void>)[] = [];
      await page.route("**/v1/status", (route) => void held.push(() => route.continue()));
      await eventually(() => assert.equal(held.length, 1));
      await page.clock.fastForward("00:30");
      const verdict = page.getByRole("heading", { name: "No response" });
      await verdict.waitFor();
      await page.route("**/v1/status", (route) => route.continue());
      await held[0]?.();
      await verdict.waitFor({ state: "detached" });
    },
    { signIn: false },
  ));

test("a read that returns 503 is retried a limited number of times", () =>
  visit(
    store,
    "#/buckets",
    async (page) => {
      let failuresLeft = 5;
      await page.route("**/v1/classes", (route) =>
        failuresLeft-- > 0 ? route.fulfill({ status: 503 }) : route.continue(),
      );
      await go(page, "#/classes");
      await see(page, "status 503");
      assert.equal(failuresLeft, 1);
      await press(page, "Try again");
      await see(page.getByRole("table"), "STANDARD");
    },
    { intercepts: true },
  ));
