// Tests an object's page: details, preview, download, link and versions.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { gzipSync } from "node:zlib";
import { decode, guessEncoding } from "../src/buckets/object/encoding.ts";
import {
  attempt,
  complete,
  configure,
  createBucket,
  createColdClass,
  download,
  expectListing,
  expectPreview,
  keysOf,
  MIB,
  openObject,
  texts,
} from "./buckets/steps.ts";
import { checkAppearance, eventually, s3, screenshot, startStore, tryS3, visit } from "./harness/index.ts";
import { follow, press, see } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

/** One grey frame of 16 by 16, in VP8. */
const WEBM = Buffer.from(
  "GkXfo4dCgoR3ZWJtGFOAZ9UVSalmjirXsYMPQkBEiYRCyAAAFlSua5euldeBAYOBAYaFVl9WUDjghrCBELqB" +
    "EB9DtnWh54EAo5yBAACAUAEAnQEqEAAQAALATCWkAAR0AADkQAAA",
  "base64",
);
/** 0.1 s of silence: a WAV header, followed by 800 8-bit samples at 8 kHz. */
const WAV = Buffer.concat([
  Buffer.from("UklGRkQDAABXQVZFZm10IBAAAAABAAEAQB8AAEAfAAABAAgAZGF0YSADAAA=", "base64"),
  Buffer.alloc(800, 128),
]);

test("common text encodings are detected", () => {
  const western = "Name;Ort\r\nMüller;Köln\r\nRenée;Orléans\r\n";
  const cases: [string | undefined, Buffer, string?][] = [
    [western, Buffer.from(western)],
    [western, Buffer.from(`\ufeff${western}`)],
    [western, Buffer.from(western, "latin1")],
    [western, Buffer.from(`\ufeff${western}`, "utf16le")],
    [western, Buffer.from(western, "utf16le")],
    [western, Buffer.from(western, "utf16le").swap16()],
    ["café", Buffer.from("café", "latin1"), "text/plain; charset=utf-8"],
    // Windows-1251, Shift JIS, GBK.
    [
      "Это простой текст на русском языке для проверки.",
      Buffer.from("3fLuIO/w7vHy7ukg8uXq8fIg7eAg8PPx8eru7CD/5/vq5SDk6/8g7/Du4uXw6ugu", "base64"),
    ],
    [
      "これは日本語のテキストです。ファイルを開いてください。",
      Buffer.from("grGC6oLNk/qWe4zqgsyDZYNMg1iDZ4LFgreBQoN0g0CDQ4OLgvCKSoKigsSCrYK+grOCooFC", "base64"),
    ],
    [
      "这是一个中文的文本文件，我们可以在这里看到它的内容。",
      Buffer.from("1eLKx9K7uPbW0M7EtcTOxLG+zsS8/qOsztLDx7/J0tTU2tXiwO+/tLW9y/y1xMTayN2how==", "base64"),
    ],
    ["да", Buffer.from([0xc4, 0xc1]), "text/plain; charset=KOI8-R"],
    [undefined, WEBM],
    [undefined, Buffer.alloc(100)],
  ];
  for (const [text, bytes, type = ""] of cases) {
    const encoding = guessEncoding({ bytes, truncated: false }, type);
    assert.equal(encoding && decode({ bytes, truncated: false }, encoding), text, encoding);
  }
});

test("images, sound, video and text are previewed, and embedded scripts do not run", async () => {
  await createBucket(store, "media");
  await visit(store, "#/buckets/media", async (page) => {
    const show = async (key: string, body: string | Buffer, headers = {}) => {
      await s3(store, "PUT", `/media/${key}`, { body, headers });
      await openObject(page, "media", key);
    };
    const expectProperty = (element: string, property: string, value: number) =>
      eventually(async () =>
        assert.equal(
          await page.locator(`main ${element}`).evaluate((it, name) => Reflect.get(it, name), property),
          value,
        ),
      );
    const script = "<script>localStorage.ran = 1</script>";
    await show(
      "logo.svg",
      `<svg xmlns="http://www.w3.org/2000/svg" width="300" height="200">${script}<circle cx="150" cy="100" r="80"/></svg>`,
    );
    await expectProperty("img", "naturalWidth", 300);
    await screenshot(page, "object-image");
    await show("page.html", script, { "content-type": "text/html" });
    await expectPreview(page, script);
    await show("false.png", script, { "content-type": "image/png" });
    await expectPreview(page, script);
    await show("sound.wav", WAV);
    await expectProperty("audio", "duration", 0.1);
    await show("film", WEBM, { "content-type": "video/webm" });
    await expectProperty("video", "videoWidth", 16);
    await show("data.bin", WEBM);
    await see(page, "No preview");
    await show("latin.txt", Buffer.from("café", "latin1"));
    await expectPreview(page, "café");
    await page.getByLabel("Encoding").selectOption("windows-1251");
    await expectPreview(page, "cafй");

    // The preview ends in the middle of a multi-byte character.
    const long = `1234567${"€uros\n".repeat(20_000)}`;
    const packed = gzipSync(long);
    for (const [key, body, headers] of [
      ["long", long, {}],
      ["packed", packed, { "content-encoding": "gzip" }],
    ] as const) {
      await show(key, body, headers);
      await see(page, "Only the first 128 KiB");
      await expectPreview(page, `1234567${"€uros\n".repeat(16_383)}`);
    }
    assert.deepEqual(await download(page), { name: "packed", bytes: packed });
    assert.equal(await page.evaluate("localStorage.ran"), undefined);
  });
});

