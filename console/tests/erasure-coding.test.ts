// Tests the form for erasure-coded classes, and the shards on the map.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { placementOf } from "../src/cluster/map/placement.ts";
import { admin, checkAppearance, s3, startStore, visit } from "./harness/index.ts";
import { COPY } from "./harness/samples.ts";
import { fill, press, see, submit } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

async function storedLayout(name: string) {
  const stored = (await admin(store, "GET", "classes")).find((known) => known.name === name);
  return [stored?.copies, stored?.data_shards, stored?.parity_shards, stored?.least];
}

test("a class is created with shards, keeps them through an edit, and becomes replicated", () =>
  visit(store, "#/classes", async (page) => {
    await press(page, "Create class");
    await fill(page, { Name: "GLACIER", Redundancy: { label: "Erasure coding" } });
    await see(page, "Stores 1.5× the data on 6 vendors, and survives the loss of 2 vendors.");
    await fill(page, { "Write quorum": "6" });
    await checkAppearance(page, "class-form-shards");
    await submit(page, "Review");
    await submit(page, "Save");
    assert.deepEqual(await storedLayout("GLACIER"), [6, 4, 2, 6]);
    await see(page.getByRole("row", { name: "GLACIER" }), "4+2 shards");
    await checkAppearance(page, "classes-shards");

    await press(page, "Edit GLACIER");
    await fill(page, { Pieces: "2" });
    await submit(page, "Review");
    await submit(page, "Save");
    assert.deepEqual(await storedLayout("GLACIER"), [6, 4, 2, 6]);
    await see(page, "in 2 pieces");

    await press(page, "Edit GLACIER");
    await fill(page, { Redundancy: { label: "Replication" } });
    await submit(page, "Review");
    await see(page, "converted from 4+2 shards to 3 copies");
    await submit(page, "Save");
    assert.deepEqual(await storedLayout("GLACIER"), [3, undefined, undefined, 2]);
  }));

test("the map lists the shards of a chunk", async () => {
  await s3(store, "PUT", "/cellar");
  await s3(store, "PUT", "/cellar/cask", { body: Buffer.alloc(3 * 512 * 1024) });
  await visit(store, "#/map?bucket=cellar&key=cask", async (page) => {
    await see(page, "1 complete");
    await page.getByRole("slider", { name: "Chunk" }).click();
    const parity = page.getByRole("row", { name: "Shard 3" });
    await see(parity, "Parity");
    await see(parity, "512 KiB");
    await checkAppearance(page, "map-shards");
  });
});

test("a chunk's status counts distinct shards against its own layout", () => {
  const chunk = {
    chunk: "1.1",
    offset: 0,
    length: 1,
    stripe: { data_shards: 2, parity_shards: 1, missing_shards: [] },
    copies: [0, 1, 2, 2].map((shard, vendor) => ({ ...COPY, vendor, shard })),
  };
  const status = (alive: number[]) => placementOf([chunk], 2, new Set(alive)).cells[0];
  assert.deepEqual(
    [status([0, 1, 2]), status([1, 2, 3]), status([2, 3])],
    ["good", "degraded", "unreadable"],
  );
});
