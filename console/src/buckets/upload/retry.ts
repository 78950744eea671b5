// Repeats the steps of an upload through lost connections, a busy store and new sign-ins.

import { ApiError } from "../../api/http";
import { checkSession } from "../../api/session";
import { hasStatus } from "../s3/errors";

const PAUSE_MS_FIRST = 500;
const PAUSE_MS_MAX = 10_000;
/** Failures of one step while the gateway answers otherwise: about three minutes. Then the user decides. */
const FAILURES_MAX = 20;

/**
 * Runs `step` until it succeeds, is refused for good or `signal` aborts. A gateway that cannot be reached is waited for
 * without end. `waiting` is told of each failure that is waited out.
 */
export async function retry<T>(
  step: () => Promise<T>,
  signal: AbortSignal,
  waiting: (error: unknown) => void,
): Promise<T> {
  let failures = 0;
  for (let pauseMs = PAUSE_MS_FIRST; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
    signal.throwIfAborted();
    try {
      return await step();
    } catch (error) {
      if (signal.aborted || !mayPass(error)) throw error;
      waiting(error);
      // A 401 amid a body may reach the page as a broken connection: this finds out, and fetches a newer token too.
      const reachable = await checkSession({ signal }).then(
        () => true,
        () => false,
      );
      if (reachable && ++failures >= FAILURES_MAX) throw error;
      await pause(pauseMs, signal);
    }
  }
}

function mayPass(error: unknown): boolean {
  // The browser's own: an answer that broke off, or that did not come in time.
  if (error instanceof TypeError || (error instanceof DOMException && error.name === "TimeoutError"))
    return true;
  const codes = [
    "RequestTimeout",
    "IncompleteBody",
    "BadDigest",
    "InvalidToken",
    "ConditionalRequestConflict",
  ];
  if (error instanceof ApiError && codes.includes(error.code)) return true;
  // A late refusal of a completion has no status of its own.
  if (hasStatus(error, 500)) return /^(Http500|InternalError|SlowDown|ServiceUnavailable)$/.test(error.code);
  return hasStatus(error, 0, 401, 408, 429, 502, 503, 504);
}

/** Ends early when the network comes back. */
function pause(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      removeEventListener("online", end);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : ms);
    addEventListener("online", end);
    signal.addEventListener("abort", end);
  });
}
