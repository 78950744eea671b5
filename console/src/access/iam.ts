// IAM operations that need several calls, pagination or response parsing.

import { iam } from "../api/client";
import type { Query } from "../api/http";
import { child, children, text, textOf, type Xml } from "../api/xml";

/** A user, group or role. `kind` is spelled as in IAM action names. */
export interface Identity {
  kind: "User" | "Group" | "Role";
  name: string;
}

/** An attached managed policy, or an inline policy if `arn` is absent. */
export interface IdentityPolicy {
  name: string;
  arn?: string;
}

export interface ManagedPolicy {
  name: string;
  arn: string;
  description: string;
  uses: number;
  builtIn: boolean;
}

export interface AccessKey {
  id: string;
  active: boolean;
  created: string;
}

export interface PolicyVersion {
  id: string;
  current: boolean;
  created: string;
}

/** IAM shows a user's base access as a read-only inline policy with this name. */
export const BASE_POLICY = "ullage-user-policy";
export const NAME_HINT = "Letters, digits and _+=,.@-";

export function nameParameter({ kind, name }: Identity): Query {
  return { [`${kind}Name`]: name };
}

/** Lists the members of `group`, or all users of the account. */
export async function listUsers(group?: string): Promise<string[]> {
  return (await listAll(group ? "GetGroup" : "ListUsers", { GroupName: group }, "Users/member/UserName")).map(
    textOf,
  );
}

/** Lists the groups of `user`, or all groups of the account. */
export async function listGroups(user?: string): Promise<string[]> {
  return (
    await listAll(user ? "ListGroupsForUser" : "ListGroups", { UserName: user }, "Groups/member/GroupName")
  ).map(textOf);
}

/** Lists the keys of `user`, or those of the signed-in user. */
export async function listKeys(user?: string): Promise<AccessKey[]> {
  return (await listAll("ListAccessKeys", { UserName: user }, "AccessKeyMetadata/member")).map((key) => ({
    id: text(key, "AccessKeyId"),
    active: text(key, "Status") === "Active",
    created: text(key, "CreateDate"),
  }));
}

export async function listPolicies(): Promise<ManagedPolicy[]> {
  return (await listAll("ListPolicies", {}, "Policies/member")).map(managedPolicy);
}

export async function getPolicy(arn: string): Promise<ManagedPolicy> {
  return managedPolicy(child(await iam("GetPolicy", { PolicyArn: arn }), "Policy"));
}

/** Returns the newest version first. */
export async function listVersions(arn: string): Promise<PolicyVersion[]> {
  return (await listAll("ListPolicyVersions", { PolicyArn: arn }, "Versions/member")).map((version) => ({
    id: text(version, "VersionId"),
    current: text(version, "IsDefaultVersion") === "true",
    created: text(version, "CreateDate"),
  }));
}

export async function versionDocument(arn: string, version?: string): Promise<string> {
  return decodeURIComponent(
    text(await iam("GetPolicyVersion", { PolicyArn: arn, VersionId: version }), "PolicyVersion/Document"),
  );
}

export async function inlineDocument(identity: Identity, name: string): Promise<string> {
  return decodeURIComponent(
    text(
      await iam(`Get${identity.kind}Policy`, { ...nameParameter(identity), PolicyName: name }),
      "PolicyDocument",
    ),
  );
}

export async function listPolicyIdentities(arn: string): Promise<Identity[]> {
  const responses = await fetchPages("ListEntitiesForPolicy", { PolicyArn: arn });
  return (["Group", "User", "Role"] as const).flatMap((kind) =>
    responses
      .flatMap((page) => children(page, `Policy${kind}s/member/${kind}Name`))
      .map((name) => ({ kind, name: textOf(name) })),
  );
}

