// Tests signing in and out, session expiry, and the session's protection against other origins.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { LAN_HOST } from "./harness/browser.ts";
import {
  admin,
  checkAppearance,
  createUser,
  eventually,
  go,
  iam,
  s3,
  signIn,
  startStore,
  tryS3,
  visit,
} from "./harness/index.ts";
import { browserState, fill, follow, press, see, submit } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

test("pasted keys sign in, the secret is not stored, and signing out clears the cookie", () =>
  visit(
    store,
    "#/classes",
    async (page) => {
      await see(page, "This connection is not encrypted");
      await page.getByLabel("Access key").fill(store.accessKey);
      await page.getByLabel("Secret key").fill("not the secret");
      await press(page, "Sign in");
      await page.getByRole("alert").waitFor();
      await checkAppearance(page, "sign-in");

      await signIn(page, { accessKey: ` ${store.accessKey} `, secretKey: `${store.secretKey}\t` });
      await press(page, "Switch to dark theme");
      const kept = await browserState(page);
      assert.match(kept, /ullage-session.*ullage-theme/);
      assert.ok(!kept.includes(store.secretKey));
      assert.equal(await page.evaluate(() => document.cookie), "");

      await page.reload();
      await see(page, "STANDARD");
      assert.equal(await page.locator("html").getAttribute("data-theme"), "dark");
      await Promise.all([page.waitForEvent("load"), press(page, "Sign out")]);
      await see(page, "Sign in to Ullage");
      assert.deepEqual(await page.context().cookies(), []);
    },
    { signIn: false, lan: true },
  ));

test("an interrupted request resumes when the same user signs in again, but not for another user", () =>
  visit(
    store,
    "#/access/groups",
    async (page) => {
      const createAsSessionEnds = async (name: string) => {
        await press(page, "Create group");
        await fill(page, { Name: name });
        await page.route(
          "**/api/iam",
          async (route) => {
            await page.context().clearCookies();
            await route.fulfill({ response: await route.fetch({ headers: { cookie: "" } }) });
          },
          { times: 1 },
        );
        await page.keyboard.press("Enter");
        await see(page, "Your session has ended");
        assert.equal(await page.locator("main.page").isVisible(), false);
      };
      await createAsSessionEnds("resumed");
      await signIn(page, store);
      await see(page, "No members");
      await see(page, "No policies");

      const other = await createUser(store, "other", "readwrite");
      await iam(store, "AttachUserPolicy", {
        UserName: "other",
        PolicyArn: "arn:aws:iam::aws:policy/IAMFullAccess",
      });
      await follow(page, "Groups");
      await createAsSessionEnds("dropped");
      await signIn(page, other);
      await see(page.getByRole("banner"), "other");
      assert.deepEqual((await iam(store, "ListGroups")).match(/(?<=<GroupName>)\w+/g), ["resumed"]);
    },
    { intercepts: true },
  ));

test("input renews a session, and an idle page is hidden when the session expires", () =>
  visit(
    store,
    "#/keys",
    async (page) => {
      await page.clock.install();
      await signIn(page, store);
      // Playwright undoes a `fastForward` that overlaps a tick of the running clock. It keeps a time that is set.
      await page.clock.setSystemTime(Date.now() + 2 * 60_000);
      const [renewal] = await Promise.all([
        page.waitForResponse((response) => response.request().method() === "PUT"),
        page.keyboard.press("Tab"),
      ]);
      assert.equal(renewal.status(), 200);
      await page.context().clearCookies();
      await eventually(async () => {
        await page.clock.fastForward("31:00");
        assert.ok(await page.getByText("Your session has ended").isVisible());
      });
    },
    { signIn: false },
  ));

test("a sign-in in another tab does not break this one", () =>
  visit(store, "#/access/groups", async (page) => {
    await press(page, "Create group");
    await fill(page, { Name: "second-tab" });
    const data = { access_key: store.accessKey, secret_key: store.secretKey };
    assert.ok((await page.request.post(new URL("api/session", page.url()).href, { data })).ok());
    await submit(page, "Create");
    assert.match(await iam(store, "ListGroups"), /second-tab/);
  }));

