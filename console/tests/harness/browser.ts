// Runs the console in Chromium, with one browser per test file and a fresh profile per visit.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { after } from "node:test";
import { type Browser, type BrowserContext, chromium, type Page } from "playwright-core";
import { bundle } from "../../scripts/bundle.ts";
import { startProxy } from "../../scripts/proxy.ts";
import { screenshot } from "./appearance.ts";
import type { Keys, Target } from "./client.ts";
import { TIMEOUT_MS } from "./wait.ts";

/** Resolves to 127.0.0.1 in the test browser but is not a secure context, like a store on a LAN. */
export const LAN_HOST = "ullage.test";

const DISABLED_FEATURES = [
  // Every window would load the address bar's pop-ups and start a spare renderer, which takes seconds of CPU time.
  "WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess",
  // Chromium obeys only the last --disable-features, so these repeat `disabledFeatures` in Playwright's coreBundle.js,
  // except for those that apply only to Windows or Edge.
  "AimEnabled,AvoidCorsURLLoaderRestartOnRedirect,AvoidUnnecessaryBeforeUnloadCheckSync",
  "DestroyProfileOnBrowserClose,HttpsFirstBalancedModeAutoEnable,HttpsUpgrades,LensOverlay,MediaRouter",
  "NetworkTimeServiceQuerying,OptimizationHints,PaintHolding,PreconnectToSearch",
  "SuppressFullscreenFromUnfocusedView,ThirdPartyStoragePartitioning",
];

let browser: Promise<Browser> | undefined;
let devBundle: ReturnType<typeof bundle> | undefined;
after(async () => (await browser)?.close());

interface Options {
  /** If false, the browser stays on the sign-in page. */
  signIn?: boolean;
  /** Origins other than the console's that the test may open. */
  otherOrigins?: string[];
  /** Connects to the store through LAN_HOST. */
  lan?: boolean;
  /** Required if `page.route` must apply to the very next request. It disables the browser's cache. */
  intercepts?: boolean;
  /** The browser's time zone. The default is UTC. */
  timeZone?: string;
  /** Keeps the target's URL, by not adding the proxy for ULLAGE_CONSOLE_DEV. */
  direct?: boolean;
}

/**
 * Opens `route` (such as "#/buckets"), signs in as `target` and runs `steps`. Fails on any uncaught error in the page,
 * violation of its content security policy, or request to another host.
 */
export async function visit(
  target: Target,
  route: string,
  steps: (page: Page) => Promise<void>,
  options: Options = {},
): Promise<void> {
  const context = await newContext(options.timeZone);
  const proxy =
    process.env.ULLAGE_CONSOLE_DEV && !options.direct
      ? await startProxy(target.adminUrl, 0, () => (devBundle ??= bundle({ minify: false })))
      : undefined;
  const url = new URL(`/console/${route}`, proxy?.url ?? target.adminUrl);
  if (options.lan) url.hostname = LAN_HOST;
  const problems = await collectProblems(context, [url.origin, ...(options.otherOrigins ?? [])]);
  const page = await context.newPage();
  try {
    // Chromium enables interception some time after the first `page.route` has returned, so a request could slip through.
    if (options.intercepts) await page.route("**/unused", (route) => route.abort());
    await page.goto(url.href);
    if (options.signIn !== false) await signIn(page, target);
    await steps(page);
    assert.deepEqual(problems, []);
  } catch (error) {
    const [pageText] = await Promise.allSettled([
      page.locator("body").innerText(),
      screenshot(page, "failure"),
    ]);
    console.error(
      problems,
      pageText.status === "fulfilled" ? pageText.value.slice(0, 3000) : "The page was closed.",
    );
    throw error;
  } finally {
    await context.close();
    proxy?.stop();
  }
}

/** Fills in the sign-in page, and waits for the console. */
export async function signIn(page: Page, keys: Keys): Promise<void> {
  const form = page.locator(".sign-in");
  await form.getByLabel("Access key").fill(keys.accessKey);
  await form.getByLabel("Secret key").fill(keys.secretKey);
  await form.getByRole("button", { name: "Sign in" }).click();
  await page.locator("main.page").waitFor();
}

/** Navigates to a route without reloading the page. */
export async function go(page: Page, route: string): Promise<void> {
  await page.evaluate((hash) => location.assign(hash), route);
}

async function newContext(timezoneId = "UTC"): Promise<BrowserContext> {
  browser ??= chromium.launch({
    executablePath: process.env.ULLAGE_CHROMIUM ?? execSync("command -v chromium").toString().trim(),
    // In an ASCII locale, Chromium discards download file names that contain non-ASCII characters.
    env: { ...process.env, LC_ALL: "C.UTF-8" },
    args: [
      `--disable-features=${DISABLED_FEATURES.join()}`,
      "--disable-gpu",
      "--disable-software-rasterizer",
      "--force-prefers-reduced-motion",
      "--no-proxy-server",
      `--host-resolver-rules=MAP ${LAN_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.*`,
    ],
  });
  const context = await (await browser).newContext({
    viewport: { width: 1440, height: 900 },
    locale: "en-GB",
    timezoneId,
    reducedMotion: "reduce",
  });
  context.setDefaultTimeout(TIMEOUT_MS);
  await context.addInitScript(keepClicks);
  return context;
}

/** Runs in the page. Repeats a click that was lost because the layout shifted between mousedown and mouseup. */
function keepClicks(): void {
  let pressed: HTMLElement | null = null;
  addEventListener("mousedown", ({ target }) => {
    pressed = (target as Element).closest<HTMLElement>("a, button, input");
  });
  addEventListener("click", (event) => {
    // `detail` is 0 for clicks by keyboard or script.
    if (event.detail && pressed && !event.composedPath().includes(pressed)) pressed.click();
  });
}

async function collectProblems(context: BrowserContext, origins: string[]): Promise<string[]> {
  const problems: string[] = [];
  context.on("weberror", (failure) => problems.push(failure.error().stack || failure.error().message));
  context.on("request", (request) => {
    const { origin, protocol } = new URL(request.url());
    if (protocol !== "data:" && !origins.includes(origin)) problems.push(`a request to ${request.url()}`);
  });
  await context.addInitScript(() =>
    addEventListener("securitypolicyviolation", (event) =>
      reportError(new Error(`${event.violatedDirective} forbids ${event.blockedURI} ${event.sample}`)),
    ),
  );
  return problems;
}
