// Tests the console on a cluster of real processes under a light load. The tests run in order, and later ones kill services.
//
// On a busy machine any vendor may be stale for a moment, and the store then correctly rejects some requests, so those
// are retried until they succeed. No vendor is declared lost meanwhile, because that takes ten minutes.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, test } from "node:test";
import type { Locator, Page } from "playwright-core";
import { spaceOf } from "../src/api/terms.ts";
import type { ErrorBody, FatChunk, FatObject, Finding, Vendor } from "../src/api-types.ts";
import { formatBytes } from "../src/format.ts";
import { Cluster, startLoad } from "./harness/cluster.ts";
import { admin, checkAppearance, createUser, eventually, go, s3, visit } from "./harness/index.ts";
import { COPY, TRAFFIC } from "./harness/samples.ts";

const MARKUP = `<img src=x onerror="alert(1)">`;
const ZONE = `</h3><script>alert(2)</script>${"z".repeat(100)}`;
const KEY = `2026/${MARKUP} a+b&c=%41#?酒.bin`;
const OBJECT = `bucket=cellar&key=${encodeURIComponent(KEY)}`;
const CHUNKS = 12;

const cluster = await Cluster.start([
  { name: "oak", region: "north", zone: "a" },
  { name: MARKUP, region: "north", zone: "a" },
  { name: "مخزن, \u202e酒", region: "__proto__", zone: ZONE },
  { name: "elm", region: "", zone: "" },
]);
let stopLoad = async () => {};
after(() => stopLoad().finally(() => cluster.stop()));
await admin(cluster, "PUT", "classes/FINE", {
  body: { copies: 2, least: 2, zones: 0, pieces: 1, chunk_bytes: "1MiB" },
});
await s3(cluster, "PUT", "/cellar");
await s3(cluster, "PUT", `/cellar/${KEY.split("/").map(encodeURIComponent).join("/")}`, {
  body: randomBytes(CHUNKS << 20),
  headers: { "x-amz-storage-class": "FINE" },
});
stopLoad = startLoad(cluster, "cellar");

test("every page and each of its tabs opens without an error", () =>
  visit(cluster, "#/overview", async (page) => {
    const routes = new Set([
      ...(await hrefsOf(page.locator("nav a"))),
      "#/buckets/cellar",
      `#/buckets/cellar/object?key=${encodeURIComponent(KEY)}`,
    ]);
    for (const route of routes) {
      await eventually(async () => {
        await go(page, "#/nowhere");
        await heading(page, "Page not found").waitFor();
        await go(page, route);
        await page.locator("main:has(h1):not(:has(.loading))", { hasNotText: "Page not found" }).waitFor();
        assert.deepEqual(await page.getByRole("alert").allInnerTexts(), [], route);
      });
      for (const tab of await hrefsOf(page.locator("main .tabs a"))) routes.add(tab);
    }
    assert.ok(routes.has("#/map?view=paths"));
  }));

test("the overview shows health, capacity, metadata nodes and traffic", () =>
  visit(cluster, "#/overview", async (page) => {
    await heading(page, "Healthy").waitFor();
    await eventually(async () => {
      const { capacity } = spaceOf(await admin(cluster, "GET", "status"));
      assert.ok((await card(page, "Capacity").innerText()).includes(`free of ${formatBytes(capacity)}`));
    });
    await eventually(async () =>
      assert.equal(await card(page, "Metadata nodes").getByText("Online").count(), 3),
    );
    for (const name of ["Requests", "Received", "Sent"])
      await page
        .getByRole("figure", { name })
        .getByText(/Peak .*[1-9]/)
        .waitFor();
    await admin(cluster, "PUT", "backup/vendors", { body: { enabled: false } });
    await page.getByText(`--endpoint ${new URL(page.url()).origin} backup enable`).waitFor();
    await checkAppearance(page, "overview");
  }));