export async function listIdentityPolicies(identity: Identity): Promise<IdentityPolicy[]> {
  const [attached, inline] = await Promise.all([
    listAll(`ListAttached${identity.kind}Policies`, nameParameter(identity), "AttachedPolicies/member"),
    listAll(`List${identity.kind}Policies`, nameParameter(identity), "PolicyNames/member"),
  ]);
  return [
    ...attached.map((policy) => ({ name: text(policy, "PolicyName"), arn: text(policy, "PolicyArn") })),
    ...inline.map((name) => ({ name: textOf(name) })),
  ];
}

export async function removePolicy(identity: Identity, { name, arn }: IdentityPolicy): Promise<void> {
  if (arn) await iam(`Detach${identity.kind}Policy`, { ...nameParameter(identity), PolicyArn: arn });
  else await iam(`Delete${identity.kind}Policy`, { ...nameParameter(identity), PolicyName: name });
}

/**
 * IAM deletes only users without keys, groups and policies. Keys are deleted first, because removing a policy may
 * lift a Deny.
 */
export async function deleteUser(name: string, ownKey: string): Promise<void> {
  const user: Identity = { kind: "User", name };
  const [keys, groups, policies] = await Promise.all([
    listKeys(name),
    listGroups(name),
    listIdentityPolicies(user),
  ]);
  if (keys.some((key) => key.id === ownKey))
    throw new Error("You are signed in as this user. Ask another administrator to delete it.");
  for (const key of keys) await iam("DeleteAccessKey", { UserName: name, AccessKeyId: key.id });
  for (const group of groups) await iam("RemoveUserFromGroup", { UserName: name, GroupName: group });
  for (const policy of policies) await removePolicy(user, policy);
  await iam("DeleteUser", { UserName: name });
}

export async function deleteGroup(name: string): Promise<void> {
  const group: Identity = { kind: "Group", name };
  const [users, policies] = await Promise.all([listUsers(name), listIdentityPolicies(group)]);
  for (const user of users) await iam("RemoveUserFromGroup", { UserName: user, GroupName: name });
  for (const policy of policies) await removePolicy(group, policy);
  await iam("DeleteGroup", { GroupName: name });
}

/** Throws before deleting any version if the policy is in use. */
export async function deletePolicy(arn: string): Promise<void> {
  if ((await getPolicy(arn)).uses)
    throw new Error("This policy is in use. Detach it from all users, groups and roles first.");
  for (const version of await listVersions(arn)) {
    if (!version.current) await iam("DeletePolicyVersion", { PolicyArn: arn, VersionId: version.id });
  }
  await iam("DeletePolicy", { PolicyArn: arn });
}

/** Throws if an inline policy has this name, ignoring case. The server would overwrite it. */
export async function requireNewInline(identity: Identity, name: string): Promise<void> {
  const existing = await listIdentityPolicies(identity);
  if (existing.some((policy) => !policy.arn && policy.name.toLowerCase() === name.toLowerCase())) {
    throw new Error(`The inline policy “${name}” already exists. Edit it, or choose another name.`);
  }
}

function managedPolicy(policy: Xml | undefined): ManagedPolicy {
  const arn = text(policy, "Arn");
  return {
    arn,
    name: text(policy, "PolicyName"),
    description: text(policy, "Description"),
    uses: Number(text(policy, "AttachmentCount")) + Number(text(policy, "PermissionsBoundaryUsageCount")),
    builtIn: arn.startsWith("arn:aws:iam::aws:"),
  };
}

async function listAll(action: string, parameters: Query, path: string): Promise<Xml[]> {
  return (await fetchPages(action, parameters)).flatMap((page) => children(page, path));
}

/** Fetches all pages of a listing. IAM quotas limit their number. */
async function fetchPages(action: string, parameters: Query): Promise<(Xml | undefined)[]> {
  const responses = [];
  let marker: string | undefined;
  do {
    const page = await iam(action, { ...parameters, Marker: marker });
    responses.push(page);
    marker = text(page, "Marker");
  } while (marker);
  return responses;
}
