// Manages users and keys through the admin API, which gives operators access to all accounts.

import { admin, request } from "../api/client";
import type { UrlOf } from "../api/routes";
import type { AdminAccess, Id, NewPolicy, NewUser } from "../api-types";

export const BASE_ACCESS = {
  readonly: "Read all buckets",
  readwrite: "Read and write all buckets",
  none: "None",
  document: "Custom policy",
};

export const ADMIN_RIGHTS: Record<AdminAccess, string> = {
  none: "None",
  readonly: "Read-only",
  full: "Full",
};

/** The S3 permissions assigned through the admin API, in addition to those of IAM policies. */
export interface BaseAccess {
  kind: keyof typeof BASE_ACCESS;
  document: string;
}

export interface StoreUser {
  /** Has the form ACCOUNT_ID/NAME for users outside the first account. */
  name: string;
  policy: BaseAccess["kind"];
  admin: AdminAccess;
  keys: string[];
}

export type KeyPair = Pick<NewUser, "access_key" | "secret_key">;

export const isInOtherAccount = (name: string) => /^\d{12}\//.test(name);
export const isAccountRoot = (name: string) => /^\d{12}\/root$/.test(name);

export async function listStoreUsers(): Promise<StoreUser[]> {
  const [users, keys] = await Promise.all([admin("GET", "users"), admin("GET", "keys")]);
  const byId = new Map<Id, StoreUser>(
    users.map(({ user, name, policy, admin }) => [user, { name, policy, admin, keys: [] } as StoreUser]),
  );
  for (const key of keys) byId.get(key.user)?.keys.push(key.access_key);
  return [...byId.values()].sort(
    (a, b) =>
      Number(isInOtherAccount(a.name)) - Number(isInOtherAccount(b.name)) || a.name.localeCompare(b.name),
  );
}

export async function getBaseAccess(user: string): Promise<BaseAccess> {
  const { policy } = await admin("GET", "users/policy", {
    query: { user },
  });
  return typeof policy === "string"
    ? { kind: policy as BaseAccess["kind"], document: "" }
    : { kind: "document", document: JSON.stringify(policy, null, 2) };
}

export async function setBaseAccess(user: string, access: BaseAccess): Promise<void> {
  await request("api/v1/users/policy" satisfies UrlOf<"PUT /v1/users/policy">, {
    method: "PUT",
    body: withPolicy<NewPolicy>({ user }, access),
  });
}

export async function createStoreUser(name: string, access: BaseAccess): Promise<KeyPair> {
  const keys = generateKeys();
  await request("api/v1/users" satisfies UrlOf<"POST /v1/users">, {
    method: "POST",
    body: withPolicy<NewUser>({ name, ...keys }, access),
  });
  return keys;
}

/**
 * Generates an 80-bit access key and a 160-bit secret key, which have the same lengths in characters as those of
 * AWS.
 */
export function generateKeys(): KeyPair {
  const hex = (bytes: number) =>
    Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) =>
      byte.toString(16).padStart(2, "0"),
    ).join("");
  return { access_key: hex(10).toUpperCase(), secret_key: hex(20) };
}

/**
 * Builds the request body with the policy text verbatim. Parsing and re-serializing it would silently drop a
 * duplicate field.
 */
function withPolicy<Body extends { policy: unknown }>(
  fields: Omit<Body, "policy">,
  { kind, document }: BaseAccess,
): string {
  const policy = kind === "document" ? document.trim() : JSON.stringify(kind);
  try {
    JSON.parse(policy);
  } catch (cause) {
    throw new Error("The policy is not valid JSON.", { cause });
  }
  return `${JSON.stringify(fields).slice(0, -1)},"policy":${policy}}`;
}
