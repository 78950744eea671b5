// Tests the console for users with admin rights.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { admin, createUser, go, startStore, visit } from "./harness";
import { expectError, fill, press, see, submit } from "./harness/steps";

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
    await press(page, "Create user");
    await fill(page, { Name: "another" });
    await expectError(page, "Create", "full admin rights");
    await press(page, "Cancel");
    await go(page, "#/classes");
    await see(page.getByRole("table"), "STANDARD");
    await admin(olga, "PUT", "users/rights", { body: { user: "vera", admin: "none" } });
    await go(page, "#/vendors");
    await see(page, "You need admin rights to view this page");
    assert.equal(await page.getByRole("link", { name: "Vendors" }).count(), 0);
  });
});