test("the map highlights the vendors that store an object, and renders all names as text", () =>
  visit(cluster, "#/map", async (page) => {
    const finder = page.getByLabel("Object to show");
    await finder.fill("cellar/2026/");
    assert.equal(await page.locator("option[value$='.bin']").getAttribute("value"), `cellar/${KEY}`);
    await finder.fill(` s3://cellar/${KEY} `);
    await finder.press("Enter");
    await heading(page, `cellar / ${KEY}`).waitFor();
    await checkHighlights(page);
    await heading(page, `Zone ${ZONE}`).waitFor();
    await page.getByRole("button", { name: "مخزن, [U+202E]酒: Healthy" }).waitFor();
    await activate(page.getByRole("button", { name: MARKUP }));
    await card(page, MARKUP).getByText("Round trip").waitFor();
    await card(page, "Placement decisions")
      .getByText(/selected/)
      .first()
      .waitFor();
    assert.equal(await page.locator("main :is(img, script)").count(), 0);
    await page.setViewportSize({ width: 390, height: 900 });
    await eventually(async () => {
      const title = await heading(page, `cellar / ${KEY}`).boundingBox();
      const close = await page.getByRole("button", { name: "Stop showing this object" }).boundingBox();
      assert.ok(title && close && close.y < title.y + title.height, "the button is beside the title");
    });
    await checkAppearance(page, "map");

    await page.getByRole("slider", { name: "Chunk" }).press("End");
    await page.getByText("Chunk 12 of 12: 1 MiB at offset 11 MiB").waitFor();
    await card(page, "Placement of this chunk").getByText("Initial write").first().waitFor();
    await activate(page.getByRole("link", { name: "Table" }));
    await eventually(async () => {
      const holders = (await chunks()).at(-1)?.copies.map((it) => `#/vendors/${it.vendor}`);
      const rows = page.getByRole("row", { name: "Stores this chunk" });
      assert.deepEqual((await hrefsOf(rows.getByRole("link"))).sort(), holders?.sort());
    });
    await activate(page.getByRole("link", { name: "Paths" }));
    await page
      .getByRole("table", { name: "Paths" })
      .getByRole("row", { name: /oak.*\d m?s/ })
      .waitFor();

    await go(page, "#/map?bucket=cellar&key=missing");
    await page.getByRole("alert").getByText('Object "missing" does not exist').waitFor();
  }));

test("a non-root user sees how their own objects are stored, but not other users' objects", async () => {
  const user = await createUser(cluster, `guest-${Date.now()}`, "readwrite");
  await s3(user, "PUT", "/cellar/own", { body: randomBytes(100_000) });
  await visit(user, "#/map?bucket=cellar&key=own", async (page) => {
    await page.getByText("1 chunk on vendors").waitFor();
    await go(page, `#/map?${OBJECT}`);
    await page.getByText("Not found among the objects that you uploaded").waitFor();
  });
});

test("with 10,000 vendors, the map draws those that need attention and the list finds any", () =>
  visit(
    cluster,
    "#/nowhere",
    async (page) => {
      const template = (await vendors())[0] ?? assert.fail("the cluster has no vendors");
      const many = Array.from(
        { length: 10_000 },
        (_, n): Vendor => ({
          ...template,
          vendor: n + 1,
          name: `store-${n}`,
          state: n === 9999 ? "dead" : "alive",
        }),
      );
      await page.route(/v1\/vendors\?/, (route) => route.fulfill({ json: many }));
      await go(page, "#/map");
      await page.getByText("Showing 1,000 of 10,000 vendors").waitFor();
      assert.equal(await page.locator("[data-vendor]").count(), 1000);
      assert.equal(await page.locator('[data-vendor="10000"]').count(), 1);
      await go(page, "#/vendors");
      await page.getByText("1–50 of 10,000").waitFor();
      await page.getByLabel("Filter vendors").fill("store-7654");
      await page.getByRole("link", { name: "store-7654" }).waitFor();
    },
    { intercepts: true },
  ));

