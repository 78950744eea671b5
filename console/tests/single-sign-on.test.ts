// Single sign-on with a real provider. One gateway starts each sign-in and serves the pages, and another finishes it.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import type { Page } from "playwright-core";
import { complete, createBucket, download, expectListing } from "./buckets/steps.ts";
import { Cluster } from "./harness/cluster.ts";
import { BINARY, checkAppearance, eventually, go, iam, screenshot, signIn, visit } from "./harness/index.ts";
import { follow, press, see } from "./harness/steps.ts";
import { startBalancer } from "./sso/balancer.ts";
import { CLIENT_SECRET, newKey, startProvider, type TestProvider } from "./sso/provider.ts";

const ARN = "arn:aws:iam::000000000000";
const CONTINUE = "Continue with single sign-on";
const ACCOUNTS = {
  operator: { preferred_username: "olga", groups: ["analysts", "storage-admins"] },
  analyst: { preferred_username: "Zoë Adler", groups: ["interns", "analysts"] },
  intern: { groups: ["interns"] },
  owner: { email: "owner@example.com", email_verified: true },
  stranger: { email: "owner@example.com", email_verified: false, groups: ["storage-admins-2"] },
};

let cluster: Cluster;
let provider: TestProvider;
let balancer: Awaited<ReturnType<typeof startBalancer>>;
let settings: Record<string, string>;
let gateways: [string, string];
/** If set, this gateway serves all requests. */
let onlyGateway: string | undefined;

before(async () => {
  balancer = await startBalancer((method) => onlyGateway ?? gateways[method === "PUT" ? 1 : 0]);
  provider = await startProvider(`${balancer.url}/console/`, ACCOUNTS);
  const vendors = ["a", "b", "c"].map((name) => ({ name, region: "eu", zone: name }));
  cluster = await Cluster.start(vendors, { metadataNodes: 1 });
  setClientSecret(CLIENT_SECRET);
  settings = {
    "oidc-issuers": provider.issuer,
    "console-oidc-issuer": provider.issuer,
    "console-oidc-client-id": "ullage",
    "console-oidc-client-secret-file": "client-secret",
    "console-oidc-redirect-url": `${balancer.url}/console/`,
    "console-oidc-scopes": "profile,email,groups",
    "console-oidc-root-claims": "groups=storage-admins,email=owner@example.com,realm_access.roles=admin",
    "console-oidc-roles": ["missing", "analysts", "interns"].map((name) => `${ARN}:role/${name}`).join(),
  };
  gateways = await Promise.all([startGateway("first", settings), startGateway("second", settings)]);
  await iam(cluster, "CreateOpenIDConnectProvider", {
    Url: provider.issuer,
    "ClientIDList.member.1": "ullage",
  });
  await Promise.all(["analysts", "interns"].map(createRole));
  await iam(cluster, "AttachRolePolicy", {
    RoleName: "analysts",
    PolicyArn: "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess",
  });
  await createBucket(cluster, "cellar", ["wine"]);
});
afterEach(() => {
  provider.fault = provider.userInfo = onlyGateway = undefined;
  setClientSecret(CLIENT_SECRET);
});
after(async () => {
  balancer.stop();
  provider.stop();
  await cluster.stop();
});

test("an operator administers the cluster, and the audit log names the person", () =>
  open("#/vendors", async (page) => {
    await see(page, CONTINUE);
    await screenshot(page, "single-sign-on");
    await logIn(page, "operator");
    await see(page, "as root");
    await see(page, "Invite vendor");
    assert.equal(page.url(), `${balancer.url}/console/#/vendors`);
    assert.equal(await page.evaluate(() => sessionStorage.length), 0);
    await go(page, "#/buckets");
    await press(page, "Create bucket");
    await complete(page, "Create", { Name: "attic" });
    assert.equal((await call(page, "PUT", "v1/buckets/attic/quota", { bytes: "1GiB" })).status, 200);
    assert.equal((await call(page, "POST", "iam", "Action=CreateGroup&GroupName=g")).status, 200);
    await press(page, "Sign out");
    await see(page, CONTINUE);
    for (const event of [
      "signed in",
      "bucket change",
      "bucket quota change",
      "IAM or STS change",
      "signed out",
    ])
      await expectLog(`sso{person="olga" subject="operator"}: ${event}`);
  }));

