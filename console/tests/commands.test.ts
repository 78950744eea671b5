// Runs the commands that the console offers for copying, exactly as shown, in a shell without any configuration.
// cluster.test.ts does the same for the join command of an invitation, which needs a cluster.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import type { Page } from "playwright-core";
import { previewAppearance } from "./harness/appearance.ts";
import { Cluster } from "./harness/cluster.ts";
import { admin, BINARY, s3, startStore, visit } from "./harness/index.ts";
import { fill, press, submit } from "./harness/steps.ts";

const home = mkdtempSync(join(tmpdir(), "ullage-console-commands-"));
after(() => rmSync(home, { recursive: true }));
mkdirSync(join(home, "bin"));
symlinkSync(BINARY, join(home, "bin", "ullage"));

const store = await startStore();
after(store.stop);

test("the command that enables the backup works in a non-default region", async (t) => {
  const regional = await startStore({ region: "eu-west-1" });
  t.after(regional.stop);
  const keys = `--access-key ${regional.accessKey} --secret-key ${regional.secretKey} --region eu-west-1`;
  const disable = `ullage admin ${keys} --endpoint ${regional.adminUrl} backup disable --yes`;
  await runInShell(disable);
  await visit(regional, "#/overview", async (page) => {
    await runInShell(await commandOfFinding(page, "vendor_backup_disabled"), regional.secretKey);
    await page.locator("[data-code=vendor_backup_disabled]").waitFor({ state: "detached" });
  });
});

test("a missing disk is shown first with its consequences, and its command changes the layout", async (t) => {
  const node = await Cluster.startNode();
  t.after(() => node.stop(/disk-d/));
  await s3(node, "PUT", "/cellar");
  await s3(node, "PUT", "/cellar/cask", { body: Buffer.alloc(1024 * 1024) });
  renameSync(join(node.folder, "disk-d"), join(node.folder, "pulled"));
  await visit(node, "#/overview", async (page) => {
    const first = page.locator(".health-finding").first();
    await first.locator("li[data-code=class_degraded]").waitFor();
    assert.equal(await first.getAttribute("data-code"), "disk_failed");
    assert.equal(await page.locator("[data-code=class_degraded]").count(), 1);
    const command = await commandOfFinding(page, "disk_failed");
    await previewAppearance(page, "finding");
    await runInShell(command, node.secretKey);
    assert.equal((await admin(node, "GET", "classes")).find((it) => it.name === "STANDARD")?.data_shards, 2);
  });
});

for (const [activity, code] of [
  ["repair", "repair_paused"],
  ["rebalance", "rebalancing_paused"],
] as const) {
  test(`the command for ${code} resumes the activity, but not with a wrong secret key`, async () => {
    const isPaused = async () => (await admin(store, "GET", "status"))[activity].paused;
    const keys = `--access-key ${store.accessKey} --secret-key ${store.secretKey}`;
    await runInShell(`ullage admin ${keys} --endpoint ${store.adminUrl} ${activity} pause`);
    await visit(store, "#/overview", async (page) => {
      const command = await commandOfFinding(page, code);
      assert.ok(!command.includes(store.secretKey));
      await assert.rejects(runInShell(command, "not the secret key"), /signature/i);
      assert.equal(await isPaused(), true);
      await runInShell(command, store.secretKey);
      assert.equal(await isPaused(), false);
    });
  });
}

test("the environment variables for a new key are enough to sign an S3 request", () =>
  visit(store, "#/access/users", async (page) => {
    await press(page, "Create user");
    await fill(page, { Name: "reader", "Base access": { label: "Read all buckets" } });
    await submit(page, "Create");
    await page.getByText("Environment variables for the AWS CLI and SDKs").click();
    const variables = await page.locator("dialog details .copy-block code").innerText();
    const listBuckets = [
      'test "$AWS_DEFAULT_REGION" = "$AWS_REGION" &&',
      'curl --silent --show-error --fail --aws-sigv4 "aws:amz:$AWS_REGION:s3"',
      '--user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY"',
      '--header "x-amz-content-sha256: UNSIGNED-PAYLOAD" "$AWS_ENDPOINT_URL/"',
    ].join(" ");
    assert.match(await runInShell(`${variables}\n${listBuckets}`), /ListAllMyBucketsResult/);
  }));

function commandOfFinding(page: Page, code: string): Promise<string> {
  return page.locator(`[data-code=${code}] .copy-block code`).innerText();
}

/** Returns the standard output, or rejects if the command fails. `input` is what the user types at a prompt. */
async function runInShell(command: string, input?: string): Promise<string> {
  const env = { HOME: home, PATH: `${join(home, "bin")}:${process.env.PATH}` };
  const result = promisify(execFile)("sh", ["-c", command], { cwd: home, env });
  result.child.stdin?.end(input && `${input}\n`);
  return (await result).stdout;
}
