// Calls the admin API, S3 and IAM as the signed-in user. All functions throw ApiError on failure.

import { errorOf, parseJson, type Query, queryString, send } from "./http";
import type { KnownPath, OptionsOf, ResponseOf, UrlOf } from "./routes";
import { activeToken, checkSession, sessionEnded, sessionState, TOKEN_HEADER } from "./session";
import { child, parseXml, type Xml } from "./xml";

type Method = "GET" | "HEAD" | "POST" | "PUT" | "DELETE";

/** Backoff delays for reads that return 503, for example during a leader election. */
const RETRY_DELAYS_MS = [250, 750, 2000];

/** Calls the admin API, as in `admin("GET", "status")`. `path` is relative to /v1/, and `body` is sent as JSON. */
export function admin<M extends Method, P extends string>(
  method: M,
  path: KnownPath<M, P>,
  ...options: OptionsOf<M, P, { signal?: AbortSignal }>
): Promise<ResponseOf<M, P>>;
export async function admin(
  method: Method,
  path: string,
  { query, body, signal }: { query?: Query; body?: unknown; signal?: AbortSignal } = {},
): Promise<unknown> {
  const response = await request(`api/v1/${path}${queryString(query)}`, { method, signal, ...json(body) });
  return parseJson((await response.text()) || "null");
}

/** Returns the URL of an S3 request, as in `s3Url({ bucket, key, versionId })`. */
export function s3Url(query: Query): string {
  return `api/s3${queryString(query)}`;
}

/** Calls S3, as in `s3("PUT", { bucket, versioning: "" }, { body })`. */
export function s3(method: Method, query: Query, init: RequestInit = {}): Promise<Response> {
  return request(s3Url(query), { ...init, method });
}

/**
 * Returns the root element of an S3 response. Also throws if a copy or a multipart completion fails after status
 * 200.
 */
export async function s3Xml(method: Method, query: Query, init?: RequestInit): Promise<Xml> {
  const body = (await (await s3(method, query, init)).text()).trimStart();
  const root = parseXml(body);
  if (root.name === "Error") throw errorOf(500, body);
  return root;
}

/** Calls an IAM action and returns its result element, if any. */
export async function iam(
  action: string,
  parameters: Query = {},
  signal?: AbortSignal,
): Promise<Xml | undefined> {
  const response = await request("api/iam", {
    method: "POST",
    headers: { "content-type": "application/x-www-form-urlencoded" },
    body: queryString({ Action: action, Version: "2010-05-08", ...parameters }).slice(1),
    signal,
  });
  return child(parseXml(await response.text()), `${action}Result`);
}

/** Returns a presigned GET URL that is valid for `seconds` (1 to 604800). */
export async function presign(link: {
  bucket: string;
  key: string;
  version_id?: string;
  seconds: number;
  endpoint?: string;
}): Promise<string> {
  return (await (await request("api/link", { method: "POST", ...json(link) })).json()).url;
}

/** Sends a request with the session token. If the session has expired, waits for the next sign-in and retries. */
export async function request(url: string, init: RequestInit): Promise<Response> {
  const delays = init.method === "GET" || init.method === "HEAD" ? [...RETRY_DELAYS_MS] : [];
  for (;;) {
    const token = await activeToken(init.signal);
    const headers = new Headers(init.headers);
    headers.set(TOKEN_HEADER, token);
    const response = await send(url, { ...init, headers });
    if (response.ok) return response;
    const error = errorOf(response.status, await response.text());
    if (error.status === 401) {
      sessionEnded(token);
      continue;
    }
    // The gateway has already waited for an election before it reports that there is no leader.
    const isFinal = url === ("api/v1/status" satisfies UrlOf<"GET /v1/status">) && error.findings.length > 0;
    if (error.status === 503 && delays.length && !isFinal) {
      await new Promise((resolve) => setTimeout(resolve, delays.shift()));
      continue;
    }
    // The user's admin rights may have been revoked. If the check fails, the denial is still reported.
    if (error.code === "AccessDenied" && url.startsWith("api/v1/")) await checkSession().catch(() => {});
    if (error.code !== "InvalidToken") throw error;
    // Signing in from another tab replaces the cookie, which invalidates this tab's token.
    await checkSession();
    if (sessionState.value.session?.token === token) throw error;
  }
}

function json(body: unknown): RequestInit {
  return body === undefined
    ? {}
    : { headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
}
