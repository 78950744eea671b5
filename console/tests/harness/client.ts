// Signed requests that bypass the console, to set up a store and to verify the console's changes.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import aws4 from "aws4";
import { type Query, queryString } from "../../src/api/http.ts";
import type { KnownPath, OptionsOf, ResponseOf } from "../../src/api/routes.ts";
import { ServerError } from "./wait.ts";

export interface Keys {
  accessKey: string;
  secretKey: string;
}

/** A store's endpoints and a user's credentials. The URLs have no path. */
export interface Target extends Keys {
  adminUrl: string;
  s3Url: string;
  /** The default is us-east-1. */
  region?: string;
}

interface Content {
  body?: string | Buffer;
  headers?: Record<string, string>;
}

/** Returns the S3 response for any status, without retries. `path` is percent-encoded, with any query. */
export function tryS3(target: Target, method: string, path: string, content?: Content): Promise<Response> {
  return sendSigned(target, "s3", method, new URL(target.s3Url + path), content ?? {});
}

/** Returns the body of the S3 response, which must be successful. */
export async function s3(target: Target, method: string, path: string, content?: Content): Promise<string> {
  return expectSuccess(await tryS3(target, method, path, content));
}

/** Returns the admin API's response, which must be successful. `path` is relative to /v1/. */
export function admin<M extends string, P extends string>(
  target: Target,
  method: M,
  path: KnownPath<M, P>,
  ...options: OptionsOf<M, P>
): Promise<ResponseOf<M, P>>;
export async function admin(
  target: Target,
  method: string,
  path: string,
  { query, body }: { query?: Query; body?: unknown } = {},
): Promise<unknown> {
  const url = new URL(`${target.adminUrl}/v1/${path}${queryString(query)}`);
  return JSON.parse(
    await expectSuccess(await sendSigned(target, "ullage", method, url, { body: JSON.stringify(body) })),
  );
}

/** Returns the XML of the IAM response, which must be successful. */
export async function iam(
  target: Target,
  action: string,
  parameters: Record<string, string> = {},
): Promise<string> {
  const body = String(new URLSearchParams({ Action: action, Version: "2010-05-08", ...parameters }));
  const headers = { "content-type": "application/x-www-form-urlencoded" };
  return expectSuccess(await sendSigned(target, "iam", "POST", new URL(target.s3Url), { body, headers }));
}

/** Creates a user. `policy` is "readwrite", "readonly", "none" or a document. */
export async function createUser(root: Target, name: string, policy: string | object): Promise<Target> {
  const [accessKey, secretKey] = [randomBytes(10).toString("hex"), randomBytes(20).toString("hex")];
  await admin(root, "POST", "users", {
    body: { name, policy, access_key: accessKey, secret_key: secretKey },
  });
  return { adminUrl: root.adminUrl, s3Url: root.s3Url, region: root.region, accessKey, secretKey };
}

function sendSigned(
  target: Target,
  service: string,
  method: string,
  url: URL,
  { body = "", headers }: Content,
) {
  const digest = createHash("sha256").update(body).digest("hex");
  const request = aws4.sign(
    {
      service,
      region: target.region ?? "us-east-1",
      method,
      host: url.host,
      path: url.pathname + url.search,
      body,
      headers: { "content-type": "application/octet-stream", "X-Amz-Content-Sha256": digest, ...headers },
    },
    { accessKeyId: target.accessKey, secretAccessKey: target.secretKey },
  );
  return fetch(url, {
    method,
    headers: request.headers as Record<string, string>,
    body: body.length ? (body as BodyInit) : undefined,
  });
}

async function expectSuccess(response: Response): Promise<string> {
  const body = await response.text();
  const message = `${response.url}: ${response.status} ${body}`;
  if (response.status >= 500) throw new ServerError(message);
  assert.ok(response.ok, message);
  return body;
}
