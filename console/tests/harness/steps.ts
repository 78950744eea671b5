// What a user does, by the words that the page shows.

import type { Locator, Page } from "playwright-core";

export function press(within: Page | Locator, name: string): Promise<void> {
  return within.getByRole("button", { name, exact: true }).click();
}

export function follow(within: Page | Locator, name: string): Promise<void> {
  return within.getByRole("link", { name, exact: true }).click();
}

/** Waits until the text is to be seen. */
export function see(within: Page | Locator, text: string | RegExp): Promise<void> {
  return within.getByText(text).filter({ visible: true }).first().waitFor();
}

/** Types into or chooses from the open dialog's fields, by their labels. */
export async function fill(page: Page, fields: Record<string, string | { label: string }>): Promise<void> {
  for (const [label, value] of Object.entries(fields)) {
    const field = page.getByRole("dialog").getByLabel(label, { exact: true });
    await (typeof value === "string" ? field.fill(value) : field.selectOption(value));
  }
}

/** Presses a button of the open dialog, and waits until that has done its work and is gone. */
export async function submit(page: Page, name: string): Promise<void> {
  const button = page.getByRole("dialog").getByRole("button", { name, exact: true });
  await button.click();
  await button.waitFor({ state: "hidden" });
}

/** Presses a button of the open dialog, and waits for the error. */
export async function refused(page: Page, name: string, error: string | RegExp): Promise<void> {
  await press(page.getByRole("dialog"), name);
  await see(page.getByRole("dialog").getByRole("alert"), error);
}

/** All that the browser keeps of the page: storage, cookies, address, markup and fields. */
export async function remains(page: Page): Promise<string> {
  return JSON.stringify([
    await page.context().storageState({ indexedDB: true }),
    await page.content(),
    await page.evaluate(() => [
      { ...sessionStorage },
      location.href,
      history.state,
      [...document.querySelectorAll("input")].map((input) => input.value),
    ]),
  ]);
}
