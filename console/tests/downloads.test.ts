// Folder downloads and PDF previews. Archives are read by Python's zipfile, which verifies every checksum.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import { createBucket, download, file, MIB, numbered, openObject } from "./buckets/steps.ts";
import {
  checkAppearance,
  createUser,
  eventually,
  go,
  type Store,
  s3,
  screenshot,
  startStore,
  visit,
} from "./harness/index.ts";
import { follow, press, see } from "./harness/steps.ts";

const READ_ZIP = `import json, sys, zipfile
archive = zipfile.ZipFile(sys.argv[1])
assert all(entry.date_time[0] > 2020 for entry in archive.infolist())
print(json.dumps({name: archive.read(name).decode() for name in archive.namelist()}))`;

const PDF = `%PDF-1.4
1 0 obj <</Type/Catalog/Pages 2 0 R>> endobj
2 0 obj <</Type/Pages/Kids[3 0 R]/Count 1>> endobj
3 0 obj <</Type/Page/Parent 2 0 R/MediaBox[0 0 300 200]/Contents 4 0 R>> endobj
4 0 obj <</Length 41>> stream
BT /F1 24 Tf 40 100 Td (Wine list) Tj ET
endstream endobj
trailer <</Root 1 0 R>>
%%EOF`;

let store: Store;
before(async () => {
  store = await startStore();
  await createBucket(store, "cellar");
});
after(() => store.stop());

const put = (key: string, body: string, headers = {}) =>
  s3(store, "PUT", `/cellar/${encodeURIComponent(key)}`, { body, headers });

function unzip(bytes: Buffer): Record<string, string> {
  const output = execFileSync("python3", ["-c", READ_ZIP, file("archive.zip", bytes)], {
    maxBuffer: 64 * MIB,
    stdio: "pipe",
  });
  return JSON.parse(output.toString());
}

async function openDialog(page: Page, prefix: string): Promise<void> {
  await go(page, `#/buckets/cellar?prefix=${encodeURIComponent(prefix)}`);
  await see(page.locator(".bucket-tools"), prefix.slice(0, -1));
  await press(page, "Download folder");
}

test("a folder is downloaded with its subfolders, across listing pages", async () => {
  const small = numbered("many/", 1001);
  const expected = {
    "large.txt": randomBytes(3 * MIB).toString("hex"),
    "empty folder/": "",
    "empty file": "",
    "rosé + 100%/注.txt": "text",
    ...Object.fromEntries(small.map((name) => [name, name])),
  };
  const entries = Object.entries({ ...expected, "": "" });
  while (entries.length)
    await Promise.all(entries.splice(0, 32).map(([name, body]) => put(`année/${name}`, body)));
  await put("année-2/outside", "outside");
  await visit(store, "#/buckets", async (page) => {
    await openDialog(page, "année/");
    await see(page, "1,004 objects");
    const { name, bytes } = await download(page, "Download zip");
    assert.equal(name, "année.zip");
    assert.deepEqual(unzip(bytes), expected);
  });
});

test("entry names cannot leave the folder or overwrite each other", async () => {
  const keysByName = {
    "__/__/up": "../../up",
    "_/absolute": "/absolute",
    "C__.._x": "C:\\..\\x",
    "_nul.txt": "nul.txt",
    line_break: "line\nbreak",
    "Notes.txt": "Notes.txt",
    "both~1": "both",
    "both/inner": "both/inner",
    "notes~2.txt": "notes.txt",
    a_b: "a_b",
    "a_b~3": "a:b",
    "slash/_": "slash/",
  };
  await Promise.all(Object.values(keysByName).map((key) => put(`odd/${key}`, key)));
  await visit(store, "#/buckets", async (page) => {
    await openDialog(page, "odd/");
    await see(page, "12 objects");
    await checkAppearance(page, "download-folder");
    assert.deepEqual(unzip((await download(page, "Download zip")).bytes), keysByName);
  });
});

test("an object that the user may not read fails the download instead of being skipped", async () => {
  await put("mixed/allowed", "a".repeat(2 * MIB));
  const user = await createUser(store, "reader", {
    Version: "2012-10-17",
    Statement: [
      {
        Effect: "Allow",
        Action: "s3:ListBucket",
        Resource: "arn:aws:s3:::cellar",
        Condition: { StringEquals: { "s3:prefix": "mixed/" } },
      },
      { Effect: "Allow", Action: "s3:GetObject", Resource: "arn:aws:s3:::cellar/mixed/allowed" },
    ],
  });
  await visit(user, "#/buckets", async (page) => {
    await openDialog(page, "mixed/");
    await see(page, "contain 1 object");
    await put("mixed/private", "confidential");
    const [started] = await Promise.all([page.waitForEvent("download"), follow(page, "Download zip")]);
    assert.ok(await started.failure());
    await press(page, "Download folder");
    await see(page, 'Cannot read the object "mixed/private": access denied');

    const cookie = (await page.context().cookies()).map((it) => `${it.name}=${it.value}`).join("; ");
    const get = (query: string) => fetch(new URL(`api/zip?${query}`, page.url()), { headers: { cookie } });
    const chunks: Uint8Array[] = [];
    const { body } = await get("bucket=cellar&prefix=mixed/");
    await assert.rejects(async () =>
      body?.pipeTo(new WritableStream({ write: (chunk) => void chunks.push(chunk) })),
    );
    assert.ok(!Buffer.concat(chunks).includes("confidential"));
    assert.throws(() => unzip(Buffer.concat(chunks)), /BadZipFile/);
    assert.equal((await get("bucket=cellar")).status, 403);
    assert.equal((await get("bucket=cellar&prefix=mixed")).status, 400);
    assert.equal((await get("prefix=mixed/")).status, 400);
  });
});

test("a PDF opens in the browser's viewer, and HTML with a PDF's name does not run", async () => {
  await put("list.pdf", PDF);
  await put("page.pdf", "<h1>HTML</h1><script>top.document.title = 'ran'</script>", {
    "content-type": "text/html",
  });
  const steps = async (page: Page) => {
    const preview = async (key: string, selector: string) => {
      await openObject(page, "cellar", key);
      const [response] = await Promise.all([page.waitForResponse(/api\/pdf/), press(page, "Load preview")]);
      assert.equal(response.status(), 200);
      const viewer = await eventually(
        () =>
          page.frames().find((it) => it.url().startsWith("chrome-extension:")) ??
          assert.fail("no PDF viewer"),
      );
      await viewer.locator(selector).waitFor({ state: "attached" });
    };
    await preview("list.pdf", "#pagelength:text-is('1')");
    await screenshot(page, "pdf");
    await page.setViewportSize({ width: 390, height: 900 });
    await screenshot(page, "pdf-phone");
    await preview("page.pdf", "viewer-error-dialog");
    assert.notEqual(await page.title(), "ran");
  };
  // The viewer's own files have chrome: and chrome-extension: URLs, whose origin is opaque.
  await visit(store, "#/buckets", steps, { otherOrigins: ["null"] });
});
