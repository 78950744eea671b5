// Tests a bucket's settings page, and that its forms preserve the values that they do not edit.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import {
  attempt,
  complete,
  configure,
  createBucket,
  createColdClass,
  keysOf,
  openObject,
  texts,
} from "./buckets/steps.ts";
import { admin, checkAppearance, s3, startStore, tryS3, visit } from "./harness/index.ts";
import { press, see } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

test("versioning, object lock and quota are set, and an incomplete upload is aborted", async () => {
  await createBucket(store, "vault");
  await s3(store, "POST", "/vault/left%20over?uploads");
  await visit(store, "#/buckets/vault/settings", async (page) => {
    for (const [verb, status] of [
      ["Enable", "Enabled"],
      ["Suspend", "Suspended"],
      ["Enable", "Enabled"],
    ] as const) {
      await press(page, `${verb} versioning`);
      await complete(page, verb);
      assert.deepEqual(texts(await s3(store, "GET", "/vault?versioning"), "Status"), [status]);
    }
    await press(page, "Edit object lock");
    await page.getByLabel("Default retention").selectOption("GOVERNANCE");
    await complete(page, "Enable", { Period: "30", "to confirm": "vault" });
    await see(page, "locked for 30 days");
    await press(page, "Edit object lock");
    await page.getByLabel("Unit").selectOption("Years");
    await complete(page, "Save", { Period: "2" });
    assert.deepEqual(texts(await s3(store, "GET", "/vault?object-lock"), "DefaultRetention"), [
      "<Mode>GOVERNANCE</Mode><Years>2</Years>",
    ]);
    await see(page, "locked for 2 years");
    await press(page, "Edit object lock");
    await configure(
      store,
      "/vault?object-lock",
      (await s3(store, "GET", "/vault?object-lock")).replace("<Years>2", "<Years>3"),
    );
    await attempt(page, "Save");
    await see(page, "Another user has changed object lock");
    await complete(page, "Cancel");
    await see(page, "locked for 3 years");

    await press(page, "Edit quota");
    await attempt(page, "Save", { "Size limit": "plenty" });
    await see(page, "is not a valid size");
    await attempt(page, "Save", { "Size limit": "210" });
    await see(page, "needs a unit");
    await complete(page, "Save", { "Size limit": "210 MB" });
    await see(page, "of 200 MiB");
    await press(page, "Edit quota");
    await complete(page, "Save", { "Object limit": "7" });
    const { quota_bytes, quota_objects } = await admin(store, "GET", "buckets/vault");
    assert.deepEqual([quota_bytes, quota_objects], [210_000_000, 7]);

    await press(page, "Abort");
    await complete(page, "Abort");
    assert.deepEqual(await keysOf(store, "vault", "uploads"), []);

    await s3(store, "PUT", "/vault/deed", { body: "deed" });
    await openObject(page, "vault", "deed");
    await see(page, "(governance)");
    await press(page, "Delete this version");
    await attempt(page, "Delete");
    await see(page, "0 versions deleted, 1 failed");
  });
});

