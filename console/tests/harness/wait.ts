// Polls until a condition holds.

import { setTimeout as sleep } from "node:timers/promises";

/** The timeout of each step. It is long enough for a very busy machine. */
export const TIMEOUT_MS = Number(process.env.ULLAGE_CONSOLE_TIMEOUT_MS ?? 120_000);

/** A 5xx response, which polling must not hide. */
export class ServerError extends Error {}

/**
 * Repeats `check` until it no longer throws. After the timeout, rethrows its last error. Rethrows a `ServerError` at once,
 * unless the test has injected a fault.
 */
export async function eventually<T>(check: () => T | Promise<T>, hasFault = () => false): Promise<T> {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if ((error instanceof ServerError && !hasFault()) || performance.now() > deadline) throw error;
      await sleep(50);
    }
  }
}
