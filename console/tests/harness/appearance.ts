// Checks a page's accessibility and layout, at three widths and in both themes.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type axe from "axe-core";
import type { Page } from "playwright-core";
import { eventually } from "./wait.ts";

/** Phone, tablet and desktop. A test continues at the last width. */
const WIDTHS = [390, 820, 1440];
const SCREENSHOTS = process.env.ULLAGE_CONSOLE_SCREENSHOTS;
/** Axe runs only in the page, so Node.js need not compile it. */
const AXE_SOURCE = readFileSync(new URL(import.meta.resolve("axe-core/axe.min.js")), "utf8");

/** Checks that axe finds no violation in either theme, and that nothing overflows at any width. */
export async function checkAppearance(page: Page, name: string): Promise<void> {
  for (const theme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme: theme });
    await page.locator(`html[data-theme=${theme}]`).waitFor({ state: "attached" });
    // The themes differ only in colours.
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

/** Runs `checkAppearance` only when screenshots are requested. It saves time on views made of components checked elsewhere. */
export async function previewAppearance(page: Page, name: string): Promise<void> {
  if (SCREENSHOTS) await checkAppearance(page, name);
}

/** Fails if axe finds a violation of `rules`, or of any rule if `rules` is omitted. */
export async function checkAccessibility(page: Page, rules?: string[]): Promise<void> {
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(AXE_SOURCE);
  const options: axe.RunOptions = { runOnly: rules, resultTypes: ["violations"], preload: false };
  // Axe runs asynchronously, and reports false violations for elements that a refresh removes meanwhile.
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

/** Saves a screenshot if ULLAGE_CONSOLE_SCREENSHOTS names a directory. */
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