test("editing a lifecycle rule preserves concurrent changes and elements that the form does not show", async () => {
  await createColdClass(store);
  await createBucket(store, "aging");
  const minimum = "x-amz-transition-default-minimum-object-size";
  const put = (...rules: string[]) =>
    configure(
      store,
      "/aging?lifecycle",
      `<LifecycleConfiguration><Rule>${rules.join("</Rule><Rule>")}</Rule></LifecycleConfiguration>`,
      { [minimum]: "varies_by_storage_class" },
    );
  const rules = async () => texts(await s3(store, "GET", "/aging?lifecycle"), "Rule");
  const tag = "<Tag><Key>kind</Key><Value></Value></Tag>";
  const tagged = (filter: string, days: number) =>
    `<ID>tagged</ID><Filter>${filter}</Filter><Status>Enabled</Status><Expiration><Days>${days}</Days></Expiration>` +
    "<NoncurrentVersionTransition><NewerNoncurrentVersions>2</NewerNoncurrentVersions>" +
    "<StorageClass>COLD</StorageClass></NoncurrentVersionTransition>";
  const older =
    "<ID>older</ID><Prefix> &lt;&#x1;</Prefix><Status>Disabled</Status>" +
    "<Expiration><Date>2099-01-01T00:00:00.000Z</Date></Expiration>";
  await put(tagged(tag, 30));
  await visit(store, "#/buckets/aging/settings", async (page) => {
    const row = (name: string) => page.getByRole("row", { name });
    await press(row("tagged"), "Edit lifecycle rule");
    await see(page.locator("dialog"), "Tagged kind=");
    await checkAppearance(page, "lifecycle");
    await put(older, tagged(tag, 30));
    await complete(page, "Save", {
      Prefix: "tmp/",
      "Expire after": "60",
      "to confirm": "aging",
    });
    assert.deepEqual(await rules(), [older, tagged(`<And><Prefix>tmp/</Prefix>${tag}</And>`, 60)]);
    assert.equal(
      (await tryS3(store, "GET", "/aging?lifecycle")).headers.get(minimum),
      "varies_by_storage_class",
    );

    await press(page, "Add lifecycle rule");
    await press(page, "Add transition");
    await complete(page, "Save", {
      Name: "cool",
      "Transition after": "10",
      "Storage class": "COLD",
      "Abort incomplete": "7",
    });
    await see(row("cool"), "Transition to COLD after 10 days");
    await see(row("cool"), "Abort incomplete uploads after 7 days");
    await checkAppearance(page, "settings");

    await press(row("tagged"), "Edit lifecycle rule");
    await put(tagged(tag, 90));
    await attempt(page, "Save", { "to confirm": "aging" });
    await see(page, "Another user has changed this rule");
    await complete(page, "Cancel");
    await press(row("90 days"), "Remove lifecycle rule");
    await complete(page, "Remove");
    assert.equal((await tryS3(store, "GET", "/aging?lifecycle")).status, 404);
  });
});

test("CORS rules and the policy take effect", async () => {
  await createBucket(store, "site", ["index"]);
  await configure(
    store,
    "/site?cors",
    "<CORSConfiguration><CORSRule><ID>kept</ID><AllowedOrigin>https://a.test</AllowedOrigin>" +
      "<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
  );
  const anonymous = async (init: RequestInit = { method: "HEAD" }) =>
    (await fetch(`${store.s3Url}/site/index`, init)).status;
  await visit(store, "#/buckets/site/settings", async (page) => {
    await press(page, "Edit CORS rule");
    await page.getByLabel("PUT").check();
    await checkAppearance(page, "cors");
    await complete(page, "Save", { "Allowed origins": " https://a.test/ \r\nhttps://b.test/" });
    await press(page, "Add CORS rule");
    await complete(page, "Save", { "Allowed origins": "*", "Max age": "60" });
    const cors = await s3(store, "GET", "/site?cors");
    assert.deepEqual(
      ["ID", "AllowedOrigin", "MaxAgeSeconds"].map((name) => texts(cors, name)),
      [["kept"], ["https://a.test", "https://b.test", "*"], ["60"]],
    );
    assert.equal(
      await anonymous({
        method: "OPTIONS",
        headers: { origin: "https://b.test", "access-control-request-method": "PUT" },
      }),
      200,
    );

    const policy = (bucket: string) =>
      JSON.stringify({
        Version: "2012-10-17",
        Statement: [
          { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: `arn:aws:s3:::${bucket}/*` },
        ],
      });
    await press(page, "Add policy");
    await attempt(page, "Save", { "Policy document": policy("another") });
    await see(page, /^Error$/);
    await page.getByRole("alert").waitFor();
    await complete(page, "Save", { "Policy document": `\ufeff${policy("site")}\r\n` });
    await see(page, "This policy is public");
    assert.equal(await anonymous(), 200);
    await press(page, "Remove policy");
    await complete(page, "Remove");
    assert.equal(await anonymous(), 403);
  });
});

test("the default storage class is selected, and applies to new objects", async () => {
  await createBucket(store, "photos");
  await createColdClass(store);
  await visit(store, "#/buckets/photos/settings", async (page) => {
    for (const name of ["COLD", "STANDARD"]) {
      await press(page, "Edit default storage class");
      await page.getByRole("dialog").getByLabel("Class", { exact: true }).selectOption(name);
      await complete(page, "Save");
      await see(page, `New objects are stored in ${name}`);
      await s3(store, "PUT", "/photos/new", { body: "photo" });
      assert.deepEqual(texts(await s3(store, "GET", "/photos"), "StorageClass"), [name]);
    }
  });
});
