// Tests the preview of a restore and its acceptance, on a node that returns to an external backup.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import type { Restore } from "../src/api-types.ts";
import { choose, download, expectListing, file, keysOf, MIB, openObject } from "./buckets/steps.ts";
import { Cluster } from "./harness/cluster.ts";
import { admin, BINARY, checkAppearance, go, s3, tryS3, visit } from "./harness/index.ts";
import { follow, press, see } from "./harness/steps.ts";

const CASK = randomBytes(MIB);
const BANNER = "This store is the read-only preview of a restore.";
const DISCARD = "Discard the later state";
const ACCEPT = "Accept the restore";

const node = await Cluster.startNode();
before(async () => {
  await s3(node, "PUT", "/cellar");
  await s3(node, "PUT", "/cellar/cask", { body: CASK });
  const backups = join(node.folder, "backups");
  mkdirSync(backups);
  const keys = [`--access-key=${node.accessKey}`, `--secret-key=${node.secretKey}`];
  execFileSync(BINARY, ["admin", `--endpoint=${node.adminUrl}`, ...keys, "backup", backups], { env: {} });
  // The time of a single backup is rounded up to a whole second.
  const until = new Date(Date.now() + 1000).toISOString();
  await s3(node, "PUT", "/cellar/later", { body: "later" });
  await node.restartNode({ "restore-from": backups, "restore-until": until });
});
after(() => node.stop());

const acceptButton = (page: Page) => page.getByRole("button", { name: ACCEPT });
const fact = (page: Page, name: string) =>
  page.locator("dl > div", { has: page.getByText(name, { exact: true }) }).locator("dd");

test("each needed consent is required, and a changed preview clears them", () =>
  visit(
    node,
    "#/buckets",
    async (page) => {
      const markup = "<img src=x> is absent.";
      let report: Restore = {
        ...(await admin(node, "GET", "restore")),
        id: "first",
        absent: [markup],
        lacks_disks: true,
        needs: { discard_later: true, without_absent: true, widen_access: true },
      };
      await page.route("**/v1/restore", (route) => route.fulfill({ json: report }));
      await follow(page, "Review the restore");
      await see(page, markup);
      await see(page, "This node has no disks");
      assert.equal(await page.locator("main img").count(), 0);
      const boxes = await page.getByRole("checkbox").all();
      assert.equal(boxes.length, 3);
      for (const box of boxes) {
        assert.ok(await acceptButton(page).isDisabled());
        await box.check();
      }

      // The store refuses the ID that the page has shown, because its own preview has another.
      await press(page, ACCEPT);
      const [refusal] = await Promise.all([
        page.waitForResponse("**/v1/restore/accept"),
        press(page.getByRole("dialog"), "Accept"),
      ]);
      assert.deepEqual(refusal.request().postDataJSON(), { id: "first", ...report.needs });
      assert.equal(refusal.status(), 409);
      await see(page.getByRole("dialog").getByRole("alert"), (await refusal.json()).message);

      report = { ...report, id: "second" };
      await see(page, "The preview has changed since you opened this page");
      assert.equal(await page.getByRole("dialog").count(), 0);
      assert.equal(await page.getByRole("checkbox", { checked: true }).count(), 0);
      assert.ok(await acceptButton(page).isDisabled());
    },
    { intercepts: true },
  ));

test("a preview is browsed, reviewed and accepted, and the store then accepts an upload", () =>
  visit(node, "#/overview", async (page) => {
    await see(page, BANNER);
    await page.getByRole("heading", { name: "Restore not accepted" }).waitFor();
    await go(page, "#/buckets/cellar");
    await expectListing(page, ["cask"]);
    await openObject(page, "cellar", "cask");
    assert.ok((await download(page)).bytes.equals(CASK));
    await checkAppearance(page, "restore-banner");

    await follow(page, "Review the restore");
    await see(fact(page, "Objects"), /^1$/);
    await see(fact(page, "Unreadable objects"), /^0$/);
    await see(page, "No disk, vendor or metadata node is absent.");
    const { id, source, later } = await admin(node, "GET", "restore");
    await see(fact(page, "Source"), source ?? assert.fail("the report has no source"));
    await see(page, later[0] ?? assert.fail("the report names no later state"));
    await checkAppearance(page, "restore");
    assert.ok(await acceptButton(page).isDisabled());
    await page.getByLabel(DISCARD).check();
    await press(page, ACCEPT);
    assert.equal((await tryS3(node, "PUT", "/cellar/early")).status, 503);
    await press(page.getByRole("dialog"), "Accept");
    await see(page, "The store is restored");
    const accepted = await admin(node, "GET", "restore");
    assert.deepEqual([accepted.state, accepted.id], ["none", id]);

    await go(page, "#/buckets/cellar");
    await choose(page, [file("barrel", CASK)]);
    await see(page, "1 file uploaded");
    assert.deepEqual(await keysOf(node, "cellar"), ["barrel", "cask"]);
    assert.equal(await page.getByText(BANNER).count(), 0);
  }));
