// Polls until a condition holds.

import { setTimeout as sleep } from "node:timers/promises";

/** The timeout of each step. It is long enough for a very busy machine. */
export const TIMEOUT_MS = Number(process.env.ULLAGE_CONSOLE_TIMEOUT_MS ?? 120_000);

/** Repeats `check` until it no longer throws. After the timeout, rethrows its last error. */
export async function eventually<T>(check: () => T | Promise<T>): Promise<T> {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadline) throw error;
      await sleep(50);
    }
  }
}
