// The browser's part of single sign-on. The provider redirects back to the console's page, which passes the
// authorization code to the gateway. The attempt's secret is kept in sessionStorage meanwhile. Unlike a cookie, that
// cannot be set by a page on the S3 port, so no other page can make the user finish a sign-in that it started.

import { errorOf, send } from "../api/http";
import { Observable } from "../observable";

const SSO_URL = "api/sso";
const ATTEMPT_KEY = "ullage-sign-in";

interface Attempt {
  state: string;
  secret: string;
  /** The page to open afterwards. */
  hash: string;
}

/** Why the sign-in from which the browser has just returned failed. */
export const ssoError = new Observable<unknown>(undefined);

/** Returns the console URL to which the provider redirects, or null if single sign-on is not configured. */
export async function ssoConsoleUrl(signal: AbortSignal): Promise<string | null> {
  return (await parse(await send(SSO_URL, { signal }))).console_url;
}

/** Navigates to the provider. With `switchAccount`, the provider shows its form even if it has a session. */
export async function startSso({ switchAccount = false } = {}): Promise<void> {
  const { url, state, secret } = await call("POST", {});
  sessionStorage.setItem(
    ATTEMPT_KEY,
    JSON.stringify({ state, secret, hash: location.hash } satisfies Attempt),
  );
  location.assign(switchAccount ? `${url}&prompt=login` : url);
}

/** Obtains the session cookie if the page's URL contains the provider's response. Reports failure in `ssoError`. */
export async function finishSso(): Promise<void> {
  const response = new URLSearchParams(location.search);
  if (!response.has("code") && !response.has("error")) return;
  history.replaceState(null, "", location.pathname);
  try {
    const attempt: Attempt | null = JSON.parse(sessionStorage.getItem(ATTEMPT_KEY) ?? "null");
    sessionStorage.removeItem(ATTEMPT_KEY);
    const [state, code] = [response.get("state"), response.get("code")];
    if (!attempt || attempt.state !== state)
      throw new Error("This sign-in was not started in this browser tab. Sign in again.");
    if (attempt.hash) location.replace(attempt.hash);
    const reason = response.get("error_description") ?? response.get("error");
    if (!code) throw new Error(`The identity provider did not sign you in: ${reason}`);
    await call("PUT", { code, state, secret: attempt.secret });
  } catch (error) {
    ssoError.set(error);
  }
}

async function call(method: string, body: object) {
  const headers = { "content-type": "application/json" };
  return parse(await send(SSO_URL, { method, headers, body: JSON.stringify(body) }));
}

async function parse(response: Response) {
  if (!response.ok) throw errorOf(response.status, await response.text());
  return response.json();
}
