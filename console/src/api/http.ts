// Session-independent helpers for URLs, errors and response parsing.

import type { ErrorBody, Finding } from "../api-types.ts";
import { child, parseXml, text } from "./xml.ts";

/** Query parameters. Undefined values are omitted. */
export type Query = Record<string, string | number | boolean | undefined>;

/** A failed request. `status` is 0 if there was no response. */
export class ApiError extends Error {
  readonly status: number;
  readonly code: string;
  /** Health findings, which /v1/status also returns when no metadata leader responds. */
  readonly findings: Finding[];

  constructor(status: number, code: string, message: string, findings: Finding[] = []) {
    super(message);
    this.status = status;
    this.code = code;
    this.findings = findings;
  }
}

/** Returns a string such as "?a=1&b=2", or "" if there are no parameters. */
export function queryString(query: Query = {}): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : `${encodeURIComponent(name)}=${encodeURIComponent(value)}`,
  );
  return pairs.length ? `?${pairs.join("&")}` : "";
}

/** Calls `fetch` and converts network failures to ApiError. */
export async function send(url: string, init: RequestInit = {}): Promise<Response> {
  try {
    return await fetch(url, { cache: "no-store", ...init });
  } catch (error) {
    if (init.signal?.aborted) throw error;
    throw new ApiError(
      0,
      "Unreachable",
      "Cannot connect to the gateway. Check your network connection and that the gateway is running.",
    );
  }
}

/** Parses an error body, which can be admin API JSON, S3 or IAM XML, or a proxy's error page. */
export function errorOf(status: number, body: string): ApiError {
  try {
    const xml = body.startsWith("{") ? undefined : parseXml(body);
    const error = xml && (child(xml, "Error") ?? xml);
    const { code, message, findings } = error
      ? { code: text(error, "Code"), message: text(error, "Message"), findings: [] }
      : (JSON.parse(body) as ErrorBody);
    if (code) return new ApiError(status, code, message || code, findings);
  } catch {
    // The body did not come from the gateway, so only the status can be reported.
  }
  return new ApiError(status, `Http${status}`, `The request failed with HTTP status ${status}.`);
}

/** Parses JSON, returning integers beyond the safe range as strings. */
export function parseJson<T>(json: string): T {
  return JSON.parse(
    json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, (token) =>
      /^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token,
    ),
  );
}
