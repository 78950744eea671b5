// Tests how the console shows the off-site copy.

import { after, test } from "node:test";
import { Cluster } from "./harness/cluster.ts";
import { admin, checkAppearance, go, s3, visit } from "./harness/index.ts";
import { see } from "./harness/steps.ts";

const node = await Cluster.startNode();
after(() => node.stop());

test("the overview shows up to what time everything is off-site, and what waits for a friend", async () => {
  await node.startFriend("anna");
  await s3(node, "PUT", "/cellar");
  await s3(node, "PUT", "/cellar/cask", { body: Buffer.alloc(1024 * 1024) });
  await visit(node, "#/overview", async (page) => {
    const card = page.locator(".card", { hasText: "Off-site copy" });
    const friend = card.getByRole("row", { name: "anna" });
    await see(card, "No class is kept off-site yet");
    await admin(node, "POST", "classes/STANDARD", { body: { off_site: true } });
    await see(card, /Everything up to .+ is off-site/);
    await see(friend, /1(\.0)? MiB of/);
    await checkAppearance(page, "overview-off-site");

    await admin(node, "PUT", "classes/FILMS", {
      body: { copies: 1, zones: 0, pieces: 1, chunk_bytes: 4 * 1024 * 1024 },
    });
    await admin(node, "POST", "classes/FILMS", { body: { off_site: false } });
    await s3(node, "PUT", "/cellar/film", {
      body: Buffer.alloc(3 * 1024 * 1024),
      headers: { "x-amz-storage-class": "FILMS" },
    });
    await see(card, /is off-site, except 3(\.0)? MiB in FILMS/);

    await node.kill("anna");
    await see(friend.locator(".badge"), "Offline");
    await s3(node, "PUT", "/cellar/barrel", { body: Buffer.alloc(2 * 1024 * 1024) });
    await see(card.locator("dl > div", { hasText: /^Waiting/ }), /2(\.0)? MiB/);
    await see(card, "The copy is not advancing");

    await go(page, "#/classes");
    await see(page.getByRole("row", { name: "STANDARD" }), "Off-site");
  });
});
