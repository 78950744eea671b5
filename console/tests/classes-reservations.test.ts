// Tests the pages for storage classes and reservations.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { admin, checkAppearance, createUser, s3, startStore, visit } from "./harness/index.ts";
import { expectError, fill, press, see, submit } from "./harness/steps.ts";

const store = await startStore();
after(store.stop);

const storedClass = async (name: string) => ({
  ...(await admin(store, "GET", "classes")).find((known) => known.name === name),
  settings_version: 0,
});

test("a class is saved after a forecast, and an edit preserves the other settings", () =>
  visit(store, "#/classes", async (page) => {
    await press(page, "Create class");
    await fill(page, {
      Name: "STANDARD",
      Copies: "3",
      "Write quorum": "1",
      Regions: " eu-*, uk ,",
      "Maximum price": "0.0157",
      "Maximum latency (ms)": "40",
      "Minimum availability (%)": "99.9",
      "Chunk size": "1.5 mib",
    });
    await expectError(page, "Review", "The class STANDARD already exists");
    await checkAppearance(page, "class-form");
    await fill(page, { Name: "GLACIER" });
    await submit(page, "Review");
    await see(page, "Too few vendors meet this rule");
    await see(page, "at a price of at most 0.0157");
    await submit(page, "Save");
    const created = {
      name: "GLACIER",
      copies: 3,
      least: 1,
      zones: 0,
      pieces: 1,
      chunk_bytes: 1536 * 1024,
      device_class: null,
      regions: ["eu-*", "uk"],
      max_price: 15_700,
      max_latency_ms: 40,
      min_availability: 0.999,
      max_copies_per_owner: null,
      settings_version: 0,
    };
    assert.deepEqual(await storedClass("GLACIER"), created);
    await see(page, "99.9% available");
    await checkAppearance(page, "classes");

    const row = page.getByRole("row", { name: "GLACIER" });
    await press(page, "Edit GLACIER");
    await fill(page, { "Maximum copies per owner": "1" });
    await submit(page, "Review");
    await submit(page, "Save");
    const limited = { ...created, max_copies_per_owner: 1 };
    assert.deepEqual(await storedClass("GLACIER"), limited);
    await see(row, "at most 1 per owner");

    await press(page, "Edit GLACIER");
    await fill(page, { Copies: "2" });
    await submit(page, "Review");
    await see(page, "from 3 to 2 copies");
    assert.deepEqual(await storedClass("GLACIER"), limited);
    await submit(page, "Save");
    assert.deepEqual(await storedClass("GLACIER"), { ...limited, copies: 2 });
    await row.locator("td[data-title=Layout]", { hasText: "2 copies" }).waitFor();

    await press(page, "Edit GLACIER");
    await fill(page, { "Maximum copies per owner": "" });
    await submit(page, "Review");
    await see(page, "still includes the constraints that you removed");
    await submit(page, "Save");
    assert.deepEqual(await storedClass("GLACIER"), { ...created, copies: 2 });
  }));

test("root reserves space for a user, who sees its usage, extends it, returns it and reserves more", async () => {
  const anna = await createUser(store, "anna", "readwrite");
  const reservations = () => admin(anna, "GET", "reservations");
  await admin(store, "POST", "reservations", { body: { bytes: "8MiB", seconds: "1d" } });
  await visit(store, "#/reservations", async (page) => {
    await press(page, "Reserve space");
    await fill(page, { Size: "1 PiB", Owner: { label: "anna" } });
    await expectError(page, "Reserve", /have space for/);
    await fill(page, { Size: "64 MiB", "Maximum price": "2.5" });
    await submit(page, "Reserve");
    await see(page, "0 B of 64 MiB");
    await checkAppearance(page, "reservations");
  });
  const id = (await reservations())[0]?.reservation ?? assert.fail("the user has no reservation");
  await s3(anna, "PUT", "/backups");
  await s3(anna, "PUT", "/backups/monday", {
    body: Buffer.alloc(4 << 20),
    headers: { "x-ullage-reservation": id },
  });

  await visit(anna, "#/reservations", async (page) => {
    await see(page, "4 MiB of 64 MiB");
    assert.deepEqual(await page.locator("tbody a").allInnerTexts(), [id]);
    await page.locator("tbody a").click();
    await see(page, "2.50 per GiB per month");
    assert.equal((await reservations())[0]?.max_price, 2_500_000);
    await press(page, "Extend");
    await submit(page, "Extend");
    assert.equal(
      Math.round((Date.parse((await reservations())[0]?.until ?? "") - Date.now()) / 86_400_000),
      30,
    );
    await checkAppearance(page, "reservation");
    await press(page, "Return");
    await submit(page, "Return");
    await see(page, "Returned");

    await page.goBack();
    await press(page, "Reserve space");
    await fill(page, { Size: "16M", Duration: " 12 h " });
    await submit(page, "Reserve");
    assert.deepEqual((await reservations()).map(({ state, bytes }) => `${state} ${bytes >> 20}`).sort(), [
      "active 16",
      "returned 64",
    ]);
  });
});