test("a version is shown, downloaded, shared, deleted, and restored after its object was deleted", async () => {
  await createBucket(store, "drafts", ["2026/plan.txt.bak"], { versioned: true });
  const path = "/drafts/2026/plan.txt";
  const headers = {
    "content-type": "text/plain",
    "x-amz-meta-author": "=?UTF-8?B?Wm/Dqw==?=",
    "x-amz-tagging": "team=blue",
    "x-amz-server-side-encryption": "aws:kms",
  };
  const first = (await tryS3(store, "PUT", path, { body: "first", headers })).headers.get("x-amz-version-id");
  for (const body of ["second", "third"]) await s3(store, "PUT", path, { body });
  await visit(store, "#/buckets/drafts?prefix=2026/", async (page) => {
    await follow(page, "plan.txt");
    const versions = page.getByRole("table", { name: "Versions" }).locator("tbody tr");
    await versions.last().getByRole("link").first().click();
    await expectPreview(page, "first");
    await see(page, "author: Zoë");
    await see(page, "team: blue");
    await checkAppearance(page, "object");
    assert.equal(
      await page.getByText("Show on the map").getAttribute("href"),
      `#/map?bucket=drafts&key=2026%2Fplan.txt&version=${first}`,
    );
    assert.deepEqual(await download(page), { name: "plan.txt", bytes: Buffer.from("first") });

    await press(page, "Share");
    await page.getByLabel("Valid for").selectOption("1 hour");
    await attempt(page, "Create link");
    const link = new URL(await page.locator("dialog code").innerText());
    assert.deepEqual([link.origin, link.searchParams.get("X-Amz-Expires")], [store.s3Url, "3600"]);
    assert.equal(await (await fetch(link)).text(), "first");
    await checkAppearance(page, "share");
    await complete(page, "Close");

    await press(versions.first(), "Delete this version");
    await complete(page, "Delete");
    await expectPreview(page, "second");
    await press(page, "Delete");
    await see(page, "you can restore deleted objects");
    await complete(page, "Delete");
    await expectListing(page, ["plan.txt.bak"]);
    await page.getByLabel("Show deleted").click();
    await follow(page, "plan.txt");
    await see(page, "Object not found");
    await press(versions.last(), "Restore");
    await complete(page, "Restore");
    await see(page, "team: blue");
    const restored = await tryS3(store, "GET", path);
    assert.deepEqual(
      [await restored.text(), restored.headers.get("x-amz-server-side-encryption")],
      ["first", "aws:kms"],
    );

    await press(page, "Delete");
    await page.getByLabel("Delete all versions").check();
    await complete(page, "Delete", { "to confirm": "delete" });
    assert.deepEqual(await keysOf(store, "drafts", "versions"), ["2026/plan.txt.bak"]);
  });
});

test("a version above 5 GiB is restored, copied and renamed in its class", async () => {
  await createColdClass(store);
  await createBucket(store, "huge", ["disk"]);
  await configure(
    store,
    "/huge?versioning",
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
  );
  const headers = { "x-amz-storage-class": "COLD" };
  await s3(store, "PUT", "/huge/disk", { body: Buffer.alloc(6 * MIB), headers });
  // Each round replaces the object with ten copies of itself, copied by reference.
  for (let round = 0; round < 3; round++) {
    const upload = `/huge/disk?uploadId=${texts(await s3(store, "POST", "/huge/disk?uploads", { headers }), "UploadId")}`;
    let parts = "";
    for (let part = 1; part <= 10; part++) {
      const copied = await s3(store, "PUT", `${upload}&partNumber=${part}`, {
        headers: { "x-amz-copy-source": "huge/disk" },
      });
      parts += `<Part><PartNumber>${part}</PartNumber><ETag>${texts(copied, "ETag")}</ETag></Part>`;
    }
    await s3(store, "POST", upload, { body: `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>` });
  }
  await s3(store, "DELETE", "/huge/disk");
  await visit(store, "#/buckets/huge/object?key=disk", async (page) => {
    await see(page.getByRole("row", { name: "null (stored without versioning)" }), /\d:\d\d:\d\d/);
    await press(page.getByRole("row", { name: "5.9 GiB" }), "Restore");
    await complete(page, "Restore");
    for (const [verb, key] of [
      ["Copy", "copied"],
      ["Rename", "renamed"],
    ] as const) {
      await press(page, verb);
      await complete(page, verb, { "New key": key });
      await see(page.locator("h1"), key);
    }
    const restored = (await tryS3(store, "HEAD", "/huge/renamed")).headers;
    assert.deepEqual(
      [restored.get("content-length"), restored.get("x-amz-storage-class")],
      [String(6000 * MIB), "COLD"],
    );
  });
});
