// Tests the pages for users, keys, groups, policies and accounts. Each change is verified with signed requests.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { Locator, Page } from "playwright-core";
import { templates } from "../src/policy/templates.ts";
import {
  admin,
  checkAppearance,
  createUser,
  eventually,
  go,
  iam,
  s3,
  startStore,
  type Target,
  tryS3,
  visit,
} from "./harness/index.ts";
import { browserState, expectError, fill, follow, press, see, submit } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);
await s3(store, "PUT", "/cellar");

const template = (title: string) => templates({ name: "cellar" }).get(title) ?? assert.fail(title);
const expectStatus = (user: Target, method: string, path: string, status: number) =>
  eventually(async () => assert.equal((await tryS3(user, method, path)).status, status));

test("a user is created with only the keyboard; its secret can be copied without TLS, and is shown once", () =>
  visit(
    store,
    "#/keys",
    async (page) => {
      const create = page.getByRole("button", { name: "Create user" });
      await enter(page, page.getByRole("link", { name: "create a user" }));
      await enter(page, create);
      await page.getByRole("dialog").waitFor();
      await page.keyboard.type(" ann \n");
      // The browser rejects the form and moves the focus, because no access is preselected.
      await page.getByLabel("Base access").and(page.locator(":focus:invalid")).waitFor();
      await page.keyboard.press("ArrowDown");
      await enter(page, page.getByRole("dialog").getByRole("button", { name: "Create", exact: true }));
      const ann = await shownKeys(page);
      await page.keyboard.press("Escape");
      await checkAppearance(page, "secret");
      await enter(page, page.getByRole("button", { name: "Copy secret key" }));
      await enter(page, page.getByRole("button", { name: "I have saved them" }));
      await create.and(page.locator(":focus")).waitFor();
      assert.ok(!(await browserState(page)).includes(ann.secretKey));
      await expectStatus(ann, "GET", "/cellar", 200);
      await expectStatus(ann, "PUT", "/cellar/a", 403);

      await page.keyboard.press("Enter");
      await page.getByRole("dialog").waitFor();
      await page.keyboard.press("Control+V");
      await eventually(async () => assert.equal(await page.getByLabel("Name").inputValue(), ann.secretKey));
      await page.keyboard.press("Escape");
      await create.and(page.locator(":focus")).waitFor();
    },
    { lan: true },
  ));

test("a user with a hostile name is shown as text, granted permissions and deleted", async () => {
  const name = `<img src=x onerror=alert(1)>/../%2F?a=b&c#+ שלום \u202egnp.exe${"w".repeat(50)}`;
  const user = await createUser(store, name, "none");
  await visit(store, "#/access", async (page) => {
    const shown = name.replace("\u202e", "U+202E");
    await see(page, shown);
    await checkAppearance(page, "users");
    await page.getByLabel("Filter users").fill(user.accessKey);
    await eventually(async () => assert.equal(await page.locator("tbody tr").count(), 1));
    await page.locator("tbody a").click();

    await press(page, "Change access");
    await fill(page, { "Base access": { label: "Custom policy" }, Template: { label: "Read one bucket" } });
    const document = page.getByLabel("Policy document");
    const unnamed = await document.inputValue();
    await page.locator("dialog form:invalid").waitFor();
    await page.getByLabel("Bucket", { exact: true }).pressSequentially(" s3://cellar/");
    assert.equal(await document.inputValue(), template("Read one bucket"));
    await checkAppearance(page, "policy-editor");
    await document.fill(unnamed);
    await see(page, "Replace BUCKET");
    await page.locator("dialog textarea:invalid").waitFor();
    const policy = template("Upload only to one bucket");
    await fill(page, { "Policy document": policy.replace('"Effect"', '"Effect": "Deny", "Effect"') });
    await expectError(page, "Save", "Effect");
    await fill(page, { "Policy document": `\ufeff${policy}\r\n` });
    await submit(page, "Save");
    await expectStatus(user, "PUT", "/cellar/a", 200);
    assert.equal(await page.locator("h1").textContent(), shown);
    await checkAppearance(page, "user");

    await press(page, "Delete user");
    await submit(page, "Delete");
    await expectStatus(user, "PUT", "/cellar/a", 403);
    assert.doesNotMatch(await iam(store, "ListUsers"), /onerror/);
  });
});

