// Tests the pages of a node with several disks.

import assert from "node:assert/strict";
import { renameSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { formatBytes } from "../src/format.ts";
import { previewAppearance } from "./harness/appearance.ts";
import { Cluster, DISKS } from "./harness/cluster.ts";
import { admin, checkAppearance, eventually, go, s3, visit } from "./harness/index.ts";
import { press, see } from "./harness/steps.ts";

const node = await Cluster.startNode({ name: "oak", zone: "cellar" });
after(() => node.stop(/disk-d/));
const pathOf = (disk: string) => join(node.folder, disk);

test("disks are shown by machine and path, with the store's protection, also after one fails", async () => {
  await s3(node, "PUT", "/cellar");
  await s3(node, "PUT", "/cellar/cask", { body: Buffer.alloc(1024 * 1024) });
  await visit(node, "#/overview", async (page) => {
    const card = page.locator(".card", { hasText: "Usable space and protection" });
    const row = (disk: string) => page.getByRole("table", { name: "Disks" }).getByRole("row", { name: disk });
    await see(card, "3+1 shards");
    await see(card, "4 of 4 disks, 1 of 1 machine");
    // The directories share one drive.
    await see(card.locator("dl > div", { hasText: /^Data/ }), "No disk or machine may fail");
    await eventually(async () => {
      const { protection } = await admin(node, "GET", "status");
      assert.ok(protection?.usable_bytes);
      assert.equal(await card.locator(".figure").innerText(), formatBytes(protection.usable_bytes));
    });

    renameSync(pathOf("disk-d"), pathOf("pulled"));
    await see(row("disk-d").locator(".badge"), "Missing");
    await see(card, "3 of 4 disks");
    await see(row("disk-a"), /of [\d.]+ [MGT]iB/);
    await checkAppearance(page, "overview-disks");

    await go(page, "#/vendors");
    await page.getByRole("heading", { name: "Vendors", level: 1 }).waitFor();
    await row("disk-a").getByRole("link").click();
    await see(page.getByRole("heading", { level: 1 }), `oak:${pathOf("disk-a")}@`);
    await previewAppearance(page, "disk");
    await page.getByRole("link", { name: "Show on the map" }).click();
    await press(page, "Simulate machine removal");
    await see(page, "If 4 vendors are removed");

    await go(page, "#/map?bucket=cellar&key=cask");
    const machine = page.locator(".map-machine", { hasText: "Machine oak" });
    await see(machine.locator(".tile", { hasText: "disk-a" }).locator(".tile-count"), "1 shard");
    await see(machine.locator(".tile", { hasText: "disk-d" }).locator(".badge"), "Missing");
    assert.deepEqual(await machine.locator(".tile-path").allInnerTexts(), DISKS.map(pathOf));
    await previewAppearance(page, "map-disks");
  });
});