test("the map's DOM stays small with 300 vendors and 10,000 chunks", () =>
  visit(
    cluster,
    "#/nowhere",
    async (page) => {
      const template = (await vendors())[0] ?? assert.fail("the cluster has no vendors");
      const many = Array.from(
        { length: 300 },
        (_, n): Vendor => ({
          ...template,
          vendor: n + 1,
          name: `store-${n}`,
          state: n === 77 ? "dead" : "alive",
          region: `region-${Math.floor(n / 100)}`,
          zone: `${n % 3}`,
        }),
      );
      const long = Array.from(
        { length: 10_000 },
        (_, n): FatChunk => ({
          chunk: `1.${n}`,
          offset: n * 2 ** 20,
          length: 2 ** 20,
          copies: [1, 101].map((first) => ({ ...COPY, vendor: first + (n % 100), state: "good" })),
        }),
      );
      const object = await fatObject();
      await page.route(/v1\/vendors\?/, (route) => route.fulfill({ json: many }));
      await page.route(/v1\/fat\/object\?/, (route) => route.fulfill({ json: { ...object, chunks: long } }));
      await go(page, `#/map?${OBJECT}`);
      await page.getByText("10,000 chunks on 200 vendors").waitFor();
      await page.getByText("100 under-replicated").waitFor();
      assert.equal(await page.locator(".tile").count(), 300);
      assert.ok((await page.locator("main *").count()) < 3000);
      await tile(page, { vendor: 1 }).press("ArrowRight");
      await page.keyboard.press("Enter");
      await card(page, "store-3").getByText("Stores 100 chunks").waitFor();
      await page.getByLabel("Filter vendors").fill(" DEAD ");
      await eventually(async () =>
        assert.deepEqual(await page.locator(".tile strong").allInnerTexts(), ["store-77"]),
      );
    },
    { intercepts: true },
  ));

test("a vendor's page shows that it is outbound-only, on probation and at its traffic limit", () =>
  visit(
    cluster,
    "#/nowhere",
    async (page) => {
      const vendor = (await vendors())[0] ?? assert.fail("the cluster has no vendors");
      const outbound: Vendor = {
        ...vendor,
        state: "alive",
        address: "outbound-only",
        probation: { passed: 12, required: 100 },
        traffic: { ...TRAFFIC, state: "at_limit" },
      };
      await page.route(/v1\/vendors\?/, (route) => route.fulfill({ json: [outbound] }));
      await go(page, `#/vendors/${outbound.vendor}`);
      await page.getByText("At traffic limit", { exact: true }).waitFor();
      await card(page, "About").getByText("outbound-only").waitFor();
      await card(page, "About").getByText("12 of 100 audits passed").waitFor();
    },
    { intercepts: true },
  ));

test("pasting an invitation's command into a shell joins a new vendor", () =>
  visit(cluster, "#/vendors", async (page) => {
    const host = cluster.newHost();
    const zone = `-it's "$(echo new)"`;
    await activate(button(page, "Invite vendor"));
    const form = {
      // This name is another vendor's ID.
      Name: " 1 ",
      Address: host.listen,
      Zone: zone,
      "Storage directory": `${cluster.folder}/new disk`,
      Capacity: "1 GiB",
      "Data directory": `${cluster.folder}/new data/`,
    };
    for (const [label, value] of Object.entries(form))
      await page.getByLabel(label, { exact: true }).fill(value);
    await submit(page, "Create invitation");
    const command = await page.locator("dialog .copy-block code").innerText();
    // Tests listen only on loopback.
    assert.match(command, /--listen=0\.0\.0\.0:19310 /);
    await cluster.paste("1", command.replace("0.0.0.0:19310", host.listen), host["admin-listen"]);

    await page.getByText("1 has joined").waitFor();
    assert.equal((await vendors()).find((it) => it.name === "1")?.zone, zone);
    await activate(button(page, "Done"));
    await page.getByRole("row", { name: zone }).waitFor();

    const response = page.waitForResponse(/what-if/);
    await go(page, "#/map?without=1");
    const query = Object.fromEntries(new URL((await response).url()).searchParams);
    const simulation = await admin(cluster, "GET", "fat/what-if", { query });
    assert.equal(simulation.vendors.find((it) => it.refused === "assumed to be removed")?.vendor, 1);
  }));

