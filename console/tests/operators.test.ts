// Tests the console for users with admin rights.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { Page } from "playwright-core";
import { configure, createBucket } from "./buckets/steps.ts";
import { admin, createUser, eventually, go, screenshot, startStore, visit } from "./harness/index.ts";
import { fill, press, see, submit } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

test("an operator grants read-only rights, and their revocation closes the pages of an open session", async () => {
  const olga = await createUser(store, "olga", "none");
  const vera = await createUser(store, "vera", "none");
  await admin(store, "PUT", "users/rights", { body: { user: "olga", admin: "full" } });
  await visit(olga, "#/access/user?name=vera", async (page) => {
    await press(page, "Change rights");
    await see(page.getByRole("dialog"), vera.accessKey);
    await fill(page, { "Admin rights": { label: "Read-only" } });
    await submit(page, "Save");
  });
  await visit(vera, "#/access", async (page) => {
    await see(page, "Your admin rights are read-only");
    await see(page.getByRole("row", { name: "olga" }), "Full");
    await go(page, "#/classes");
    await see(page.getByRole("table"), "STANDARD");
    await admin(olga, "PUT", "users/rights", { body: { user: "vera", admin: "none" } });
    await go(page, "#/vendors");
    await see(page, "You need admin rights to view this page");
    assert.equal(await page.getByRole("link", { name: "Vendors" }).count(), 0);
  });
});

test("a read-only operator sees no button that changes anything, but root does", async () => {
  const rita = await createUser(store, "rita", "readonly");
  await admin(store, "PUT", "users/rights", { body: { user: "rita", admin: "readonly" } });
  await createBucket(store, "archive", ["a.txt"], { versioned: true });
  const vendor = (await admin(store, "GET", "vendors"))[0]?.vendor;
  // Each page has a text that shows that it has loaded.
  const pages = {
    buckets: "archive",
    "buckets/archive": "a.txt",
    "buckets/archive/settings": "No policy",
    "buckets/archive/object?key=a.txt": "Tags",
    "buckets/archive/delivery": "Replication",
    vendors: "disk-a",
    [`vendors/${vendor}`]: "Show on the map",
    classes: "STANDARD",
    reservations: "No reservations",
    targets: "No targets",
    encryption: "Never rotated",
    imports: "No imports yet",
    access: "rita",
    "access/user?name=rita": "Read all buckets",
    "access/accounts": "Your account",
  };
  for (const user of [store, rita])
    await visit(user, "#/overview", async (page) => {
      for (const [route, text] of Object.entries(pages)) {
        await go(page, `#/${route}`);
        await see(page.locator("main"), text);
        await eventually(async () => assert.equal(await page.locator("main .loading").count(), 0));
        if (user === store)
          await eventually(async () => assert.notDeepEqual(await changing(page), [], route));
        else assert.deepEqual(await changing(page), [], route);
        await screenshot(page, `${user === store ? "root" : "read-only"}-${route.replace(/\W/g, "-")}`);
      }
    });
});

test("a read-only operator keeps the S3 buttons if its own policy or the bucket's allows changes", async () => {
  const walt = await createUser(store, "walt", "readwrite");
  const wren = await createUser(store, "wren", "readonly");
  for (const user of ["walt", "wren"])
    await admin(store, "PUT", "users/rights", { body: { user, admin: "readonly" } });
  for (const [bucket, user] of Object.entries({ inbox: "wren", outbox: "walt" })) {
    await createBucket(store, bucket, ["a.txt"]);
    const Principal = { AWS: `arn:aws:iam:::user/${user}` };
    const Statement = {
      Effect: "Allow",
      Principal,
      Action: "s3:PutObject",
      Resource: `arn:aws:s3:::${bucket}/new/*`,
    };
    await configure(store, `/${bucket}?policy`, JSON.stringify({ Version: "2012-10-17", Statement }));
  }
  await visit(walt, "#/buckets", async (page) => {
    await see(page, "Create bucket");
    assert.deepEqual(await changing(page), ["Create bucket"]);
  });
  await visit(wren, "#/buckets/inbox", async (page) => {
    await see(page, "Upload files");
    const [response] = await Promise.all([
      page.waitForResponse(/read-only\?bucket=outbox/),
      go(page, "#/buckets/outbox"),
    ]);
    assert.equal(await response.json(), true);
    await see(page, "a.txt");
    assert.deepEqual(await changing(page), []);
  });
});

/** Returns the names of the page's buttons, except those that only read. */
async function changing(page: Page): Promise<string[]> {
  const names = await page
    .locator("main button")
    .evaluateAll((buttons) => buttons.map((it) => it.ariaLabel ?? it.textContent ?? ""));
  return names.filter((name) => !/^(Copy \w|Download|Refresh|Share)/.test(name));
}