test("a non-root user sees only their own sections, and is signed out when their key is deleted", async () => {
  const user = await createUser(store, "plain", "readonly");
  await visit(user, "#/classes", async (page) => {
    await see(page, "You need admin rights to view this page");
    await go(page, "#/access");
    await see(page, "iam:ListUsers");
    await go(page, "#/100%");
    await see(page, "Page not found");

    await page.setViewportSize({ width: 390, height: 800 });
    await press(page, "Menu");
    const links = page.getByRole("navigation", { name: "Main" }).getByRole("link");
    await eventually(async () =>
      assert.deepEqual(await links.allInnerTexts(), ["Buckets", "Reservations", "My keys"]),
    );
    await follow(page, "My keys");
    await see(page, "Access denied");
    await checkAppearance(page, "own-keys");

    await follow(page, "Reservations");
    await admin(store, "DELETE", `keys/${user.accessKey}`);
    await see(page, "Your session has ended");
  });
});

// Browsers treat all ports of a host as one site, and send `Sec-Fetch-Site` only to loopback and HTTPS origins.
for (const lan of [false, true]) {
  test(`a page from the S3 port neither reads nor changes anything, ${lan ? "on a LAN" : "on loopback"}`, async () => {
    const site = lan ? store.s3Url.replace("127.0.0.1", LAN_HOST) : store.s3Url;
    const bucket = `site-${lan}`;
    await s3(store, "PUT", `/${bucket}`);
    await s3(store, "PUT", `/${bucket}/page`, {
      body: "<p>A user's page",
      headers: { "content-type": "text/html", "x-amz-acl": "public-read" },
    });
    await s3(store, "PUT", `/${bucket}/private`, {
      body: '<svg xmlns="http://www.w3.org/2000/svg"/>',
      headers: { "content-type": "image/svg+xml" },
    });
    await visit(
      store,
      "#/keys",
      async (page) => {
        const api = new URL("api/", page.url()).href;
        const urls = { api, object: `${api}s3?bucket=${bucket}&key=private` };
        assert.deepEqual(await page.evaluate(tryReads, urls), [true, true, true], "the console's own page");

        await page.goto(`${site}/${bucket}/page`);
        await see(page, "A user's page");
        assert.deepEqual(await page.evaluate(tryReads, urls), [false, false, false]);
        await page.evaluate(tryChanges, urls);
        assert.doesNotMatch(await iam(store, "ListUsers"), /unwanted/);
        assert.equal((await tryS3(store, "HEAD", `/${bucket}/private`)).status, 200);

        const errorBody = await page.evaluate(fetchWithWrongSignature, store.accessKey);
        assert.match(errorBody, /<Error>/);
        const [cookie] = await page.context().cookies();
        assert.ok(cookie && !errorBody.includes(cookie.value), "S3's error quotes the session's cookie");
      },
      { lan, otherOrigins: [site] },
    );
  });
}

/** Runs in the page. Returns whether it can fetch the session, fetch an object, and load the object as an image. */
async function tryReads({ api, object }: { api: string; object: string }): Promise<boolean[]> {
  const attempts = await Promise.allSettled([
    fetch(`${api}session`, { credentials: "include" }),
    fetch(object, { credentials: "include" }),
    Object.assign(new Image(), { src: object }).decode(),
  ]);
  return attempts.map(({ status }) => status === "fulfilled");
}

/** Runs in the page. Attempts one change as a form would send it, and one that needs a preflight. */
async function tryChanges({ api, object }: { api: string; object: string }): Promise<void> {
  const body = new URLSearchParams({ Action: "CreateUser", Version: "2010-05-08", UserName: "unwanted" });
  await Promise.allSettled([
    fetch(`${api}iam`, { method: "POST", mode: "no-cors", credentials: "include", body }),
    fetch(object, { method: "DELETE", credentials: "include" }),
  ]);
}

/** Runs in the page. Returns S3's error for a path that the cookie is sent to. Such errors may quote the signed headers. */
async function fetchWithWrongSignature(accessKey: string): Promise<string> {
  const date = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
  const query = new URLSearchParams({
    "X-Amz-Algorithm": "AWS4-HMAC-SHA256",
    "X-Amz-Credential": `${accessKey}/${date.slice(0, 8)}/us-east-1/s3/aws4_request`,
    "X-Amz-Date": date,
    "X-Amz-Expires": "3600",
    "X-Amz-SignedHeaders": "cookie;host",
    "X-Amz-Signature": "0".repeat(64),
  });
  return (await fetch(`/console/api/object?${query}`)).text();
}
