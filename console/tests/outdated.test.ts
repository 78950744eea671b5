// What a page has loaded gets old: it must neither undo what others did, nor pass for the present.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { admin, createUser, eventually, go, iam, s3, signIn, startStore, visit } from "./harness";
import { fill, press, refused, see, submit } from "./harness/steps";

const store = await startStore();
after(store.stop);

const CHANGED = "Another user has changed";

test("an old form takes neither copies from a class nor a limit from a bucket", async () => {
  const setCopies = (copies: number) =>
    admin(store, "PUT", "classes/COLD", { body: { copies, zones: 0, pieces: 1, chunk_bytes: "4MiB" } });
  await setCopies(2);
  await s3(store, "PUT", "/cellar");
  await visit(store, "#/classes", async (page) => {
    await press(page, "Edit COLD");
    await setCopies(3);
    await submit(page, "Review");
    await refused(page, "Save", CHANGED);
    await see(page.locator("tr", { hasText: "COLD" }), /^3$/);

    await go(page, "#/buckets/cellar/settings");
    await press(page, "Edit quota");
    await fill(page, { "Object limit": "7" });
    await admin(store, "PUT", "buckets/cellar/quota", { body: { bytes: 8192 } });
    await refused(page, "Save", CHANGED);
    await see(page, "of 8 KiB");
  });
});

test("an old form gives back no rights that were taken away", async () => {
  const policy = (Effect: string) =>
    JSON.stringify({ Version: "2012-10-17", Statement: [{ Effect, Action: "s3:*", Resource: "*" }] });
  const setInline = (effect: string) =>
    iam(store, "PutUserPolicy", { UserName: "ann", PolicyName: "own", PolicyDocument: policy(effect) });
  const PolicyArn = "arn:aws:iam::000000000000:policy/common";
  await createUser(store, "ann", "readwrite");
  await setInline("Allow");
  await iam(store, "CreatePolicy", { PolicyName: "common", PolicyDocument: policy("Allow") });
  await visit(store, "#/access/user?name=ann", async (page) => {
    const overtake = async (button: string, change: () => Promise<unknown>) => {
      await press(page, button);
      await page.getByRole("dialog").waitFor();
      await change();
      await refused(page, "Save", CHANGED);
      await submit(page, "Cancel");
    };
    await overtake("Change access", () =>
      admin(store, "PUT", "users/policy", { body: { user: "ann", policy: "readonly" } }),
    );
    await see(page, "Read all buckets");
    await overtake("Edit own", () => setInline("Deny"));
    await go(page, `#/access/policy?arn=${PolicyArn}`);
    await overtake("Edit policy", () =>
      iam(store, "CreatePolicyVersion", { PolicyArn, PolicyDocument: policy("Deny"), SetAsDefault: "true" }),
    );
    await see(page, '"Deny"');
  });
});

test("the overview keeps no verdict while the gateway neither answers nor refuses", () =>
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

test("a read that is answered 503 is repeated, but not for ever", () =>
  visit(store, "#/buckets", async (page) => {
    let refusals = 5;
    await page.route("**/v1/classes", (route) =>
      refusals-- > 0 ? route.fulfill({ status: 503 }) : route.continue(),
    );
    await go(page, "#/classes");
    await see(page, "status 503");
    assert.equal(refusals, 1);
    await press(page, "Try again");
    await see(page.getByRole("table"), "STANDARD");
  }));
