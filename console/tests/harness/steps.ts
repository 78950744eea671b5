// User actions that locate elements by their visible text.

import type { Locator, Page } from "playwright-core";

export function press(within: Page | Locator, name: string): Promise<void> {
  return within.getByRole("button", { name, exact: true }).click();
}

export function follow(within: Page | Locator, name: string): Promise<void> {
  return within.getByRole("link", { name, exact: true }).click();
}

/** Waits until the text is visible. */
export function see(within: Page | Locator, text: string | RegExp): Promise<void> {
  return within.getByText(text).filter({ visible: true }).first().waitFor();
}

/** Fills in the open dialog's text fields and selects, by label. */
export async function fill(page: Page, fields: Record<string, string | { label: string }>): Promise<void> {
  for (const [label, value] of Object.entries(fields)) {
    const field = page.getByRole("dialog").getByLabel(label, { exact: true });
    await (typeof value === "string" ? field.fill(value) : field.selectOption(value));
  }
}

/** Presses a button of the open dialog, and waits until the action has finished and the button is hidden. */
export async function submit(page: Page, name: string): Promise<void> {
  const button = page.getByRole("dialog").getByRole("button", { name, exact: true });
  await button.click();
  await button.waitFor({ state: "hidden" });
}

/** Presses a button of the open dialog, and waits for the error. */
export async function expectError(page: Page, name: string, error: string | RegExp): Promise<void> {
  await press(page.getByRole("dialog"), name);
  await see(page.getByRole("dialog").getByRole("alert"), error);
}

/** Returns everything that the browser holds for the page: storage, cookies, URL, markup and field values. */
export async function browserState(page: Page): Promise<string> {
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