test("a simulated removal predicts a drain; drain and maintenance can be ended", async () => {
  const vendor = await fullest();
  const plan = async () => (await vendors()).find((it) => it.vendor === vendor.vendor)?.plan;
  await visit(cluster, `#/map?${OBJECT}`, async (page) => {
    await activate(tile(page, vendor));
    await activate(button(page, "Simulate removal"));
    await page.getByText(/would be created on \d other vendor/).waitFor();
    await page.locator(".tile", { hasText: "Would receive" }).first().waitFor();
    assert.equal(await plan(), "stay");

    await go(page, `#/vendors/${vendor.vendor}`);
    await activate(button(page, "Maintenance"));
    await page.getByLabel("Duration").fill("30");
    await activate(button(page, "Start maintenance"));
    await page.getByText("Enter the duration with a unit").waitFor();
    await page.getByLabel("Duration").fill("30 min");
    await submit(page, "Start maintenance");
    await page.getByText("Maintenance lasts until").waitFor();
    assert.equal(await plan(), "maintenance");
    await checkAppearance(page, "vendor");
    await submit(page, "End maintenance");
    assert.equal(await plan(), "stay");

    await activate(button(page, "Drain"));
    await submit(page, "Start drain");
    await go(page, `#/map?${OBJECT}`);

    await card(page, "History")
      .getByText(/Copied from .*\(drain\)/)
      .first()
      .waitFor();
    await eventually(async () => assert.equal(copiesOn(await chunks(), vendor), 0));
    await checkHighlights(page);
    await go(page, `#/vendors/${vendor.vendor}`);
    await submit(page, "End drain");
    assert.equal(await plan(), "stay");
  });
});

test("open pages show a vendor's failure, and the repair of its chunks after its removal", () =>
  visit(cluster, "#/overview", async (page) => {
    await heading(page, "Healthy").waitFor();
    const map = await page.context().newPage();
    await map.goto(new URL(`#/map?${OBJECT}`, page.url()).href);
    const victim = await fullest();
    await cluster.kill(victim.name);
    await heading(page, "At risk").waitFor();
    await map.getByText(/\d+ under-replicated/).waitFor();
    await tile(map, victim).filter({ hasText: "unreadable here" }).waitFor();

    const link = page.locator(`[data-code=vendor_offline] a[href="#/vendors/${victim.vendor}"]`);
    await link.waitFor();
    assert.equal(await page.locator("main :is(img, script)").count(), 0);
    await activate(link);
    await activate(button(page, "Remove"));
    assert.ok(await button(page, "Remove permanently").isDisabled());
    await page.getByLabel("to confirm").fill(/^\w+$/.test(victim.name) ? victim.name : "remove");
    await submit(page, "Remove permanently");
    await page.getByText("This vendor was removed.").waitFor();
    await go(page, "#/overview");

    await map.getByText(`${CHUNKS} fully replicated`).waitFor();
    await card(map, "History")
      .getByText(/Copied from .*\(repair\)/)
      .first()
      .waitFor();
    await map.locator(".map-arrows > path").first().waitFor({ state: "attached" });
    await checkHighlights(map);
    await heading(page, "Healthy").waitFor();
  }));

test("the overview names an offline metadata node, reports a lost quorum, and drops its verdict when the gateway stops", () =>
  visit(cluster, "#/overview", async (page) => {
    await stopLoad();
    const { members } = await admin(cluster, "GET", "metad");
    const { address } = members.find((it) => !it.leads) ?? assert.fail("the cluster has no follower");
    await cluster.kill(address);
    await page.locator("[data-code=metadata_node_offline]", { hasText: address }).waitFor();
    await heading(page, "At risk").waitFor();
    // A real loss of quorum would make the gateway log errors for the page's other requests.
    const finding: Finding = {
      code: "metadata_no_quorum",
      severity: "critical",
      unhealthy: true,
      subject: { kind: "cluster", name: "" },
      cause: MARKUP,
      next_step: `Run \`${MARKUP}\`.`,
      caused_by: null,
      command: null,
    };
    await page.route("**/v1/status", (route) =>
      route.fulfill({
        status: 503,
        json: { code: "Unavailable", message: "", findings: [finding] } satisfies ErrorBody,
      }),
    );
    await heading(page, "Unavailable").waitFor();
    await heading(page, MARKUP).waitFor();
    assert.equal(await page.locator("main :is(img, script)").count(), 0);
    await page.unroute("**/v1/status");
    await cluster.kill("gateway");
    await heading(page, "No response").waitFor();
  }));