test("a group gets the first role that trusts it, and only that role's permissions", () =>
  open("#/buckets/cellar", async (page) => {
    await logIn(page, "analyst");
    await see(page, "as analysts");
    await see(page, "Zoë Adler");
    await expectListing(page, ["wine"]);
    await screenshot(page, "role");
    assert.deepEqual(await page.getByRole("navigation", { name: "Main" }).getByRole("link").allInnerTexts(), [
      "Buckets",
    ]);
    await press(page, "Download folder");
    assert.ok((await download(page, "Download zip")).bytes.includes("wine"));
    assert.equal((await call(page, "DELETE", "s3?bucket=cellar&key=wine")).status, 403);
    assert.equal((await call(page, "GET", "v1/status")).status, 403);
    assert.match(
      (await call(page, "POST", "iam", "Action=ListUsers")).text,
      /assumed-role\/analysts\/Zo__Adler is not authorized/,
    );
    const share = (seconds: number) => call(page, "POST", "link", { bucket: "cellar", key: "wine", seconds });
    assert.equal(await (await fetch(JSON.parse((await share(7000)).text).url)).text(), "wine");
    assert.match((await share(7300)).text, /cannot outlast your role's session/);
    await go(page, "#/keys");
    await see(page, "not available to roles");
  }));

test("a person without a matching claim gets a message and no session, and can use another account", () =>
  open("", async (page) => {
    await logIn(page, "stranger");
    await expectFailure(page, "The account owner@example.com has no access to this store");
    await expectLog('subject="stranger"}: console sign-in denied');
    await checkAppearance(page, "single-sign-on-denied");
    await logIn(page, "owner", "Use another account");
    await see(page, "as root");
  }));

test("an ended session resumes after a sign-in in another tab, and ends when its role is deleted", () =>
  open("#/buckets", async (page) => {
    const focus = () => page.evaluate(() => dispatchEvent(new Event("focus")));
    await logIn(page, "intern");
    await press(page, "Open by name");
    await page.getByRole("dialog").getByRole("textbox").fill("unfinished");
    await eventually(async () => {
      await page.context().clearCookies({ name: /^ullage/ });
      await focus();
      assert.ok(await page.locator(".sign-in").isVisible());
    });
    const [tab] = await Promise.all([
      page.context().waitForEvent("page"),
      follow(page, "Open single sign-on in a new tab"),
    ]);
    await press(tab, CONTINUE);
    await see(tab, "as interns");
    await focus();
    assert.equal(await page.getByRole("dialog").getByRole("textbox").inputValue(), "unfinished");
    await iam(cluster, "DeleteRole", { RoleName: "interns" });
    await eventually(async () => assert.equal((await call(page, "GET", "session")).status, 401));
  }));

test("a session is rejected after a change to its cookie, the root claims or the root keys", () =>
  open("", async (page) => {
    await logIn(page, "operator");
    await see(page, "as root");
    const { name, value } =
      (await page.context().cookies()).find((it) => it.name.startsWith("ullage")) ?? assert.fail();
    await page.close();
    const status = async (cookie: string) =>
      (await fetch(`${balancer.url}/console/api/session`, { headers: { cookie: `${name}=${cookie}` } }))
        .status;
    assert.equal(await status(value), 200);
    for (const field of value.split(".")) assert.equal(await status(value.replace(field, `1${field}`)), 401);
    for (const changed of ["console-oidc-root-claims", "root-secret-key"]) {
      onlyGateway = await startGateway(changed, { ...settings, [changed]: "groups=other-admins" });
      assert.equal(await status(value), 401, changed);
    }
  }));

test("an authorization code works only once, and only for the attempt that requested it", () =>
  open("", async (page) => {
    const start = async () => JSON.parse((await call(page, "POST", "sso", {})).text);
    const [attempt, other] = [await start(), await start()];
    await page.goto(attempt.url);
    await page.getByLabel("Account").fill("operator");
    const [callback] = await Promise.all([page.waitForRequest(/\/console\/\?code=/), press(page, "Log in")]);
    await expectFailure(page, "not started in this browser tab");
    const code = new URL(callback.url()).searchParams.get("code");
    const finish = (fields: object) => call(page, "PUT", "sso", { ...fields, code });
    assert.match((await finish({ ...other, state: attempt.state })).text, /belongs to another sign-in/);
    assert.match((await finish(other)).text, /invalid_grant/);
    assert.equal((await finish(attempt)).status, 200);
    assert.match((await finish(attempt)).text, /invalid_grant/);
  }));

test("each failure at the provider is explained, and access keys still work", () =>
  open("", async (page) => {
    await logIn(page, "");
    await expectFailure(page, "did not sign you in: cancelled");
    setClientSecret("wrong");
    await logIn(page, "operator");
    await expectFailure(page, "invalid_client");
    setClientSecret(CLIENT_SECRET);
    // Consecutive messages differ, so that each step waits for its own.
    const faults: [TestProvider["fault"], string][] = [
      [{ key: newKey() }, "not signed by any of the issuer's keys"],
      [{ claims: { aud: "public" } }, "issued to another client"],
      [{ claims: { nonce: undefined } }, "nonce belongs to another sign-in"],
      [{ claims: { azp: "public" } }, "issued to another client"],
      [{ claims: { iss: `${provider.issuer}/other` } }, "names another issuer"],
      [{ claims: { exp: 1000 } }, "has expired"],
      ["outage", "cannot communicate with the identity provider"],
    ];
    for (const [fault, message] of faults) {
      provider.fault = fault;
      await press(page, CONTINUE);
      await expectFailure(page, message);
    }
    await expectLog("single sign-on failed");
    await signIn(page, cluster);
  }));

test("claims count if they are nested or only in UserInfo, and a refusal names its cause", () =>
  open("", async (page) => {
    await logIn(page, "analyst");
    await see(page, "as analysts");
    await page.close();
    // The provider remembers the person, so further sign-ins need no page.
    const cookies = await page.context().cookies(provider.issuer);
    const cookie = cookies.map(({ name, value }) => `${name}=${value}`).join("; ");
    const attempt = async (claims: object, userInfo: TestProvider["userInfo"]) => {
      provider.fault = { claims: { groups: undefined, ...claims } };
      provider.userInfo = userInfo;
      const headers = { origin: balancer.url, "content-type": "application/json" };
      const send = (method: string, body: object) =>
        fetch(`${balancer.url}/console/api/sso`, { method, headers, body: JSON.stringify(body) });
      const started = await (await send("POST", {})).json();
      const redirect = await fetch(started.url, { headers: { cookie }, redirect: "manual" });
      const code = new URL(redirect.headers.get("location") ?? "").searchParams.get("code");
      return (await send("PUT", { ...started, code })).text();
    };
    const email = "owner@example.com";
    const [root, unverified] = [/"root":true/, /email_verified is not true/];
    const cases: [object, TestProvider["userInfo"], RegExp][] = [
      [{}, undefined, /analysts/],
      [{}, { groups: ["storage-admins"] }, root],
      [{ groups: ["analysts"] }, { groups: ["storage-admins"] }, /analysts/],
      [{ realm_access: { roles: ["admin"] } }, 401, root],
      [{}, { email, email_verified: true }, root],
      [{ email }, { email: "other@example.com", email_verified: true }, unverified],
      [{ email_verified: true }, { email }, unverified],
      [{ _claim_names: { groups: "src1" } }, {}, /group overage/],
      [{}, 401, /sent no claim groups.*UserInfo endpoint.*401.*console_oidc_roles/],
      [{}, 503, /cannot communicate/],
      [{}, { sub: "operator", groups: ["storage-admins"] }, /cannot communicate/],
    ];
    for (const [claims, userInfo, expected] of cases) assert.match(await attempt(claims, userInfo), expected);
    onlyGateway = await startGateway("trusting", {
      ...settings,
      "oidc-trusted-email-issuers": provider.issuer,
    });
    assert.match(await attempt({ email, email_verified: false }, {}), root);
  }));

test("a public client works with the default scopes", async () => {
  const { "console-oidc-client-secret-file": _file, "console-oidc-scopes": _scopes, ...rest } = settings;
  onlyGateway = await startGateway("public", { ...rest, "console-oidc-client-id": "public" });
  await open("", async (page) => {
    await logIn(page, "owner");
    await see(page, "as root");
  });
});

test("a store with invalid settings does not start, and names the setting", () => {
  for (const [flag, value] of Object.entries({
    "console-oidc-issuer": `${provider.issuer}/unlisted`,
    "console-oidc-client-id": " ",
    "console-oidc-client-secret-file": "missing",
    "console-oidc-redirect-url": balancer.url,
    "console-oidc-root-claims": "storage-admins",
    "console-oidc-roles": "analysts",
    "oidc-trusted-email-issuers": `${provider.issuer}/unlisted`,
  })) {
    const all = { ...settings, ...cluster.newHost(), data: "unused", [flag]: value };
    const flags = Object.entries(all).map(([name, text]) => `--${name}=${text}`);
    const { status, stderr } = spawnSync(BINARY, ["standalone", ...flags], {
      cwd: cluster.folder,
      env: {},
      timeout: 60_000,
    });
    assert.ok(status, flag);
    assert.match(stderr.toString(), new RegExp(flag.replaceAll("-", "[-_]")));
  }
});

function startGateway(name: string, flags: Record<string, string>): Promise<string> {
  return cluster.startGateway(name, flags).then((host) => `http://${host["admin-listen"]}`);
}

function setClientSecret(secret: string): void {
  writeFileSync(join(cluster.folder, "client-secret"), `${secret}\r\n`, { mode: 0o600 });
}

function createRole(group: string): Promise<string> {
  const { host } = new URL(provider.issuer);
  const Statement = {
    Effect: "Allow",
    Action: "sts:AssumeRoleWithWebIdentity",
    Principal: { Federated: `${ARN}:oidc-provider/${host}` },
    Condition: { "ForAnyValue:StringEquals": { [`${host}:groups`]: group } },
  };
  return iam(cluster, "CreateRole", {
    RoleName: group,
    MaxSessionDuration: "7200",
    AssumeRolePolicyDocument: JSON.stringify({ Version: "2012-10-17", Statement }),
  });
}

function open(route: string, steps: (page: Page) => Promise<void>): Promise<void> {
  return visit({ ...cluster, adminUrl: balancer.url }, route, steps, {
    signIn: false,
    direct: true,
    otherOrigins: [provider.issuer],
  });
}

async function logIn(page: Page, account: string, button = CONTINUE): Promise<void> {
  await press(page, button);
  await page.getByLabel("Account").fill(account);
  await press(page, "Log in");
}

/** Calls a route of the console as the page would. */
function call(page: Page, method: string, route: string, content?: object | string) {
  const body = typeof content === "object" ? JSON.stringify(content) : content;
  return page.evaluate(
    async ({ method, route, body }) => {
      const { token = "" } = await (await fetch("api/session")).json();
      const headers = { "x-ullage-token": token, "content-type": "application/json" };
      const response = await fetch(`api/${route}`, { method, headers, body });
      return { status: response.status, text: await response.text() };
    },
    { method, route, body },
  );
}

async function expectFailure(page: Page, message: string): Promise<void> {
  await see(page.getByRole("alert"), message);
  assert.equal((await call(page, "GET", "session")).status, 401);
}

function expectLog(text: string): Promise<void> {
  return eventually(() => {
    const log = cluster.logOf("first") + cluster.logOf("second");
    assert.ok(log.includes(text), `no ${text} in:\n${log}`);
  });
}
