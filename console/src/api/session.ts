// The session: signing in and out, renewal, and its end. Its token lives in memory only; the secret is not kept at all.

import { Observable, useObservable } from "../observable";
import { errorOf, send } from "./http";

export interface Session {
  user: string;
  access_key: string;
  /** Whether this is the store's root. */
  root: boolean;
  token: string;
  expires_in_seconds: number;
  region: string;
  s3_url: string;
  version: string;
}

/** An ended session is remembered, so that pages and uploads can go on after the next sign-in. */
export type SessionState =
  | { phase: "starting" | "signed-out"; session?: undefined; error?: unknown }
  | { phase: "active" | "ended"; session: Session; error?: undefined };

export const TOKEN_HEADER = "x-ullage-token";
export const sessionState = new Observable<SessionState>({ phase: "starting" });

const SESSION_URL = "api/session";
const RENEW_EVERY_MS = 60_000;

let renewedAt = 0;
let renewal: Promise<void> | undefined;
let expiry: ReturnType<typeof setTimeout> | undefined;

/** The session, for components inside the layout. */
export function useSession(): Session {
  const { session } = useObservable(sessionState);
  if (!session) throw new Error("Nobody is signed in.");
  return session;
}

/** Finds the session that the browser may have, and from then on renews it upon input. */
export function watchSession(): void {
  checkSession().catch((error) => sessionState.set({ phase: "signed-out", error }));
  for (const input of ["pointerdown", "keydown", "wheel"]) {
    addEventListener(input, keepAlive, { capture: true, passive: true });
  }
  // Another tab may have signed in or out. Should the store not answer, the page's own requests will say so.
  addEventListener("focus", () => checkSession().catch(() => {}));
}

export async function signIn(keys: { access_key: string; secret_key: string }): Promise<void> {
  const headers = { "content-type": "application/json" };
  adopt(await read(await send(SESSION_URL, { method: "POST", headers, body: JSON.stringify(keys) })));
  renewedAt = Date.now();
}

/** Ends the session and loads the page anew, so that nothing of it stays in memory. */
export async function signOut(): Promise<void> {
  // The answer to a renewal would bring the cookie back, and this very click may have begun one.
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
  startOver();
}

/** Renews the session, at most once a minute. Input does so by itself; work that runs unattended calls this. */
export function keepAlive(): void {
  const { phase, session } = sessionState.value;
  if (phase !== "active" || Date.now() - renewedAt < RENEW_EVERY_MS) return;
  renewedAt = Date.now();
  // A renewal that fails is repeated in a minute, long before the session ends.
  renewal = checkSession({ method: "PUT", headers: { [TOKEN_HEADER]: session.token } }).catch(() => {});
}

/** The token for TOKEN_HEADER. While there is no session, waits until the user has signed in again. */
export function activeToken(signal?: AbortSignal | null): Promise<string> {
  return new Promise((resolve, reject) => {
    const look = () => {
      const { phase, session } = sessionState.value;
      if (signal?.aborted) reject(signal.reason);
      else if (phase === "active") resolve(session.token);
      else return;
      unsubscribe();
      signal?.removeEventListener("abort", look);
    };
    const unsubscribe = sessionState.subscribe(look);
    signal?.addEventListener("abort", look);
    look();
  });
}

/** Notes that a request with `token` was answered 401, and so asks the user to sign in again. */
export function sessionEnded(token: string): void {
  const { phase, session } = sessionState.value;
  if (phase === "active" && session.token === token) sessionState.set({ phase: "ended", session });
}

/** Asks the store for the session that the cookie stands for now. */
export async function checkSession(init?: RequestInit): Promise<void> {
  const before = sessionState.value;
  const response = await send(SESSION_URL, init);
  const session = response.status === 401 ? undefined : await read(response);
  if (sessionState.value !== before) return;
  if (session) adopt(session);
  else if (before.session) sessionEnded(before.session.token);
  else sessionState.set({ phase: "signed-out" });
}

async function read(response: Response): Promise<Session> {
  if (!response.ok) throw errorOf(response.status, await response.text());
  return response.json();
}

function adopt(session: Session): void {
  const before = sessionState.value.session;
  if (before && before.access_key !== session.access_key) {
    // What one user began must not be seen or finished by another.
    sessionEnded(before.token);
    startOver();
    return;
  }
  sessionState.set({ phase: "active", session });
  clearTimeout(expiry);
  expiry = setTimeout(
    () => checkSession().catch(() => sessionEnded(session.token)),
    (session.expires_in_seconds + 1) * 1000,
  );
}

function startOver(): void {
  history.replaceState(null, "", location.pathname);
  location.reload();
}
