// The settings of a bucket, and that their forms lose nothing.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import {
  attempt,
  configure,
  keysOf,
  makeBucket,
  openObject,
  press,
  sees,
  submit,
  texts,
} from "./buckets/steps";
import { admin, checkLooks, s3, startStore, tryS3, visit } from "./harness";

const store = await startStore();
after(store.stop);

test("versioning, object lock and quota are set, and an unfinished upload is aborted", async () => {
  await makeBucket(store, "vault");
  await s3(store, "POST", "/vault/left%20over?uploads");
  await visit(store, "#/buckets/vault/settings", async (page) => {
    for (const [verb, status] of [
      ["Enable", "Enabled"],
      ["Suspend", "Suspended"],
      ["Enable", "Enabled"],
    ] as const) {
      await press(page, `${verb} versioning`);
      await submit(page, verb);
      assert.deepEqual(texts(await s3(store, "GET", "/vault?versioning"), "Status"), [status]);
    }
    await press(page, "Edit object lock");
    await page.getByLabel("Retention of new versions").selectOption("GOVERNANCE");
    await submit(page, "Enable", { Period: "30", "to confirm": "vault" });
    await sees(page, "locked for 30 days");
    await press(page, "Edit object lock");
    await page.getByLabel("Unit").selectOption("Years");
    await submit(page, "Save", { Period: "2" });
    assert.deepEqual(texts(await s3(store, "GET", "/vault?object-lock"), "DefaultRetention"), [
      "<Mode>GOVERNANCE</Mode><Years>2</Years>",
    ]);

    await press(page, "Edit quota");
    await attempt(page, "Save", { "Size limit": "plenty" });
    await sees(page, "is not a size");
    await submit(page, "Save", { "Size limit": "210 MB" });
    await sees(page, "of 200 MiB");
    await press(page, "Edit quota");
    await submit(page, "Save", { "Object limit": "7" });
    const { quota_bytes, quota_objects } = await admin<Record<string, number>>(store, "GET", "buckets/vault");
    assert.deepEqual([quota_bytes, quota_objects], [210_000_000, 7]);

    await press(page, "Abort");
    await submit(page, "Abort");
    assert.deepEqual(await keysOf(store, "vault", "uploads"), []);

    await s3(store, "PUT", "/vault/deed", { body: "deed" });
    await openObject(page, "vault", "deed");
    await sees(page, "(governance)");
    await press(page, "Delete this version");
    await attempt(page, "Delete for good");
    await sees(page, "0 versions deleted, 1 refused");
  });
});

test("lifecycle rules keep what the form has no field for, and what others changed meanwhile", async () => {
  await admin(store, "PUT", "classes/COLD", { copies: 1 });
  await makeBucket(store, "aging");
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
    await sees(page.locator("dialog"), "Tagged kind=");
    await checkLooks(page, "lifecycle");
    await put(older, tagged(tag, 30));
    await submit(page, "Save", {
      "Keys that begin with": "tmp/",
      "Delete after": "60",
      "to confirm": "aging",
    });
    assert.deepEqual(await rules(), [older, tagged(`<And><Prefix>tmp/</Prefix>${tag}</And>`, 60)]);
    assert.equal(
      (await tryS3(store, "GET", "/aging?lifecycle")).headers.get(minimum),
      "varies_by_storage_class",
    );

    await press(page, "Add lifecycle rule");
    await press(page, "Move to another class");
    await submit(page, "Save", {
      Name: "cool",
      "Move after": "10",
      "To class": "COLD",
      "Abort unfinished": "7",
    });
    await sees(row("cool"), "Move to COLD after 10 days");
    await sees(row("cool"), "Abort unfinished uploads after 7 days");
    await checkLooks(page, "settings");

    await press(row("tagged"), "Edit lifecycle rule");
    await put(tagged(tag, 90));
    await attempt(page, "Save", { "to confirm": "aging" });
    await sees(page, "Somebody has changed this rule");
    await submit(page, "Cancel");
    await press(row("90 days"), "Remove lifecycle rule");
    await submit(page, "Remove");
    assert.equal((await tryS3(store, "GET", "/aging?lifecycle")).status, 404);
  });
});

test("CORS rules and the policy take effect", async () => {
  await makeBucket(store, "site", ["index"]);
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
    await checkLooks(page, "cors");
    await submit(page, "Save", { Origins: " https://a.test/ \r\nhttps://b.test/" });
    await press(page, "Add CORS rule");
    await submit(page, "Save", { Origins: "*", Seconds: "60" });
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
    await sees(page, /^Mistake$/);
    await page.getByRole("alert").waitFor();
    await submit(page, "Save", { "Policy document": `\ufeff${policy("site")}\r\n` });
    await sees(page, "This policy is public");
    assert.equal(await anonymous(), 200);
    await press(page, "Remove policy");
    await submit(page, "Remove");
    assert.equal(await anonymous(), 403);
  });
});
