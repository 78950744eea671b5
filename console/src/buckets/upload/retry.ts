// Retries upload steps after lost connections, server overload and session expiry.

import { ApiError } from "../../api/http";
import { checkSession } from "../../api/session";
import { hasStatus } from "../s3/errors";

const BACKOFF_MS_INITIAL = 500;
const BACKOFF_MS_MAX = 10_000;
/**
 * The number of failures of one step, while the gateway is reachable, after which the upload fails. This takes
 * about three minutes.
 */
const FAILURES_MAX = 20;

/**
 * Runs `step` until it succeeds, fails permanently or `signal` aborts. Retries indefinitely while the gateway is
 * unreachable. Calls `onRetry` with each retryable error.
 */
export async function retry<T>(
  step: () => Promise<T>,
  signal: AbortSignal,
  onRetry: (error: unknown) => void,
): Promise<T> {
  let failures = 0;
  for (let backoffMs = BACKOFF_MS_INITIAL; ; backoffMs = Math.min(2 * backoffMs, BACKOFF_MS_MAX)) {
    signal.throwIfAborted();
    try {
      return await step();
    } catch (error) {
      if (signal.aborted || !isRetryable(error)) throw error;
      onRetry(error);
      // A 401 during a request body can appear as a broken connection. Checking the session detects this and also
      // refreshes the token.
      const reachable = await checkSession({ signal }).then(
        () => true,
        () => false,
      );
      if (reachable && ++failures >= FAILURES_MAX) throw error;
      await sleep(backoffMs, signal);
    }
  }
}

function isRetryable(error: unknown): boolean {
  // Browser errors for an interrupted response and for a timeout.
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
  // A completion that fails after status 200 is always reported as 500, so check the error code.
  if (hasStatus(error, 500)) return /^(Http500|InternalError|SlowDown|ServiceUnavailable)$/.test(error.code);
  return hasStatus(error, 0, 401, 408, 429, 502, 503, 504);
}

/** Resolves early if the network comes back online or `signal` aborts. */
function sleep(ms: number, signal: AbortSignal): Promise<void> {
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
