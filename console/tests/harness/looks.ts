// How a page looks: to assistive technology, at three widths, in both themes.

import assert from "node:assert/strict";
import { join } from "node:path";
import axe from "axe-core";
import type { Page } from "playwright-core";
import { eventually } from "./wait";

/** Phone, tablet, desktop; the last is the one that tests go on with. */
const WIDTHS = [390, 820, 1440];
const SCREENSHOTS = process.env.ULLAGE_CONSOLE_SCREENSHOTS;

/** Checks the page as it is now: axe finds nothing in either theme, and nothing sticks out at any width. */
export async function checkLooks(page: Page, name: string): Promise<void> {
  for (const theme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme: theme });
    await page.locator(`html[data-theme=${theme}]`).waitFor({ state: "attached" });
    // The themes differ in colours alone.
    for (const width of theme === "light" || SCREENSHOTS ? WIDTHS : []) {
      await page.setViewportSize({ width, height: 900 });
      await eventually(async () =>
        assert.deepEqual(await overflowing(page), [], `${name} is too wide at ${width} px`),
      );
      await screenshot(page, `${name}-${width}-${theme}`);
    }
    await checkAccessibility(page, theme === "dark" ? ["color-contrast"] : undefined);
  }
}

/** Fails on whatever axe finds, by all of its rules or by those named. */
export async function checkAccessibility(page: Page, rules?: string[]): Promise<void> {
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
  const options: axe.RunOptions = { runOnly: rules, resultTypes: ["violations"], preload: false };
  // Axe takes many steps, and misjudges elements that a refresh removes in between.
  await eventually(async () => {
    const violations = await page.evaluate<axe.Result[]>(
      `axe.run(${JSON.stringify(options)}).then((all) => all.violations)`,
    );
    assert.deepEqual(
      violations.flatMap(({ id, nodes }) =>
        nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary}`),
      ),
      [],
    );
  });
}

/** Saves a picture if ULLAGE_CONSOLE_SCREENSHOTS names a folder. */
export async function screenshot(page: Page, name: string): Promise<void> {
  if (SCREENSHOTS)
    await page.screenshot({ path: join(SCREENSHOTS, `${name}.png`), fullPage: true, caret: "initial" });
}

function overflowing(page: Page): Promise<string[]> {
  return page
    .locator("html, dialog[open]")
    .evaluateAll((boxes) =>
      boxes.filter((box) => box.scrollWidth > box.clientWidth).map((box) => box.tagName),
    );
}