test("a group gives its members a policy, whose versions can be restored", async () => {
  const bob = await createUser(store, "bob", "none");
  const reading = template("Read one bucket");
  await iam(store, "CreateGroup", { GroupName: "staff" });
  await visit(store, "#/access/policies", async (page) => {
    await press(page, "Create policy");
    await fill(page, { Name: "tasting", "Policy document": reading });
    await submit(page, "Save");
    await go(page, "#/access/group?name=staff");
    await press(page, "Add member");
    await fill(page, { User: { label: "bob" } });
    await submit(page, "Add");
    await press(page, "Attach policy");
    await fill(page, { Policy: { label: "tasting" } });
    await submit(page, "Attach");
    await expectStatus(bob, "GET", "/cellar", 200);

    const PolicyArn = "arn:aws:iam::000000000000:policy/tasting";
    for (let version = 2; version <= 5; version++)
      await iam(store, "CreatePolicyVersion", { PolicyArn, PolicyDocument: reading });
    await follow(page, "tasting");
    await press(page, "Edit policy");
    await see(page, "Saving deletes v2");
    await fill(page, { "Policy document": template("Read and write one bucket") });
    await submit(page, "Save");
    await expectStatus(bob, "PUT", "/cellar/b", 200);
    await press(page, "Delete policy");
    await expectError(page, "Delete", "in use");
    await submit(page, "Cancel");
    await press(page, "View v1");
    await submit(page, "Restore");
    await expectStatus(bob, "PUT", "/cellar/b", 403);
    await checkAppearance(page, "policy");

    await follow(page, "staff");
    await press(page, "Delete group");
    await submit(page, "Delete");
    await expectStatus(bob, "GET", "/cellar", 403);
    await follow(page, "Policies");
    await follow(page, "tasting");
    await press(page, "Delete policy");
    await submit(page, "Delete");
    assert.doesNotMatch(await iam(store, "ListPolicies"), /tasting/);
  });
});

test("an account's root user creates a user, who rotates their own key", () =>
  visit(store, "#/access/accounts", async (page) => {
    await press(page, "Create account");
    await fill(page, { Name: "winery", Email: "it@winery.example" });
    await submit(page, "Create");
    const owner = await savedKeys(page);
    await checkAppearance(page, "accounts");
    await visit(owner, "#/keys", createUserWhoRotatesKey);

    // The IDs of these two users differ only beyond the 53-bit precision of a JavaScript number.
    await follow(page, "Users");
    await see(page.getByRole("row", { name: "000000000001/root" }), new RegExp(`^${owner.accessKey}$`));
    await follow(page, "000000000001/cooper");
    await see(page, "belongs to another account");

    await go(page, "#/access/accounts");
    await press(page, "Replace key");
    await submit(page, "Replace");
    await expectStatus(await savedKeys(page), "GET", "/", 200);
    await expectStatus(owner, "GET", "/", 403);
    await press(page, "Delete");
    await fill(page, { "Type “delete” to confirm": "delete" });
    await submit(page, "Delete");
    assert.equal((await admin(store, "GET", "accounts")).length, 1);
  }));

test("a list loads all pages from IAM, and shows fifty rows at a time", async () => {
  await Promise.all(
    Array.from({ length: 101 }, (_, index) =>
      iam(store, "CreateGroup", { GroupName: `team-${100 + index}` }),
    ),
  );
  await visit(store, "#/access/groups", async (page) => {
    await page.getByLabel("Filter groups").fill("TEAM");
    await press(page, "Next page");
    await see(page, "51–100 of 101");
    assert.equal(await page.locator("tbody tr").count(), 50);
  });
});

test("the store accepts every policy template", async () => {
  await createUser(store, "NAME", "none");
  await s3(store, "PUT", "/templates");
  for (const body of templates({ bucket: "templates" }).values())
    await s3(store, "PUT", "/templates?policy", { body });
  for (const title of templates({ s3Only: true }).keys())
    await admin(store, "PUT", "users/policy", {
      body: { user: "NAME", policy: JSON.parse(template(title)) },
    });
});

async function createUserWhoRotatesKey(page: Page): Promise<void> {
  await follow(page, "Access");
  await see(page, "No users yet");
  await press(page, "Create user");
  await fill(page, { Name: "cooper" });
  await submit(page, "Create");
  await press(page, "Create inline policy");
  await fill(page, { Name: "own-keys", Template: { label: "Manage own access keys" } });
  await submit(page, "Save");
  await press(page, "Create key");
  await visit(await savedKeys(page), "#/keys", rotateOwnKey);
}

async function rotateOwnKey(page: Page): Promise<void> {
  await press(page, "Create key");
  const second = await savedKeys(page);
  const row = page.getByRole("row", { name: second.accessKey });
  await press(row, "Deactivate");
  await submit(page, "Deactivate");
  await assert.rejects(iam(second, "ListAccessKeys"), /403/);
  await press(row, "Activate");
  await see(row, /^Active$/);
  await page.getByRole("row", { name: "Signed in" }).getByRole("button", { name: "Delete" }).click();
  await see(page, "You are signed in with this key");
  await submit(page, "Delete");
  await see(page, "Your session has ended");
  assert.deepEqual((await iam(second, "ListAccessKeys")).match(/(?<=<AccessKeyId>)\w+/g), [second.accessKey]);
}

async function shownKeys(page: Page): Promise<Target> {
  const values = page.getByRole("dialog", { name: "Save the new keys" }).locator("dd code");
  return {
    ...store,
    accessKey: await values.first().innerText(),
    secretKey: await values.last().innerText(),
  };
}

async function savedKeys(page: Page): Promise<Target> {
  const keys = await shownKeys(page);
  await submit(page, "I have saved them");
  return keys;
}

/** Moves the focus to a control with Tab, and presses Enter. */
async function enter(page: Page, control: Locator): Promise<void> {
  for (let tabs = 0; !(await control.evaluate((element) => element === document.activeElement)); tabs++) {
    assert.ok(tabs < 30, `Tab does not reach ${control}`);
    await page.keyboard.press("Tab");
  }
  await page.keyboard.press("Enter");
}