test("a standalone store offers no invitations, and offers a forced removal only after a rejection", async (t) => {
  // The single vendor has the only copy, so its removal is rejected regardless of its state.
  const store = await Cluster.startStandalone({ vendors: "1", copies: "1" });
  t.after(() => store.stop());
  await s3(store, "PUT", "/cellar");
  await s3(store, "PUT", "/cellar/note", { body: "short" });
  await s3(store, "PUT", "/cellar/photo", { body: randomBytes(100_000) });
  await visit(store, "#/map?bucket=cellar&key=note", async (page) => {
    await page.getByText("It has no chunks on vendors").waitFor();
    await go(page, "#/vendors");
    await activate(button(page, "Invite vendor"));
    await page.getByText("This is a standalone store").waitFor();
    await go(page, "#/map?bucket=cellar&key=photo&view=table");
    await activate(page.getByRole("row", { name: "Stores 1 chunk" }).getByRole("link").first());
    await activate(button(page, "Remove"));
    await page.getByLabel("to confirm").fill(await page.locator("h1").innerText());
    assert.equal(await page.getByLabel("Force the removal").count(), 0);
    await activate(button(page, "Remove permanently"));
    await page.getByRole("alert").getByText("force its removal").waitFor();
    assert.equal(await page.getByLabel("Force the removal").isChecked(), false);
  });
});

/** Waits until each vendor's tile shows the number of chunks that the FAT records for it. */
function checkHighlights(page: Page): Promise<void> {
  return eventually(async () => {
    const all = await chunks();
    assert.equal(all.length, CHUNKS);
    for (const vendor of await vendors()) {
      const [text = ""] = await tile(page, vendor).and(page.locator(".highlighted")).allTextContents();
      assert.equal(Number(/Stores (\d+) chunk/.exec(text)?.[1] ?? 0), copiesOn(all, vendor), vendor.name);
    }
  });
}

/** Activates a control by keyboard once it is enabled. A live page may shift between mousedown and mouseup. */
function activate(control: Locator): Promise<void> {
  return control.and(control.page().locator(":not(:disabled, [aria-disabled])")).press("Enter");
}

/** Presses a button, checks that its request succeeds, and waits for the button to disappear. */
async function submit(page: Page, name: string): Promise<void> {
  const [response] = await Promise.all([
    page.waitForResponse((it) => it.request().method() === "POST"),
    activate(button(page, name)),
  ]);
  assert.ok(response.ok(), `${name}: ${response.status()}`);
  await button(page, name).waitFor({ state: "detached" });
}

/** Returns the vendor that stores the most chunks of the object. */
async function fullest(): Promise<Vendor> {
  const all = await chunks();
  return (await vendors()).reduce((a, b) => (copiesOn(all, b) > copiesOn(all, a) ? b : a));
}

function copiesOn(all: FatChunk[], { vendor }: Vendor): number {
  return all.flatMap((it) => it.copies).filter((it) => it.vendor === vendor && it.state !== "erasing").length;
}

async function chunks(): Promise<FatChunk[]> {
  return (await fatObject()).chunks;
}

async function vendors(): Promise<Vendor[]> {
  const all = await admin(cluster, "GET", "vendors", { query: { device_paths: false } });
  return all.filter((it) => it.state !== "revoked");
}

function fatObject(): Promise<FatObject> {
  return admin(cluster, "GET", "fat/object", { query: { bucket: "cellar", key: KEY } });
}

function hrefsOf(links: Locator): Promise<string[]> {
  return links.evaluateAll((all) => all.map((link) => link.getAttribute("href") ?? ""));
}

function tile(page: Page, { vendor }: Pick<Vendor, "vendor">): Locator {
  return page.locator(`.tile[data-vendor="${vendor}"]`);
}

function card(page: Page, title: string): Locator {
  return page.locator(".card", { has: heading(page, title) });
}

function heading(page: Page, name: string): Locator {
  return page.getByRole("heading", { name, exact: true });
}

function button(page: Page, name: string): Locator {
  return page.getByRole("button", { name, exact: true });
}
