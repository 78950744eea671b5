// Waiting for conditions.

import { setTimeout as sleep } from "node:timers/promises";

/** How long anything may take, in milliseconds, on a very busy machine. */
export const PATIENCE_MS = Number(process.env.ULLAGE_CONSOLE_PATIENCE_MS ?? 120_000);

/** Repeats `check` until it no longer throws; at the deadline its last error is the test's. */
export async function eventually<T>(check: () => T | Promise<T>): Promise<T> {
  const deadline = performance.now() + PATIENCE_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadline) throw error;
      await sleep(50);
    }
  }
}
