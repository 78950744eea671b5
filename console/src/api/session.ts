// Handles sign-in, sign-out, and session renewal and expiry. The token is held only in memory, and the secret key
// is never stored.

import type { AdminAccess } from "../api-types";
import { Observable, useObservable } from "../observable";
import { errorOf, send } from "./http";

export interface Session {
  user: string;
  access_key: string;
  /** Present after single sign-on. `role` is an ARN, or null if the person has the root user's permissions. */
  person?: { name: string; subject: string; role: string | null };
  /** True only for the root user of the whole store, not for an account's root user. */
  root: boolean;
  /** The rights to the admin API. */
  admin: AdminAccess;
  token: string;
  expires_in_seconds: number;
  region: string;
  s3_url: string;
  version: string;
}

/** An ended session is retained so that pages and uploads can resume after the next sign-in. */
export type SessionState =
  | { phase: "starting" | "signed-out"; session?: undefined; error?: unknown }
  | { phase: "active" | "ended"; session: Session; error?: undefined };

export const TOKEN_HEADER = "x-ullage-token";
export const sessionState = new Observable<SessionState>({ phase: "starting" });

const SESSION_URL = "api/session";
const RENEW_INTERVAL_MS = 60_000;

let renewedAt = 0;
let renewal: Promise<void> | undefined;
let expiry: ReturnType<typeof setTimeout> | undefined;

/** Returns the current session. Call it only from components inside the layout. */
export function useSession(): Session {
  const { session } = useObservable(sessionState);
  if (!session) throw new Error("You are not signed in.");
  return session;
}

/** Returns whether the user may view the whole store, and whether the user may also change it. */
export function useAdminRights(): { canView: boolean; canChange: boolean } {
  const { root, admin } = useSession();
  const canChange = root || admin === "full";
  return { canView: canChange || admin === "readonly", canChange };
}

/** Restores the browser's existing session, if any, and renews it on user input. */
export function watchSession(): void {
  checkSession().catch((error) => sessionState.set({ phase: "signed-out", error }));
  for (const input of ["pointerdown", "keydown", "wheel"]) {
    addEventListener(input, keepAlive, { capture: true, passive: true });
  }
  // Another tab may have signed in or out. Errors are ignored because the page's own requests report them.
  addEventListener("focus", () => checkSession().catch(() => {}));
}

export async function signIn(keys: { access_key: string; secret_key: string }): Promise<void> {
  const headers = { "content-type": "application/json" };
  activate(
    await parseSession(await send(SESSION_URL, { method: "POST", headers, body: JSON.stringify(keys) })),
  );
  renewedAt = Date.now();
}

/** Ends the session and reloads the page to clear its data from memory. */
export async function signOut(): Promise<void> {
  // Wait for a pending renewal, whose response would restore the cookie. The sign-out click itself may have started
  // one.
  renewedAt = Date.now();
  await renewal;
  await checkSession();
  const { phase, session } = sessionState.value;
  if (phase === "active") {
    const response = await send(SESSION_URL, {
      method: "DELETE",
      headers: { [TOKEN_HEADER]: session.token },
    });
    if (!response.ok && response.status !== 401) throw errorOf(response.status, await response.text());
    sessionEnded(session.token);
  }
  reloadAtHome();
}

/** Renews the session at most once a minute. User input triggers this automatically; background work must call it. */
export function keepAlive(): void {
  const { phase, session } = sessionState.value;
  if (phase !== "active" || Date.now() - renewedAt < RENEW_INTERVAL_MS) return;
  renewedAt = Date.now();
  // A failed renewal is retried after a minute, long before the session expires.
  renewal = checkSession({ method: "PUT", headers: { [TOKEN_HEADER]: session.token } }).catch(() => {});
}

/** Returns the token for TOKEN_HEADER. If there is no active session, waits until the user signs in again. */
export function activeToken(signal?: AbortSignal | null): Promise<string> {
  return new Promise((resolve, reject) => {
    const check = () => {
      const { phase, session } = sessionState.value;
      if (signal?.aborted) reject(signal.reason);
      else if (phase === "active") resolve(session.token);
      else return;
      unsubscribe();
      signal?.removeEventListener("abort", check);
    };
    const unsubscribe = sessionState.subscribe(check);
    signal?.addEventListener("abort", check);
    check();
  });
}

/** Records that a request with `token` returned 401, which shows the sign-in page. */
export function sessionEnded(token: string): void {
  const { phase, session } = sessionState.value;
  if (phase === "active" && session.token === token) sessionState.set({ phase: "ended", session });
}

/** Fetches the session for the current cookie and updates `sessionState`. */
export async function checkSession(init?: RequestInit): Promise<void> {
  const previous = sessionState.value;
  const response = await send(SESSION_URL, init);
  const session = response.status === 401 ? undefined : await parseSession(response);
  if (sessionState.value !== previous) return;
  if (session) activate(session);
  else if (previous.session) sessionEnded(previous.session.token);
  else sessionState.set({ phase: "signed-out" });
}

async function parseSession(response: Response): Promise<Session> {
  if (!response.ok) throw errorOf(response.status, await response.text());
  return response.json();
}

function activate(session: Session): void {
  const previous = sessionState.value.session;
  if (previous && identityOf(previous) !== identityOf(session)) {
    // A different user must not see or resume the previous user's work.
    sessionEnded(previous.token);
    reloadAtHome();
    return;
  }
  sessionState.set({ phase: "active", session });
  clearTimeout(expiry);
  expiry = setTimeout(
    () => checkSession().catch(() => sessionEnded(session.token)),
    (session.expires_in_seconds + 1) * 1000,
  );
}

/** A person's temporary access key changes with each sign-in. */
function identityOf({ person, access_key }: Session): string {
  return JSON.stringify(person ? [person.subject, person.role] : access_key);
}

function reloadAtHome(): void {
  history.replaceState(null, "", location.pathname);
  location.reload();
}
